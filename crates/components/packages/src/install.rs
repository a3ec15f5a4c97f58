//! Installs package files by running dpkg unattended.
//!
//! | Setting | Reason |
//! |---|---|
//! | `DPKG_FRONTEND_LOCKED` | The caller holds the frontend lock; dpkg takes only the database lock. |
//! | `noninteractive`, `confdef`, `confold` | Prompts cannot be answered; local configuration changes are kept. |
//! | empty environment | `DPKG_FORCE`, `DPKG_ROOT` and similar variables would alter the installation. |
//!
//! The `unattended` module has the parts common to all package managers, such as the timeout.
//!
//! Reinstalling a version restores its files, with one exception: dpkg silently skips a file that another package
//! has taken over through `Replaces:`. Call [`reown`](crate::reown) first for that reason.
//!
//! The hooks in dpkg's configuration, including the Steadfast guard, run regardless of [`DpkgLock::root`]. To install
//! a version older than the validated one, create a permit first. For a root other than `/`, dpkg receives `--root`,
//! from which the guard recognizes that the running system is not affected.

use crate::lock::{DpkgLock, LockError, LockHolder};
use crate::unattended::{self, RunOutcome, format_file_names};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

/// An error in installing packages, with the last lines of dpkg's output.
#[derive(Debug, thiserror::Error)]
pub enum InstallError {
    /// dpkg is not installed, or its process could not be started.
    #[error("cannot run dpkg: {0}")]
    Start(#[source] io::Error),
    /// dpkg refused the installation, or a maintainer script failed.
    #[error(
        "dpkg could not install {what} ({status}); run `dpkg --audit` to list unfinished packages. Output:\n{output}"
    )]
    Failed {
        /// The package files.
        what: String,
        status: ExitStatus,
        /// The last lines of output.
        output: String,
    },
    /// The installation timed out, and dpkg and its child processes were stopped.
    #[error(
        "installation of {what} timed out after {} s and was aborted; run `dpkg --configure -a` to resume it. \
         Output:\n{output}",
        after.as_secs()
    )]
    TimedOut {
        /// The package files.
        what: String,
        /// The timeout.
        after: Duration,
        /// The last lines of output.
        output: String,
    },
    /// dpkg reported success but skipped a package, and would do so on every retry.
    #[error(
        "dpkg skipped a package because `skip-same-version` is set in /etc/dpkg/dpkg.cfg or \
         dpkg.cfg.d. Output: {output}"
    )]
    Skipped {
        /// The line in which dpkg reported the skip.
        output: String,
    },
    /// The database lock could not be reacquired.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// The packages were installed, but then a process that ignores the frontend lock took the database lock.
    #[error(
        "{what} was installed, but {by} has since locked the dpkg database; wait for that process to finish"
    )]
    LockLost {
        /// The package files.
        what: String,
        /// The process that holds the lock.
        by: LockHolder,
    },
}

/// Installs the package files in a single dpkg run, so that they can depend on each other. Downgrades are allowed.
///
/// After an error, the state of the packages is unknown; check it with
/// [`unfinished_packages`](crate::lock::unfinished_packages).
pub fn install(lock: &mut DpkgLock, packages: &[PathBuf], timeout: Duration) -> Result<(), InstallError> {
    let what = format_file_names(packages);
    lock.release_database();
    let outcome = unattended::run(dpkg_command(lock.root(), packages), timeout);
    let by = lock.reacquire_database()?;
    let RunOutcome { status, output } = outcome.map_err(InstallError::Start)?;
    match status {
        None => Err(InstallError::TimedOut { what, after: timeout, output: unattended::last_lines(&output) }),
        Some(status) if !status.success() => {
            Err(InstallError::Failed { what, status, output: unattended::last_lines(&output) })
        }
        Some(_) => match (output.lines().find(|line| line.ends_with("already installed, skipping")), by) {
            (Some(line), _) => Err(InstallError::Skipped { output: line.to_owned() }),
            (None, Some(by)) => Err(InstallError::LockLost { what, by }),
            (None, None) => Ok(()),
        },
    }
}

fn dpkg_command(root: &Path, packages: &[PathBuf]) -> Command {
    let mut command = unattended::command("dpkg");
    command.envs([("DEBIAN_FRONTEND", "noninteractive"), ("DPKG_FRONTEND_LOCKED", "1")]);
    if root != Path::new("/") {
        command.arg("--root").arg(root);
    }
    command.args(["--force-confold,confdef,downgrade", "--install", "--"]).args(packages);
    command
}
