//! A model check of reservations as a fence, with the store's own rules for the records.
//!
//! The disk behaves like SCSI's "write exclusive, registrants only": it accepts REGISTER from anyone, a registered node
//! can preempt, and every node can write while there is no reservation. Each command, commit and read of the database
//! is a separate step, and no node is obliged to take its next one, so every node freezes before every step. The leader
//! revokes an ownership at any time, and an administrator may evict the owner; the real state machine applies both
//! commands. There is no clock: if the reservation is not a fence, a takeover resets the owner.

#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

use crate::formed::formed_cluster;
use model::stored::{
    Actor, ClusterState, Command, FormerDiskOwner, OwnershipRecord, OwnershipStage, Proposal, ProtocolRange,
    ReservationChange, ReservationRecord, Reservations,
};
use model::{Generation, GroupName, NodeId, RequestId, ResourceName, Revision, Timestamp};
use stateright::{Checker, HasDiscoveries, Model, Property};
use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};
use store::machine::reservation_rules as rules;

const SAFETY: &str = "a replaced owner neither writes nor preempts";
const TAKEOVER: &str = "a successor mounts while the former owner still has the disk mounted";
const RELEASE: &str = "the disk is released again after a takeover";

static GROUP: LazyLock<GroupName> = LazyLock::new(|| "g".parse().unwrap());
static DISK: LazyLock<ResourceName> = LazyLock::new(|| "d".parse().unwrap());
/// The members `n1`, `n2` and `n3` are the nodes 0, 1 and 2.
static MEMBERS: LazyLock<ClusterState> = LazyLock::new(|| formed_cluster(&[0, 1, 2]));

/// A rule that is broken on purpose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mutation {
    TakeOverWithoutFinish,
    FinishBeforePreempt,
    RegisterPathWithoutWithdrawal,
    RegisterBeforeCommit,
    FinishIgnoresVersion,
    WithdrawAfterRevocation,
    MountAfterFailedPreempt,
    ReleaseDespiteFormerOwner,
    ConfirmStopWhileMounted,
    ForgetFormerOwnerAtAssignment,
    /// The behavior of protocol 3.
    EvictWithoutFormerOwner,
}

#[derive(Clone, Copy)]
struct Cluster {
    nodes: usize,
    generations: u64,
    withdrawals: u64,
    mutation: Option<Mutation>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Ownership {
    node: usize,
    generation: Generation,
    is_held: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Database {
    owner: Option<Ownership>,
    /// This node can still use the disk, but the cluster rejects its commands.
    evicted: Option<usize>,
    reservations: Reservations,
}

impl Database {
    fn record(&self) -> Option<&ReservationRecord> {
        self.reservations.record(&GROUP, &DISK)
    }

    fn held_by(&self, node: usize) -> Option<Generation> {
        self.owner.filter(|owner| owner.node == node && owner.is_held).map(|owner| owner.generation)
    }

    fn has_former_owner_besides(&self, node: usize) -> bool {
        self.reservations.former_owners.iter().any(|former| former.node.0 != node as u64)
    }

    fn next_revision(&self) -> Revision {
        self.reservations.version.next()
    }
}

/// The next thing that a node's disk resource does.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Step {
    #[default]
    Stopped,
    AwaitCommit(u64),
    Register,
    Preempt,
    Mount,
    Running,
    Release,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Node {
    step: Step,
    /// The number of the mount from which the node has dirty pages.
    mount: Option<u8>,
    /// The ownership under which the resource was started. The node may never learn that it has ended.
    started_in: Generation,
    /// Whether the node knew of a former owner when it last read the database.
    must_keep: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct State {
    database: Arc<Database>,
    generation: Generation,
    nodes: Vec<Node>,
    in_flight: Vec<(usize, Generation, ReservationChange)>,
    keys: BTreeSet<usize>,
    holder: Option<usize>,
    mounts: u8,
    withdrawals: u64,
    has_stale_preemption: bool,
}

impl State {
    fn can_write(&self, node: usize) -> bool {
        self.holder.is_none() || self.keys.contains(&node)
    }

    fn stale_mounts(&self) -> impl Iterator<Item = usize> {
        (0..self.nodes.len()).filter(|node| self.nodes[*node].mount.is_some_and(|mount| mount < self.mounts))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    Commit(usize),
    Revoke,
    Evict,
    Assign(usize),
    Refresh(usize),
    /// A start, or the return of a path.
    Begin(usize),
    Continue(usize),
    /// The withdrawal times out, or the disk rejects the preemption.
    Fail(usize),
    SendFinish(usize),
    Unmount(usize),
    ReleaseOwnership(usize),
    ConfirmStopped(usize),
}

impl Cluster {
    fn has(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    fn commit(&self, state: &mut State, index: usize) {
        let (node, generation, mut change) = state.in_flight.remove(index);
        let database = Arc::make_mut(&mut state.database);
        let is_withdrawal = matches!(change, ReservationChange::Withdraw { .. });
        if let (ReservationChange::Finish { if_version, .. }, Some(record)) = (&mut change, database.record())
            && self.has(Mutation::FinishIgnoresVersion)
        {
            *if_version = record.version;
        }
        if database.held_by(node) == Some(generation)
            || is_withdrawal && self.has(Mutation::WithdrawAfterRevocation)
        {
            let (revision, owner) = (database.next_revision(), (NodeId(node as u64), generation));
            rules::apply_change(&mut database.reservations, revision, (&GROUP, &DISK), owner, &change);
        }
    }

    /// Ends the held ownership by applying a command to the real state machine.
    fn end_ownership(
        &self,
        state: &mut State,
        command: impl Fn(NodeId, Generation) -> Command,
    ) -> Option<usize> {
        let owner = state.database.owner.filter(|owner| owner.is_held)?;
        let (database, node, at) =
            (Arc::make_mut(&mut state.database), NodeId(owner.node as u64), Timestamp::default());
        let mut real = MEMBERS.clone();
        let protocol = if self.has(Mutation::EvictWithoutFormerOwner) { 3 } else { 4 };
        real.nodes
            .values_mut()
            .for_each(|member| member.protocol = ProtocolRange { min: protocol, max: protocol });
        let (generation, stage, needs) = (owner.generation, OwnershipStage::Held, Vec::new());
        let copy = OwnershipRecord { generation, stage, primary: false, needs, since: at, follows: false };
        real.groups.entry(GROUP.clone()).or_default().ownerships.insert(node, copy);
        real.revision = database.reservations.version;
        real.reservations = std::mem::take(&mut database.reservations);
        let (request, actor) = (RequestId([0; 16]), Actor::Node(MEMBERS.nodes[&node].name.clone()));
        store::machine::apply(
            &mut real,
            &Proposal { request, at, actor, command: command(node, generation) },
        );
        assert_eq!(real.groups[&*GROUP].ownerships[&node].stage, OwnershipStage::Revoked);
        (database.owner, database.reservations) =
            (Some(Ownership { is_held: false, ..owner }), real.reservations);
        Some(owner.node)
    }

    fn revoke(&self, state: &mut State) -> Option<()> {
        let revoke =
            |node, generation| Command::Revoke { node, ownerships: vec![(GROUP.clone(), generation)] };
        self.end_ownership(state, revoke).map(drop)
    }

    fn evict(&self, state: &mut State) -> Option<()> {
        state.database.evicted.is_none().then_some(())?;
        let evict = |node, _| Command::Evict { node: MEMBERS.nodes[&node].name.clone() };
        let node = self.end_ownership(state, evict)?;
        Arc::make_mut(&mut state.database).evicted = Some(node);
        Some(())
    }

    /// The node may still have the disk mounted, because the leader may lack its report.
    fn assign(&self, state: &mut State, node: usize) -> Option<()> {
        let is_free = state.database.owner.is_none_or(|owner| !owner.is_held);
        (is_free && state.generation.0 < self.generations).then_some(())?;
        let database = Arc::make_mut(&mut state.database);
        if let Some(lost) = database.owner {
            let is_fence =
                database.record().is_some_and(|record| record.finished_in == Some(lost.generation));
            if !is_fence && !self.has(Mutation::TakeOverWithoutFinish) {
                state.nodes[lost.node] = Node::default();
            }
        }
        state.generation = state.generation.next();
        database.owner = Some(Ownership { node, generation: state.generation, is_held: true });
        if self.has(Mutation::ForgetFormerOwnerAtAssignment) {
            Self::remove_former(database, |former| former.node.0 == node as u64);
        }
        Some(())
    }

    fn remove_former(database: &mut Database, has_stopped: impl Fn(&FormerDiskOwner) -> bool) {
        let revision = database.next_revision();
        rules::remove_former_owners(&mut database.reservations, revision, has_stopped);
    }

    fn begin(&self, state: &mut State, me: usize) -> Option<()> {
        let node = &mut state.nodes[me];
        (state.withdrawals < self.withdrawals).then_some(())?;
        match node.step {
            Step::Stopped => node.started_in = state.database.held_by(me)?,
            Step::Running if self.has(Mutation::RegisterPathWithoutWithdrawal) => {
                node.step = Step::Register;
                return Some(());
            }
            Step::Running => {}
            _ => return None,
        }
        state.withdrawals += 1;
        let token = state.withdrawals;
        state.in_flight.push((me, node.started_in, ReservationChange::Withdraw { token }));
        node.step =
            if self.has(Mutation::RegisterBeforeCommit) { Step::Register } else { Step::AwaitCommit(token) };
        Some(())
    }

    fn take_step(&self, state: &mut State, me: usize) -> Option<()> {
        let node = &mut state.nodes[me];
        node.step = match node.step {
            Step::AwaitCommit(token) if state.database.record()?.token == token => {
                node.must_keep = state.database.has_former_owner_besides(me);
                Step::Register
            }
            Step::Register => {
                state.keys.insert(me);
                if node.mount.is_some() { Step::Running } else { Step::Preempt }
            }
            Step::Preempt if state.keys.contains(&me) => {
                state.has_stale_preemption |= node.started_in < state.generation;
                (state.keys, state.holder) = ([me].into(), Some(me));
                Step::Mount
            }
            // A mount reads and replays the journal, so it fails on a node that was preempted.
            Step::Mount if state.holder.is_some() && !state.keys.contains(&me) => Step::Release,
            Step::Mount => {
                state.mounts += 1;
                node.mount = Some(state.mounts);
                Step::Running
            }
            Step::Release => {
                if !std::mem::take(&mut node.must_keep) || self.has(Mutation::ReleaseDespiteFormerOwner) {
                    state.holder.take_if(|holder| *holder == me);
                    state.keys.remove(&me);
                }
                Step::Stopped
            }
            _ => return None,
        };
        Some(())
    }

    fn fail(&self, node: &mut Node) -> Option<()> {
        node.step = match node.step {
            Step::AwaitCommit(_) if node.mount.is_some() => Step::Running,
            Step::AwaitCommit(_) => Step::Stopped,
            Step::Preempt if self.has(Mutation::MountAfterFailedPreempt) => Step::Mount,
            Step::Preempt => Step::Release,
            _ => return None,
        };
        Some(())
    }

    fn send_finish(&self, state: &mut State, me: usize) -> Option<()> {
        let (step, view) = (&state.nodes[me].step, &state.database);
        let is_early = *step == Step::Register && self.has(Mutation::FinishBeforePreempt);
        let is_holder = matches!(step, Step::Mount | Step::Running) && state.holder == Some(me);
        let generation = view.held_by(me).filter(|_| is_early || is_holder)?;
        let if_version = view.record().filter(|record| record.finished_in != Some(generation))?.version;
        let request =
            (me, generation, ReservationChange::Finish { if_version, disks: ["lun".to_owned()].into() });
        (!state.in_flight.contains(&request)).then(|| state.in_flight.push(request))
    }

    fn apply(&self, state: &mut State, action: Action) -> Option<()> {
        match action {
            Action::Commit(index) => self.commit(state, index),
            Action::Revoke => self.revoke(state)?,
            Action::Evict => self.evict(state)?,
            Action::Assign(node) | Action::ReleaseOwnership(node) | Action::ConfirmStopped(node)
                if state.database.evicted == Some(node) =>
            {
                return None;
            }
            Action::Assign(node) => self.assign(state, node)?,
            Action::Refresh(node) => {
                state.nodes[node].must_keep &= state.database.has_former_owner_besides(node);
            }
            Action::Begin(node) => self.begin(state, node)?,
            Action::Continue(node) => self.take_step(state, node)?,
            Action::Fail(node) => self.fail(&mut state.nodes[node])?,
            Action::SendFinish(node) => self.send_finish(state, node)?,
            Action::Unmount(node) => {
                let node = Some(&mut state.nodes[node]).filter(|node| node.step == Step::Running)?;
                (node.step, node.mount) = (Step::Release, None);
            }
            Action::ReleaseOwnership(node) => {
                let is_stopped = state.nodes[node].step == Step::Stopped;
                Arc::make_mut(&mut state.database).owner.take_if(|owner| owner.node == node && is_stopped)?;
            }
            Action::ConfirmStopped(me) => {
                let node = &state.nodes[me];
                (node.step == Step::Stopped || self.has(Mutation::ConfirmStopWhileMounted)).then_some(())?;
                let is_own = |former: &FormerDiskOwner| former.node.0 == me as u64;
                Self::remove_former(Arc::make_mut(&mut state.database), is_own);
            }
        }
        Some(())
    }
}

impl Model for Cluster {
    type State = State;
    type Action = Action;

    /// Node 0 has just been assigned the group.
    fn init_states(&self) -> Vec<State> {
        let mut state = State { nodes: vec![Node::default(); self.nodes], ..State::default() };
        self.assign(&mut state, 0).unwrap();
        vec![state]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        use Action::{
            Assign, Begin, ConfirmStopped, Continue, Fail, Refresh, ReleaseOwnership, SendFinish, Unmount,
        };
        actions.extend((0..state.in_flight.len()).map(Action::Commit).chain([Action::Revoke, Action::Evict]));
        for me in 0..self.nodes {
            actions.extend([Assign(me), Begin(me), Continue(me), Fail(me), SendFinish(me), Unmount(me)]);
            actions.extend([Refresh(me), ReleaseOwnership(me), ConfirmStopped(me)]);
        }
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let mut state = before.clone();
        self.apply(&mut state, action)?;
        // A generation is never held again, so these requests would be rejected whenever they arrive.
        if !self.has(Mutation::WithdrawAfterRevocation) {
            state
                .in_flight
                .retain(|(node, generation, _)| state.database.held_by(*node) == Some(*generation));
        }
        (state != *before).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(SAFETY, |_, state: &State| {
                !state.has_stale_preemption && !state.stale_mounts().any(|node| state.can_write(node))
            }),
            Property::sometimes(TAKEOVER, |_, state: &State| state.stale_mounts().next().is_some()),
            Property::sometimes(RELEASE, |_, state: &State| state.mounts > 1 && state.holder.is_none()),
        ]
    }
}

const TWO_NODES: Cluster = Cluster { nodes: 2, generations: 2, withdrawals: 3, mutation: None };

fn assert_safe(cluster: Cluster) {
    let checker = cluster.checker().spawn_dfs().join();
    checker.assert_properties();
}

/// The smallest model with a takeover.
#[test]
fn revoked_or_evicted_owner_never_writes_after_one_start_on_each_node() {
    assert_safe(Cluster { withdrawals: 2, ..TWO_NODES });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn replaced_owner_never_writes_with_two_nodes() {
    assert_safe(TWO_NODES);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn replaced_owner_never_writes_after_two_takeovers() {
    assert_safe(Cluster { nodes: 3, generations: 3, ..TWO_NODES });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn every_reservation_rule_is_necessary() {
    let after_two_takeovers =
        (Mutation::ForgetFormerOwnerAtAssignment, Cluster { generations: 3, ..TWO_NODES });
    let after_one_takeover = [
        Mutation::TakeOverWithoutFinish,
        Mutation::FinishBeforePreempt,
        Mutation::RegisterPathWithoutWithdrawal,
        Mutation::RegisterBeforeCommit,
        Mutation::FinishIgnoresVersion,
        Mutation::WithdrawAfterRevocation,
        Mutation::MountAfterFailedPreempt,
        Mutation::ReleaseDespiteFormerOwner,
        Mutation::ConfirmStopWhileMounted,
        Mutation::EvictWithoutFormerOwner,
    ];
    for (mutation, cluster) in
        after_one_takeover.map(|mutation| (mutation, TWO_NODES)).into_iter().chain([after_two_takeovers])
    {
        let checker = Cluster { mutation: Some(mutation), ..cluster }.checker();
        let checker = checker.finish_when(HasDiscoveries::AnyOf([SAFETY].into())).spawn_bfs().join();
        let path = checker.discovery(SAFETY).unwrap_or_else(|| panic!("{mutation:?} is harmless"));
        println!("{mutation:?}: {:?}", path.into_actions());
    }
}
