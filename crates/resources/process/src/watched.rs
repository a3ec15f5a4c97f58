//! Identifies, watches and signals arbitrary processes through pidfds.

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
    pub fn from_pid(pid: i32) -> Option<Self> {
        Self::from_pid_with_lineage(pid).map(|(identity, _)| identity)
    }

    /// Returns the identity of a running process, together with its parent and process group.
    pub(crate) fn from_pid_with_lineage(pid: i32) -> Option<(Self, Lineage)> {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        // The command name, in parentheses, may contain any character. The third and later fields follow the last
        // closing parenthesis. Of these, the state is the 1st and the start time the 20th.
        let rest: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
        // The main thread may exit before the others, for example after a kill. The process holds its files and ports
        // until the last thread has exited. The thread count is the 18th of these fields.
        let threads = rest.get(17).and_then(|count| count.parse().ok()).unwrap_or(1);
        if matches!((rest.first()?, threads), (&"Z", ..=1) | (&"X", _)) {
            return None;
        }
        let family = Lineage { parent: rest.get(1)?.parse().ok()?, group: rest.get(2)?.parse().ok()? };
        Some((Self { pid, start_ticks: rest.get(19)?.parse().ok()? }, family))
    }

    /// Signals the process; safe against PID reuse. Returns `false` if it has exited or permission is denied.
    pub fn signal(self, signal: Signal) -> bool {
        let Some(pid) = Pid::from_raw(self.pid) else { return false };
        // Open the pidfd first and then verify the identity: a pidfd always refers to the same process.
        let Ok(handle) = pidfd_open(pid, PidfdFlags::empty()) else { return false };
        Self::from_pid(self.pid) == Some(self) && pidfd_send_signal(&handle, signal).is_ok()
    }
}

/// The parent and process group of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Lineage {
    /// The parent's PID.
    pub(crate) parent: i32,
    /// The process group ID.
    pub(crate) group: i32,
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
    /// Watches the process with this PID. Returns `None` if there is none.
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

    /// Whether the process has exited.
    pub fn has_exited(&self) -> bool {
        ProcessIdentity::from_pid(self.identity.pid) != Some(self.identity)
    }

    /// Signals the process; safe against PID reuse.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(pidfd_send_signal(&self.pidfd, signal)?)
    }
}
