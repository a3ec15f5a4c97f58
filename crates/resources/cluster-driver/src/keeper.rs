//! Cleans up loopback daemons and their directories, however this process exits.
//!
//! A shell reads from a pipe whose other end only this program holds. A normal exit, a panic, Ctrl-C and
//! `kill -9` all close the pipe; the shell then kills the remaining daemons and removes the directories.
//! It has its own process group, so that terminal signals do not reach it.

use crate::DriverError;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// The waiting shell.
pub(crate) struct Keeper(Child);

impl Keeper {
    /// Starts the shell, which removes these directories when the pipe closes.
    pub(crate) fn new(dirs: &[&Path]) -> Result<Self, DriverError> {
        let mut command = Command::new("sh");
        command.args(["-c", include_str!("keeper.sh"), "keeper"]).args(dirs);
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
        command.spawn().map(Self).map_err(DriverError::system("start sh"))
    }

    /// Registers a running daemon.
    pub(crate) fn register(&self, pid: u32) -> Result<(), DriverError> {
        self.write_pid('+', pid)
    }

    /// Unregisters a daemon that has exited, because its PID may be reused.
    pub(crate) fn unregister(&self, pid: u32) -> Result<(), DriverError> {
        self.write_pid('-', pid)
    }

    fn write_pid(&self, sign: char, pid: u32) -> Result<(), DriverError> {
        let Some(mut pipe) = self.0.stdin.as_ref() else { return Ok(()) };
        let line = format!("{sign} {pid}\n");
        pipe.write_all(line.as_bytes()).map_err(DriverError::system("send a PID to the cleanup shell"))
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        // `wait` closes the pipe first. A failure to remove the directories is ignored.
        let _ = self.0.wait();
    }
}
