//! Errors of the lab itself, as opposed to those of the programs that it runs.

use std::io;
use std::time::Duration;

/// A lab operation failed.
#[derive(Debug, thiserror::Error)]
pub enum LabError {
    /// A system call failed.
    #[error("could not {what}: {source}")]
    System {
        /// The operation, worded to follow "could not".
        what: String,
        /// The operating system error.
        source: io::Error,
    },
    /// A helper program (`ip`, `nft`) ran and failed.
    #[error("`{program}` failed ({status}): {stderr}; its input was:\n{stdin}")]
    Tool {
        program: String,
        /// The exit status.
        status: String,
        /// The program's standard error.
        stderr: String,
        /// The program's standard input.
        stdin: String,
    },
    /// A helper program is not installed.
    #[error("`{program}` is not installed; install the package `{package}` or run `cargo xtask prereqs`")]
    Missing {
        /// The program or library.
        program: String,
        /// The Debian package that provides it.
        package: String,
    },
    /// Namespaces and mounts require root privileges.
    #[error("creating hosts requires root privileges for namespaces and mounts; the current UID is {uid}")]
    NotRoot {
        /// The effective user ID.
        uid: u32,
    },
    /// The number of hosts is outside the supported address range.
    #[error("a lab must have 1 to 250 hosts, but {0} were requested")]
    HostCount(usize),
    /// The host is not running.
    #[error("host {host} is down; start it first")]
    Down {
        /// The host's name.
        host: String,
    },
    /// No process can be started on a frozen host, because it would freeze during startup.
    #[error("host {host} is frozen; thaw it first")]
    Frozen {
        /// The host's name.
        host: String,
    },
    /// The operation needs a host that shares this machine's kernel.
    #[error("host {host} has its own kernel, so only commands can run on it; use another host")]
    OwnKernel {
        /// The host's name.
        host: String,
    },
    /// Daemons are looked up by name, so the running daemons of a host must have unique names.
    #[error("host {host} is already running a daemon named {daemon}; stop that daemon first")]
    AlreadyRunning {
        /// The host's name.
        host: String,
        /// The daemon's name.
        daemon: String,
    },
    /// A condition was not met within its timeout.
    #[error("timed out after {:.1} s waiting for: {what}", .after.as_secs_f64())]
    Timeout {
        /// The awaited condition.
        what: String,
        /// The timeout.
        after: Duration,
    },
}

/// Adds the failed operation to an operating system error.
pub(crate) trait IoContext<T> {
    /// `what` returns the operation, worded to follow "could not".
    fn with_context(self, what: impl FnOnce() -> String) -> Result<T, LabError>;
}

impl<T, E: Into<io::Error>> IoContext<T> for Result<T, E> {
    fn with_context(self, what: impl FnOnce() -> String) -> Result<T, LabError> {
        self.map_err(|source| LabError::System { what: what(), source: source.into() })
    }
}
