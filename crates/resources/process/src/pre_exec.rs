//! The steps that a child takes between fork and exec: it joins its cgroup, writes its PID file, and drops the
//! OOM killer protection inherited from its parent.
//!
//! Doing this in the parent would be racy. The child could already have forked, and the grandchild would stay outside
//! the cgroup permanently. If the parent were killed in between, the child would run without a PID file.
#![allow(unsafe_code, reason = "`pre_exec` runs code between fork and exec")]

use rustix::fs::{Mode, OFlags};
use std::fs::File;
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

/// Makes the child join the cgroup whose `cgroup.procs` file is given.
pub(crate) fn join_cgroup_before_exec(command: &mut Command, procs: File) {
    let enter = move || {
        // "0" means the writing process.
        rustix::io::write(procs.as_fd(), b"0").map(drop).map_err(Into::into)
    };
    // SAFETY: after fork in a multithreaded program, only async-signal-safe functions may be called. The closure
    // makes one system call on a file that is already open, and does not allocate; an error is a plain errno.
    unsafe { command.pre_exec(enter) };
}

/// Makes the child write its PID to `file`.
pub(crate) fn write_pid_before_exec(command: &mut Command, file: File) {
    let record = move || {
        let (mut text, mut rest) =
            ([b'0'; 10], rustix::process::getpid().as_raw_nonzero().get().unsigned_abs());
        for digit in text.iter_mut().rev() {
            // The remainder is less than 10, so the conversion cannot fail.
            *digit = b'0' + u8::try_from(rest % 10).unwrap_or_default();
            rest /= 10;
        }
        rustix::io::write(file.as_fd(), &text).map(drop).map_err(Into::into)
    };
    // SAFETY: the closure is async-signal-safe. It makes one system call to get the PID and one to write it to a
    // file that is already open. The buffer is on the stack.
    unsafe { command.pre_exec(record) };
}

/// Resets the child's `oom_score_adj`, so that the OOM killer treats it like any other process.
pub(crate) fn reset_oom_score_before_exec(command: &mut Command) {
    let unprotect = || {
        let flags = OFlags::WRONLY | OFlags::CLOEXEC;
        // This fails if the child runs as another user. In that case the parent resets the value just after the spawn.
        if let Ok(own) = rustix::fs::open(c"/proc/self/oom_score_adj", flags, Mode::empty()) {
            let _ = rustix::io::write(own, b"0");
        }
        Ok(())
    };
    // SAFETY: the closure is async-signal-safe. It makes three system calls, and the path is a constant.
    unsafe { command.pre_exec(unprotect) };
}

/// Makes the child change its user and keep these supplementary groups. The standard library would drop them.
pub(crate) fn change_user_before_exec(command: &mut Command, user: &crate::User, groups: &[u32]) {
    use rustix::process::{Gid, Uid};
    let (uid, gid) = (Uid::from_raw(user.uid), Gid::from_raw(user.gid));
    let groups: Vec<Gid> = groups.iter().copied().map(Gid::from_raw).collect();
    let change = move || {
        // These calls change only the calling thread, which is the only one after a fork.
        rustix::thread::set_thread_groups(&groups)?;
        rustix::thread::set_thread_gid(gid)?;
        rustix::thread::set_thread_uid(uid).map_err(Into::into)
    };
    // SAFETY: the closure is async-signal-safe. It makes three system calls, and the list was allocated before.
    unsafe { command.pre_exec(change) };
}
