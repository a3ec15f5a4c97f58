//! The PID file of a run, which lets the next incarnation find the run if this process is killed during it.
//!
//! The child writes its own PID before exec, so the program never runs without a PID file. Because PIDs are reused, the
//! child also has the file's path in its environment. A process matches only if it has both the PID and that variable.

use crate::stat::skip_foreign;
use crate::watched::ProcessIdentity;
use crate::{SpawnError, tree};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};
use tokio::time::Instant;

/// The path of a run's PID file.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PidFile<'p>(pub(crate) &'p Path);

impl PidFile<'_> {
    /// The environment variable that holds the path of the PID file.
    pub(crate) const VARIABLE: &'static str = "STEADFAST_RUN";

    /// Kills the process tree that the file refers to, and waits until all of it has exited. Fails if a process
    /// is not known to have exited after `timeout`.
    pub(crate) async fn kill_orphan(self, timeout: Duration) -> Result<(), SpawnError> {
        let Some(orphan) = self.find_process().map_err(SpawnError::OrphanUnknown)? else { return Ok(()) };
        let until = Instant::now() + timeout;
        let killed = tree::kill(orphan);
        // The list lacks the orphan if it could not be signalled.
        for identity in killed.into_iter().chain([orphan]) {
            while identity.is_running().map_err(SpawnError::OrphanUnknown)? {
                if Instant::now() >= until {
                    return Err(SpawnError::OrphanStillRunning { pid: identity.pid });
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

    fn find_process(self) -> io::Result<Option<ProcessIdentity>> {
        let Some(pid) = optional_fs::read_text(self.0)?.and_then(|text| text.trim().parse().ok()) else {
            return Ok(None);
        };
        let Some(identity) = skip_foreign(ProcessIdentity::try_from_pid(pid))? else { return Ok(None) };
        let environment = skip_foreign(optional_fs::kernel::read_bytes(format!("/proc/{pid}/environ")))?;
        let variable = [Self::VARIABLE.as_bytes(), b"=", self.0.as_os_str().as_bytes()].concat();
        let has_variable =
            environment.unwrap_or_default().split(|byte| *byte == 0).any(|found| found == variable);
        // Check the identity again, to ensure that the environment was read from the same process.
        Ok((has_variable && identity.is_running()?).then_some(identity))
    }
}
