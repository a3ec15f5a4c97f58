//! The scheduling policy of a thread. Uses raw system calls, because some C libraries refuse to set it.

#![allow(unsafe_code, reason = "no safe interface to sched_setscheduler exists")]

use std::io;

/// A scheduling policy and priority. The value is the real-time priority (1 to 99). All are below the 50 of the kernel's
/// interrupt threads, which deliver the packets that the daemon waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Policy {
    /// `SCHED_OTHER`: the default time-sharing policy.
    Normal = 0,
    /// `SCHED_RR`, for work that the cluster waits for.
    LowRealTime = 10,
    /// `SCHED_RR`, for heartbeats, consensus, leases and gates.
    RealTime = 20,
    /// `SCHED_RR`, for the thread that preempts the others in order to throttle them.
    Throttle = 21,
}

impl Policy {
    /// The inverse of `policy as u8`.
    pub(crate) fn with_priority(priority: u8) -> Self {
        let real_time = [Self::LowRealTime, Self::RealTime, Self::Throttle];
        real_time.into_iter().find(|policy| *policy as u8 == priority).unwrap_or(Self::Normal)
    }
}

/// Child threads and processes do not inherit the real-time policy.
const SCHED_RESET_ON_FORK: libc::c_int = 0x4000_0000;

/// The kernel's identifier of a thread. It may be reused after the thread has exited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ThreadId(libc::c_long);

impl ThreadId {
    pub(crate) fn current() -> Self {
        // SAFETY: the call takes no arguments and accesses no memory of this process.
        Self(unsafe { libc::syscall(libc::SYS_gettid) })
    }

    pub(crate) fn set_policy(self, policy: Policy) -> io::Result<()> {
        let class = if policy == Policy::Normal { libc::SCHED_OTHER } else { libc::SCHED_RR };
        let priority = libc::c_int::from(policy as u8);
        // SAFETY: the kernel reads a `struct sched_param`, which consists of one integer. `priority` outlives the call.
        let result = unsafe {
            libc::syscall(
                libc::SYS_sched_setscheduler,
                self.0,
                class | SCHED_RESET_ON_FORK,
                &raw const priority,
            )
        };
        if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    }

    /// The policy that is in effect at this moment.
    #[cfg(test)]
    pub(crate) fn policy(self) -> Policy {
        let stat = std::fs::read_to_string(format!("/proc/self/task/{}/stat", self.0)).unwrap();
        // Field 40 is the real-time priority. The name, which is field 2, may contain spaces.
        let (_, fields) = stat.rsplit_once(") ").unwrap();
        Policy::with_priority(fields.split(' ').nth(37).unwrap().parse().unwrap())
    }
}
