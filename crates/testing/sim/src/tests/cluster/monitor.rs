//! The simulated resource monitor of a machine: its calls, its enforcement of lease deadlines, and its resources.
//!
//! A resource counts as running from the beginning of its start until the end of its stop. Starts and stops take a
//! random time, fail, or hang until the call times out. An `unkillable` resource cannot be stopped by any means. A
//! resource becomes unkillable only if a gate or a watchdog protects it, because nothing else could keep it exclusive.
//!
//! Failure reasons can be written to the simulated disk, where their length affects torn writes. Changing their text
//! can therefore change the course of a seed.

use crate::tests::cluster::migration::is_guest;
use crate::tests::cluster::mutations::Mutation;
use crate::tests::cluster::world::{Event, World};
use model::desired::Exclusive;
use model::{GroupName, Moment};
use resource_api::{Failure, Outcome, ResourceId, Verb};
use std::collections::BTreeMap;
use std::time::Duration;

/// The maximum delay with which the monitor notices a lease deadline.
const DEADLINE_POLL_US: u64 = 100_000;

/// The time allowed for the graceful stop of a group after its lease has expired.
const GRACEFUL_STOP_US: u64 = 500_000;

/// An event inside a monitor.
#[derive(Debug, Clone)]
pub(crate) enum MonitorEvent {
    /// A call finishes with its predetermined result.
    CallFinished(u64, CallResult),
    /// The monitor checks the deadline of this lease.
    Deadline(GroupName, u64),
    /// The resources of this lease have been stopped.
    Stopped(GroupName, u64),
    /// A health check of this resource runs.
    HealthCheck(usize),
    /// A new monitor process has started.
    Restarted,
    /// This machine's hypervisor has sent the guest to this boot of the target.
    TransferFinished { target: usize, boot: u64, process: usize },
}

/// The predetermined result of a call.
#[derive(Debug, Clone)]
pub(crate) struct CallResult {
    pub(crate) runs: bool,
    pub(crate) outcome: Outcome,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ResourceState {
    pub(crate) runs: bool,
    pub(crate) unkillable: bool,
    health_checks: bool,
}

#[derive(Debug)]
struct Lease {
    until: Moment,
    expired: bool,
    /// Distinguishes this lease from later leases of the same group.
    number: u64,
}

#[derive(Debug)]
pub(crate) struct Monitor {
    up: bool,
    pub(crate) resources: Vec<ResourceState>,
    leases: BTreeMap<GroupName, Lease>,
    calls: BTreeMap<u64, (ResourceId, Verb)>,
    /// The calls that arrived while the monitor was down.
    queued_calls: Vec<(u64, ResourceId, Verb, Duration)>,
    last_lease_number: u64,
}

impl Monitor {
    pub(crate) fn new(resources: usize) -> Self {
        let units = vec![ResourceState::default(); resources];
        let (leases, calls) = (BTreeMap::new(), BTreeMap::new());
        Self { up: true, resources: units, leases, calls, queued_calls: Vec::new(), last_lease_number: 0 }
    }

    /// Handles the exit of the daemon: pending calls are aborted, and health checks stop.
    pub(crate) fn on_daemon_exit(&mut self) {
        self.calls.clear();
        self.queued_calls.clear();
        self.resources.iter_mut().for_each(|unit| unit.health_checks = false);
    }

    /// Drops all lease deadlines, which a new monitor process would not know.
    pub(crate) fn forget_deadlines(&mut self) {
        self.leases.clear();
    }

    /// Records a call whose result is not determined yet.
    pub(crate) fn hold_call(&mut self, call: u64, id: ResourceId, verb: Verb) {
        self.calls.insert(call, (id, verb));
    }

    pub(crate) fn has_call(&self, call: u64) -> bool {
        self.calls.contains_key(&call)
    }

    pub(crate) fn cancel(&mut self, call: u64) {
        self.calls.remove(&call);
        self.queued_calls.retain(|(queued, ..)| *queued != call);
    }

    pub(crate) fn remove_lease(&mut self, group: &GroupName) {
        self.leases.remove(group);
    }
}

/// Whether a call is refused or cancelled when the lease has expired.
fn needs_lease(verb: Verb) -> bool {
    matches!(verb, Verb::Online | Verb::MigrateTo | Verb::MigrateFrom)
}

impl World {
    /// Turns health checks on or off. Turning them on schedules a check, because the resource may already have exited.
    pub(crate) fn set_health_checks(&mut self, node: usize, resource: usize, on: bool) {
        self.machines[node].monitor.resources[resource].health_checks = on;
        if on {
            self.schedule_health_check(node, resource);
        }
    }

    fn schedule_health_check(&mut self, node: usize, resource: usize) {
        let at_us = self.now_us + self.rng.within(10_000, 500_000);
        self.push_machine(at_us, node, Event::Monitor(MonitorEvent::HealthCheck(resource)));
    }

    pub(crate) fn set_monitor_lease(&mut self, node: usize, group: &GroupName, until: Moment) {
        let monitor = &mut self.machines[node].monitor;
        monitor.last_lease_number += 1;
        let number = monitor.last_lease_number;
        monitor.leases.insert(group.clone(), Lease { until, expired: false, number });
        self.schedule_deadline_check(node, group, until, number);
    }

    fn schedule_deadline_check(&mut self, node: usize, group: &GroupName, until: Moment, number: u64) {
        if self.mutation == Mutation::MonitorIgnoresDeadline {
            return;
        }
        let at_us = self.machines[node].clock.true_time_of(until).max(self.now_us)
            + self.rng.within(0, DEADLINE_POLL_US);
        self.push_machine(at_us, node, Event::Monitor(MonitorEvent::Deadline(group.clone(), number)));
    }

    /// Extends the deadline of a lease, unless it has already expired.
    pub(crate) fn extend_monitor_lease(&mut self, node: usize, group: &GroupName, until: Moment) {
        let lease = self.machines[node].monitor.leases.get_mut(group);
        if let Some(lease) = lease.filter(|lease| !lease.expired) {
            lease.until = until;
        }
    }

    /// Starts a call on a resource.
    pub(crate) fn start_call(
        &mut self,
        node: usize,
        call: u64,
        id: ResourceId,
        verb: Verb,
        timeout: Duration,
    ) {
        let now = self.now(node);
        let resource = self.resource_index(&id);
        let monitor = &mut self.machines[node].monitor;
        if !monitor.up {
            // As in the daemon, the call waits for the next monitor process.
            monitor.queued_calls.push((call, id, verb, timeout));
            return;
        }
        let passed = monitor.leases.get(&id.group).is_some_and(|lease| lease.expired || lease.until <= now);
        if needs_lease(verb) && passed && self.mutation != Mutation::MonitorIgnoresDeadline {
            self.send_call_result(node, call, Outcome::failed(Failure::Generic, "its lease has ended"));
            return;
        }
        if self.reserve_first(node, call, &id, verb, timeout) {
            return;
        }
        let (end, takes_us) = match verb {
            Verb::Online => {
                self.hypervisors.boots += usize::from(is_guest(&id));
                self.start_resource(node, resource)
            }
            Verb::MigrateTo => self.begin_transfer(node),
            Verb::MigrateFrom | Verb::Validate if is_guest(&id) => {
                (CallResult { runs: true, outcome: Outcome::done() }, self.rng.within(500, 100_000))
            }
            Verb::Offline | Verb::Terminate => self.stop_resource(node, resource, verb),
            _ => {
                let runs = self.machines[node].monitor.resources[resource].runs;
                let outcome = if runs { Outcome::running() } else { Outcome::not_running() };
                (CallResult { runs, outcome }, self.rng.within(500, 30_000))
            }
        };
        let timeout_us = u64::try_from(timeout.as_micros()).unwrap();
        let end = match takes_us < timeout_us {
            true => end,
            false => CallResult { outcome: Outcome::failed(Failure::TimedOut, "it hangs"), ..end },
        };
        self.machines[node].monitor.calls.insert(call, (id, verb));
        let at_us = self.now_us + takes_us.min(timeout_us);
        self.push_machine(at_us, node, Event::Monitor(MonitorEvent::CallFinished(call, end)));
    }

    fn start_resource(&mut self, node: usize, resource: usize) -> (CallResult, u64) {
        self.oracle.operations += 1;
        self.set_runs(node, resource, true);
        let is_faulty = self.is_fault_phase();
        match self.rng.within(0, 1_000) {
            0..40 if is_faulty => {
                let runs = self.rng.per_mille(500);
                let outcome = Outcome::failed(Failure::Generic, "it does not start");
                (CallResult { runs, outcome }, self.rng.within(5_000, 400_000))
            }
            40..70 if is_faulty => (CallResult { runs: true, outcome: Outcome::done() }, u64::MAX),
            70..150 if is_faulty => {
                (CallResult { runs: true, outcome: Outcome::done() }, self.rng.within(400_000, 2_400_000))
            }
            _ => (CallResult { runs: true, outcome: Outcome::done() }, self.rng.within(3_000, 200_000)),
        }
    }

    fn stop_resource(&mut self, node: usize, resource: usize, verb: Verb) -> (CallResult, u64) {
        self.oracle.operations += 1;
        let is_faulty = self.is_fault_phase();
        let exclusive = self.exclusive(resource);
        let is_protected = exclusive == Exclusive::Gate
            || (exclusive == Exclusive::Process && self.may_outlast_monitors(node));
        let unit = &mut self.machines[node].monitor.resources[resource];
        if !unit.runs {
            return (CallResult { runs: false, outcome: Outcome::done() }, self.rng.within(500, 5_000));
        }
        if is_faulty && is_protected && self.rng.per_mille(10) {
            unit.unkillable = true;
        }
        let still_running =
            CallResult { runs: true, outcome: Outcome::failed(Failure::Generic, "it does not stop") };
        let stopped = CallResult { runs: false, outcome: Outcome::done() };
        match (unit.unkillable, verb, self.rng.within(0, 1_000)) {
            (true, Verb::Terminate, _) => (still_running, self.rng.within(5_000, 50_000)),
            (true, _, _) => (still_running, u64::MAX),
            (false, Verb::Offline, 0..30) if is_faulty => (CallResult { runs: true, ..stopped }, u64::MAX),
            (false, Verb::Offline, 30..60) if is_faulty => (still_running, self.rng.within(5_000, 300_000)),
            (false, Verb::Offline, _) => (stopped, self.rng.within(3_000, 200_000)),
            (false, ..) => (stopped, self.rng.within(5_000, 50_000)),
        }
    }

    /// Returns whether processes may safely outlive the monitor's attempt to stop them: a watchdog terminates them, a
    /// gate is sufficient, or they are never taken over.
    pub(crate) fn may_outlast_monitors(&self, node: usize) -> bool {
        self.default_gate || self.machines[node].equipment.has_watchdog
    }

    pub(crate) fn exclusive(&self, resource: usize) -> Exclusive {
        self.spec.groups.iter().flat_map(|group| &group.resources).nth(resource).unwrap().exclusive
    }

    pub(crate) fn send_call_result(&mut self, node: usize, call: u64, outcome: Outcome) {
        let soon = self.now_us + self.rng.within(20, 500);
        self.push_daemon(soon, node, Event::CallFinished(call, outcome));
    }

    pub(crate) fn handle_monitor_event(&mut self, node: usize, work: MonitorEvent) {
        match work {
            MonitorEvent::CallFinished(call, end) => self.finish_call(node, call, end),
            MonitorEvent::Deadline(group, number) => self.check_deadline(node, &group, number),
            MonitorEvent::Stopped(group, number) => {
                let lease = self.machines[node].monitor.leases.get(&group);
                if lease.is_some_and(|lease| lease.number == number) {
                    self.stop_group(node, &group);
                }
            }
            MonitorEvent::HealthCheck(resource) => self.run_health_check(node, resource),
            MonitorEvent::TransferFinished { target, boot, process } => {
                self.finish_transfer(node, process, target, boot);
            }
            MonitorEvent::Restarted => self.restart_monitor(node),
        }
    }

    fn finish_call(&mut self, node: usize, call: u64, end: CallResult) {
        let Some((id, verb)) = self.machines[node].monitor.calls.remove(&call) else { return };
        let resource = self.resource_index(&id);
        let outcome = match verb {
            // A probe reports the state at its end, not at its beginning.
            Verb::Probe | Verb::IsAlive if self.machines[node].monitor.resources[resource].runs => {
                Outcome::running()
            }
            Verb::Probe | Verb::IsAlive => Outcome::not_running(),
            Verb::MigrateTo
                if end.outcome.is_success() && self.machines[node].monitor.resources[resource].runs =>
            {
                Outcome::failed(Failure::Generic, "the target is gone")
            }
            // The resource exited during its start.
            Verb::Online | Verb::MigrateFrom if !self.machines[node].monitor.resources[resource].runs => {
                Outcome::failed(Failure::Generic, "it ended at once")
            }
            _ => {
                let runs = end.runs && self.machines[node].monitor.resources[resource].runs;
                self.set_runs(node, resource, runs);
                end.outcome
            }
        };
        self.send_call_result(node, call, outcome);
    }

    /// The dead man's switch: if the lease has expired, cancels pending starts and stops the group.
    fn check_deadline(&mut self, node: usize, group: &GroupName, number: u64) {
        let now = self.now(node);
        let monitor = &mut self.machines[node].monitor;
        let is_up = monitor.up;
        let Some(lease) = monitor.leases.get_mut(group).filter(|lease| lease.number == number) else {
            return;
        };
        if lease.expired || !is_up {
            return;
        }
        if lease.until > now {
            let until = lease.until;
            self.schedule_deadline_check(node, group, until, number);
            return;
        }
        lease.expired = true;
        self.maybe_make_unkillable(node, group);
        let monitor = &mut self.machines[node].monitor;
        let cancelled: Vec<u64> = monitor
            .calls
            .iter()
            .filter(|(_, (id, verb))| id.group == *group && needs_lease(*verb))
            .map(|(call, _)| *call)
            .collect();
        for call in cancelled {
            self.machines[node].monitor.calls.remove(&call);
            self.send_call_result(node, call, Outcome::failed(Failure::Cancelled, "its lease has ended"));
        }
        let takes_us = if self.rng.per_mille(200) {
            GRACEFUL_STOP_US + 50_000
        } else {
            self.rng.within(5_000, GRACEFUL_STOP_US)
        };
        let work = MonitorEvent::Stopped(group.clone(), number);
        self.push_machine(self.now_us + takes_us, node, Event::Monitor(work));
    }

    /// Sometimes makes a group's processes unkillable, if another mechanism such as a watchdog keeps them exclusive.
    fn maybe_make_unkillable(&mut self, node: usize, group: &GroupName) {
        if !(self.may_outlast_monitors(node) && self.is_fault_phase() && self.rng.per_mille(500)) {
            return;
        }
        let all = self.spec.clone();
        for resource_spec in all.group(group).into_iter().flat_map(|spec| &spec.resources) {
            let id = ResourceId { group: group.clone(), resource: resource_spec.name.clone() };
            let resource = self.resource_index(&id);
            let unit = &mut self.machines[node].monitor.resources[resource];
            unit.unkillable |= unit.runs && resource_spec.exclusive == Exclusive::Process;
        }
    }

    fn stop_group(&mut self, node: usize, group: &GroupName) {
        let all = self.spec.clone();
        let Some(spec) = all.group(group) else { return };
        for resource_spec in &spec.resources {
            let id = ResourceId { group: group.clone(), resource: resource_spec.name.clone() };
            let resource = self.resource_index(&id);
            if !self.machines[node].monitor.resources[resource].unkillable {
                self.set_runs(node, resource, false);
            }
        }
    }

    /// Records that the processes of a resource have started or exited.
    pub(crate) fn set_runs(&mut self, node: usize, resource: usize, runs: bool) {
        let unit = &mut self.machines[node].monitor.resources[resource];
        let before = std::mem::replace(&mut unit.runs, runs);
        if before && !runs {
            unit.unkillable = false;
        }
        self.oracle.record_running(self.now_us, node, resource, runs);
        if before != runs {
            self.on_disk_user_changed(node, resource, runs);
            self.log(node, || format!("resource {resource} {}", if runs { "started" } else { "exited" }));
        }
        if before && !runs {
            self.schedule_health_check(node, resource);
        }
    }

    fn run_health_check(&mut self, node: usize, resource: usize) {
        let monitor = &self.machines[node].monitor;
        let unit = monitor.resources[resource];
        if monitor.up && unit.health_checks && !unit.runs {
            self.notify_daemon(node, resource, Outcome::not_running());
        }
    }

    fn notify_daemon(&mut self, node: usize, resource: usize, outcome: Outcome) {
        let all = self
            .spec
            .groups
            .iter()
            .flat_map(|group| group.resources.iter().map(move |resource_spec| (group, resource_spec)));
        let (group, resource_spec) = all.into_iter().nth(resource).unwrap();
        let id = ResourceId { group: group.name.clone(), resource: resource_spec.name.clone() };
        let soon = self.now_us + self.rng.within(20, 500);
        self.push_daemon(soon, node, Event::ResourceChanged(id, outcome));
    }

    /// Crashes the monitor. Its pending calls fail.
    pub(crate) fn crash_monitor(&mut self, node: usize) {
        let monitor = &mut self.machines[node].monitor;
        monitor.up = false;
        for call in std::mem::take(&mut monitor.calls).into_keys() {
            self.send_call_result(node, call, Outcome::failed(Failure::Crashed, "its monitor ended"));
        }
        let restart_us = self.now_us + self.rng.within(10_000, 300_000);
        self.push_machine(restart_us, node, Event::Monitor(MonitorEvent::Restarted));
    }

    /// Starts a new monitor process, which receives all leases and queued calls, and checks every resource.
    fn restart_monitor(&mut self, node: usize) {
        let monitor = &mut self.machines[node].monitor;
        monitor.up = true;
        let leases: Vec<_> =
            monitor.leases.iter().map(|(group, lease)| (group.clone(), lease.until)).collect();
        let runs: Vec<bool> = monitor.resources.iter().map(|unit| unit.runs).collect();
        for (group, until) in leases {
            self.set_monitor_lease(node, &group, until);
        }
        for (resource, runs) in runs.into_iter().enumerate() {
            let outcome = if runs { Outcome::running() } else { Outcome::not_running() };
            self.notify_daemon(node, resource, outcome);
        }
        for (call, id, verb, timeout) in std::mem::take(&mut self.machines[node].monitor.queued_calls) {
            self.start_call(node, call, id, verb, timeout);
        }
    }
}
