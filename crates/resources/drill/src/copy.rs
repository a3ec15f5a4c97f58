//! PID 1 of the copy: isolates itself, starts the steps, and becomes systemd or reaps orphans.
//!
//! The mounts are made with the node's privileges, and the user namespace is entered afterwards. The kernel then locks
//! them, and root in the copy has no privilege over anything that the node shares: devices, modules, clocks, swap and
//! scheduling (rules D2 to D5).

mod containers;
mod files;
mod kernel_files;
mod mounts;
mod root;
mod run_dir;
mod systemd;

use crate::error::{Context as _, DrillError};
use crate::messages::{self, CopyRequest, FromCopy, RUN_DIR, Role};
use nix::sched::{CloneFlags, unshare};
use rustix::mount::{MountFlags, mount};
use rustix::process::{Resource, Rlimit, Signal, WaitOptions, setrlimit};
use std::fs;
use std::os::fd::{AsFd as _, AsRawFd as _};

pub(crate) use systemd::is_needed as needs_systemd;

/// Low enough that production gets nine tenths of a contended CPU, and high enough that no start times out for that.
const NICE: i32 = 10;

pub(crate) fn run() -> Result<(), DrillError> {
    let CopyRequest { request, mounts } = messages::receive()?;
    fs::write(request.cgroup.join("cgroup.procs"), "0").context("enter the cgroup")?;
    lower_priority()?;
    let unit_path = systemd::is_needed(&request.plan).then(systemd::unit_path_of_node);
    let files = request.plan.files.as_ref();
    let archive =
        files.map(|files| fs::read(&files.archive).context("read the group's files")).transpose()?;
    let scratch = root::enter(&request, &mounts)?;
    if let Some((files, archive)) = files.zip(archive) {
        group_files::install_in_copy(&archive, &files.scope).context("install the group's files")?;
    }
    let namespaces = CloneFlags::CLONE_NEWUSER
        | CloneFlags::CLONE_NEWNS
        | CloneFlags::CLONE_NEWNET
        | CloneFlags::CLONE_NEWIPC
        | CloneFlags::CLONE_NEWUTS
        | CloneFlags::CLONE_NEWCGROUP;
    unshare(namespaces).context("create a user namespace")?;
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL)).context("follow the supervisor")?;
    messages::send(&mut std::io::stdout(), &FromCopy::Isolated { scratch_fd: scratch.as_fd().as_raw_fd() })?;
    messages::receive::<()>()?;
    drop(scratch);

    mount("cgroup2", "/sys/fs/cgroup", "cgroup2", MountFlags::empty(), None).context("mount cgroup2")?;
    fs::create_dir_all(RUN_DIR).context("create the runtime directory")?;
    unit_path.as_deref().map(systemd::prepare).transpose()?;
    let mut steps = Role::Steps.command().spawn().context("start the steps")?;
    steps.stdin.take().map(|mut input| messages::send(&mut input, &request)).transpose()?;
    if let Some(unit_path) = unit_path {
        crate::selinux::enter_init_domain();
        return Err(systemd::execute(&unit_path)).context("execute systemd");
    }
    while rustix::process::wait(WaitOptions::empty()).is_ok() {}
    Ok(())
}

/// No process in the user namespace can undo any of this.
fn lower_priority() -> Result<(), DrillError> {
    let fixed = |value| Rlimit { current: Some(value), maximum: Some(value) };
    rustix::process::setpriority_process(None, NICE).context("lower the priority")?;
    fs::write("/proc/self/oom_score_adj", "1000").context("raise the OOM score")?;
    setrlimit(Resource::Rtprio, fixed(0)).context("forbid real-time priority")?;
    setrlimit(Resource::Nice, fixed(0)).context("forbid a higher priority")?;
    // The value 1 also keeps the kernel from running the node's core dump handler.
    let _ = setrlimit(Resource::Core, fixed(1));
    // Root can raise this limit in a real start. If the node forbids that, it forbids it there too.
    let maximum = fs::read_to_string("/proc/sys/fs/nr_open").ok().and_then(|text| text.trim().parse().ok());
    let _ = setrlimit(Resource::Nofile, Rlimit { maximum, ..rustix::process::getrlimit(Resource::Nofile) });
    Ok(())
}
