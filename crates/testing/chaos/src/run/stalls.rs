//! Stalls a single process with SIGSTOP, and resumes it.

use std::ops::Range;
use std::time::Duration;

use super::Run;
use crate::condition::{Condition, Process};
use crate::configuration::PLUGIN_GROUP;
use crate::error::Error;
use crate::schedule::{Role, Step};
use crate::topology::{HostId, MEMBERS};

impl Run<'_> {
    /// The member with this role among those on which `process` runs and is not stalled yet.
    pub(super) fn resolve_stall(&self, process: Process, role: Role) -> Option<HostId> {
        let mut candidates = self.running(&MEMBERS);
        candidates.retain(|&host| {
            !self.stalled.contains_key(&(process, host)) && self.find_process(process, host).is_some()
        });
        let plugin_owner = self.leader().and_then(|(_, status)| status.group(PLUGIN_GROUP)?.owner.as_deref());
        let plugin_owner = plugin_owner.and_then(HostId::parse).filter(|owner| candidates.contains(owner));
        plugin_owner
            .filter(|_| (process, role) == (Process::PluginHost, Role::Owner))
            .or_else(|| self.resolve(role, &candidates))
    }

    /// The ID of `process` in the PID namespace of `host`. A monitor that has outlived its daemon is older than the
    /// current one.
    fn find_process(&self, process: Process, host: HostId) -> Option<u32> {
        let newest = |pattern| self.cluster.shell(host, &format!("pgrep --newest --full '{pattern}'"));
        let output = match process {
            Process::Daemon => self.cluster.systemctl(host, "show --value -p MainPID"),
            Process::Monitor => newest("^steadfast monitor$"),
            Process::PluginHost => newest("^steadfast-plugin-host "),
            Process::GateKeeper => newest("^steadfast gate-keeper "),
            Process::Service => self.cluster.shell(host, self.cluster.workload.pid_command),
        };
        output.ok()?.trim().parse().ok().filter(|pid| *pid > 1)
    }

    pub(super) fn stall(&mut self, process: Process, host: HostId) {
        let Some(pid) = self.find_process(process, host) else {
            return self.timeline.print(format_args!("  the {process} on {host} has exited"));
        };
        let period = (process == Process::Service).then_some(self.undetectable.len());
        if period.is_some() {
            let now = self.timeline.now();
            self.episode.first_resource_failure.get_or_insert(now);
            let detection = self.cluster.workload.stall_detection;
            self.undetectable.push(now..detection.map_or(Duration::MAX, |detection| now + detection));
        }
        self.stalled.insert((process, host), Stalled { pid, period });
        self.report(self.cluster.shell(host, &format!("kill -STOP {pid}")));
    }

    /// Resumes the process, unless the cluster has killed it or its host has lost power.
    pub(super) fn resume(&mut self, process: Process, host: HostId) {
        let Some(Stalled { pid, period }) = self.stalled.remove(&(process, host)) else { return };
        if let Some(Range { end, .. }) = period.map(|index| &mut self.undetectable[index]) {
            *end = self.timeline.now().min(*end);
        }
        if self.active.values().any(|condition| *condition == Condition::HostFrozen(host)) {
            // No command can run there now.
            self.resume_after_thaw.push((host, pid));
        } else {
            self.send_continue(host, pid);
        }
    }

    /// Resumes the processes whose stall ended while `host` was frozen.
    pub(super) fn resume_thawed(&mut self, host: HostId) {
        let pending: Vec<_> = self.resume_after_thaw.extract_if(.., |(frozen, _)| *frozen == host).collect();
        for (_, pid) in pending {
            self.send_continue(host, pid);
        }
    }

    fn send_continue(&self, host: HostId, pid: u32) {
        if self.cluster.host(host).is_up() {
            self.report(self.cluster.shell(host, &format!("[ ! -e /proc/{pid} ] || kill -CONT {pid}")));
        }
    }

    /// Stalls a process for `duration`.
    pub(super) fn stall_briefly(
        &mut self,
        step: &Step,
        process: Process,
        role: Role,
        duration: Duration,
    ) -> Result<(), Error> {
        let number = step.number;
        let Some(host) = self.resolve_stall(process, role) else {
            self.timeline.print(format_args!("step {number}: skipped, because no {process} is running"));
            return Ok(());
        };
        self.timeline.print(format_args!("step {number}: stall the {process} on {host} for {duration:?}"));
        let condition = Condition::Stall(process, host);
        self.watch_if_harmless(step, condition, |run| {
            run.begin(number, condition)?;
            // Polling the statuses could take longer than the stall. The other oracles examine this period afterwards.
            std::thread::sleep(duration);
            run.active.remove(&number);
            run.end(condition)
        })
    }

    /// The time from which the cluster can know that a stalled service is down. It may be in the future.
    pub(super) fn detectable_from(&self) -> Duration {
        self.undetectable.iter().map(|period| period.end).max().unwrap_or_default()
    }
}

/// A process that the test has stopped.
#[derive(Debug)]
pub(super) struct Stalled {
    pid: u32,
    /// For the service, the index in `Run::undetectable`.
    period: Option<usize>,
}
