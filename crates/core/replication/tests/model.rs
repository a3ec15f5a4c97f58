//! An exhaustive check of the real record, `SyncSet` and repair rules, in every order of their steps.
//!
//! Requests are delayed without bound, each node sees the record late, the server applies its configuration late, and
//! the primary selects its replicas arbitrarily. Servers crash, monitors restart, and data directories are emptied.
//! There is no lease: a deposed primary keeps running. Each mutation removes one rule and must lose a write.

use model::NodeId;
use model::stored::{DataIdentity, Lineage, LogPosition, ReplicaChange, ReplicaRecord, ReplicaRequest};
use replication::record::apply_request;
use replication::repair::{Repair, choose_repair};
use replication::sync_set::{Awaited, Observation, Step, SyncSet};
use stateright::{Checker, HasDiscoveries, Model, Property};
use std::collections::{BTreeMap, BTreeSet};

const SAFETY: &str = "every member that has data has every acknowledged write";
const FAILOVER: &str = "a second primary acknowledges a write after the first one did";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mutation {
    PromoteAnyReplica,
    AcknowledgeAfterAnyReplica,
    ReleaseWithoutCommit,
    AddWithoutConfirmation,
    AddWithoutCatchingUp,
    StartUnblocked,
    FollowWithoutRewind,
}

#[derive(Debug, Clone, Copy)]
struct Cluster {
    nodes: u64,
    /// Limits for the search: the requests that are sent, the writes, and the faults.
    requests: u64,
    writes: u8,
    faults: u8,
    mutation: Option<Mutation>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Role {
    /// Follows the primary of this epoch, if any.
    Replica(Option<u64>),
    Promoting(u64),
    Primary {
        epoch: u64,
        configured: Awaited,
        effective: Awaited,
        sync: SyncSet,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Node {
    role: Role,
    /// The writes in the log; `None` if the data directory is empty.
    log: Option<Vec<u8>>,
    lineage: Lineage,
    view: ReplicaRecord,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct State {
    record: ReplicaRecord,
    nodes: Vec<Node>,
    in_flight: Vec<(usize, ReplicaRequest)>,
    /// Each acknowledged write, with the node that acknowledged it.
    acknowledged: BTreeSet<(u8, usize)>,
    sent: u64,
    written: u8,
    faults: u8,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Action {
    Deliver(usize),
    Refresh(usize),
    Claim(usize),
    Promote(usize),
    /// The primary's next step, towards the replicas in this bit mask.
    Control(usize, u64),
    Reload(usize),
    Write(usize),
    Acknowledge(usize),
    Follow(usize),
    Stream(usize),
    Crash(usize),
    RestartMonitor(usize),
    Empty(usize),
}

fn node_id(index: usize) -> NodeId {
    NodeId(index as u64)
}

fn identity() -> DataIdentity {
    DataIdentity { id: String::new(), format: 1 }
}

impl Node {
    fn position(&self) -> Option<LogPosition> {
        Some(LogPosition { timeline: self.lineage.timeline, offset: self.log.as_ref()?.len() as u64 })
    }

    fn primary_epoch(&self) -> Option<u64> {
        match self.role {
            Role::Primary { epoch, .. } => Some(epoch),
            _ => None,
        }
    }
}

impl State {
    /// The flushed offset of each replica that is connected to the primary of `epoch`.
    fn connected_replicas(&self, epoch: u64) -> BTreeMap<NodeId, u64> {
        let connected =
            self.nodes.iter().enumerate().filter(|(_, node)| node.role == Role::Replica(Some(epoch)));
        connected.filter_map(|(index, node)| Some((node_id(index), node.position()?.offset))).collect()
    }

    fn find_primary(&self, epoch: u64) -> Option<Node> {
        self.nodes.iter().find(|node| node.primary_epoch() == Some(epoch)).cloned()
    }
}

impl Cluster {
    fn lacks(&self, rule: Mutation) -> bool {
        self.mutation == Some(rule)
    }

    fn send_request(&self, state: &mut State, from: usize, change: ReplicaChange) -> Option<u64> {
        let if_version = state.nodes[from].view.version;
        let is_same = |(node, sent): &(usize, ReplicaRequest)| *node == from && sent.change == change;
        if state.sent == self.requests
            || if_version != state.record.version
            || state.in_flight.iter().any(is_same)
        {
            // A request for an old version is rejected, which is the same as never delivering it.
            return None;
        }
        state.sent += 1;
        state.in_flight.push((from, ReplicaRequest { if_version, token: state.sent, change }));
        Some(state.sent)
    }

    fn control_primary(&self, state: &mut State, me: usize, mask: u64) -> Option<()> {
        let node = state.nodes[me].clone();
        let Role::Primary { epoch, mut configured, effective, mut sync } = node.role.clone() else {
            return None;
        };
        let desired: BTreeSet<NodeId> =
            (0..self.nodes).filter(|id| mask & 1 << id != 0).map(NodeId).collect();
        let mut replicas = state.connected_replicas(epoch);
        if self.lacks(Mutation::AddWithoutCatchingUp) {
            replicas.values_mut().for_each(|flushed| *flushed = u64::MAX);
        }
        if self.lacks(Mutation::ReleaseWithoutCommit) {
            sync.record_request(node.view.token);
        }
        let (flushed, record) = (node.position()?.offset, &node.view);
        let seen =
            Observation { me: node_id(me), record, awaited: &configured, flushed, replicas: &replicas };
        match sync.next_step(&seen, &desired) {
            _ if record.epoch != epoch => return None,
            Step::Settled | Step::Pending => {}
            Step::Commit(replicas) => {
                let change =
                    ReplicaChange::Update { replicas, position: None, lineage: node.lineage.clone() };
                sync.record_request(self.send_request(state, me, change)?);
            }
            Step::Await(replicas) => configured = Awaited::Replicas(replicas),
            Step::Confirm if effective == configured || self.lacks(Mutation::AddWithoutConfirmation) => {
                sync.record_in_effect();
            }
            Step::Confirm => {}
        }
        state.nodes[me].role = Role::Primary { epoch, configured, effective, sync };
        Some(())
    }

    fn promote_node(&self, node: &mut Node) -> Option<()> {
        let Role::Promoting(token) = node.role else { return None };
        let mut sync = SyncSet::default();
        sync.record_request(Some(token).filter(|token| *token == node.view.token)?);
        let fork = node.position()?;
        node.lineage.forks.push(fork);
        node.lineage.timeline = node.view.epoch;
        let is_unblocked = self.lacks(Mutation::StartUnblocked);
        let awaited = if is_unblocked { Awaited::Replicas(BTreeSet::new()) } else { Awaited::Blocked };
        node.role =
            Role::Primary { epoch: node.view.epoch, configured: awaited.clone(), effective: awaited, sync };
        Some(())
    }

    fn acknowledge_writes(&self, state: &mut State, me: usize) -> Option<()> {
        let node = &state.nodes[me];
        let Role::Primary { epoch, effective: Awaited::Replicas(awaited), .. } = &node.role else {
            return None;
        };
        let (replicas, log) = (state.connected_replicas(*epoch), node.log.as_ref()?);
        let flushed = awaited.iter().map(|id| replicas.get(id).copied().unwrap_or(0));
        let flushed =
            if self.lacks(Mutation::AcknowledgeAfterAnyReplica) { flushed.max() } else { flushed.min() };
        let end = flushed.map_or(log.len(), |flushed| log.len().min(flushed as usize));
        // A primary acknowledges only the writes that it has received itself.
        let own = log.get(node.lineage.forks.last().map_or(0, |fork| fork.offset as usize)..end)?;
        state.acknowledged.extend(own.iter().map(|write| (*write, me)));
        Some(())
    }

    fn follow_primary(&self, state: &mut State, me: usize) -> Option<()> {
        let source = state.find_primary(state.nodes[me].view.epoch)?;
        let node = &mut state.nodes[me];
        let repair = match node.position() {
            _ if !matches!(node.role, Role::Replica(_)) || node.view.lineage.is_none() => return None,
            None if node.view.in_sync.contains(&node_id(me)) => Repair::Wait,
            None => Repair::SetAside,
            Some(_) if self.lacks(Mutation::FollowWithoutRewind) => Repair::NotNeeded,
            Some(end) => choose_repair(&node.view, node_id(me), end),
        };
        match repair {
            Repair::Wait => return None,
            Repair::NotNeeded => {}
            Repair::Rewind(_) | Repair::SetAside => (node.log, node.lineage) = (source.log, source.lineage),
        }
        node.role = Role::Replica(Some(node.view.epoch));
        Some(())
    }

    fn apply_action(&self, state: &mut State, action: &Action) -> Option<()> {
        match *action {
            Action::Deliver(index) => {
                let (from, request) = state.in_flight.remove(index);
                let accepts_any = self.lacks(Mutation::PromoteAnyReplica);
                apply_request(&mut state.record, node_id(from), &request, accepts_any).ok()?;
                // All other requests name the previous version, and would be rejected.
                state.in_flight.clear();
            }
            Action::Refresh(me) => state.nodes[me].view = state.record.clone(),
            Action::Claim(me) if matches!(state.nodes[me].role, Role::Replica(_)) => {
                let position = Some(state.nodes[me].position()?);
                let token =
                    self.send_request(state, me, ReplicaChange::Promote { identity: identity(), position })?;
                state.nodes[me].role = Role::Promoting(token);
            }
            Action::Claim(_) => return None,
            Action::Promote(me) => self.promote_node(&mut state.nodes[me])?,
            Action::Control(me, mask) => self.control_primary(state, me, mask)?,
            Action::Reload(me) => {
                let Role::Primary { configured, effective, .. } = &mut state.nodes[me].role else {
                    return None;
                };
                effective.clone_from(configured);
            }
            Action::Write(me) => {
                state.nodes[me].primary_epoch().filter(|_| state.written < self.writes)?;
                state.written += 1;
                state.nodes[me].log.as_mut()?.push(state.written);
            }
            Action::Acknowledge(me) => self.acknowledge_writes(state, me)?,
            Action::Follow(me) => self.follow_primary(state, me)?,
            Action::Stream(me) => {
                let Role::Replica(Some(epoch)) = state.nodes[me].role else { return None };
                let (source, node) = (state.find_primary(epoch)?, &mut state.nodes[me]);
                let log = node.log.as_mut()?;
                log.extend(source.log?.get(log.len()..)?);
                node.lineage = source.lineage;
            }
            Action::Crash(me) => state.nodes[me].role = Role::Replica(None),
            Action::RestartMonitor(me) => {
                let Role::Primary { sync, .. } = &mut state.nodes[me].role else { return None };
                *sync = SyncSet::default();
            }
            Action::Empty(me) => (state.nodes[me].role, state.nodes[me].log) = (Role::Replica(None), None),
        }
        Some(())
    }
}

impl Model for Cluster {
    type State = State;
    type Action = Action;

    /// Node 0 is the primary, and the set has any one of the replicas or all of them.
    fn init_states(&self) -> Vec<State> {
        let lineage = Lineage { timeline: 1, forks: Vec::new() };
        let with_members = |count: u64| {
            let record = ReplicaRecord {
                identity: Some(identity()),
                epoch: 1,
                primary: Some(NodeId(0)),
                in_sync: (0..count).map(NodeId).collect(),
                lineage: Some(lineage.clone()),
                ..ReplicaRecord::default()
            };
            let role = Role::Replica(Some(1));
            let replica =
                Node { role, log: Some(Vec::new()), lineage: lineage.clone(), view: record.clone() };
            let mut nodes = vec![replica; self.nodes as usize];
            let awaited = Awaited::Replicas((1..count).map(NodeId).collect());
            let sync = SyncSet::default();
            nodes[0].role = Role::Primary { epoch: 1, configured: awaited.clone(), effective: awaited, sync };
            let (in_flight, acknowledged) = (Vec::new(), BTreeSet::new());
            State { record, nodes, in_flight, acknowledged, sent: 0, written: 0, faults: 0 }
        };
        (1..=self.nodes).map(with_members).collect()
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend((0..state.in_flight.len()).map(Action::Deliver));
        for (me, node) in state.nodes.iter().enumerate() {
            actions.extend((node.view != state.record).then_some(Action::Refresh(me)));
            match node.role {
                Role::Replica(_) => {
                    actions.extend([Action::Claim(me), Action::Follow(me), Action::Stream(me)]);
                }
                Role::Promoting(_) => actions.push(Action::Promote(me)),
                Role::Primary { .. } => {
                    actions.extend([Action::Reload(me), Action::Write(me), Action::Acknowledge(me)]);
                    let masks = (0..1 << self.nodes).filter(|mask| mask & 1 << me == 0);
                    actions.extend(masks.map(|mask| Action::Control(me, mask)));
                }
            }
            if state.faults < self.faults {
                actions.extend([Action::Crash(me), Action::RestartMonitor(me), Action::Empty(me)]);
            }
        }
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let mut state = before.clone();
        self.apply_action(&mut state, &action)?;
        let is_changed = state != *before;
        state.faults +=
            u8::from(matches!(action, Action::Crash(_) | Action::RestartMonitor(_) | Action::Empty(_)));
        is_changed.then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(SAFETY, |_, state: &State| {
                let mut logs =
                    state.record.in_sync.iter().filter_map(|id| state.nodes[id.0 as usize].log.as_ref());
                logs.all(|log| state.acknowledged.iter().all(|(write, _)| log.contains(write)))
            }),
            Property::sometimes(FAILOVER, |_, state: &State| {
                state.acknowledged.iter().map(|(_, node)| node).collect::<BTreeSet<_>>().len() > 1
            }),
        ]
    }
}

const TWO_NODES: Cluster = Cluster { nodes: 2, requests: 3, writes: 2, faults: 1, mutation: None };
const THREE_NODES: Cluster = Cluster { nodes: 3, requests: 2, writes: 2, faults: 0, mutation: None };

fn assert_safe(cluster: Cluster) {
    let checker = cluster.checker().spawn_bfs().join();
    checker.assert_properties();
}

#[test]
#[ignore = "cargo xtask test"]
fn two_nodes_lose_no_acknowledged_write() {
    assert_safe(TWO_NODES);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn three_nodes_lose_no_acknowledged_write() {
    assert_safe(THREE_NODES);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn longer_histories_lose_no_acknowledged_write() {
    assert_safe(Cluster { requests: 4, faults: 2, ..TWO_NODES });
}

#[test]
#[ignore = "cargo xtask test"]
fn every_replication_rule_is_necessary() {
    for (mutation, cluster) in [
        (Mutation::PromoteAnyReplica, TWO_NODES),
        (Mutation::AcknowledgeAfterAnyReplica, THREE_NODES),
        (Mutation::ReleaseWithoutCommit, TWO_NODES),
        (Mutation::AddWithoutConfirmation, TWO_NODES),
        (Mutation::AddWithoutCatchingUp, TWO_NODES),
        (Mutation::StartUnblocked, TWO_NODES),
        (Mutation::FollowWithoutRewind, TWO_NODES),
    ] {
        let checker = Cluster { mutation: Some(mutation), ..cluster }.checker();
        let checker = checker.finish_when(HasDiscoveries::AnyOf([SAFETY].into())).spawn_bfs().join();
        assert!(checker.discovery(SAFETY).is_some(), "{mutation:?} loses no write");
    }
}
