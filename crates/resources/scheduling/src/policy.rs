//! The scheduling policy of the calling thread. Uses raw system calls, because some C libraries refuse to set it.

#![allow(unsafe_code, reason = "no safe interface to sched_setscheduler exists")]

use std::io;

/// A scheduling policy and priority.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Policy {
    /// `SCHED_RR`: preempts normal threads, round-robin among threads of equal priority.
    RealTime,
    /// `SCHED_RR` at half the priority of [`Self::RealTime`].
    LowRealTime,
    /// `SCHED_OTHER`: the default time-sharing policy.
    Normal,
}

/// Real-time priority (1 to 99). It is below the 50 of the kernel's interrupt threads, which deliver the packets that
/// the daemon waits for.
const REAL_TIME_PRIORITY: libc::c_int = 20;

/// Child threads and processes do not inherit the real-time policy.
const SCHED_RESET_ON_FORK: libc::c_int = 0x4000_0000;

/// PID 0 denotes the calling thread.
const THIS_THREAD: libc::pid_t = 0;

pub(crate) fn set(policy: Policy) -> io::Result<()> {
    let (policy, priority) = match policy {
        Policy::RealTime => (libc::SCHED_RR, REAL_TIME_PRIORITY),
        Policy::LowRealTime => (libc::SCHED_RR, REAL_TIME_PRIORITY / 2),
        Policy::Normal => (libc::SCHED_OTHER, 0),
    };
    // SAFETY: the kernel reads a `struct sched_param`, which consists of one integer. `priority` outlives the call.
    let result = unsafe {
        libc::syscall(
            libc::SYS_sched_setscheduler,
            THIS_THREAD,
            policy | SCHED_RESET_ON_FORK,
            &raw const priority,
        )
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

pub(crate) fn is_real_time() -> bool {
    // SAFETY: the call takes no pointers and accesses no memory of this process.
    let policy = unsafe { libc::syscall(libc::SYS_sched_getscheduler, THIS_THREAD) };
    policy & !i64::from(SCHED_RESET_ON_FORK) == i64::from(libc::SCHED_RR)
}
