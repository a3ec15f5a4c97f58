//! Unsafe system calls for namespaces and cgroups, each with its safety argument.
//!
//! Namespaces are per thread, so every operation on a host runs on a dedicated thread ([`on_own_thread`])
//! that enters the host and then exits. The rest of the process never changes namespaces, and children
//! started on that thread are direct children with ordinary PIDs.
//! Only the cgroup must be changed between fork and exec ([`CgroupEntry`]).
#![allow(unsafe_code)]

use std::fs::File;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::{io, panic, thread};

use rustix::thread::{ThreadNameSpaceType, UnshareFlags};

/// Runs `work` on a temporary thread, so that its namespace changes do not affect the caller.
pub(crate) fn on_own_thread<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    thread::scope(|scope| match scope.spawn(work).join() {
        Ok(value) => value,
        Err(panic) => panic::resume_unwind(panic),
    })
}

/// Gives the calling thread new namespaces. Call it from [`on_own_thread`] only.
pub(crate) fn unshare(flags: UnshareFlags) -> io::Result<()> {
    assert!(!flags.contains(UnshareFlags::FILES), "descriptors must stay valid on every thread");
    // SAFETY: the call is unsafe only with CLONE_FILES, which would make descriptors that are open
    // in one thread invalid in another. The assertion above excludes it.
    unsafe { rustix::thread::unshare_unsafe(flags)? };
    Ok(())
}

/// Describes how a new process enters the cgroup of a host before exec.
pub(crate) enum CgroupEntry {
    /// For PID 1: creates the host's cgroup namespace, then moves to `leaf`.
    Create {
        /// `cgroup.procs` of the host's cgroup, the root of the new namespace.
        host: File,
        /// `cgroup.procs` of the process's final cgroup.
        leaf: File,
    },
    /// For all other processes: moves to `leaf`, then joins the host's cgroup namespace.
    Join {
        /// `cgroup.procs` of the process's final cgroup.
        leaf: File,
        /// A pidfd for the host's PID 1, whose cgroup namespace is joined.
        first: OwnedFd,
    },
}

impl CgroupEntry {
    /// Writing `0` moves the calling process, so it is in its cgroup before it can exec or fork.
    fn enter(&self) -> rustix::io::Result<()> {
        match self {
            Self::Create { host, leaf } => {
                rustix::io::write(host, b"0")?;
                // SAFETY: as in `unshare`: no CLONE_FILES, and the process has one thread.
                unsafe { rustix::thread::unshare_unsafe(UnshareFlags::NEWCGROUP)? };
                rustix::io::write(leaf, b"0")?;
            }
            // Join the cgroup first: cgroups outside a namespace cannot be addressed from within it.
            Self::Join { leaf, first } => {
                rustix::io::write(leaf, b"0")?;
                rustix::thread::move_into_thread_name_spaces(
                    first.as_fd(),
                    ThreadNameSpaceType::CONTROL_GROUP,
                )?;
            }
        }
        Ok(())
    }

    /// Installs this as the pre-exec hook of `command`.
    pub(crate) fn install_pre_exec(self, command: &mut Command) {
        let admit = move || self.enter().map_err(io::Error::from);
        // SAFETY: between fork and exec only async-signal-safe work is allowed. The hook makes
        // plain system calls on descriptors that were opened before the fork; it takes no lock and
        // allocates nothing (an errno becomes an io::Error without allocation).
        unsafe { command.pre_exec(admit) };
    }
}
