//! Cleans up daemons and directories, however the benchmark exits.
//!
//! A shell reads from a pipe whose other end only this program holds. A normal exit, a panic, Ctrl-C and
//! `kill -9` all close the pipe; the shell then kills the remaining daemons and removes the directories.
//! It has its own process group, so that terminal signals do not reach it.

use crate::problem::{Doing as _, Problem};
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};

/// The waiting shell.
pub(crate) struct Keeper {
    shell: Child,
    told: Option<ChildStdin>,
}

impl Keeper {
    /// Starts the shell, which removes these directories when the pipe closes.
    pub(crate) fn new(dirs: [&Path; 2]) -> Result<Self, Problem> {
        let mut command = Command::new("sh");
        command.args(["-c", include_str!("keeper.sh"), "keeper"]).args(dirs).current_dir("/");
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
        let mut shell = command.spawn().doing(|| "start sh".to_owned())?;
        let told = shell.stdin.take();
        Ok(Self { shell, told })
    }

    /// Registers a running daemon.
    pub(crate) fn born(&mut self, pid: u32) -> Result<(), Problem> {
        self.write_pid('+', pid)
    }

    /// Unregisters a daemon that has exited, because its PID may be reused.
    pub(crate) fn gone(&mut self, pid: u32) -> Result<(), Problem> {
        self.write_pid('-', pid)
    }

    fn write_pid(&mut self, sign: char, pid: u32) -> Result<(), Problem> {
        let Some(pipe) = &mut self.told else { return Ok(()) };
        writeln!(pipe, "{sign} {pid}").doing(|| "send a PID to the cleanup shell".to_owned())
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        self.told = None;
        // Wait until the directories are removed. A failure to remove them is ignored.
        let _ = self.shell.wait();
    }
}
