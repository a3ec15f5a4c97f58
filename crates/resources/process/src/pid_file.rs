//! The PID file of a run, which lets the next incarnation find the run if this process is killed during it.
//!
//! The child writes its own PID before exec, so the program never runs without a PID file. Because PIDs are reused, the
//! child also has the file's path in its environment. A process matches only if it has both the PID and that variable.

use crate::tree;
use crate::watched::ProcessIdentity;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::time::Duration;
use tokio::time::Instant;

/// The path of a run's PID file.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PidFile<'p>(pub(crate) &'p Path);

impl PidFile<'_> {
    /// The environment variable that holds the path of the PID file.
    pub(crate) const VARIABLE: &'static str = "STEADFAST_RUN";

    /// Kills the process tree that the file refers to, and waits until all of it has exited. The error is the PID of a
    /// process that still exists after `timeout`.
    pub(crate) async fn kill_orphan(self, timeout: Duration) -> Result<(), i32> {
        let Some(orphan) = self.find_process() else { return Ok(()) };
        let until = Instant::now() + timeout;
        let killed = tree::kill(orphan);
        for identity in killed {
            while ProcessIdentity::from_pid(identity.pid) == Some(identity) {
                if Instant::now() >= until {
                    return Err(identity.pid);
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
        self.remove();
        Ok(())
    }

    /// Removes the PID file.
    pub(crate) fn remove(self) {
        // A leftover file is harmless: it refers to a process that has exited.
        let _ = fs::remove_file(self.0);
    }

    fn find_process(self) -> Option<ProcessIdentity> {
        let identity = ProcessIdentity::from_pid(fs::read_to_string(self.0).ok()?.trim().parse().ok()?)?;
        let environment = fs::read(format!("/proc/{}/environ", identity.pid)).ok()?;
        let variable = [Self::VARIABLE.as_bytes(), b"=", self.0.as_os_str().as_bytes()].concat();
        let has_variable = environment.split(|byte| *byte == 0).any(|found| found == variable);
        // Check the identity again, to ensure that the environment was read from the same process.
        (has_variable && ProcessIdentity::from_pid(identity.pid) == Some(identity)).then_some(identity)
    }
}
