//! Tracks all processes of a resource, so that a stop can verify that none remains.

use process::{Cgroup, CgroupError, EnvironmentMarker, Job, ProcessIdentity, ProcessStat};
use resource_api::ResourceId;
use resource_api::message::MonitorEnvironment;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::path::PathBuf;
use std::{fs, io};

/// The set of all processes that a resource has started.
#[derive(Debug, Clone)]
pub(super) struct ProcessSet {
    /// The environment variables that identify the processes if cgroups are unavailable.
    mark: EnvironmentMarker,
    /// The parent directory and the name of the resource's cgroup.
    cgroup: Option<(PathBuf, String)>,
}

impl ProcessSet {
    pub(super) fn new(id: &ResourceId, place: &MonitorEnvironment) -> Self {
        // Several nodes may share a machine and resource names, but their runtime directories differ.
        let mark = EnvironmentMarker::new([
            ("STEADFAST_RESOURCE".into(), id.to_string().into()),
            ("STEADFAST_RUN_DIR".into(), place.run_dir.clone().into()),
        ]);
        let cgroup = place.cgroup.as_ref().map(|dir| (dir.clone(), id.file_name()));
        Self { mark, cgroup }
    }

    /// Adds the cgroup and the identifying variables to `job`.
    pub(super) fn attach_job(&self, job: Job) -> Result<Job, CgroupError> {
        let cgroup = match &self.cgroup {
            Some((dir, name)) => Some(Cgroup::open_or_create(dir, name)?),
            None => None,
        };
        let variables = self.mark.variables().iter();
        let job = variables.fold(job, |job, (name, value)| job.env(name, value));
        Ok(Job { cgroup, ..job })
    }

    /// Returns the PIDs in the set. `main` is the main process, if known. Without a cgroup, this scans all processes
    /// of the machine.
    pub(super) fn members(&self, main: Option<ProcessIdentity>) -> io::Result<Vec<i32>> {
        match self.own_cgroup() {
            Some(cgroup) if cgroup.is_empty()? => Ok(Vec::new()),
            Some(cgroup) => cgroup.pids(),
            None => {
                // A program loses the mark if it overwrites its environment with a title, as nginx does, and a
                // process can leave the process group. Hardly any program does both.
                let marked = self.mark.find()?.into_iter().map(|identity| identity.pid);
                let group = main.map_or(Ok(Vec::new()), process_group_members)?;
                let mut found: Vec<i32> = marked.chain(group).collect();
                found.sort_unstable();
                found.dedup();
                Ok(found)
            }
        }
    }

    /// Whether the last thread has exited. A cgroup stops listing a process before its threads have closed its files.
    pub(super) fn is_empty(&self, main: Option<ProcessIdentity>) -> io::Result<bool> {
        self.own_cgroup().map_or_else(|| Ok(self.members(main)?.is_empty()), |cgroup| cgroup.is_empty())
    }

    /// Signals the processes of the set that can be found. Only [`Self::is_empty`] shows that none was missed.
    pub(super) fn signal(&self, main: Option<ProcessIdentity>, signal: Signal) {
        match self.own_cgroup() {
            Some(cgroup) if signal == Signal::KILL && kill_all(&cgroup) => {}
            // A PID can be reused between listing and signalling only if the machine creates tens of thousands of
            // processes in that time.
            Some(cgroup) => {
                for pid in cgroup.pids().unwrap_or_default().into_iter().filter_map(Pid::from_raw) {
                    let _ = kill_process(pid, signal);
                }
            }

            None => {
                if let Some(main) = main
                    && process_group_members(main).is_ok_and(|members| !members.is_empty())
                    && let Some(pid) = Pid::from_raw(main.pid)
                {
                    let _ = kill_process_group(pid, signal);
                }
                let _ = self.mark.signal(signal);
            }
        }
    }

    /// Removes the cgroup. Call this when the set is empty.
    pub(super) fn remove_cgroup(&self) {
        if let Some(cgroup) = self.own_cgroup() {
            // If a process has just entered the cgroup, the next probe finds it.
            let _ = cgroup.remove();
        }
    }

    /// The cgroup, which may not exist; `None` if cgroups are unavailable.
    fn own_cgroup(&self) -> Option<Cgroup> {
        self.cgroup.as_ref().map(|(dir, name)| Cgroup::from_path(dir.join(name)))
    }
}

/// Kills all processes of the cgroup atomically. Returns `false` if that fails, as on kernels before 5.14.
fn kill_all(cgroup: &Cgroup) -> bool {
    fs::write(cgroup.path().join("cgroup.kill"), "1").is_ok()
}

/// Returns the running members of the process group that `leader` leads or led. The kernel does not reuse the ID
/// while the group has members.
fn process_group_members(leader: ProcessIdentity) -> io::Result<Vec<i32>> {
    if ProcessIdentity::try_from_pid(leader.pid)?.is_some_and(|now| now != leader) {
        return Ok(Vec::new());
    }
    let running = ProcessStat::try_list_running()?.into_iter();
    Ok(running.filter(|stat| stat.group == leader.pid).map(|stat| stat.pid).collect())
}
