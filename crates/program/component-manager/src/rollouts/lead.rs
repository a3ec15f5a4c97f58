//! The leader's part of a rollout: selects the next node, and decides whether a node is verified.
//!
//! `baselines::rollout::next` decides from the current state of the members, and this module carries out the decision.
//! It keeps no state, so a new leader reaches the same decision.

use super::lead_os_update;
use super::trial::{cancel_trial_moves, move_trial_group, select_trial, trial_obstacle};
use crate::Node;
use baselines::rollout::{self, RolloutDecision, RolloutMember};
use model::stored::{
    Actor, ClusterState, Command, GroupRecord, NodeIntent, NodeRecord, ReadinessDegree, RolloutChange,
    RolloutRecord, RolloutStage, RolloutState, RolloutTurn,
};
use model::{GroupName, NodeId};
use node_data::clock;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The interval between checks of the rollout record.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Advances rollouts while this node is the leader. Never returns.
pub async fn lead(node: Node) {
    loop {
        super::wait_for_next_check(&node, POLL_INTERVAL).await;
        let Ok(state) = node.state() else {
            node.rollouts.set_lead(None);
            continue;
        };
        let Some(rollout) = state.rollout.clone().filter(|record| !record.has_ended() && node.is_leader())
        else {
            node.rollouts.set_lead(None);
            continue;
        };
        let change = match decide(&node, &state, &rollout) {
            RolloutDecision::NodeWorking => {
                node.rollouts.set_lead(None);
                continue;
            }
            RolloutDecision::Wait(why) => {
                // A failed rollout shows its own reason, and that text would outlast a resume.
                let has_failed = matches!(rollout.state, RolloutState::Failed { .. });
                node.rollouts.set_lead((!has_failed).then_some(why));
                move_trial_group(&node, &state, &rollout).await;
                continue;
            }
            RolloutDecision::Begin(node) => RolloutChange::Begin { node },
            RolloutDecision::Passed(node) => RolloutChange::Pass {
                node,
                stage: rollout.turn.as_ref().map_or(RolloutStage::Soaking, |turn| turn.stage),
                tries: BTreeSet::new(),
                remarks: BTreeSet::new(),
            },
            RolloutDecision::Failed(id, failure) => {
                cancel_trial_moves(&node, &state, &rollout).await;
                RolloutChange::Fail { node: id, failure }
            }
            RolloutDecision::Postpone(node) => RolloutChange::Postpone { node },
            RolloutDecision::Finish if rollout.os_update().is_some() => {
                lead_os_update::finish(&node, &rollout).await
            }
            RolloutDecision::Finish => RolloutChange::Finish,
        };
        let command = Command::AdvanceRollout { rollout: rollout.id, change };
        let done = node.write(Actor::Node(node.name().clone()), command).await;
        // Show a rejected write as the activity, to explain why the rollout is stalled (a removed signer, for example).
        node.rollouts.set_lead(done.err().map(|problem| problem.to_string()));
    }
}

fn decide(node: &Node, state: &ClusterState, rollout: &RolloutRecord) -> RolloutDecision {
    let mut members = member_states(node, state, rollout);
    let Some(update) = rollout.os_update() else {
        return rollout::decide_next(rollout, &members, clock::wall());
    };
    for (id, member) in &mut members {
        member.up &= !node.is_leaving(*id);
    }
    let facts = lead_os_update::cluster_facts(node, state, rollout);
    baselines::os_update::decide_next(rollout, update, &members, &facts, clock::wall())
}

fn member_states(
    node: &Node,
    state: &ClusterState,
    rollout: &RolloutRecord,
) -> BTreeMap<NodeId, RolloutMember> {
    let trial = select_trial(node, state, rollout);
    let generation = rollout.target.as_ref().or(state.baselines.last());
    let generation = generation.and_then(|signed| signed.baseline().ok()).map(|baseline| baseline.generation);
    let waiting: Vec<NodeId> = match rollout.turn {
        None => rollout.order.iter().filter(|id| !rollout.done.contains(id)).copied().collect(),
        Some(_) => Vec::new(),
    };
    let mut irreplaceable = node.irreplaceable(state, &waiting);
    let member = |(id, record): (&NodeId, &NodeRecord)| {
        let mut member = RolloutMember {
            name: record.name.to_string(),
            up: node.is_up(*id),
            drained: record.intent != NodeIntent::Active || node.is_leaving(*id),
            maintenance: record.readiness.maintenance,
            not_ready: not_ready_reasons(record),
            blocks_recovery: blocks_recovery(state, *id, record),
            reports_target: record.readiness.generation == generation,
            irreplaceable_groups: irreplaceable.remove(id).unwrap_or_default(),
            ..RolloutMember::default()
        };
        if let Some(turn) = &rollout.turn
            && turn.node == *id
            && turn.stage == RolloutStage::Soaking
        {
            member.failures = failures_since(state, turn);
            member.trial_group = trial.as_ref().map(|trial| trial.group.to_string());
            member.trial_obstacle = trial.is_none().then(|| trial_obstacle(node, state, rollout)).flatten();
        }
        (*id, member)
    };
    state.nodes.iter().map(member).collect()
}

/// Whether a node owns no group, and is not ready for a group that no node owns.
fn blocks_recovery(state: &ClusterState, id: NodeId, record: &NodeRecord) -> bool {
    let is_owned = |path: &str| {
        let group = path.split_once('/').and_then(|(group, _)| GroupName::new(group).ok());
        group.and_then(|group| state.groups.get(&group)).is_some_and(|group| !group.ownerships.is_empty())
    };
    let mut verdicts = record.readiness.resources.iter();
    state.groups.values().all(|group| !group.ownerships.contains_key(&id))
        && verdicts.any(|(path, verdict)| verdict.degree > ReadinessDegree::Lowered && !is_owned(path))
}

fn not_ready_reasons(record: &NodeRecord) -> Vec<String> {
    let verdicts = record.readiness.resources.values();
    verdicts
        .filter(|verdict| verdict.degree > ReadinessDegree::Lowered)
        .map(|verdict| verdict.reason.clone())
        .collect()
}

/// Describes the resource failures on a node since it returned to service.
fn failures_since(state: &ClusterState, turn: &RolloutTurn) -> Vec<String> {
    let of_group = |(name, record): (&GroupName, &GroupRecord)| {
        let recent =
            record.failures.iter().filter(|failure| failure.node == turn.node && failure.at >= turn.since);
        recent
            .map(|failure| format!("{name}/{} failed on the node: {}", failure.resource, failure.reason))
            .collect::<Vec<_>>()
    };
    state.groups.iter().filter(|(name, _)| turn.tries.contains(*name)).flat_map(of_group).collect()
}
