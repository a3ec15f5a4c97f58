//! Fatal storage errors.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

/// A fatal storage error. After the first one, the engine acknowledges nothing further: the contents of the disk are
/// unknown after a failed fsync, and a retry can falsely succeed, because the kernel reports a failed write-back only
/// once.
#[derive(Debug, Clone, thiserror::Error)]
#[error("storage error while {what}: {source}")]
pub struct DiskError {
    /// The operation that failed, such as "writing the database".
    pub what: &'static str,
    /// The underlying I/O error.
    #[source]
    pub source: Arc<io::Error>,
}

impl DiskError {
    pub(crate) fn new(what: &'static str, error: impl Into<redb::Error>) -> Self {
        Self { what, source: Arc::new(io_error(error.into())) }
    }

    pub(crate) fn other(what: &'static str, message: impl Into<String>) -> Self {
        Self { what, source: Arc::new(io::Error::other(message.into())) }
    }

    /// Returns the kind of I/O error. Only [`io::ErrorKind::StorageFull`] is recovered from automatically.
    pub fn kind(&self) -> io::ErrorKind {
        self.source.kind()
    }
}

impl From<DiskError> for io::Error {
    fn from(failure: DiskError) -> Self {
        Self::new(failure.kind(), failure)
    }
}

/// Runs `work` and converts a panic into a [`DiskError`]. redb panics on an inconsistent file. Such a panic must not
/// leave waiting callers without a result, or terminate a task that other tasks depend on.
pub(crate) fn catch_redb_panic<T>(
    what: &'static str,
    work: impl FnOnce() -> Result<T, DiskError>,
) -> Result<T, DiskError> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| {
        Err(DiskError::other(what, "an internal check failed; the file was modified while it was in use"))
    })
}

/// Converts a redb error to an I/O error. A wrapped operating system error is preserved, including its kind.
pub(crate) fn io_error(error: redb::Error) -> io::Error {
    match error {
        redb::Error::Io(error) => error,
        other => io::Error::other(other.to_string()),
    }
}
