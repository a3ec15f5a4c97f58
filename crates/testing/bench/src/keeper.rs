//! Cleans up daemons and directories, however the benchmark exits.
//!
//! A shell reads from a pipe whose other end only this program holds. A normal exit, a panic, Ctrl-C and
//! `kill -9` all close the pipe; the shell then kills the remaining daemons and removes the directories.
//! It has its own process group, so that terminal signals do not reach it.

use crate::problem::{BenchError, ErrorContext as _};
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};

/// The waiting shell.
pub(crate) struct Keeper {
    shell: Child,
    stdin: Option<ChildStdin>,
}

impl Keeper {
    /// Starts the shell, which removes these directories when the pipe closes.
    pub(crate) fn new(dirs: [&Path; 2]) -> Result<Self, BenchError> {
        let mut command = Command::new("sh");
        command.args(["-c", include_str!("keeper.sh"), "keeper"]).args(dirs).current_dir("/");
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
        let mut shell = command.spawn().with_context(|| "start sh".to_owned())?;
        let told = shell.stdin.take();
        Ok(Self { shell, stdin: told })
    }

    /// Registers a running daemon.
    pub(crate) fn register(&mut self, pid: u32) -> Result<(), BenchError> {
        self.write_pid('+', pid)
    }

    /// Unregisters a daemon that has exited, because its PID may be reused.
    pub(crate) fn unregister(&mut self, pid: u32) -> Result<(), BenchError> {
        self.write_pid('-', pid)
    }

    fn write_pid(&mut self, sign: char, pid: u32) -> Result<(), BenchError> {
        let Some(pipe) = &mut self.stdin else { return Ok(()) };
        writeln!(pipe, "{sign} {pid}").with_context(|| "send a PID to the cleanup shell".to_owned())
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        self.stdin = None;
        // Wait until the directories are removed. A failure to remove them is ignored.
        let _ = self.shell.wait();
    }
}
