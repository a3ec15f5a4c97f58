//! Removes a lab, with one code path for normal and abnormal exits.
//!
//! A shell waits on a pipe whose other end is held only by the lab. Dropping the lab, a panic and `kill -9`
//! all close the pipe, and the shell then cleans up. Every normal exit therefore exercises the cleanup that
//! follows a crash. The shell runs in its own session and ignores signals, so it survives Ctrl-C and a test
//! runner that kills the process group.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::error::IoContext;
use crate::{LabError, tool};

const SCRIPT: &str = include_str!("reaper.sh");

/// The paths to remove.
pub(crate) struct Cleanup<'a> {
    /// The lab's directory.
    pub(crate) dir: &'a Path,
    /// The lock file that marks the lab as in use. It is removed last.
    pub(crate) lock: &'a Path,
    /// The lab's cgroup.
    pub(crate) cgroup: &'a Path,
    /// Where the lab mounted cgroup v2 for itself, if it did.
    pub(crate) cgroup_mount: Option<&'a Path>,
}

impl Cleanup<'_> {
    fn command(&self) -> Command {
        // `setsid` creates the session and executes the shell in the same process.
        let mut command = Command::new("setsid");
        command.args(["sh", "-c", SCRIPT, "lab-reaper"]);
        command.args([self.dir, self.lock, self.cgroup]);
        command.arg(self.cgroup_mount.unwrap_or(Path::new("")));
        command.env("PATH", tool::SEARCH_PATH).current_dir("/");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        command
    }

    /// Removes everything now.
    pub(crate) fn remove(&self) -> Result<(), LabError> {
        self.command().status().map_err(|error| tool::spawn_error("setsid", error))?;
        Ok(())
    }

    /// Removes everything when the returned value is dropped or this process exits.
    pub(crate) fn remove_later(&self) -> Result<Reaper, LabError> {
        let child = self.command().stdin(Stdio::piped()).spawn();
        Ok(Reaper(child.map_err(|error| tool::spawn_error("setsid", error))?))
    }
}

/// The waiting shell.
pub(crate) struct Reaper(Child);

impl Reaper {
    /// Triggers the cleanup and waits for it to complete.
    pub(crate) fn finish(&mut self) -> Result<(), LabError> {
        // `wait` closes the pipe first.
        self.0.wait().with_context(|| "wait for the lab's reaper".to_owned())?;
        Ok(())
    }
}
