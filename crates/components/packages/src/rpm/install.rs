//! Installs package files by running rpm unattended.
//!
//! | Setting | Reason |
//! |---|---|
//! | `--oldpackage`, `--replacepkgs` | Downgrades and reinstallations are allowed. |
//! | no `--nodeps` or `--replacefiles` | An incompatible package is refused before anything is changed. |
//! | `--nosignature` | rpm 6 refuses unsigned packages; these come from a bundle whose signature was verified. |
//! | `--install` for kernels | `--upgrade` would remove all other kernels, including the running kernel's modules. |
//! | no lock | rpm takes its own lock and waits for it until the timeout. |
//!
//! Modified configuration files are handled by rpm's own rules (`%config`).

use super::Rpm;
use crate::unattended::{self, RunOutcome, format_file_names};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

/// An error in installing packages, with the last lines of rpm's output.
#[derive(Debug, thiserror::Error)]
pub enum RpmInstallError {
    /// rpm is not installed, or its process could not be started.
    #[error("cannot run rpm: {0}")]
    Start(#[source] io::Error),
    /// rpm refused the installation, or a scriptlet failed.
    #[error(
        "rpm could not install {what} ({status}); run `rpm --verify --all` to find incomplete packages. \
         Output:\n{output}"
    )]
    Failed {
        /// The package files.
        what: String,
        status: ExitStatus,
        /// The last lines of output.
        output: String,
    },
    /// The installation timed out, and rpm and its child processes were stopped.
    #[error(
        "installation of {what} timed out after {} s and was aborted; run `rpm --verify --all` to find incomplete \
         packages. Output:\n{output}",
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
}

impl Rpm {
    /// Installs the package files together, so that they can depend on each other. Kernels follow in a second run.
    ///
    /// After an error, some of the packages may be installed; check with [`Rpm::installed`].
    pub fn install(&self, packages: &[PathBuf], timeout: Duration) -> Result<(), RpmInstallError> {
        let (kernels, others): (Vec<_>, Vec<_>) =
            packages.iter().cloned().partition(|file| self.is_side_by_side(file));
        // Install the other packages first, because kernels need matching firmware and tools.
        self.install_with("--upgrade", &others, timeout)?;
        self.install_with("--install", &kernels, timeout)
    }

    fn install_with(
        &self,
        mode: &str,
        packages: &[PathBuf],
        timeout: Duration,
    ) -> Result<(), RpmInstallError> {
        if packages.is_empty() {
            return Ok(());
        }
        let what = format_file_names(packages);
        let outcome = unattended::run(self.install_command(mode, packages), timeout);
        let RunOutcome { status, output } = outcome.map_err(RpmInstallError::Start)?;
        match status {
            None => Err(RpmInstallError::TimedOut {
                what,
                after: timeout,
                output: unattended::last_lines(&output),
            }),
            Some(status) if !status.success() => {
                Err(RpmInstallError::Failed { what, status, output: unattended::last_lines(&output) })
            }
            Some(_) => Ok(()),
        }
    }

    pub(super) fn install_command(&self, mode: &str, packages: &[PathBuf]) -> Command {
        let mut command = unattended::command("rpm");
        if self.root != Path::new("/") {
            command.arg("--root").arg(&self.root);
        }
        command.args(["--dbpath", &format!("/{}", self.dir), "--nosignature"]);
        command.args([mode, "--oldpackage", "--replacepkgs", "--"]).args(packages);
        command
    }
}
