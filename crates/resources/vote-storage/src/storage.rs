//! Reading and changing the record of an open place.

use crate::StorageError;
use crate::directory::{Directory, FileVersion};
use crate::disk::Disk;
use crate::object::ObjectStore;
use crate::place::{Place, PlaceKind};
use crate::record::{RECORD_BYTES_MAX, WriterTag, decode, encode, random_tag};
use crate::turns::{Turn, Turns};
use std::fmt;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use tokio::time::{Instant, timeout_at};

/// A state of the record. Each change makes a new one, which no other change ever had.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version(pub(crate) VersionKind);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum VersionKind {
    /// A file. `None`: there is none.
    File(Option<FileVersion>),
    /// The `ETag` of an object, with its quotation marks. `None`: there is none.
    Object(Option<String>),
    /// The whole block, empty or not.
    Block(Vec<u8>),
}

/// The answer of a read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found {
    /// Names this state in [`VoteStorage::replace`].
    pub version: Version,
    /// The record. `None` if none was ever written.
    pub record: Option<Vec<u8>>,
    /// Whether the latest [`VoteStorage::replace`] of this value wrote the record. So a change whose answer was lost is
    /// known to have been made.
    pub is_latest_change: bool,
}

/// The answer of a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Replacement {
    /// The record was as expected, and is replaced. The new version can be used for the next change.
    Replaced(Version),
    /// The record is another one by now, and stays.
    Changed,
}

/// An open place with one record.
pub struct VoteStorage {
    /// The place, for errors.
    pub(crate) place: String,
    pub(crate) turns: Turns,
    pub(crate) backend: Backend,
    latest_tag: Mutex<Option<WriterTag>>,
}

pub(crate) enum Backend {
    Directory(Directory),
    Object(Box<ObjectStore>),
    Disk(Disk),
}

/// Without credentials.
impl fmt::Debug for VoteStorage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("VoteStorage").field("place", &self.place).finish_non_exhaustive()
    }
}

impl Place {
    /// Opens the place, without asking it anything yet. `credentials` is the file with the keys of an object store: mode
    /// 0600, owned by the user of this process, with the lines `access_key = …` and `secret_key = …`. A directory needs
    /// none.
    ///
    /// # Errors
    /// [`StorageError::Failed`], if a file on this node or a thread is not to be had.
    pub fn open(&self, credentials: Option<&Path>) -> Result<VoteStorage, StorageError> {
        let failed = |(problem, remedy)| StorageError::Failed { place: self.to_string(), problem, remedy };
        let backend = match &self.kind {
            PlaceKind::Directory(path) => {
                let directory = Directory::new(self.to_string(), path).map_err(|error| {
                    failed((format!("cannot start a thread: {error}"), "check `ulimit -u`".to_owned()))
                })?;
                Backend::Directory(directory)
            }
            PlaceKind::Disk(path) => Backend::Disk(Disk::new(self.to_string(), path).map_err(|error| {
                failed((format!("cannot start a thread: {error}"), "check `ulimit -u`".to_owned()))
            })?),
            PlaceKind::Object(address) => {
                let credentials = credentials.ok_or_else(|| {
                    let remedy = "name a file with the lines `access_key = …` and `secret_key = …`";
                    failed(("an object store needs credentials".to_owned(), remedy.to_owned()))
                })?;
                Backend::Object(Box::new(
                    ObjectStore::new(self.to_string(), address, credentials).map_err(failed)?,
                ))
            }
        };
        Ok(VoteStorage::new(self.to_string(), Turns::one_at_a_time(), backend))
    }
}

impl VoteStorage {
    pub(crate) fn new(place: String, turns: Turns, backend: Backend) -> Self {
        Self { place, turns, backend, latest_tag: Mutex::new(None) }
    }

    /// Reads the credentials file of an object store again, so that rotated keys are used before the old ones expire.
    /// Blocks on the local file system.
    ///
    /// # Errors
    /// [`StorageError::Failed`]. The previous credentials stay in use.
    pub fn reload_credentials(&self) -> Result<(), StorageError> {
        match &self.backend {
            Backend::Object(store) => store.reload_credentials(),
            Backend::Directory(_) | Backend::Disk(_) => Ok(()),
        }
    }

    /// Closes the connections to an object store and reads the trusted certificates again, for use after a failed access.
    /// Blocks on the local file system.
    ///
    /// # Errors
    /// [`StorageError::Failed`]. Nothing has changed.
    pub fn reconnect(&self) -> Result<(), StorageError> {
        match &self.backend {
            Backend::Object(store) => store.reconnect(),
            Backend::Directory(_) | Backend::Disk(_) => Ok(()),
        }
    }

    /// Reads the record, in an access that begins now.
    ///
    /// # Errors
    /// [`StorageError`].
    pub async fn read(&self, deadline: Instant) -> Result<Found, StorageError> {
        let read = async {
            let turn = self.turn().await?;
            match &self.backend {
                Backend::Directory(directory) => {
                    let (version, content) = directory.read(turn).await?.unzip();
                    Ok((VersionKind::File(version), content))
                }
                Backend::Disk(disk) => {
                    let (block, content) = disk.read(turn).await?;
                    Ok((VersionKind::Block(block), content))
                }
                Backend::Object(store) => {
                    let (etag, content) = store.read().await?.unzip();
                    Ok((VersionKind::Object(etag), content))
                }
            }
        };
        let (version, content) = self.until(deadline, read).await?;
        let decoded = content.map(|content| decode(&content)).transpose();
        let decoded = decoded.map_err(|problem| StorageError::Damaged {
            place: self.place.clone(),
            problem: problem.to_owned(),
        })?;
        let latest = *self.latest_tag.lock().unwrap_or_else(PoisonError::into_inner);
        let is_latest_change = decoded.as_ref().is_some_and(|(tag, _)| latest == Some(*tag));
        let record = decoded.map(|(_, record)| record);
        Ok(Found { version: Version(version), record, is_latest_change })
    }

    /// Replaces the record if it still has the version `expected`.
    ///
    /// After [`Replacement::Changed`] and after an error, read again: [`Found::is_latest_change`] tells whether this change
    /// was made. (A proxy that repeats a request makes a store answer "changed" to a change that it has made.) A request that
    /// was given up at its deadline can still reach an object store after that read. It changes only the version `expected`.
    ///
    /// # Errors
    /// [`StorageError`].
    pub async fn replace(
        &self,
        expected: &Version,
        record: &[u8],
        deadline: Instant,
    ) -> Result<Replacement, StorageError> {
        if record.len() > RECORD_BYTES_MAX {
            let problem = format!("a record of {} bytes is too long", record.len());
            return Err(self.failed(problem, format!("write {RECORD_BYTES_MAX} bytes at most")));
        }
        let tag = random_tag().map_err(|error| self.no_random_bytes(&error))?;
        let content = encode(&tag, record);
        let replace = async {
            let turn = self.turn().await?;
            *self.latest_tag.lock().unwrap_or_else(PoisonError::into_inner) = Some(tag);
            match (&self.backend, &expected.0) {
                (Backend::Directory(directory), VersionKind::File(current)) => {
                    let version = directory.replace(turn, *current, content, deadline).await?;
                    Ok(version.map(|version| VersionKind::File(Some(version))))
                }
                (Backend::Object(store), VersionKind::Object(etag)) => {
                    let etag = store.replace(etag.as_deref(), content).await?;
                    Ok(etag.map(|etag| VersionKind::Object(Some(etag))))
                }
                (Backend::Disk(disk), VersionKind::Block(block)) => {
                    let block = disk.replace(turn, block.clone(), content).await?;
                    Ok(block.map(VersionKind::Block))
                }
                // A version of another place is not the present one of this place.
                _ => Ok(None),
            }
        };
        let replaced = self.until(deadline, replace).await?;
        Ok(replaced.map_or(Replacement::Changed, |version| Replacement::Replaced(Version(version))))
    }

    pub(crate) async fn turn(&self) -> Result<Turn, StorageError> {
        self.turns.take().await.ok_or_else(|| StorageError::Busy { place: self.place.clone() })
    }

    pub(crate) async fn until<T>(
        &self,
        deadline: Instant,
        access: impl Future<Output = Result<T, StorageError>>,
    ) -> Result<T, StorageError> {
        let late = |_| Err(StorageError::TimedOut { place: self.place.clone() });
        timeout_at(deadline, access).await.unwrap_or_else(late)
    }

    pub(crate) fn no_random_bytes(&self, error: &std::io::Error) -> StorageError {
        self.failed(
            format!("the kernel gave no random bytes: {error}"),
            "look at its messages: dmesg".to_owned(),
        )
    }

    fn failed(&self, problem: String, remedy: String) -> StorageError {
        StorageError::Failed { place: self.place.clone(), problem, remedy }
    }
}
