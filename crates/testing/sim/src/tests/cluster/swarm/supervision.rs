//! Drives the real supervisor of a replicated database, as `monitor::types::postgresql::driver` does.
//!
//! A step can be suspended between two instructions, so faults and cancellations also occur within one.

use super::SwarmEvent;
use super::asset::Asset;
use super::defects::Defect;
use super::server::{Phase, find_source, to_upstream};
use super::statistics::Situation;
use crate::tests::cluster::specification::index;
use crate::tests::cluster::world::{Event, World};
use model::stored::{ReplicaChange, ReplicaRequest, ReplicationReport};
use replica_supervision::{
    Action, Context, Effect, Ending, Instruction, Probe, Settings, Supervisor, Vitals,
};
use resource_api::replication::{ReplicationMessage, ReplicationView};
use resource_api::{Outcome, ResourceId, Role, Verb};
use std::time::Duration;

/// The delay before a request that had no effect is repeated.
const REQUEST_RETRY_US: u64 = 250_000;

/// The lowest value of the parameter, so that all deadlines pass within a run.
const SERVICE_TIMEOUT: Duration = Duration::from_secs(3);

/// The probability that a step is suspended after an instruction.
const SUSPENSION_PER_MILLE: u64 = 30;

/// A step that needs more instructions is in a loop.
const INSTRUCTIONS_MAX: usize = 40;

/// The state of the loop, which ends with its monitor.
#[derive(Debug, Default)]
pub(super) struct Supervision {
    supervisor: Option<Supervisor>,
    view: Option<ReplicationView>,
    /// The view of a step that is suspended.
    step_view: Option<ReplicationView>,
    /// The operation of the promotion that is in progress, by the time at which it would time out.
    promotion: Option<u64>,
    /// The latest request, and when it was sent.
    request: Option<(ReplicaRequest, u64)>,
    pub(super) report: Option<ReplicationReport>,
    pub(super) is_clone_requested: bool,
}

/// The instance that is supervised.
#[derive(Clone, Copy)]
struct Instance<'a> {
    node: usize,
    monitor: u64,
    id: &'a ResourceId,
    asset: Asset,
}

impl World {
    pub(super) fn supervise_replica(&mut self, node: usize, monitor: u64, id: &ResourceId, asset: Asset) {
        let now_us = self.now_us;
        let activation =
            self.kernel(node).find(id, asset).filter(|it| it.ready_us.is_some_and(|at| at < now_us));
        let found = activation.map(|it| it.asset);
        let is_connected =
            self.swarm.nodes[node].supervisor.monitor == Some(monitor) && self.is_daemon_awake(node);
        let is_current = is_connected && self.monitor(node, monitor).lags_until_us <= now_us;
        let view = is_current.then(|| self.replication_view(node, &id.group));
        let resource = self.monitor(node, monitor).resources.get_mut(id).unwrap();
        let operation = resource.operation.as_mut().filter(|it| !it.call.verb.is_read_only());
        let Some(asset) = found else {
            // The promotion of a server that has exited fails without waiting for its timeout.
            return operation
                .into_iter()
                .filter(|it| it.call.verb == Verb::Promote)
                .for_each(|it| it.ends_us = now_us);
        };
        let promotion = match operation {
            Some(it) if it.call.verb == Verb::Promote => Some(it.ends_us),
            Some(_) => return resource.supervision.step_view = None,
            None => None,
        };
        let mut state = std::mem::take(&mut resource.supervision);
        state.view = view.unwrap_or(state.view);
        let instance = Instance { node, monitor, id, asset };
        let ending = self.run_step(instance, &mut state, promotion);
        self.monitor(node, monitor).resources.get_mut(id).unwrap().supervision = state;
        match ending {
            Some(Ending::Promoted) => self.finish_promotion(instance, None),
            Some(Ending::Failed(failure)) if promotion.is_some() => {
                self.finish_promotion(instance, Some(&failure));
            }
            Some(Ending::Failed(failure)) => self.fail_instance(instance, &failure),
            Some(Ending::Pause { .. }) | None => {}
        }
    }

    /// Returns `None` if the step has not ended.
    fn run_step(
        &mut self,
        instance: Instance<'_>,
        state: &mut Supervision,
        promotion: Option<u64>,
    ) -> Option<Ending> {
        let (Instance { node, asset, .. }, now) = (instance, self.now(instance.node));
        let activation = self.kernel(node).activation(asset).unwrap();
        let role = if activation.is_primary { Role::Primary } else { Role::Replica };
        let is_running = activation.server.phase != Phase::Stopped;
        if role == Role::Primary && promotion.is_some() {
            return Some(Ending::Promoted);
        }
        let latest = state.view.clone()?;
        let mut supervisor = state.supervisor.take().unwrap_or_else(|| Supervisor::new(role, is_running));
        let is_same_task = std::mem::replace(&mut state.promotion, promotion) == promotion;
        let suspended = state.step_view.take().filter(|_| is_same_task);
        match (&suspended, promotion) {
            (Some(_), _) => {}
            (None, Some(_)) if is_same_task => supervisor.continue_promotion(),
            (None, Some(_)) => supervisor.begin_promotion(now),
            (None, None) => {
                supervisor.begin_step(now, role);
                if std::mem::take(&mut state.is_clone_requested) {
                    supervisor.request_clone();
                }
            }
        }
        let view = suspended.unwrap_or(latest);
        let ending = self.follow_instructions(instance, state, &mut supervisor, &view);
        match &ending {
            None => state.step_view = Some(view),
            Some(Ending::Pause { report: Some(report), .. }) => self.publish_report(instance, state, report),
            Some(_) => {}
        }
        self.server_mut(node, asset).announcement = supervisor.to_announcement();
        state.supervisor = Some(supervisor);
        ending
    }

    fn follow_instructions(
        &mut self,
        instance: Instance<'_>,
        state: &mut Supervision,
        supervisor: &mut Supervisor,
        view: &ReplicationView,
    ) -> Option<Ending> {
        let Instance { node, asset, .. } = instance;
        let settings = &Settings {
            synchronous_replicas: 1,
            service_timeout: SERVICE_TIMEOUT,
            upstream: find_source(view).map(to_upstream),
            ..Settings::default()
        };
        let cx = &Context { now: self.now(node), view, settings, vitals: &self.read_vitals(instance, view) };
        for _ in 0..INSTRUCTIONS_MAX {
            match supervisor.next_instruction(cx) {
                Instruction::Finish(ending) => return Some(ending),
                Instruction::Observe(query) => {
                    supervisor.record_answer(cx, self.answer_query(node, asset, view, &query));
                }
                Instruction::Act(ref action @ Action::Request(ref change)) => {
                    let token = self.request_change(instance, state, view.record.version, change);
                    supervisor.record_effect(cx, action, Ok(Effect::Requested(token)));
                }
                Instruction::Act(action) => {
                    if !matches!(action, Action::MarkReady | Action::Confirm | Action::Clone { .. }) {
                        self.log(node, || format!("{asset}: {action:?} by monitor {}", instance.monitor));
                    }
                    supervisor.record_effect(cx, &action, self.perform_action(node, asset, view, &action));
                    if action == Action::BecomePrimary {
                        continue;
                    }
                }
            }
            if self.rng.per_mille(SUSPENSION_PER_MILLE) {
                return None;
            }
        }
        panic!("a step of {asset} does not end: {supervisor:?}");
    }

    fn read_vitals(&self, Instance { node, asset, .. }: Instance<'_>, view: &ReplicationView) -> Vitals {
        let peers = view.peers.iter().filter(|peer| self.net.can_request(index(peer.id), node));
        let peers =
            peers.filter_map(|peer| Some((peer.id, self.server(index(peer.id), asset)?.announcement)));
        let probe = match self.has_defect(node, asset, Defect::RefusedClients) {
            true => Probe::Failed("a database accepts no connections".to_owned()),
            false => Probe::Passed,
        };
        Vitals { probe, peers: peers.collect(), ..Vitals::default() }
    }

    fn send_message(&mut self, instance: Instance<'_>, message: ReplicationMessage) {
        let event = Event::Swarm(SwarmEvent::Replication(instance.id.clone(), Box::new(message)));
        self.send_to_daemon(instance.node, instance.monitor, event);
    }

    fn publish_report(
        &mut self,
        instance: Instance<'_>,
        state: &mut Supervision,
        report: &ReplicationReport,
    ) {
        self.send_message(instance, ReplicationMessage::Report(report.clone()));
        state.report = Some(report.clone());
    }

    /// Requests a change of the record, and returns its token. A repeated request keeps that.
    fn request_change(
        &mut self,
        instance: Instance<'_>,
        state: &mut Supervision,
        if_version: u64,
        change: &ReplicaChange,
    ) -> u64 {
        let is_repeated = |last: &ReplicaRequest| match (&last.change, change) {
            (ReplicaChange::Update { replicas: old, .. }, ReplicaChange::Update { replicas, .. }) => {
                old == replicas
            }
            (old, new) => old == new,
        };
        let request = match state
            .request
            .as_ref()
            .filter(|(last, _)| last.if_version == if_version && is_repeated(last))
        {
            Some((last, sent_us)) if self.now_us < sent_us + REQUEST_RETRY_US => return last.token,
            Some((last, _)) => last.clone(),
            None => ReplicaRequest { if_version, token: self.rng.next_u64() | 1, change: change.clone() },
        };
        let token = request.token;
        state.request = Some((request.clone(), self.now_us));
        self.send_message(instance, ReplicationMessage::Request(request));
        token
    }

    fn finish_promotion(
        &mut self,
        Instance { node, monitor, id, .. }: Instance<'_>,
        failure: Option<&Outcome>,
    ) {
        let now_us = self.now_us;
        let resource = self.monitor(node, monitor).resources.get_mut(id).unwrap();
        resource.operation.iter_mut().for_each(|it| (it.ends_us, it.failure) = (now_us, failure.cloned()));
        resource.supervision.promotion = None;
        self.wake_monitor(node, monitor, now_us);
    }

    /// Every later health check fails, until the resource has been stopped.
    fn fail_instance(&mut self, Instance { node, asset, .. }: Instance<'_>, failure: &Outcome) {
        self.record(node, format!("{asset} has failed: {}", failure.text));
        if self.server(node, asset).unwrap().is_writable {
            self.swarm.statistics.count(Situation::PrimaryGaveUp);
        }
        self.kernel(node).activation_mut(asset).unwrap().ready_us = None;
        self.server_mut(node, asset).failure = Some(failure.clone());
        self.extend_disturbance(self.now_us);
    }
}
