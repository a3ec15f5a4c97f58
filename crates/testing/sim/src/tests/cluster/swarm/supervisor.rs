//! The daemon's side of the resource monitor: executes the runner's effects, and replaces a monitor that has exited.

use super::SwarmEvent;
use super::asset::Asset;
use super::monitor::{Call, Monitor, Request};
use super::statistics::Situation;
use crate::tests::cluster::specification::id;
use crate::tests::cluster::world::{Event, World};
use execution::Effect;
use execution::runner::{Enforcement, Enforcer, MonitorState};
use model::{GroupName, Moment, ResourceName};
use resource_api::{Failure, Outcome, ResourceId};
use std::collections::{BTreeMap, BTreeSet};

/// The delay of a message from a monitor. It is constant, so that messages stay in order.
const MESSAGE_DELAY_US: u64 = 100;

/// The state that a daemon sends to each new monitor.
#[derive(Debug, Default)]
pub(super) struct Supervisor {
    /// The number of the monitor process that is connected.
    pub(super) monitor: Option<u64>,
    resources: BTreeMap<ResourceId, Asset>,
    watched: BTreeSet<ResourceId>,
    leases: BTreeMap<GroupName, (Moment, Vec<Vec<ResourceName>>)>,
    /// The calls that the monitor has not answered, and those that wait for the next monitor.
    sent_calls: BTreeSet<u64>,
    waiting_calls: Vec<(ResourceId, Call)>,
    /// The expiries and failures that the monitor has reported.
    reported: MonitorState,
}

impl Supervisor {
    fn record_message(&mut self, event: &Event) {
        match event {
            Event::CallFinished(call, _) => drop(self.sent_calls.remove(call)),
            Event::ResourceChanged(id, outcome) if !outcome.is_success() && self.watched.contains(id) => {
                self.reported.failed.insert(id.clone(), outcome.clone());
            }
            Event::ResourceChanged(id, _) => drop(self.reported.failed.remove(id)),
            Event::Swarm(SwarmEvent::Expired(group, at)) if self.leases.contains_key(group) => {
                self.reported.expired.insert(group.clone(), *at);
            }
            _ => {}
        }
    }

    fn record_request(&mut self, request: &Request) {
        if let Request::Close(id) | Request::Watch(id, _) = request {
            self.reported.failed.remove(id);
        }
        match request {
            Request::Open(id, asset) => drop(self.resources.insert(id.clone(), *asset)),
            Request::Close(id) => {
                self.resources.remove(id);
                self.watched.remove(id);
            }
            Request::Watch(id, true) => drop(self.watched.insert(id.clone())),
            Request::Watch(id, false) => drop(self.watched.remove(id)),
            Request::Lease(group, until, order) => {
                drop(self.leases.insert(group.clone(), (*until, order.clone())));
            }
            Request::Renew(group, until) => {
                self.leases.get_mut(group).into_iter().for_each(|it| it.0 = *until);
            }
            Request::Unlease(group) => {
                self.leases.remove(group);
                self.reported.expired.remove(group);
            }
            Request::Call(id, call) if self.monitor.is_none() => self.waiting_calls.push((id.clone(), *call)),
            Request::Call(_, call) => self.sent_calls.extend(call.number),
            Request::Cancel(number) => {
                self.sent_calls.remove(number);
                self.waiting_calls.retain(|(_, call)| call.number != Some(*number));
            }
            Request::Disconnect => {}
        }
    }
}

impl World {
    /// Executes an effect on the gates or the monitor of a swarm run. Returns any other effect.
    pub(crate) fn execute_on_host(&mut self, node: usize, effect: Effect) -> Option<Effect> {
        let request = match effect {
            _ if !self.swarm.is_enabled => return Some(effect),
            Effect::RegisterResource(it) => Request::Open(it.id, Asset::identify(&it.kind, &it.parameters)),
            Effect::UnregisterResource(id) => Request::Close(id),
            Effect::SetHealthChecks(id, on) => Request::Watch(id, on),
            Effect::Call { call, id, verb, timeout, .. } => {
                Request::Call(id, Call { number: Some(call), verb, timeout })
            }
            Effect::CancelCall(call) => Request::Cancel(call),
            Effect::UpdateStopOrder { group, until, stop_order } => Request::Lease(group, until, stop_order),
            Effect::OpenGate { ownership, targets, until, stop_order, .. } => {
                self.write_gates(node, &targets, Some(until));
                let clock = self.clock(node);
                self.daemons[node].runner.on_gate_opened(clock, &ownership, Ok(()));
                Request::Lease(ownership.group, until, stop_order)
            }
            Effect::ExtendDeadline { group, targets, until, .. } => {
                self.write_gates(node, &targets, Some(until));
                Request::Renew(group, until)
            }
            Effect::GroupClosed { group, targets } => {
                self.write_gates(node, &targets, None);
                Request::Unlease(group)
            }
            Effect::CloseGate(targets) => {
                self.write_gates(node, &targets, Some(Moment::default()));
                return None;
            }
            Effect::RemoveGates(targets) => {
                self.write_gates(node, &targets, None);
                return None;
            }
            other => return Some(other),
        };
        self.send_to_monitor(node, request);
        None
    }

    fn send_to_monitor(&mut self, node: usize, request: Request) {
        let supervisor = &mut self.swarm.nodes[node].supervisor;
        supervisor.record_request(&request);
        if let Some(monitor) = supervisor.monitor {
            self.deliver_to_monitor(node, monitor, request);
        }
    }

    /// Sends a message of a monitor to its daemon. An orphaned monitor has none.
    pub(super) fn send_to_daemon(&mut self, node: usize, monitor: u64, event: Event) {
        let supervisor = &mut self.swarm.nodes[node].supervisor;
        let is_cancelled =
            matches!(&event, Event::CallFinished(call, _) if !supervisor.sent_calls.contains(call));
        if supervisor.monitor == Some(monitor) && !is_cancelled {
            supervisor.record_message(&event);
            self.push_daemon(self.now_us + MESSAGE_DELAY_US, node, event);
        }
    }

    pub(super) fn on_group_expired(&mut self, node: usize, group: &GroupName, at: Moment) {
        let (clock, enforcement) = (self.clock(node), Enforcement { at, by: Enforcer::Monitor });
        self.with_runner(node, |runner| runner.on_deadline_enforced(clock, group, enforcement));
    }

    /// Runs the daemon's periodic comparison of the runner's view with the monitor's reports.
    pub(super) fn compare_with_monitor(&mut self, node: usize) {
        if self.is_daemon_awake(node) && !self.machines[node].is_witness {
            let (clock, reported) = (self.clock(node), self.swarm.nodes[node].supervisor.reported.clone());
            let offset_ms =
                self.leader(node).map_or(0, |it| self.daemons[node].peers.clock_offset_ms(id(it)));
            self.with_runner(node, |runner| {
                runner.set_leader_clock_offset(offset_ms);
                runner.compare_with_monitors(clock, &reported);
            });
        }
    }

    /// Starts a monitor process. It receives the resources, deadlines and waiting calls, and probes every resource.
    pub(crate) fn start_monitor(&mut self, node: usize) {
        self.swarm.last_monitor += 1;
        let number = self.swarm.last_monitor;
        let Some(state) = self.swarm.nodes.get_mut(node) else { return };
        state.monitors.insert(number, Monitor::default());
        let supervisor = &mut state.supervisor;
        supervisor.monitor = Some(number);
        let opened = supervisor.resources.iter().map(|(id, asset)| Request::Open(id.clone(), *asset));
        let leases =
            supervisor.leases.clone().into_iter().map(|(group, it)| Request::Lease(group, it.0, it.1));
        let watched = supervisor.watched.iter().map(|id| Request::Watch(id.clone(), true));
        let probes = supervisor.resources.keys().map(|id| Request::Call(id.clone(), Call::ADOPTION));
        let calls = supervisor.waiting_calls.drain(..).map(|(id, call)| Request::Call(id, call));
        let requests: Vec<Request> = opened.chain(leases).chain(watched).chain(probes).chain(calls).collect();
        requests.into_iter().for_each(|request| self.send_to_monitor(node, request));
    }

    /// Kills the monitor of a running daemon. Its pending calls fail.
    pub(super) fn kill_monitor(&mut self, node: usize) -> Option<()> {
        let state = &mut self.swarm.nodes[node];
        state.monitors.remove(&state.supervisor.monitor.take()?);
        state.supervisor.reported.expired.clear();
        for call in std::mem::take(&mut state.supervisor.sent_calls) {
            let outcome = Outcome::failed(Failure::Crashed, "the monitor exited");
            self.push_daemon(self.now_us + MESSAGE_DELAY_US, node, Event::CallFinished(call, outcome));
        }
        let restart_us = self.now_us + self.rng.within(10_000, 300_000);
        self.push_daemon(restart_us, node, Event::Swarm(SwarmEvent::StartMonitor));
        Some(())
    }

    /// Handles the exit of the daemon. Its monitor enforces the remaining deadlines.
    pub(crate) fn orphan_monitor(&mut self, node: usize) {
        let Some(state) = self.swarm.nodes.get_mut(node) else { return };
        (state.shutdown, state.is_changing_members) = (Default::default(), false);
        let monitor = std::mem::take(&mut state.supervisor).monitor;
        self.record(node, "the daemon exits".to_owned());
        if let Some(monitor) = monitor {
            self.swarm.statistics.count(Situation::OrphanedMonitor);
            self.deliver_to_monitor(node, monitor, Request::Disconnect);
        }
    }
}
