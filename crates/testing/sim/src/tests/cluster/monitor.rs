//! The simulated resource monitor of a machine: its calls, its enforcement of lease deadlines, and its resources.
//!
//! A resource counts as running from the beginning of its start until the end of its stop. Starts and stops take a
//! random time, fail, or hang until the call times out. An `unkillable` resource cannot be stopped by any means. A
//! resource becomes unkillable only if a gate or a watchdog protects it, because nothing else could keep it exclusive.
//!
//! Failure reasons can be written to the simulated disk, where their length affects torn writes. Changing their text
//! can therefore change the course of a seed.

use crate::tests::cluster::broken::Broken;
use crate::tests::cluster::world::{Event, World};
use model::desired::Exclusive;
use model::{GroupName, Moment};
use resource_api::{Failure, Outcome, ResourceId, Verb};
use std::collections::BTreeMap;
use std::time::Duration;

/// The maximum delay with which the monitor notices a lease deadline.
const LOOK_US: u64 = 100_000;

/// The time allowed for the graceful stop of a group after its lease has expired.
const IN_ORDER_US: u64 = 500_000;

/// An event inside a monitor.
#[derive(Debug, Clone)]
pub(crate) enum Work {
    /// A call finishes with its predetermined result.
    Ends(u64, End),
    /// The monitor checks the deadline of this lease.
    Deadline(GroupName, u64),
    /// The resources of this lease have been stopped.
    Stopped(GroupName, u64),
    /// A health check of this resource runs.
    Look(usize),
    /// A new monitor process has started.
    Replaced,
}

/// The predetermined result of a call.
#[derive(Debug, Clone)]
pub(crate) struct End {
    runs: bool,
    outcome: Outcome,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Unit {
    pub(crate) runs: bool,
    pub(crate) stubborn: bool,
    watched: bool,
}

#[derive(Debug)]
struct Lease {
    until: Moment,
    passed: bool,
    /// Distinguishes this lease from later leases of the same group.
    number: u64,
}

#[derive(Debug)]
pub(crate) struct Monitor {
    up: bool,
    pub(crate) units: Vec<Unit>,
    leases: BTreeMap<GroupName, Lease>,
    calls: BTreeMap<u64, (ResourceId, Verb)>,
    /// The calls that arrived while the monitor was down.
    later: Vec<(u64, ResourceId, Verb, Duration)>,
    last: u64,
}

impl Monitor {
    pub(crate) fn new(resources: usize) -> Self {
        let units = vec![Unit::default(); resources];
        let (leases, calls) = (BTreeMap::new(), BTreeMap::new());
        Self { up: true, units, leases, calls, later: Vec::new(), last: 0 }
    }

    /// Handles the exit of the daemon: pending calls are aborted, and health checks stop.
    pub(crate) fn orphan(&mut self) {
        self.calls.clear();
        self.later.clear();
        self.units.iter_mut().for_each(|unit| unit.watched = false);
    }

    /// Drops all lease deadlines, which a new monitor process would not know.
    pub(crate) fn forget_deadlines(&mut self) {
        self.leases.clear();
    }

    /// Cancels a call.
    pub(crate) fn cancel(&mut self, call: u64) {
        self.calls.remove(&call);
        self.later.retain(|(queued, ..)| *queued != call);
    }

    pub(crate) fn unlease(&mut self, group: &GroupName) {
        self.leases.remove(group);
    }
}

impl World {
    /// Turns health checks on or off. Turning them on schedules a check, because the resource may already have exited.
    pub(crate) fn watch(&mut self, node: usize, resource: usize, on: bool) {
        self.machines[node].monitor.units[resource].watched = on;
        if on {
            self.look_soon(node, resource);
        }
    }

    fn look_soon(&mut self, node: usize, resource: usize) {
        let at_us = self.now_us + self.dice.within(10_000, 500_000);
        self.push_machine(at_us, node, Event::Work(Work::Look(resource)));
    }

    pub(crate) fn lease(&mut self, node: usize, group: &GroupName, until: Moment) {
        let monitor = &mut self.machines[node].monitor;
        monitor.last += 1;
        let number = monitor.last;
        monitor.leases.insert(group.clone(), Lease { until, passed: false, number });
        self.look_at(node, group, until, number);
    }

    fn look_at(&mut self, node: usize, group: &GroupName, until: Moment, number: u64) {
        if self.broken == Broken::MonitorIgnoresDeadline {
            return;
        }
        let at_us = self.machines[node].clock.when(until).max(self.now_us) + self.dice.within(0, LOOK_US);
        self.push_machine(at_us, node, Event::Work(Work::Deadline(group.clone(), number)));
    }

    /// Extends the deadline of a lease, unless it has already expired.
    pub(crate) fn prolong(&mut self, node: usize, group: &GroupName, until: Moment) {
        let lease = self.machines[node].monitor.leases.get_mut(group);
        if let Some(lease) = lease.filter(|lease| !lease.passed) {
            lease.until = until;
        }
    }

    /// Starts a call on a resource.
    pub(crate) fn call(&mut self, node: usize, call: u64, id: ResourceId, verb: Verb, timeout: Duration) {
        let now = self.now(node);
        let resource = self.resource(&id);
        let monitor = &mut self.machines[node].monitor;
        if !monitor.up {
            // As in the daemon, the call waits for the next monitor process.
            monitor.later.push((call, id, verb, timeout));
            return;
        }
        let passed = monitor.leases.get(&id.group).is_some_and(|lease| lease.passed || lease.until <= now);
        if verb == Verb::Online && passed && self.broken != Broken::MonitorIgnoresDeadline {
            self.answer(node, call, Outcome::failed(Failure::Generic, "its lease has ended"));
            return;
        }
        let (end, takes_us) = match verb {
            Verb::Online => self.online(node, resource),
            Verb::Offline | Verb::Terminate => self.offline(node, resource, verb),
            _ => {
                let runs = monitor.units[resource].runs;
                let outcome = if runs { Outcome::running() } else { Outcome::not_running() };
                (End { runs, outcome }, self.dice.within(500, 30_000))
            }
        };
        let timeout_us = u64::try_from(timeout.as_micros()).unwrap();
        let end = match takes_us < timeout_us {
            true => end,
            false => End { outcome: Outcome::failed(Failure::TimedOut, "it hangs"), ..end },
        };
        self.machines[node].monitor.calls.insert(call, (id, verb));
        let at_us = self.now_us + takes_us.min(timeout_us);
        self.push_machine(at_us, node, Event::Work(Work::Ends(call, end)));
    }

    fn online(&mut self, node: usize, resource: usize) -> (End, u64) {
        self.oracle.touched += 1;
        self.set_runs(node, resource, true);
        let is_faulty = self.is_bad();
        match self.dice.within(0, 1_000) {
            0..40 if is_faulty => {
                let runs = self.dice.per_mille(500);
                let outcome = Outcome::failed(Failure::Generic, "it does not start");
                (End { runs, outcome }, self.dice.within(5_000, 400_000))
            }
            40..70 if is_faulty => (End { runs: true, outcome: Outcome::done() }, u64::MAX),
            70..150 if is_faulty => {
                (End { runs: true, outcome: Outcome::done() }, self.dice.within(400_000, 2_400_000))
            }
            _ => (End { runs: true, outcome: Outcome::done() }, self.dice.within(3_000, 200_000)),
        }
    }

    fn offline(&mut self, node: usize, resource: usize, verb: Verb) -> (End, u64) {
        self.oracle.touched += 1;
        let is_faulty = self.is_bad();
        let exclusive = self.exclusive(resource);
        let is_protected = exclusive == Exclusive::Gate
            || (exclusive == Exclusive::Process && self.may_outlast_monitors(node));
        let unit = &mut self.machines[node].monitor.units[resource];
        if !unit.runs {
            return (End { runs: false, outcome: Outcome::done() }, self.dice.within(500, 5_000));
        }
        if is_faulty && is_protected && self.dice.per_mille(10) {
            unit.stubborn = true;
        }
        let still_running =
            End { runs: true, outcome: Outcome::failed(Failure::Generic, "it does not stop") };
        let stopped = End { runs: false, outcome: Outcome::done() };
        match (unit.stubborn, verb, self.dice.within(0, 1_000)) {
            (true, Verb::Terminate, _) => (still_running, self.dice.within(5_000, 50_000)),
            (true, _, _) => (still_running, u64::MAX),
            (false, Verb::Offline, 0..30) if is_faulty => (End { runs: true, ..stopped }, u64::MAX),
            (false, Verb::Offline, 30..60) if is_faulty => (still_running, self.dice.within(5_000, 300_000)),
            (false, Verb::Offline, _) => (stopped, self.dice.within(3_000, 200_000)),
            (false, ..) => (stopped, self.dice.within(5_000, 50_000)),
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

    fn answer(&mut self, node: usize, call: u64, outcome: Outcome) {
        let soon = self.now_us + self.dice.within(20, 500);
        self.push_daemon(soon, node, Event::Answer(call, outcome));
    }

    pub(crate) fn work(&mut self, node: usize, work: Work) {
        match work {
            Work::Ends(call, end) => self.ends(node, call, end),
            Work::Deadline(group, number) => self.deadline(node, &group, number),
            Work::Stopped(group, number) => {
                let lease = self.machines[node].monitor.leases.get(&group);
                if lease.is_some_and(|lease| lease.number == number) {
                    self.end_group(node, &group);
                }
            }
            Work::Look(resource) => self.look_alive(node, resource),
            Work::Replaced => self.replaced(node),
        }
    }

    fn ends(&mut self, node: usize, call: u64, end: End) {
        let Some((id, verb)) = self.machines[node].monitor.calls.remove(&call) else { return };
        let resource = self.resource(&id);
        let outcome = match verb {
            // A probe reports the state at its end, not at its beginning.
            Verb::Probe if self.machines[node].monitor.units[resource].runs => Outcome::running(),
            Verb::Probe => Outcome::not_running(),
            // The resource exited during its start.
            Verb::Online if !self.machines[node].monitor.units[resource].runs => {
                Outcome::failed(Failure::Generic, "it ended at once")
            }
            _ => {
                let runs = end.runs && self.machines[node].monitor.units[resource].runs;
                self.set_runs(node, resource, runs);
                end.outcome
            }
        };
        self.answer(node, call, outcome);
    }

    /// The dead man's switch: if the lease has expired, cancels pending starts and stops the group.
    fn deadline(&mut self, node: usize, group: &GroupName, number: u64) {
        let now = self.now(node);
        let monitor = &mut self.machines[node].monitor;
        let is_up = monitor.up;
        let Some(lease) = monitor.leases.get_mut(group).filter(|lease| lease.number == number) else {
            return;
        };
        if lease.passed || !is_up {
            return;
        }
        if lease.until > now {
            let until = lease.until;
            self.look_at(node, group, until, number);
            return;
        }
        lease.passed = true;
        self.may_hang(node, group);
        let monitor = &mut self.machines[node].monitor;
        let cancelled: Vec<u64> = monitor
            .calls
            .iter()
            .filter(|(_, (id, verb))| id.group == *group && *verb == Verb::Online)
            .map(|(call, _)| *call)
            .collect();
        for call in cancelled {
            self.machines[node].monitor.calls.remove(&call);
            self.answer(node, call, Outcome::failed(Failure::Cancelled, "its lease has ended"));
        }
        let takes_us = if self.dice.per_mille(200) {
            IN_ORDER_US + 50_000
        } else {
            self.dice.within(5_000, IN_ORDER_US)
        };
        let work = Work::Stopped(group.clone(), number);
        self.push_machine(self.now_us + takes_us, node, Event::Work(work));
    }

    /// Sometimes makes a group's processes unkillable, if another mechanism such as a watchdog keeps them exclusive.
    fn may_hang(&mut self, node: usize, group: &GroupName) {
        if !(self.may_outlast_monitors(node) && self.is_bad() && self.dice.per_mille(500)) {
            return;
        }
        let all = self.spec.clone();
        for resource_spec in all.group(group).into_iter().flat_map(|spec| &spec.resources) {
            let id = ResourceId { group: group.clone(), resource: resource_spec.name.clone() };
            let resource = self.resource(&id);
            let unit = &mut self.machines[node].monitor.units[resource];
            unit.stubborn |= unit.runs && resource_spec.exclusive == Exclusive::Process;
        }
    }

    fn end_group(&mut self, node: usize, group: &GroupName) {
        let all = self.spec.clone();
        let Some(spec) = all.group(group) else { return };
        for resource_spec in &spec.resources {
            let id = ResourceId { group: group.clone(), resource: resource_spec.name.clone() };
            let resource = self.resource(&id);
            if !self.machines[node].monitor.units[resource].stubborn {
                self.set_runs(node, resource, false);
            }
        }
    }

    /// Records that the processes of a resource have started or exited.
    pub(crate) fn set_runs(&mut self, node: usize, resource: usize, runs: bool) {
        let unit = &mut self.machines[node].monitor.units[resource];
        let before = std::mem::replace(&mut unit.runs, runs);
        if before && !runs {
            unit.stubborn = false;
        }
        self.oracle.runs(self.now_us, node, resource, runs);
        if before != runs {
            self.tell_people(node, || {
                format!("resource {resource} {}", if runs { "started" } else { "exited" })
            });
        }
        if before && !runs {
            self.look_soon(node, resource);
        }
    }

    fn look_alive(&mut self, node: usize, resource: usize) {
        let monitor = &self.machines[node].monitor;
        let unit = monitor.units[resource];
        if monitor.up && unit.watched && !unit.runs {
            self.notice(node, resource, Outcome::not_running());
        }
    }

    fn notice(&mut self, node: usize, resource: usize, outcome: Outcome) {
        let all = self
            .spec
            .groups
            .iter()
            .flat_map(|group| group.resources.iter().map(move |resource_spec| (group, resource_spec)));
        let (group, resource_spec) = all.into_iter().nth(resource).unwrap();
        let id = ResourceId { group: group.name.clone(), resource: resource_spec.name.clone() };
        let soon = self.now_us + self.dice.within(20, 500);
        self.push_daemon(soon, node, Event::Noticed(id, outcome));
    }

    /// Crashes the monitor. Its pending calls fail.
    pub(crate) fn monitor_ends(&mut self, node: usize) {
        let monitor = &mut self.machines[node].monitor;
        monitor.up = false;
        for call in std::mem::take(&mut monitor.calls).into_keys() {
            self.answer(node, call, Outcome::failed(Failure::Crashed, "its monitor ended"));
        }
        let restart_us = self.now_us + self.dice.within(10_000, 300_000);
        self.push_machine(restart_us, node, Event::Work(Work::Replaced));
    }

    /// Starts a new monitor process, which receives all leases and queued calls, and checks every resource.
    fn replaced(&mut self, node: usize) {
        let monitor = &mut self.machines[node].monitor;
        monitor.up = true;
        let leases: Vec<_> =
            monitor.leases.iter().map(|(group, lease)| (group.clone(), lease.until)).collect();
        let runs: Vec<bool> = monitor.units.iter().map(|unit| unit.runs).collect();
        for (group, until) in leases {
            self.lease(node, &group, until);
        }
        for (resource, runs) in runs.into_iter().enumerate() {
            let outcome = if runs { Outcome::running() } else { Outcome::not_running() };
            self.notice(node, resource, outcome);
        }
        for (call, id, verb, timeout) in std::mem::take(&mut self.machines[node].monitor.later) {
            self.call(node, call, id, verb, timeout);
        }
    }
}
