//! Runs a command to completion and checks its exit status.

use crate::DriverError;
use lab::{Host, HostCommand};
use std::io::Write as _;
use std::process::{Child, Output};

/// A command that has exited, successfully or not.
#[must_use = "the command may have failed"]
pub struct CompletedCommand {
    /// The description of the command in error messages.
    pub command: String,
    pub output: Output,
}

impl CompletedCommand {
    /// Writes `input` to the standard input of `child`, closes it, and waits for the exit.
    pub fn wait(command: String, mut child: Child, input: &str) -> Result<Self, DriverError> {
        if let Some(mut stdin) = child.stdin.take() {
            // A command that does not read its input may have exited already.
            let _ = stdin.write_all(input.as_bytes());
        }
        let output =
            child.wait_with_output().map_err(DriverError::system(format!("wait for `{command}`")))?;
        Ok(Self { command, output })
    }

    /// Returns the standard output, or an error if the command failed.
    pub fn checked(self) -> Result<String, DriverError> {
        let Self { command, output: Output { status, stdout, stderr } } = self;
        let [stdout, stderr] = [stdout, stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        if status.success() {
            Ok(stdout)
        } else {
            Err(DriverError::Command { command, status, stdout, stderr })
        }
    }
}

/// Runs a script with `sh -e` on any host. Returns its standard output, or an error if it failed.
pub fn shell(host: &Host, script: &str) -> Result<String, DriverError> {
    run_script(host, host.command("sh"), script)?.checked()
}

pub(crate) fn run_script(
    host: &Host,
    sh: HostCommand<'_>,
    script: &str,
) -> Result<CompletedCommand, DriverError> {
    let output = sh.args(["-ec", script]).output()?;
    Ok(CompletedCommand { command: format!("{}$ {script}", host.name()), output })
}
