//! Runs programs on behalf of resources, and kills them together with their descendants.
//!
//! Agents fork, services daemonise, and scripts leave children behind. In every case it must be possible to address
//! all of these processes and to determine when none is left:
//!
//! * [`Job`] describes a program to run: verbatim arguments, no shell, only the given environment, standard input
//!   from `/dev/null` by default, its own process group, and a cgroup if one is available.
//! * [`run()`] runs a program to completion, with a timeout. Dropping the future kills the program. If the job has a
//!   [PID file](Job::pid_file), the next incarnation of this process kills an orphaned run. Neither running nor
//!   starting a program blocks the calling thread, even if the executable is on an unresponsive disk.
//! * [`ChildProcess`] is the handle of a long-running program. [`WatchedProcess`] refers to any process, including one
//!   started by a previous incarnation; the kernel reports its exit through a pidfd, without polling.
//! * [`Cgroup`] contains every process that a resource started, including those that left the process group.
//! * [`EnvironmentMarker`] finds processes by inherited environment variables where cgroups are unavailable.
//! * Output is kept up to a limit and read until end of file, so no child blocks on a full pipe or dies of a closed
//!   one while this process runs. A program that must outlive this process writes to a file instead.
//!
//! Out of scope: restart policy, and any knowledge of what the programs do.

mod account;
mod cgroup;
mod host;
mod job;
mod marker;
mod output;
mod own_program;
mod pid_file;
mod pre_exec;
mod run;
mod start;
mod stat;
mod tree;
mod watched;

pub use account::{Account, UnknownUser, find_local_user_name, local_account, lookup_account};
pub use cgroup::{Cgroup, CgroupError};
pub use host::lookup_host;
pub use job::{ChildProcess, Job, SpawnError, User};
pub use marker::EnvironmentMarker;
pub use output::Output;
pub use own_program::{installed_program, is_program_replaced};
pub use run::{KILL_TIMEOUT, RunResult, Termination, kill_orphan, run, run_until};
pub use stat::ProcessStat;
pub use watched::{ProcessIdentity, WatchedProcess};

/// The `PATH` of the programs that the cluster runs.
pub const SEARCH_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

#[cfg(test)]
mod tests;
