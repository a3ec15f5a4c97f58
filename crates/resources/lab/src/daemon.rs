//! A daemon on a host: signals, freezing and logs.

use nonpoison::Mutex;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::LabError;
use crate::cgroup::Cgroup;
use crate::error::IoContext;
use crate::wait::{KERNEL_TIMEOUT, wait_for};

/// A handle to a running or exited daemon. Clones refer to the same daemon.
#[derive(Debug, Clone)]
pub struct Daemon(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    name: String,
    pid: u32,
    child: Mutex<Child>,
    log: PathBuf,
    cgroup: Cgroup,
}

impl Daemon {
    pub(crate) fn new(name: &str, child: Child, log: PathBuf, cgroup: Cgroup) -> Self {
        let (name, pid, child) = (name.to_owned(), child.id(), Mutex::new(child));
        Self(Arc::new(Inner { name, pid, child, log, cgroup }))
    }

    /// Returns the name given to `start_daemon`.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Returns the PID as seen from this machine, which differs from the PID inside the host.
    pub fn pid(&self) -> u32 {
        self.0.pid
    }

    /// Returns whether the daemon has not exited. A frozen daemon counts as running.
    pub fn is_running(&self) -> bool {
        matches!(self.child().try_wait(), Ok(None))
    }

    /// Sends SIGKILL to the daemon, but not to its children, and waits for it to exit.
    ///
    /// # Errors
    /// If the daemon cannot be killed. It is not an error if it has already exited.
    pub fn kill(&self) -> Result<ExitStatus, LabError> {
        self.signal(Signal::KILL)?;
        self.wait(KERNEL_TIMEOUT)
    }

    /// Sends SIGTERM and returns immediately; see [`Daemon::wait`].
    ///
    /// # Errors
    /// If the signal cannot be sent. It is not an error if the daemon has already exited.
    pub fn terminate(&self) -> Result<(), LabError> {
        self.signal(Signal::TERM)
    }

    /// Waits up to `timeout` for the daemon to exit.
    pub fn wait(&self, timeout: Duration) -> Result<ExitStatus, LabError> {
        let what = format!("exit of {} (PID {})", self.0.name, self.0.pid);
        wait_for(&what, timeout, || self.child().try_wait().ok().flatten())
    }

    /// Freezes the daemon and its children until [`Daemon::thaw`], simulating CPU starvation.
    /// No process is notified and no signal handler runs.
    pub fn freeze(&self) -> Result<(), LabError> {
        self.0.cgroup.set_frozen(true)
    }

    /// Resumes a frozen daemon.
    pub fn thaw(&self) -> Result<(), LabError> {
        self.0.cgroup.set_frozen(false)
    }

    /// Returns the standard output and standard error of this daemon and of earlier daemons with the same
    /// name. The result is empty if the log cannot be read.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.0.log).unwrap_or_default()).into_owned()
    }

    /// Returns the path of the log on this machine.
    pub fn log_path(&self) -> &Path {
        &self.0.log
    }

    /// Reaps the process after it was killed.
    pub(crate) fn reap(&self) {
        let _ = self.child().wait();
    }

    fn child(&self) -> MutexGuard<'_, Child> {
        self.0.child.lock()
    }

    fn signal(&self, signal: Signal) -> Result<(), LabError> {
        // The process cannot be reaped while the lock is held, so its PID cannot be reused.
        let mut child = self.child();
        if !matches!(child.try_wait(), Ok(None)) {
            return Ok(());
        }
        let Some(pid) = i32::try_from(self.0.pid).ok().and_then(Pid::from_raw) else { return Ok(()) };
        kill_process(pid, signal).with_context(|| format!("send {signal:?} to {}", self.0.name))
    }
}
