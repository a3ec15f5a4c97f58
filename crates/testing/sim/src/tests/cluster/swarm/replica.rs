//! The supervision loop of a replicated database, modeled on `monitor::types::postgresql`. The decisions are those of
//! crate `replication`; the server is simulated by `data`.

use super::SwarmEvent;
use super::asset::Asset;
use super::data::Directory;
use super::statistics::Situation;
use crate::tests::cluster::specification::{id, index};
use crate::tests::cluster::world::{Event, World};
use model::stored::{
    Command, DataIdentity, Lineage, NodeIntent, OwnershipStage, ReplicaChange, ReplicaRequest,
    ReplicationReport, ReplicationState,
};
use model::{GroupName, NodeId, Secret};
use replication::record::promotion_position;
use replication::repair::{Repair, choose_repair};
use replication::selection::{Replica, Selector};
use replication::sync_set::{Awaited, Observation, Step, SyncSet};
use resource_api::replication::{Peer, ReplicationMessage, ReplicationView};
use resource_api::{Failure, Outcome, ResourceId, Verb};
use std::collections::BTreeMap;

/// The delay before a request that had no effect is repeated.
const REQUEST_RETRY_US: u64 = 500_000;

/// The state of a database server, which outlives monitors.
#[derive(Debug)]
pub(super) struct Server {
    /// The primary that a replica follows, and its epoch.
    pub(super) source: Option<(usize, u64)>,
    /// Whether a replica has streamed since its start.
    pub(super) is_verified: bool,
    pub(super) awaited: Awaited,
    /// The writes that are not acknowledged yet, each after its offset.
    pub(super) commits: Vec<(u64, u64)>,
}

impl Default for Server {
    fn default() -> Self {
        Self { source: None, is_verified: false, awaited: Awaited::Blocked, commits: Vec::new() }
    }
}

/// The state of the loop, which ends with its monitor.
#[derive(Debug, Default)]
pub(super) struct Supervision {
    view: Option<ReplicationView>,
    sync: SyncSet,
    selector: Selector,
    /// The latest request, and when it was sent.
    request: Option<(ReplicaRequest, u64)>,
}

/// One step of the loop.
struct Context<'c> {
    node: usize,
    monitor: u64,
    id: &'c ResourceId,
    asset: Asset,
    view: ReplicationView,
    state: Supervision,
}

fn identity_of(directory: &Directory) -> DataIdentity {
    DataIdentity { id: directory.identity.to_string(), format: 15 }
}

impl World {
    /// Returns the view that the daemon sends to its monitor, as `node_runtime::running::replication` builds it.
    fn replication_view(&mut self, node: usize, group: &GroupName) -> Option<ReplicationView> {
        let daemon = &self.daemons[node];
        let state = self.swarm.nodes[node].translator.runtime_state(&daemon.state);
        let spec = state.spec.group(group).filter(|spec| spec.replicated_resource().is_some())?;
        let known = state.groups.get(group);
        let held =
            |id: &NodeId| known?.ownerships.get(id).filter(|instance| instance.stage == OwnershipStage::Held);
        let peer = |peer: NodeId| Peer {
            id: peer,
            name: String::new(),
            addresses: Vec::new(),
            is_up: daemon.peers.is_up(peer) && held(&peer).is_some(),
            is_fit: state.nodes[&peer].intent == NodeIntent::Active,
            is_move_target: known.is_some_and(|known| known.move_target == Some(peer)),
        };
        let owners = execution::replicas::possible_owners(&state, spec).into_iter();
        Some(ReplicationView {
            me: id(node),
            record: state.replicas.get(group).cloned().unwrap_or_default(),
            designated: state.nodes.keys().copied().find(|id| held(id).is_some_and(|own| own.primary)),
            peers: owners.filter(|owner| *owner != id(node)).map(peer).collect(),
            is_frozen: state.maintenance || known.is_some_and(|known| known.maintenance),
            password: Secret::new(""),
        })
    }

    /// Handles a message of an instance in its daemon.
    pub(super) fn on_replication_message(
        &mut self,
        node: usize,
        resource: &ResourceId,
        message: ReplicationMessage,
    ) {
        match message {
            ReplicationMessage::Request(_) if !self.daemons[node].runner.has_configured_data(resource) => {}
            ReplicationMessage::Request(request) => {
                let state = &self.daemons[node].state;
                let group = state.runtime_names.configured_group(&resource.group).clone();
                let Some(own) = state.groups.get(&group).and_then(|known| known.ownerships.get(&id(node)))
                else {
                    return;
                };
                let command =
                    Command::ChangeReplicas { group, node: id(node), generation: own.generation, request };
                self.queue_write(node, command, None);
            }
            ReplicationMessage::Report(report) => {
                self.with_runner(node, |runner| runner.set_replication_report(resource, report));
            }
            other => panic!("the simulated monitor does not send {other:?}"),
        }
    }

    pub(super) fn supervise_replica(&mut self, node: usize, monitor: u64, id: &ResourceId, asset: Asset) {
        let now_us = self.now_us;
        let activation =
            self.kernel(node).find(id, asset).filter(|it| it.ready_us.is_some_and(|at| at < now_us));
        let Some((asset, is_primary)) = activation.map(|it| (it.asset, it.is_primary)) else {
            // The promotion of a server that has exited fails without waiting for its timeout.
            let operation = self.monitor(node, monitor).resources.get_mut(id).unwrap().operation.as_mut();
            operation
                .filter(|it| it.call.verb == Verb::Promote)
                .into_iter()
                .for_each(|it| it.ends_us = now_us);
            return;
        };
        let is_connected =
            self.swarm.nodes[node].supervisor.monitor == Some(monitor) && self.is_daemon_awake(node);
        let is_current = is_connected && self.monitor(node, monitor).lags_until_us <= now_us;
        let view = is_current.then(|| self.replication_view(node, &id.group));
        let resource = self.monitor(node, monitor).resources.get_mut(id).unwrap();
        let verb = resource.operation.as_ref().map(|operation| operation.call.verb);
        if verb.is_some_and(|verb| !verb.is_read_only() && verb != Verb::Promote) {
            return;
        }
        let Some(view) = view.unwrap_or_else(|| resource.supervision.view.take()) else { return };
        let state = std::mem::take(&mut resource.supervision);
        let mut context = Context { node, monitor, id, asset, view, state };
        if verb == Some(Verb::Promote) {
            self.step_promotion(&mut context, is_primary);
        } else {
            let report =
                if is_primary { self.step_primary(&mut context) } else { self.step_standby(&context) };
            self.send_message(&context, ReplicationMessage::Report(report));
        }
        let supervision = Supervision { view: Some(context.view), ..context.state };
        self.monitor(node, monitor).resources.get_mut(id).unwrap().supervision = supervision;
    }

    fn send_message(&mut self, context: &Context<'_>, message: ReplicationMessage) {
        let event = Event::Swarm(SwarmEvent::Replication(context.id.clone(), Box::new(message)));
        self.send_to_daemon(context.node, context.monitor, event);
    }

    /// Requests a change of the record. A repeated request keeps its token.
    fn request_change(&mut self, context: &mut Context<'_>, change: ReplicaChange) {
        let if_version = context.view.record.version;
        let previous = context
            .state
            .request
            .as_ref()
            .filter(|(it, _)| it.if_version == if_version && it.change == change);
        if previous.is_some_and(|(_, sent_us)| self.now_us < sent_us + REQUEST_RETRY_US) {
            return;
        }
        let token = previous.map_or_else(|| self.rng.next_u64() | 1, |(request, _)| request.token);
        let request = ReplicaRequest { if_version, token, change };
        context.state.sync.record_request(token);
        context.state.request = Some((request.clone(), self.now_us));
        self.send_message(context, ReplicationMessage::Request(request));
    }

    fn step_promotion(&mut self, context: &mut Context<'_>, is_primary: bool) {
        let (node, asset, record) = (context.node, context.asset, &context.view.record);
        let may_initialize = record.identity.is_none() || record.consent == Some(context.view.me);
        if self.directory(node, asset).is_none() && may_initialize {
            *self.directory_mut(node, asset) =
                Directory { identity: self.rng.next_u64(), timeline: 1, ..Directory::default() };
        }
        let is_claimed =
            context.state.request.as_ref().is_some_and(|(request, _)| request.token == record.token);
        let failure = match self.directory(node, asset) {
            _ if is_primary => None,
            None => {
                Some(Outcome::failed(Failure::Generic, "the directory does not hold the group's database"))
            }
            Some(directory) if is_claimed => {
                let end = directory.end();
                let directory = self.directory_mut(node, asset);
                directory.forks.push(end);
                directory.timeline = record.epoch;
                self.set_primary(node, asset, true);
                None
            }
            Some(directory) => {
                let change = ReplicaChange::Promote {
                    identity: identity_of(directory),
                    position: Some(promotion_position(record, context.view.me, directory.end())),
                };
                return self.request_change(context, change);
            }
        };
        let now_us = self.now_us;
        let resource = self.monitor(node, context.monitor).resources.get_mut(context.id).unwrap();
        resource.operation.iter_mut().for_each(|it| (it.ends_us, it.failure) = (now_us, failure.clone()));
        self.wake_monitor(node, context.monitor, now_us);
    }

    fn step_primary(&mut self, context: &mut Context<'_>) -> ReplicationReport {
        let directory = self.directory(context.node, context.asset).unwrap();
        let (identity, end) = (identity_of(directory), directory.end());
        let lineage = Lineage { timeline: directory.timeline, forks: directory.forks.clone() };
        if context.view.is_primary() && context.view.record.identity.as_ref() == Some(&identity) {
            self.advance_sync_set(context, end.offset, lineage);
        }
        let (state, identity, position) = (ReplicationState::Primary, Some(identity), Some(end));
        ReplicationReport { state, identity, position, is_verified: true, ..ReplicationReport::default() }
    }

    fn advance_sync_set(&mut self, context: &mut Context<'_>, flushed: u64, lineage: Lineage) {
        let Context { node, asset, ref view, ref mut state, .. } = *context;
        let offset = |peer: &Peer| Some((peer.id, self.flushed_offset(node, index(peer.id), asset)?));
        let replicas: BTreeMap<NodeId, u64> = view.peers.iter().filter_map(offset).collect();
        let candidate = |&Peer { id, is_up, is_fit, is_move_target, .. }: &Peer| Replica {
            node: id,
            is_up,
            is_fit,
            is_move_target,
            flushed: replicas.get(&id).copied(),
        };
        let candidates: Vec<Replica> = view.peers.iter().map(candidate).collect();
        let desired =
            state.selector.select_replicas(self.now(node), flushed, &candidates, &view.record.in_sync, 1);
        let awaited = &mut self.kernel(node).activation_mut(asset).unwrap().server.awaited;
        let seen = Observation { me: view.me, record: &view.record, awaited, flushed, replicas: &replicas };
        match state.sync.next_step(&seen, &desired) {
            Step::Commit(replicas) => {
                self.request_change(context, ReplicaChange::Update { replicas, position: None, lineage });
            }
            Step::Await(replicas) => *awaited = Awaited::Replicas(replicas),
            Step::Confirm => state.sync.record_in_effect(),
            Step::Settled | Step::Pending => {}
        }
    }

    fn step_standby(&mut self, context: &Context<'_>) -> ReplicationReport {
        let Context { node, asset, ref view, .. } = *context;
        let source = view.source().map(|peer| (index(peer.id), view.record.epoch));
        let own = self.directory(node, asset).map(|directory| (identity_of(directory), directory.end()));
        let is_other_data =
            own.as_ref().is_some_and(|(identity, _)| Some(identity) != view.record.identity.as_ref());
        let repair = own.map_or(Repair::SetAside, |(_, end)| choose_repair(&view.record, view.me, end));
        let may_replace = !view.record.in_sync.contains(&view.me) && !view.is_frozen;
        let server = &mut self.kernel(node).activation_mut(asset).unwrap().server;
        server.source.take_if(|followed| Some(*followed) != source);
        match source.filter(|_| server.source.is_none() && !is_other_data).map(|it| (it.0, repair)) {
            Some((_, Repair::NotNeeded)) => server.source = source,
            Some((primary, Repair::Rewind(_) | Repair::SetAside))
                if may_replace && self.can_connect(node, primary, asset) =>
            {
                if self.directory(node, asset).is_some() {
                    self.swarm.statistics.count(Situation::ReplicaRepaired);
                }
                *self.directory_mut(node, asset) = self.directory_mut(primary, asset).clone();
            }
            _ => {}
        }
        let is_verified = self.kernel(node).activation(asset).unwrap().server.is_verified;
        let directory = self.directory(node, asset);
        let state = match directory {
            None => ReplicationState::Empty,
            Some(_) if is_other_data => ReplicationState::Idle,
            Some(_) if self.stream_source(node, asset).is_some() => ReplicationState::Streaming,
            Some(_) => ReplicationState::Disconnected,
        };
        let (identity, position) =
            (directory.map(identity_of), directory.filter(|_| !is_other_data).map(Directory::end));
        ReplicationReport { state, identity, position, is_verified, ..ReplicationReport::default() }
    }
}
