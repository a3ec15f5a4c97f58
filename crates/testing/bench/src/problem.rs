//! Errors that prevent a measurement.

use api::client::ClientError;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

/// An error that prevents a measurement.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BenchError {
    /// An I/O operation failed.
    #[error("cannot {doing}: {source}")]
    Io { doing: String, source: io::Error },
    /// Cargo did not build the binary.
    #[error("the binary could not be built (`{command}`: {outcome}); name one with --binary FILE")]
    Build { command: String, outcome: String },
    /// There is no such binary.
    #[error("{} does not exist; build it with `cargo build --release`, or use --binary FILE", .0.display())]
    NoBinary(PathBuf),
    /// A daemon exited unexpectedly.
    #[error("the daemon of {node} exited unexpectedly ({status}); last log lines:\n{log}")]
    DaemonExited { node: String, status: String, log: String },
    /// A wait timed out.
    #[error("timed out after {:.1} s waiting for {what}; last state: {last}", .waited.as_secs_f64())]
    Timeout { what: String, waited: Duration, last: String },
    /// An API request failed.
    #[error("{doing}: {source}")]
    Request { doing: String, source: ClientError },
    /// A lab operation failed.
    #[error(transparent)]
    Lab(#[from] lab::LabError),
    /// An operation on a node failed.
    #[error(transparent)]
    Driver(#[from] cluster_driver::DriverError),
    /// A command failed.
    #[error("`{command}` failed: {why}")]
    Command { command: String, why: String },
}

/// Adds a description of the failed operation to an error.
pub(crate) trait ErrorContext<T> {
    /// Calls `what` only on failure.
    fn with_context(self, what: impl FnOnce() -> String) -> Result<T, BenchError>;
}

impl<T> ErrorContext<T> for io::Result<T> {
    fn with_context(self, what: impl FnOnce() -> String) -> Result<T, BenchError> {
        self.map_err(|source| BenchError::Io { doing: what(), source })
    }
}

impl<T> ErrorContext<T> for Result<T, ClientError> {
    fn with_context(self, what: impl FnOnce() -> String) -> Result<T, BenchError> {
        self.map_err(|source| BenchError::Request { doing: what(), source })
    }
}
