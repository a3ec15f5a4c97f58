//! Identifies, watches and signals arbitrary processes through pidfds.

use crate::ProcessStat;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use std::io;
use tokio::net::unix::pipe::Receiver;

/// A PID together with the process's start time, which distinguishes it from a later process with the same PID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProcessIdentity {
    /// The process ID.
    pub pid: i32,
    /// The start time, in clock ticks since boot.
    pub start_ticks: u64,
}

impl ProcessIdentity {
    /// Returns the identity of a running process.
    pub fn try_from_pid(pid: i32) -> io::Result<Option<Self>> {
        Ok(ProcessStat::try_read(pid)?.filter(|stat| !stat.has_exited()).map(Self::from))
    }

    /// Whether the process has not exited.
    pub fn is_running(self) -> io::Result<bool> {
        Ok(Self::try_from_pid(self.pid)? == Some(self))
    }

    /// Like [`Self::try_from_pid`], but `None` does not prove that the process has exited.
    pub fn from_pid(pid: i32) -> Option<Self> {
        ProcessStat::read(pid).filter(|stat| !stat.has_exited()).map(Self::from)
    }

    /// Signals the process; safe against PID reuse. Returns `false` if it has exited or permission is denied.
    pub fn signal(self, signal: Signal) -> bool {
        let Some(pid) = Pid::from_raw(self.pid) else { return false };
        // Open the pidfd first and then verify the identity: a pidfd always refers to the same process.
        let Ok(handle) = pidfd_open(pid, PidfdFlags::empty()) else { return false };
        Self::from_pid(self.pid) == Some(self) && pidfd_send_signal(&handle, signal).is_ok()
    }
}

impl From<ProcessStat> for ProcessIdentity {
    fn from(stat: ProcessStat) -> Self {
        Self { pid: stat.pid, start_ticks: stat.start_ticks }
    }
}

/// A process whose exit is detected immediately, even if it is not a child of this process.
#[derive(Debug)]
pub struct WatchedProcess {
    identity: ProcessIdentity,
    /// The pidfd, which becomes readable when the process exits. It is wrapped as a pipe because tokio polls both in
    /// the same way, and accepts a pipe without `unsafe`. Nothing is read from it.
    pidfd: Receiver,
}

impl WatchedProcess {
    /// Watches the process with this PID. Returns `None` if there is none, or if it cannot be watched.
    ///
    /// # Panics
    /// Panics if called outside a tokio runtime.
    pub fn open(pid: Pid) -> Option<Self> {
        let handle = pidfd_open(pid, PidfdFlags::NONBLOCK).ok()?;
        let identity = ProcessIdentity::from_pid(pid.as_raw_nonzero().get())?;
        Some(Self { identity, pidfd: Receiver::from_owned_fd_unchecked(handle).ok()? })
    }

    /// Watches the process with exactly this identity, if it is still running.
    pub fn from_identity(identity: ProcessIdentity) -> Option<Self> {
        Self::open(Pid::from_raw(identity.pid)?).filter(|found| found.identity == identity)
    }

    /// The identity of the process.
    pub fn identity(&self) -> ProcessIdentity {
        self.identity
    }

    /// Waits for the process to exit.
    pub async fn wait_for_exit(&self) {
        // An error means that there is nothing left to wait for.
        let _ = self.pidfd.readable().await;
    }

    /// Whether the process is known to have exited.
    pub fn has_exited(&self) -> bool {
        matches!(self.identity.is_running(), Ok(false))
    }

    /// Signals the process; safe against PID reuse.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(pidfd_send_signal(&self.pidfd, signal)?)
    }
}
