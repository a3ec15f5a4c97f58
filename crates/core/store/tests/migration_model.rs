//! A model check of live migration, with the store's own state machine for the record and the ownerships.
//!
//! Each call, proposal and update of a node's view is a separate step. Proposals are delayed without bound, and a
//! transfer outlives the agent that began it. The leader revokes an ownership at any time, and releases it only after the
//! node has been reset or has closed the group: a node that has not closed it does not feed its watchdog. The nodes follow
//! the rules of `execution::runner::migration`; the simulation of the cluster runs that code itself.
//!
//! Assumption: a transfer neither outlasts a reboot of its target, nor begins after one.

#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

use crate::formed::formed_cluster;
use model::stored::{
    Actor, ClusterState, Command, FailedMigration, GroupRecord, MigrationRecord, MigrationResult,
    MigrationStage as Stage, OwnershipRecord, OwnershipStage, Proposal,
};
use model::{Generation, GroupName, NodeId, RequestId, Timestamp};
use serde_json::json;
use stateright::{Checker, HasDiscoveries, Model, Property};
use std::sync::LazyLock;

const SAFETY: &str = "the guest runs on at most one node, which owns it";
const SOURCE: usize = 0;
const TARGET: usize = 1;

static GROUP: LazyLock<GroupName> = LazyLock::new(|| "vm".parse().unwrap());

/// Three nodes and the group `vm`, which has no owner.
static CLUSTER: LazyLock<ClusterState> = LazyLock::new(|| {
    let guest = json!({"name": "guest", "type": "ocf:heartbeat:VirtualDomain", "exclusive": "process",
        "policy": {"live_migration": true}});
    let spec = serde_json::from_value(json!({"groups": [{"name": "vm", "resources": [guest]}]})).unwrap();
    ClusterState { spec, ..formed_cluster(&[0, 1, 2]) }
});

/// A rule that is broken on purpose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mutation {
    TargetStopsWhileSourceSends,
    SendBeforeTargetIsPrepared,
    TimeoutCountsAsCleanFailure,
    RevertWithoutProbe,
    ReleaseLostNodeWithoutReset,
}

/// The part of a [`GroupRecord`] that the model uses. Node `n` owns the group in generation `n + 1`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Record {
    /// For each node that has an ownership: whether it is held.
    is_held: [Option<bool>; 3],
    migration: Option<MigrationRecord>,
    failed: Option<FailedMigration>,
}

fn generation(node: usize) -> Generation {
    Generation(node as u64 + 1)
}

impl Record {
    fn stage(&self) -> Option<Stage> {
        self.migration.as_ref().map(|migration| migration.stage)
    }

    /// The record after the state machine has applied a command to a group whose latest generation is `latest`.
    fn after(&self, latest: Generation, command: Command) -> Self {
        let copy = |(node, is_held): (usize, &Option<bool>)| {
            let stage = if (*is_held)? { OwnershipStage::Held } else { OwnershipStage::Revoked };
            let (generation, needs, since) = (generation(node), Vec::new(), Timestamp::default());
            Some((
                NodeId(node as u64),
                OwnershipRecord { generation, stage, primary: false, needs, since, follows: false },
            ))
        };
        let record = GroupRecord {
            generation: latest,
            ownerships: self.is_held.iter().enumerate().filter_map(copy).collect(),
            migration: self.migration.clone(),
            failed_migration: self.failed.clone(),
            ..GroupRecord::default()
        };
        let mut state = ClusterState { groups: [(GROUP.clone(), record)].into(), ..CLUSTER.clone() };
        let (request, at, actor) =
            (RequestId([0; 16]), Timestamp::default(), Actor::Node("n1".parse().unwrap()));
        store::machine::apply(&mut state, &Proposal { request, at, actor, command });
        let record = state.groups.remove(&*GROUP).unwrap();
        let is_held = [0, 1, 2]
            .map(|node| record.ownerships.get(&NodeId(node)).map(|copy| copy.stage == OwnershipStage::Held));
        // The reason has no effect, and would multiply the states.
        let failed =
            record.failed_migration.map(|failed| FailedMigration { reason: String::new(), ..failed });
        Self { is_held, migration: record.migration, failed }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Node {
    view: Record,
    /// The stage in which the node last made its call.
    acted_in: Option<Stage>,
    /// The node has a start note from its preparation as the target.
    is_prepared: bool,
    has_seen_transfer_end: bool,
    /// The lease has expired, the daemon has restarted, or the migration has ended for this node.
    is_closing: bool,
    /// The node has stopped the guest for good, or was reset.
    is_closed: bool,
    was_reset: bool,
    /// The node's latest result. It may be committed at any time, and more than once.
    result: Option<MigrationResult>,
    has_proposed_abort: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct State {
    record: Record,
    nodes: [Node; 2],
    runs: [bool; 3],
    /// A paused guest passes a probe on the source.
    is_paused_on_source: bool,
    is_transferring: bool,
    /// `migrate_to` has not returned.
    is_agent_running: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    Refresh(usize),
    Call(usize),
    Arrive,
    /// The transfer breaks at its end: the guest runs on the target, and stays paused on the source.
    BreakLate,
    AgentReturns {
        is_success: bool,
    },
    AgentTimesOut,
    LoseLease(usize),
    Stop(usize),
    Reset(usize),
    CommitResult(usize),
    CommitAbort(usize),
    Revoke(usize),
    Release(usize),
    TakeOver,
}

#[derive(Clone, Copy)]
struct Cluster(Option<Mutation>);

impl State {
    fn commit(&mut self, command: Command) {
        self.record = self.record.after(generation(TARGET), command);
    }

    fn commit_result(&mut self, node: usize, result: MigrationResult) {
        let (group, node, generation) = (GROUP.clone(), NodeId(node as u64), generation(TARGET));
        self.commit(Command::AdvanceMigration { group, node, generation, result });
    }

    fn refresh(&mut self, me: usize) {
        let (node, stage) = (&mut self.nodes[me], self.record.stage());
        node.view = self.record.clone();
        node.has_seen_transfer_end |= self.record.is_held[SOURCE].is_none()
            || !matches!(stage, Some(Stage::Preparing | Stage::Sending | Stage::Aborted));
        let last_stage = if me == SOURCE { Stage::Completing } else { Stage::Cancelled };
        node.is_closing |= self.record.is_held[me] != Some(true)
            || stage == Some(Stage::Aborted)
            || stage == Some(last_stage);
    }
}

impl Cluster {
    fn has(self, mutation: Mutation) -> bool {
        self.0 == Some(mutation)
    }

    fn call(self, state: &mut State, me: usize) -> Option<()> {
        let (is_target_gone, is_on_target) = (state.nodes[TARGET].was_reset, state.runs[TARGET]);
        let node = &mut state.nodes[me];
        let stage = node.view.stage().filter(|stage| !node.is_closing && node.acted_in != Some(*stage))?;
        let is_early = stage == Stage::Preparing && self.has(Mutation::SendBeforeTargetIsPrepared);
        node.acted_in = Some(stage);
        match (me, stage) {
            (SOURCE, _) if stage == Stage::Sending || is_early => {
                (state.is_agent_running, state.is_transferring) = (true, !is_target_gone);
            }
            (TARGET, Stage::Preparing) => {
                (node.is_prepared, node.result) = (true, Some(MigrationResult::Prepared));
            }
            (TARGET, Stage::Receiving) if is_on_target => node.result = Some(MigrationResult::Received),
            (TARGET, Stage::Reverting) if !is_on_target || self.has(Mutation::RevertWithoutProbe) => {
                node.result = Some(MigrationResult::Reverted);
            }
            (TARGET, Stage::Receiving | Stage::Reverting) => node.has_proposed_abort = true,
            _ => return None,
        }
        Some(())
    }

    /// Ends `migrate_to`. An agent that returns by itself has finished or cancelled its transfer.
    fn end_agent(self, state: &mut State, action: Action) -> Option<()> {
        std::mem::take(&mut state.is_agent_running).then_some(())?;
        let passes_probe = state.runs[SOURCE] || state.is_paused_on_source;
        let is_clean = action != Action::AgentTimesOut || self.has(Mutation::TimeoutCountsAsCleanFailure);
        state.is_transferring &= action == Action::AgentTimesOut;
        let source = &mut state.nodes[SOURCE];
        match action {
            Action::AgentReturns { is_success: true } => {
                (!passes_probe).then_some(())?;
                source.result = Some(MigrationResult::Sent);
            }
            _ if is_clean && passes_probe => source.result = Some(MigrationResult::SendFailed(String::new())),
            _ => source.has_proposed_abort = true,
        }
        Some(())
    }

    fn stop(self, state: &mut State, me: usize, is_reset: bool) -> Option<()> {
        let node = &mut state.nodes[me];
        let may_receive = node.is_prepared
            && !node.has_seen_transfer_end
            && !self.has(Mutation::TargetStopsWhileSourceSends);
        (is_reset || node.is_closing && !may_receive).then_some(())?;
        (node.is_closing, node.is_closed, node.was_reset) = (true, true, node.was_reset || is_reset);
        state.runs[me] = false;
        state.is_transferring &= me == TARGET && !is_reset;
        if me == SOURCE {
            (state.is_paused_on_source, state.is_agent_running) = (false, false);
        }
        Some(())
    }
}

impl Model for Cluster {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let owned = Record { is_held: [Some(true), None, None], ..Record::default() };
        let (source, target, if_generation) = (NodeId(0), NodeId(1), generation(SOURCE));
        let record = owned.after(
            if_generation,
            Command::BeginMigration { group: GROUP.clone(), source, target, if_generation },
        );
        assert_eq!(record.stage(), Some(Stage::Preparing));
        let (nodes, runs) = (Default::default(), [true, false, false]);
        vec![State {
            record,
            nodes,
            runs,
            is_paused_on_source: false,
            is_transferring: false,
            is_agent_running: false,
        }]
    }

    fn actions(&self, _: &State, actions: &mut Vec<Action>) {
        use Action::{Call, CommitAbort, CommitResult, LoseLease, Refresh, Release, Reset, Revoke, Stop};
        for action in [Refresh, Call, LoseLease, Stop, Reset, CommitResult, CommitAbort, Revoke, Release] {
            actions.extend([action(SOURCE), action(TARGET)]);
        }
        actions.extend([true, false].map(|is_success| Action::AgentReturns { is_success }));
        actions.extend([Action::Arrive, Action::BreakLate, Action::AgentTimesOut, Action::TakeOver]);
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let mut state = before.clone();
        let ownerships = |node| vec![(GROUP.clone(), generation(node))];
        match action {
            Action::Refresh(me) => state.refresh(me),
            Action::Call(me) => self.call(&mut state, me)?,
            Action::Arrive | Action::BreakLate if state.is_transferring && state.runs[SOURCE] => {
                (state.runs[SOURCE], state.runs[TARGET], state.is_transferring) = (false, true, false);
                state.is_paused_on_source = action == Action::BreakLate;
            }
            Action::AgentReturns { .. } | Action::AgentTimesOut => self.end_agent(&mut state, action)?,
            Action::LoseLease(me) => {
                (state.nodes[me].is_closing, state.nodes[me].has_proposed_abort) = (true, true);
            }
            Action::Stop(me) | Action::Reset(me) => self.stop(&mut state, me, action == Action::Reset(me))?,
            Action::CommitResult(me) => state.commit_result(me, before.nodes[me].result.clone()?),
            Action::CommitAbort(me) if state.nodes[me].has_proposed_abort => {
                state.commit_result(me, MigrationResult::Abort(String::new()));
            }
            Action::Revoke(me) if state.record.is_held[me] == Some(true) => {
                state.commit(Command::Revoke { node: NodeId(me as u64), ownerships: ownerships(me) });
            }
            Action::Release(me)
                if state.nodes[me].is_closed || self.has(Mutation::ReleaseLostNodeWithoutReset) =>
            {
                state.commit(Command::Release { node: NodeId(me as u64), ownerships: ownerships(me) });
            }
            // The leader waits for every remaining ownership. The state machine must refuse all other takeovers.
            Action::TakeOver
                if [SOURCE, TARGET]
                    .iter()
                    .all(|me| state.record.is_held[*me] != Some(false) || state.nodes[*me].is_closed) =>
            {
                let if_generation = generation(TARGET);
                state.commit(Command::Own {
                    group: GROUP.clone(),
                    node: NodeId(2),
                    if_generation,
                    failover: false,
                });
                state.runs[2] = state.record.is_held[2].is_some();
            }
            _ => return None,
        }
        Some(state).filter(|state| state != before && !before.runs[2])
    }

    fn properties(&self) -> Vec<Property<Self>> {
        fn is_settled_on(state: &State, node: usize) -> bool {
            let is_sole_owner =
                (0..3).all(|other| state.record.is_held[other] == (other == node).then_some(true));
            is_sole_owner && state.record.migration.is_none() && state.runs[node]
        }
        vec![
            Property::always(SAFETY, |_, state: &State| {
                let is_owned = (0..3).all(|node| !state.runs[node] || state.record.is_held[node].is_some());
                // A guest that is reported as kept on the source must not be a paused leftover.
                let is_kept = state.record.stage() != Some(Stage::Cancelled) || !state.runs[TARGET];
                is_owned && is_kept && state.runs.iter().filter(|runs| **runs).count() <= 1
            }),
            Property::sometimes("the migration completes", |_, state| is_settled_on(state, TARGET)),
            Property::sometimes("a failed transfer leaves the guest on the source", |_, state: &State| {
                is_settled_on(state, SOURCE)
                    && state.record.failed.is_some()
                    && state.nodes[SOURCE].result.is_some()
            }),
            Property::sometimes("a third node takes over after an abort", |_, state: &State| {
                is_settled_on(state, 2) && state.nodes[TARGET].view.stage() == Some(Stage::Aborted)
            }),
        ]
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn migrated_guest_runs_only_on_one_owner() {
    let checker = Cluster(None).checker().spawn_bfs().join();
    eprintln!("{} states", checker.unique_state_count());
    checker.assert_properties();
}

#[test]
#[ignore = "cargo xtask test"]
fn every_migration_rule_is_necessary() {
    for mutation in [
        Mutation::TargetStopsWhileSourceSends,
        Mutation::SendBeforeTargetIsPrepared,
        Mutation::TimeoutCountsAsCleanFailure,
        Mutation::RevertWithoutProbe,
        Mutation::ReleaseLostNodeWithoutReset,
    ] {
        let checker = Cluster(Some(mutation)).checker().finish_when(HasDiscoveries::AnyOf([SAFETY].into()));
        assert!(checker.spawn_bfs().join().discovery(SAFETY).is_some(), "{mutation:?} is harmless");
    }
}
