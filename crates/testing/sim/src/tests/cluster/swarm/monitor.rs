//! A resource monitor process, modeled on `monitor::session` and `monitor::resource`.
//!
//! It has its own message queue and its own copy of each lease, so it can stall, fall behind, crash, or outlive its
//! daemon. A resource runs one operation at a time; `operations` decides their durations and results.

use super::SwarmEvent;
use super::asset::{Asset, Kind};
use super::operations::Operation;
use super::statistics::Situation;
use super::supervision::Supervision;
use crate::tests::cluster::world::{Event, World};
use model::{GroupName, Moment, ResourceName};
use resource_api::deadline::enforcement_time;
use resource_api::{Failure, Outcome, ResourceId, Verb};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The time in which a group is stopped after its deadline.
const EXPIRY_STOP_US: u64 = 550_000;

#[derive(Debug, Clone, Copy)]
pub(super) struct Call {
    /// `None` for an operation that the runner has not requested.
    pub(super) number: Option<u64>,
    pub(super) verb: Verb,
    pub(super) timeout: Duration,
}

impl Call {
    /// The probe with which a new monitor adopts a resource.
    pub(super) const ADOPTION: Self =
        Self { number: None, verb: Verb::Probe, timeout: Duration::from_secs(5) };
    const EXPIRY_STOP: Self = Self { verb: Verb::Terminate, ..Self::ADOPTION };

    fn needs_lease(self) -> bool {
        matches!(self.verb, Verb::Online | Verb::Promote)
    }
}

/// A message from the daemon.
#[derive(Debug)]
pub(super) enum Request {
    Open(ResourceId, Asset),
    Close(ResourceId),
    Watch(ResourceId, bool),
    Lease(GroupName, Moment, Vec<Vec<ResourceName>>),
    Renew(GroupName, Moment),
    Unlease(GroupName),
    Call(ResourceId, Call),
    Cancel(u64),
    /// The end of file after the daemon has exited.
    Disconnect,
}

impl Request {
    /// Returns whether the message overtakes the others in the queue.
    fn is_urgent(&self) -> bool {
        matches!(self, Self::Lease(..) | Self::Renew(..) | Self::Unlease(_))
    }
}

/// The content of a group's guard file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Guard {
    Monitor(u64),
    Closed,
}

#[derive(Debug)]
struct Deadline {
    until: Moment,
    stop_order: Vec<Vec<ResourceName>>,
    has_expired: bool,
}

#[derive(Debug)]
pub(super) struct Resource {
    pub(super) asset: Asset,
    /// While health checks run: whether the resource was last reported as healthy.
    is_healthy: Option<bool>,
    waiting: VecDeque<Call>,
    pub(super) operation: Option<Operation>,
    pub(super) supervision: Supervision,
}

impl Resource {
    /// As in the real monitor, health checks and the supervision loop run only while the daemon watches the resource, so
    /// never in an orphan. A promotion runs the loop's steps itself.
    fn is_supervised(&self) -> bool {
        self.is_healthy.is_some() || self.operation.as_ref().is_some_and(|it| it.call.verb == Verb::Promote)
    }
}

#[derive(Debug, Default)]
pub(super) struct Monitor {
    pub(super) stalled_until_us: u64,
    /// Each message that is sent before `lags_until_us` is delayed by `lag_us`.
    pub(super) lags_until_us: u64,
    pub(super) lag_us: u64,
    is_orphan: bool,
    /// The unread messages, each with the earliest time at which it is read.
    inbox: VecDeque<(u64, Request)>,
    deadlines: BTreeMap<GroupName, Deadline>,
    /// The resources whose removal files name this monitor.
    removed_by_successor: BTreeSet<ResourceId>,
    pub(super) resources: BTreeMap<ResourceId, Resource>,
}

impl World {
    pub(super) fn monitor(&mut self, node: usize, monitor: u64) -> &mut Monitor {
        self.swarm.nodes[node].monitors.get_mut(&monitor).unwrap()
    }

    pub(super) fn wake_monitor(&mut self, node: usize, monitor: u64, at_us: u64) {
        self.push_machine(at_us, node, Event::Swarm(SwarmEvent::PollMonitor(monitor)));
    }

    pub(super) fn is_monitor_awake(&self, node: usize, monitor: u64) -> bool {
        let state = self.swarm.nodes[node].monitors.get(&monitor);
        state.is_some_and(|it| it.stalled_until_us.max(self.machines[node].stalled_until_us) <= self.now_us)
    }

    pub(super) fn deliver_to_monitor(&mut self, node: usize, monitor: u64, request: Request) {
        let now_us = self.now_us;
        let state = self.monitor(node, monitor);
        let due_us = now_us + if now_us < state.lags_until_us { state.lag_us } else { 0 };
        state.inbox.push_back((due_us, request));
        match due_us > now_us {
            true => {
                self.extend_disturbance(due_us + EXPIRY_STOP_US);
                self.wake_monitor(node, monitor, due_us);
            }
            false => self.poll_monitor(node, monitor),
        }
    }

    /// Does all work that is due. As in the real monitor, queued renewals are read before a deadline is enforced.
    pub(super) fn poll_monitor(&mut self, node: usize, monitor: u64) {
        if !self.is_monitor_awake(node, monitor) {
            return;
        }
        let now_us = self.now_us;
        let inbox = &mut self.monitor(node, monitor).inbox;
        let due = inbox.iter().take_while(|(due_us, _)| *due_us <= now_us).count();
        let (urgent, others): (Vec<_>, Vec<_>) =
            inbox.drain(..due).map(|(_, request)| request).partition(Request::is_urgent);
        urgent.into_iter().for_each(|request| self.handle_request(node, monitor, request));
        self.enforce_deadlines(node, monitor, None);
        others.into_iter().for_each(|request| self.handle_request(node, monitor, request));
        let is_due =
            |it: &Resource| it.operation.as_ref().map_or(!it.waiting.is_empty(), |op| op.ends_us <= now_us);
        let resources = self.monitor(node, monitor).resources.iter();
        for id in resources.filter(|(_, it)| is_due(it)).map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.advance_resource(node, monitor, &id);
        }
        let state = self.monitor(node, monitor);
        let is_stopping = |it: &Resource| it.operation.as_ref().is_some_and(|op| op.call.number.is_none());
        if state.is_orphan && state.deadlines.is_empty() && !state.resources.values().any(is_stopping) {
            self.swarm.nodes[node].monitors.remove(&monitor);
        }
    }

    fn handle_request(&mut self, node: usize, monitor: u64, request: Request) {
        let super::Node { monitors, guards, supervisor, .. } = &mut self.swarm.nodes[node];
        let state = monitors.get_mut(&monitor).unwrap();
        match request {
            Request::Open(id, asset) => {
                let (waiting, supervision) = Default::default();
                let new = Resource { asset, is_healthy: None, waiting, operation: None, supervision };
                state.resources.entry(id).or_insert(new).asset = asset;
            }
            Request::Close(id) => self.close_resource(node, monitor, &id),
            Request::Watch(id, on) => {
                state.resources.get_mut(&id).into_iter().for_each(|it| it.is_healthy = on.then_some(true));
            }
            Request::Lease(group, until, stop_order) => {
                let has_successor = guards.get(&group).is_some_and(|guard| match guard {
                    Guard::Closed => true,
                    Guard::Monitor(other) => Some(*other) == supervisor.monitor,
                });
                if supervisor.monitor == Some(monitor) || !has_successor {
                    guards.insert(group.clone(), Guard::Monitor(monitor));
                }
                state.deadlines.insert(group, Deadline { until, stop_order, has_expired: false });
            }
            Request::Renew(group, until) => {
                state
                    .deadlines
                    .get_mut(&group)
                    .into_iter()
                    .filter(|it| !it.has_expired)
                    .for_each(|it| it.until = until);
            }
            Request::Unlease(group) => {
                state.deadlines.remove(&group);
                let is_current = supervisor.monitor == Some(monitor);
                let guard = guards.get_mut(&group).filter(|it| is_current || **it == Guard::Monitor(monitor));
                guard.into_iter().for_each(|guard| *guard = Guard::Closed);
            }
            Request::Call(id, call) => self.accept_call(node, monitor, &id, call),
            Request::Cancel(number) => {
                for resource in state.resources.values_mut() {
                    resource.operation.take_if(|operation| operation.call.number == Some(number));
                    resource.waiting.retain(|call| call.number != Some(number));
                }
            }
            Request::Disconnect => {
                state.is_orphan = true;
                for resource in state.resources.values_mut() {
                    resource.is_healthy = None;
                    resource.waiting.retain(|call| !call.needs_lease());
                }
            }
        }
    }

    /// The daemon's monitor also keeps the predecessor in the group's guard file from stopping the resource.
    fn close_resource(&mut self, node: usize, monitor: u64, id: &ResourceId) {
        let super::Node { monitors, guards, supervisor, .. } = &mut self.swarm.nodes[node];
        monitors.get_mut(&monitor).unwrap().resources.remove(id);
        if supervisor.monitor == Some(monitor)
            && let Some(Guard::Monitor(other)) = guards.get(&id.group)
            && *other != monitor
            && let Some(predecessor) = monitors.get_mut(other)
        {
            predecessor.removed_by_successor.insert(id.clone());
        }
    }

    fn accept_call(&mut self, node: usize, monitor: u64, id: &ResourceId, call: Call) {
        if !call.verb.is_read_only() {
            self.enforce_deadlines(node, monitor, Some(&id.group));
        }
        if call.needs_lease() && self.swarm.nodes[node].supervisor.monitor != Some(monitor) {
            // The daemon has exited since it sent the call.
            return;
        }
        let state = self.monitor(node, monitor);
        let outcome = if call.needs_lease() && state.deadlines.get(&id.group).is_some_and(|it| it.has_expired)
        {
            Outcome::failed(Failure::Cancelled, "the lease has expired")
        } else if state.resources.contains_key(id) {
            if call.verb == Verb::Terminate {
                self.cancel_calls(node, monitor, id);
            }
            return self.monitor(node, monitor).resources.get_mut(id).unwrap().waiting.push_back(call);
        } else {
            Outcome::failed(Failure::Undefined, "the resource was not opened")
        };
        self.send_answer(node, monitor, id, call, outcome);
    }

    fn cancel_calls(&mut self, node: usize, monitor: u64, id: &ResourceId) {
        let resource = self.monitor(node, monitor).resources.get_mut(id).unwrap();
        let running = resource.operation.take().map(|operation| operation.call);
        for call in running.into_iter().chain(std::mem::take(&mut resource.waiting)) {
            if call.number.is_some() {
                self.send_answer(
                    node,
                    monitor,
                    id,
                    call,
                    Outcome::failed(Failure::Cancelled, "it was interrupted"),
                );
            }
        }
    }

    fn send_answer(&mut self, node: usize, monitor: u64, id: &ResourceId, call: Call, outcome: Outcome) {
        match call.number {
            Some(number) => self.send_to_daemon(node, monitor, Event::CallFinished(number, outcome)),
            None if call.verb == Verb::Probe => {
                self.send_to_daemon(node, monitor, Event::ResourceChanged(id.clone(), outcome));
            }
            None => {}
        }
    }

    /// Finishes the operation of a resource, and begins its next one.
    fn advance_resource(&mut self, node: usize, monitor: u64, id: &ResourceId) {
        if let Some(operation) = self.monitor(node, monitor).resources.get_mut(id).unwrap().operation.take() {
            let outcome = self.finish_operation(node, id, &operation);
            let resource = self.monitor(node, monitor).resources.get_mut(id).unwrap();
            if operation.call.verb == Verb::Online && outcome.is_success() {
                resource.is_healthy = resource.is_healthy.map(|_| true);
            }
            if matches!(operation.call.verb, Verb::Online | Verb::Offline | Verb::Terminate) {
                resource.supervision = Supervision::default();
            }
            if operation.asset.kind == Kind::Promotable && outcome.is_success() {
                self.send_to_daemon(node, monitor, Event::Swarm(SwarmEvent::PromotionScore(id.clone())));
            }
            self.send_answer(node, monitor, id, operation.call, outcome);
        }
        let resource = self.monitor(node, monitor).resources.get_mut(id).unwrap();
        if let Some((call, asset)) = resource.waiting.pop_front().map(|call| (call, resource.asset)) {
            let operation = self.begin_operation(node, id, asset, call);
            self.set_operation(node, monitor, id, operation);
        }
    }

    fn set_operation(&mut self, node: usize, monitor: u64, id: &ResourceId, operation: Operation) {
        self.wake_monitor(node, monitor, operation.ends_us);
        self.monitor(node, monitor).resources.get_mut(id).unwrap().operation = Some(operation);
    }

    /// Stops the groups whose deadline has passed. An orphan leaves a group to its successor, if there is one.
    /// The deadline of the group in which a resource is `called` is not rounded up.
    fn enforce_deadlines(&mut self, node: usize, monitor: u64, called: Option<&GroupName>) {
        let now = self.now(node);
        let super::Node { monitors, guards, supervisor, .. } = &mut self.swarm.nodes[node];
        if supervisor.monitor != Some(monitor) {
            let others: Vec<u64> = monitors.keys().copied().filter(|other| *other != monitor).collect();
            let Monitor { deadlines, is_orphan, .. } = monitors.get_mut(&monitor).unwrap();
            deadlines.retain(|group, deadline| match guards.get(group) {
                Some(Guard::Closed) => false,
                Some(Guard::Monitor(other)) if others.contains(other) => false,
                _ => !(*is_orphan && deadline.has_expired),
            });
        }
        let mut expired = Vec::new();
        for (group, deadline) in &mut monitors.get_mut(&monitor).unwrap().deadlines {
            let until = if called == Some(group) { deadline.until } else { enforcement_time(deadline.until) };
            if until <= now && !std::mem::replace(&mut deadline.has_expired, true) {
                expired.push((group.clone(), deadline.stop_order.concat()));
            }
        }
        for (group, resources) in expired {
            self.record(node, format!("the monitor's deadline of {group} has passed"));
            self.swarm.statistics.count(Situation::MonitorDeadlinePassed);
            self.send_to_daemon(node, monitor, Event::Swarm(SwarmEvent::Expired(group.clone(), now)));
            self.stop_expired_group(node, monitor, &group, &resources);
        }
    }

    fn stop_expired_group(
        &mut self,
        node: usize,
        monitor: u64,
        group: &GroupName,
        resources: &[ResourceName],
    ) {
        let mut ends_us = self.now_us;
        for name in resources {
            let id = ResourceId { group: group.clone(), resource: name.clone() };
            let Monitor { resources: open, removed_by_successor, .. } = self.monitor(node, monitor);
            let Some(resource) = open.get(&id).filter(|_| !removed_by_successor.contains(&id)) else {
                continue;
            };
            let asset = resource.asset;
            self.cancel_calls(node, monitor, &id);
            ends_us += self.rng.within(1_000, EXPIRY_STOP_US / resources.len() as u64);
            self.set_operation(
                node,
                monitor,
                &id,
                Operation { call: Call::EXPIRY_STOP, asset, ends_us, failure: None },
            );
        }
    }

    /// Runs the periodic work of a monitor: deadlines, health checks and the supervision of replicas.
    pub(super) fn step_monitor(&mut self, node: usize, monitor: u64) {
        self.poll_monitor(node, monitor);
        if !self.is_monitor_awake(node, monitor) {
            return;
        }
        let resources = self.monitor(node, monitor).resources.iter();
        let stepped: Vec<_> =
            resources.filter(|(_, it)| it.is_supervised()).map(|(id, it)| (id.clone(), it.asset)).collect();
        for (id, asset) in stepped {
            if asset.kind == Kind::Replicated {
                self.supervise_replica(node, monitor, &id, asset);
            }
            let outcome = self.probe_asset(node, &id, asset);
            let resource = self.monitor(node, monitor).resources.get_mut(&id).unwrap();
            if resource.operation.is_none() && resource.is_healthy == Some(!outcome.is_success()) {
                resource.is_healthy = Some(outcome.is_success());
                self.send_to_daemon(node, monitor, Event::ResourceChanged(id, outcome));
            }
        }
    }
}
