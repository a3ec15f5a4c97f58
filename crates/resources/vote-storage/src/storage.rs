//! Reads and updates the record at an open location.

use crate::StorageError;
use crate::directory::{Directory, FileVersion};
use crate::disk::Disk;
use crate::limiter::{AccessLimiter, AccessPermit};
use crate::location::{LocationKind, VoteLocation};
use crate::object::ObjectStore;
use crate::record::{RECORD_BYTES_MAX, WriterTag, decode, encode, random_tag};
use nonpoison::Mutex;
use std::fmt;
use std::path::Path;
use tokio::time::{Instant, timeout_at};

/// A version of the record. Each update produces a new, unique version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version(pub(crate) VersionKind);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum VersionKind {
    /// A numbered file, or `None` if there is no record.
    File(Option<FileVersion>),
    /// The object's `ETag` with its quotation marks, or `None` if there is no record.
    Object(Option<String>),
    /// The whole block, empty or not.
    Block(Vec<u8>),
}

/// The result of a read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordSnapshot {
    /// The version to pass to [`VoteStorage::replace`].
    pub version: Version,
    /// The record, or `None` if none has been written.
    pub record: Option<Vec<u8>>,
    /// Whether the record was written by the latest [`VoteStorage::replace`] call on this handle. This shows that an
    /// update was applied even though its response was lost.
    pub is_own_write: bool,
}

/// The result of a compare-and-swap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReplaceOutcome {
    /// The record had the expected version and was replaced. The new version can be used for the next update.
    Replaced(Version),
    /// The record no longer has the expected version and was not modified.
    Conflict,
}

/// An open location that stores one record.
pub struct VoteStorage {
    /// The location, for error messages.
    pub(crate) location: String,
    pub(crate) limiter: AccessLimiter,
    pub(crate) backend: Backend,
    latest_tag: Mutex<Option<WriterTag>>,
}

pub(crate) enum Backend {
    Directory(Directory),
    Object(Box<ObjectStore>),
    Disk(Disk),
}

/// Omits the credentials.
impl fmt::Debug for VoteStorage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("VoteStorage").field("location", &self.location).finish_non_exhaustive()
    }
}

impl VoteLocation {
    /// Opens the location without accessing it. `credentials` is the key file of an object store. It must have mode
    /// 0600, be owned by the user of this process, and contain the lines `access_key = …` and `secret_key = …`. A
    /// directory or disk needs no credentials.
    pub fn open(&self, credentials: Option<&Path>) -> Result<VoteStorage, StorageError> {
        let failed = |(problem, remedy)| StorageError::Failed { location: self.to_string(), problem, remedy };
        let backend = match &self.kind {
            LocationKind::Directory(path) => {
                let directory = Directory::new(self.to_string(), path).map_err(|error| {
                    failed((format!("cannot start a thread ({error})"), "check `ulimit -u`".to_owned()))
                })?;
                Backend::Directory(directory)
            }
            LocationKind::Disk(path) => {
                Backend::Disk(Disk::new(self.to_string(), path).map_err(|error| {
                    failed((format!("cannot start a thread ({error})"), "check `ulimit -u`".to_owned()))
                })?)
            }
            LocationKind::Object(address) => {
                let credentials = credentials.ok_or_else(|| {
                    let remedy = "specify a file with the lines `access_key = …` and `secret_key = …`";
                    failed(("an object store requires credentials".to_owned(), remedy.to_owned()))
                })?;
                Backend::Object(Box::new(
                    ObjectStore::new(self.to_string(), address, credentials).map_err(failed)?,
                ))
            }
        };
        Ok(VoteStorage::new(self.to_string(), AccessLimiter::one_at_a_time(), backend))
    }
}

impl VoteStorage {
    pub(crate) fn new(location: String, turns: AccessLimiter, backend: Backend) -> Self {
        Self { location, limiter: turns, backend, latest_tag: Mutex::new(None) }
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

    /// Closes the connections to an object store and reloads the trusted certificates. Call it after a failed access.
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

    /// Reads the record. The access always starts after this call; an earlier result is never reused.
    pub async fn read(&self, deadline: Instant) -> Result<RecordSnapshot, StorageError> {
        let read = async {
            let permit = self.acquire_permit().await?;
            match &self.backend {
                Backend::Directory(directory) => {
                    let (version, content) = directory.read(permit).await?.unzip();
                    Ok((VersionKind::File(version), content))
                }
                Backend::Disk(disk) => {
                    let (block, content) = disk.read(permit).await?;
                    Ok((VersionKind::Block(block), content))
                }
                Backend::Object(store) => {
                    let (etag, content) = store.read().await?.unzip();
                    Ok((VersionKind::Object(etag), content))
                }
            }
        };
        let (version, content) = self.with_deadline(deadline, read).await?;
        let decoded = content.map(|content| decode(&content)).transpose();
        let decoded = decoded.map_err(|problem| StorageError::Damaged {
            location: self.location.clone(),
            problem: problem.to_owned(),
        })?;
        let latest = *self.latest_tag.lock();
        let is_latest_change = decoded.as_ref().is_some_and(|(tag, _)| latest == Some(*tag));
        let record = decoded.map(|(_, record)| record);
        Ok(RecordSnapshot { version: Version(version), record, is_own_write: is_latest_change })
    }

    /// Replaces the record if it still has the version `expected`.
    ///
    /// After [`ReplaceOutcome::Conflict`] or an error, read again: [`RecordSnapshot::is_own_write`] shows whether this
    /// update was applied. (If a proxy retries a request, the store reports a conflict for an update that it applied.)
    /// A request abandoned at its deadline can still reach an object store after that read, but it can replace only the
    /// version `expected`.
    pub async fn replace(
        &self,
        expected: &Version,
        record: &[u8],
        deadline: Instant,
    ) -> Result<ReplaceOutcome, StorageError> {
        if record.len() > RECORD_BYTES_MAX {
            let problem = format!("a record of {} bytes is too large", record.len());
            return Err(self.failure_error(problem, format!("write at most {RECORD_BYTES_MAX} bytes")));
        }
        let tag = random_tag().map_err(|error| self.getrandom_error(&error))?;
        let content = encode(&tag, record);
        let replace = async {
            let permit = self.acquire_permit().await?;
            *self.latest_tag.lock() = Some(tag);
            match (&self.backend, &expected.0) {
                (Backend::Directory(directory), VersionKind::File(current)) => {
                    let version = directory.replace(permit, *current, content, deadline).await?;
                    Ok(version.map(|version| VersionKind::File(Some(version))))
                }
                (Backend::Object(store), VersionKind::Object(etag)) => {
                    let etag = store.replace(etag.as_deref(), content).await?;
                    Ok(etag.map(|etag| VersionKind::Object(Some(etag))))
                }
                (Backend::Disk(disk), VersionKind::Block(block)) => {
                    let block = disk.replace(permit, block.clone(), content).await?;
                    Ok(block.map(VersionKind::Block))
                }
                // A version from another kind of location cannot be the current version of this one.
                _ => Ok(None),
            }
        };
        let replaced = self.with_deadline(deadline, replace).await?;
        Ok(replaced.map_or(ReplaceOutcome::Conflict, |version| ReplaceOutcome::Replaced(Version(version))))
    }

    /// Undoes the latest [`Self::replace`] of this handle, if the record is still the one that it wrote. `previous` is
    /// the record before it.
    pub async fn undo_replace(&self, previous: Option<&[u8]>, deadline: Instant) -> Result<(), StorageError> {
        let found = self.read(deadline).await?;
        match previous {
            _ if !found.is_own_write => Ok(()),
            Some(previous) => self.replace(&found.version, previous, deadline).await.map(drop),
            None => self.with_deadline(deadline, self.remove()).await,
        }
    }

    pub(crate) async fn acquire_permit(&self) -> Result<AccessPermit, StorageError> {
        self.limiter.acquire().await.ok_or_else(|| StorageError::Busy { location: self.location.clone() })
    }

    pub(crate) async fn with_deadline<T>(
        &self,
        deadline: Instant,
        access: impl Future<Output = Result<T, StorageError>>,
    ) -> Result<T, StorageError> {
        let timed_out = |_| Err(StorageError::TimedOut { location: self.location.clone() });
        timeout_at(deadline, access).await.unwrap_or_else(timed_out)
    }

    pub(crate) fn getrandom_error(&self, error: &std::io::Error) -> StorageError {
        self.failure_error(
            format!("cannot get random bytes from the kernel ({error})"),
            "check the kernel log with `dmesg`".to_owned(),
        )
    }

    fn failure_error(&self, problem: String, remedy: String) -> StorageError {
        StorageError::Failed { location: self.location.clone(), problem, remedy }
    }
}
