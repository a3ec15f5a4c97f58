//! Opens a database file, or rejects it with an error that identifies the problem.
//!
//! A node that votes on the basis of a damaged file can undo changes that a majority has acknowledged, so a file is
//! trusted only after it has been read completely:
//!
//! 1. The file is locked. A second daemon gets an error and does not modify the file.
//! 2. An *in-memory copy* is opened with redb's integrity check, which may run recovery or panic. The file itself is
//!    not written until it has been verified.
//! 3. Every record of the copy is read, and its checksum, version and position in the log are verified.
//! 4. The bytes that were read are written back unchanged and synced. After a crash, and especially after a failed
//!    fsync, reads return the contents of the page cache, which may differ from the disk. The node must not rely on a
//!    vote that exists only in the page cache.
//! 5. Only then is the file itself opened with redb. If it was not closed cleanly, redb recovers it to the last
//!    complete transaction, as it does after a power failure.
//!
//! Only damage that a power failure could have caused is repaired. A rejected file is left unchanged, byte for byte.
//!
//! One limitation cannot be removed with a single file. If the file was *not* closed cleanly, damage to the pages of
//! its last transaction is indistinguishable from an incomplete transaction, and redb falls back to the previous one.
//! This has the same effect as a disk that falsely reported an fsync as complete, which `acknowledged.rs` handles.

use super::acknowledged::PositionNote;
use super::disk::Disk;
use super::log::Log;
use super::passive_voter::{NoPlaces, VotePlaces};
use super::record::{self, RecordName};
use super::sealing::Sealing;
use super::types::{SnapshotData, SnapshotMeta};
use super::verify;
use model::NodeId;
use redb::backends::FileBackend;
use redb::{BackendError, Builder, Database, DatabaseError, StorageBackend};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;

/// The size of redb's cache, in bytes. The whole database of a large cluster is a few megabytes, and the state is in
/// memory anyway, so redb's default of 1 GiB is unnecessary.
const CACHE_BYTES: usize = 4 << 20;

/// The format version of a new file. The marker is later raised to the active protocol version, so that software that
/// does not support that version rejects the file.
pub(super) const INITIAL_FORMAT: u32 = 1;

/// The tables of the file.
pub(crate) mod tables {
    use redb::TableDefinition;
    /// Log entries by index.
    pub(crate) const LOG: TableDefinition<'static, u64, &[u8]> = TableDefinition::new("log");
    /// Singleton records by name. The table name identifies the file as a Steadfast database.
    pub(crate) const SINGLE: TableDefinition<'static, &str, &[u8]> = TableDefinition::new("steadfast");
}

/// The record that identifies the format and the owner of the file.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Marker {
    pub(super) format: u32,
    /// The node that owns the vote and the log. No other node may ever vote with them.
    pub(super) node: NodeId,
}

/// The action to take if the database file does not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IfMissing {
    /// Create the file. The node is becoming a member.
    Create,
    /// Return an error. The node is already a member, so its vote and log have been lost.
    Refuse,
}

/// An error that prevented the database file from being opened. The file is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The file does not exist.
    #[error("{file} is missing, but this node is already a cluster member; {REPAIR_HINT}")]
    Missing {
        /// The database file.
        file: String,
    },
    /// The file is not a Steadfast database.
    #[error("{file} is not a Steadfast database ({what}); move the file away, or correct `data_dir`")]
    Foreign {
        /// The database file.
        file: String,
        /// The reason why the file was not recognized.
        what: String,
    },
    /// The file is a Steadfast database, but is corrupt.
    #[error("{file} is damaged ({what}) and was left unchanged; {REPAIR_HINT}")]
    Damaged {
        /// The database file.
        file: String,
        /// A description of the damage and its location.
        what: String,
    },
    /// The file was written by a newer software version.
    #[error(
        "{file} was written by a newer Steadfast version (format {found}; this version supports formats up to \
         {supported}); upgrade this node before starting it again"
    )]
    TooNew {
        /// The database file.
        file: String,
        /// The format version of the file.
        found: u32,
        /// The highest format version that this software supports.
        supported: u32,
    },
    /// The file contains the vote and the log of another node.
    #[error("{file} belongs to node number {found}, but this is node number {expected}; correct `data_dir`")]
    OtherNode {
        /// The database file.
        file: String,
        /// The node that owns the file.
        found: NodeId,
        /// The node that tried to open the file.
        expected: NodeId,
    },
    /// Another process holds the file lock.
    #[error("{file} is in use by another process; stop that process, or correct `data_dir`")]
    Locked {
        /// The database file.
        file: String,
    },
    /// The operating system returned an error.
    #[error("cannot open {file}: {source}")]
    Io {
        /// The database file.
        file: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
}

const REPAIR_HINT: &str =
    "rejoin this node: run `steadfast node evict` for it on another member, then `steadfast join` on it";

/// A verified and opened database, on which an engine can be started.
pub struct OpenStore {
    pub(super) node: NodeId,
    pub(super) format: u32,
    pub(super) disk: Arc<Disk>,
    pub(super) log: Log,
    pub(super) snapshot: Option<(SnapshotMeta, SnapshotData)>,
    pub(super) note: Option<Arc<dyn PositionNote>>,
    pub(super) sealing: Sealing,
    pub(super) is_witness: bool,
    pub(super) voters: BTreeSet<NodeId>,
    pub(super) elections_disabled: bool,
    pub(super) places: Arc<dyn VotePlaces>,
}

impl OpenStore {
    /// Records acknowledgements in `note` as well, so that a rollback of the database file can be detected.
    #[must_use]
    pub fn with_position_note(self, note: Arc<dyn PositionNote>) -> Self {
        Self { note: Some(note), ..self }
    }

    /// Uses `places` to access the records of passive tiebreakers.
    #[must_use]
    pub fn with_vote_places(self, places: Arc<dyn VotePlaces>) -> Self {
        Self { places, ..self }
    }

    /// Returns whether this node is the only voter according to its log.
    pub fn is_sole_voter(&self) -> bool {
        self.voters == BTreeSet::from([self.node])
    }

    /// Prevents the node from requesting votes until [`super::Engine::enable_elections`] is called.
    #[must_use]
    pub fn with_elections_disabled(self) -> Self {
        Self { elections_disabled: true, ..self }
    }

    /// Marks the database as that of a witness, which stores changes in encrypted form and does not apply them.
    #[must_use]
    pub fn for_witness(self) -> Self {
        Self { is_witness: true, elections_disabled: true, ..self }
    }
}

/// The verified contents of a database file.
pub(super) struct VerifiedContents {
    pub(super) format: u32,
    pub(super) log: Log,
    pub(super) snapshot: Option<(SnapshotMeta, SnapshotData)>,
    pub(super) sealing: Sealing,
    pub(super) voters: BTreeSet<NodeId>,
}

/// Opens the database of `node`. `if_missing` determines whether a missing file is created.
///
/// # Errors
/// [`OpenError`]. An existing file is left unchanged.
pub fn open_file(path: &Path, node: NodeId, if_missing: IfMissing) -> Result<OpenStore, OpenError> {
    let label = path.display().to_string();
    let io = |source| OpenError::Io { file: label.clone(), source };
    if !path.try_exists().map_err(io)? {
        match if_missing {
            IfMissing::Refuse => return Err(OpenError::Missing { file: label }),
            IfMissing::Create => create_file(path, node)?,
        }
    }
    let file = OpenOptions::new().read(true).write(true).open(path).map_err(io)?;
    let lock = FileLock::acquire(&file).map_err(|error| match error {
        TryLockError::WouldBlock => OpenError::Locked { file: label.clone() },
        TryLockError::Error(source) => io(source),
    })?;
    open_locked(FileBackend::new(file), Some(lock), node, &label)
}

/// The `flock` that every release takes before it reads the file. redb's byte-range lock comes too late for that.
pub(super) struct FileLock(File);

impl FileLock {
    fn acquire(file: &File) -> Result<Self, TryLockError> {
        let file = file.try_clone().map_err(TryLockError::Error)?;
        file.try_lock()?;
        Ok(Self(file))
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // Closing the file is not enough: a child process shares the lock between `fork` and `exec`.
        let _ = self.0.unlock();
    }
}

/// Opens a database on any storage backend. `label` identifies the database in error messages.
///
/// # Errors
/// [`OpenError`]. The contents of the storage are left unchanged.
pub fn open_backend(backend: impl StorageBackend, node: NodeId, label: &str) -> Result<OpenStore, OpenError> {
    open_locked(backend, None, node, label)
}

fn open_locked(
    backend: impl StorageBackend,
    lock: Option<FileLock>,
    node: NodeId,
    label: &str,
) -> Result<OpenStore, OpenError> {
    let bytes = read_whole(&backend, label)?;
    let VerifiedContents { format, log, snapshot, sealing, voters } = verify::verify(&bytes, node, label)?;
    let io = |error: BackendError| OpenError::Io { file: label.to_owned(), source: error.into() };
    backend.write(0, &bytes).and_then(|()| backend.sync_data()).map_err(io)?;
    drop(bytes);
    let database = catch_open_panic(label, || builder().create_with_backend(backend))?;
    let disk = Arc::new(Disk::new(database, lock));
    Ok(OpenStore {
        node,
        format,
        disk,
        log,
        snapshot,
        note: None,
        sealing,
        is_witness: false,
        voters,
        elections_disabled: false,
        places: Arc::new(NoPlaces),
    })
}

fn read_whole(backend: &impl StorageBackend, label: &str) -> Result<Vec<u8>, OpenError> {
    let io = |error: BackendError| OpenError::Io { file: label.to_owned(), source: error.into() };
    let len = backend.len().map_err(io)?;
    let mut bytes = vec![0; usize::try_from(len).map_err(|_| damaged_error(label, "the file is too large"))?];
    backend.read(0, &mut bytes).map_err(io)?;
    Ok(bytes)
}

/// Creates the database of `node` on an empty storage backend.
pub fn create_backend(backend: impl StorageBackend, node: NodeId, label: &str) -> Result<(), OpenError> {
    catch_open_panic(label, || {
        let database = builder().create_with_backend(backend)?;
        let initialize = || -> Result<(), redb::Error> {
            let transaction = database.begin_write()?;
            transaction.open_table(tables::LOG)?;
            let marker = record::encode(RecordName::Marker, &Marker { format: INITIAL_FORMAT, node });
            transaction.open_table(tables::SINGLE)?.insert(RecordName::Marker.key(), marker.as_slice())?;
            Ok(transaction.commit()?)
        };
        initialize().map_err(|error| DatabaseError::Storage(super::failure::io_error(error).into()))?;
        database.close()
    })
}

/// Creates the file under a temporary name and renames it, so that `path` never refers to an incomplete database.
fn create_file(path: &Path, node: NodeId) -> Result<(), OpenError> {
    let label = path.display().to_string();
    let io = |source| OpenError::Io { file: label.clone(), source };
    let temporary = path.with_extension("new");
    // The file will contain the cluster's private keys, so only its owner may access it.
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(true).mode(0o600);
    let file = options.open(&temporary).map_err(io)?;
    create_backend(FileBackend::new(file), node, &label)?;
    std::fs::rename(&temporary, path).map_err(io)?;
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    OpenOptions::new().read(true).open(dir).and_then(|dir| dir.sync_all()).map_err(io)
}

pub(super) fn builder() -> Builder {
    let mut builder = Database::builder();
    builder.set_cache_size(CACHE_BYTES);
    builder
}

/// Runs a redb operation on a file that may be damaged, and converts both errors and panics into an [`OpenError`].
pub(super) fn catch_open_panic<T>(
    label: &str,
    open: impl FnOnce() -> Result<T, DatabaseError>,
) -> Result<T, OpenError> {
    match catch_unwind(AssertUnwindSafe(open)) {
        Ok(opened) => opened.map_err(|error| to_open_error(label, error)),
        Err(_) => Err(damaged_error(label, "its pages are inconsistent")),
    }
}

pub(super) fn damaged_error(label: &str, what: impl std::fmt::Display) -> OpenError {
    OpenError::Damaged { file: label.to_owned(), what: what.to_string() }
}

pub(super) fn to_open_error(label: &str, error: DatabaseError) -> OpenError {
    let file = label.to_owned();
    match error {
        DatabaseError::DatabaseAlreadyOpen => OpenError::Locked { file },
        DatabaseError::UpgradeRequired(version) => {
            OpenError::Foreign { file, what: format!("it uses the obsolete redb format version {version}") }
        }
        DatabaseError::Storage(redb::StorageError::Io(source)) => OpenError::Io { file, source },
        DatabaseError::Storage(redb::StorageError::Corrupted(what)) => OpenError::Damaged { file, what },
        other => OpenError::Damaged { file, what: other.to_string() },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_is_released_although_another_descriptor_stays_open() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let try_again = || FileLock::acquire(&file.reopen().unwrap());
        let lock = FileLock::acquire(file.as_file()).unwrap();
        assert!(matches!(try_again(), Err(TryLockError::WouldBlock)));
        drop(lock);
        try_again().unwrap();
    }
}

#[cfg(test)]
crate::golden::formats!("open": Marker);
