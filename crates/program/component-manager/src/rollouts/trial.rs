//! The trial: a group that the leader starts on a node during its soak stage, to verify that node.

use crate::Node;
use model::desired::GroupSpec;
use model::stored::{Actor, ClusterState, Command, GroupChange, RolloutRecord, RolloutStage, RolloutState};
use model::{GroupName, NodeId, TypeName};
use std::collections::BTreeSet;

/// A group that is started on a node to verify that node.
pub(super) struct Trial {
    pub(super) group: GroupName,
    /// Whether the group is on another node whose turn comes later, and must leave that node anyway.
    needs_move: bool,
}

/// Selects the group that verifies the node whose turn it is: the first candidate that can run there.
pub(super) fn select_trial(node: &Node, state: &ClusterState, rollout: &RolloutRecord) -> Option<Trial> {
    let candidates = trial_candidates(node, state, rollout);
    let names: Vec<&GroupName> = candidates.iter().map(|trial| &trial.group).collect();
    let group = node.first_movable(state, &names, &state.nodes.get(&rollout.turn.as_ref()?.node)?.name)?;
    candidates.into_iter().find(|trial| trial.group == group)
}

/// Describes a candidate of an OS update that has failed on the node, or that has an obstacle there.
///
/// Call it if no trial is selected. Without this, a node would pass because its test has become impossible.
pub(super) fn trial_obstacle(node: &Node, state: &ClusterState, rollout: &RolloutRecord) -> Option<String> {
    let turn = rollout.turn.as_ref().filter(|_| rollout.os_update().is_some())?;
    let must_start = |trial: &Trial| {
        let is_requested =
            state.groups.get(&trial.group).is_some_and(|record| record.move_target == Some(turn.node));
        let may_own = |spec: &GroupSpec| {
            let here = state.nodes.get(&turn.node).map(|member| &member.name);
            spec.possible_owners.is_empty() || here.is_some_and(|name| spec.possible_owners.contains(name))
        };
        let is_suspect = || turn.failed.is_some() || node.has_obstacle(turn.node, &trial.group);
        is_requested || is_suspect() && state.spec.group(&trial.group).is_some_and(may_own)
    };
    let Trial { group, .. } = trial_candidates(node, state, rollout).into_iter().find(must_start)?;
    Some(format!("group {group} cannot start on the node; `steadfast explain {group}` shows why"))
}

/// The groups that could verify the node whose turn it is: each has a resource type that no group in service there has.
///
/// A running group is eligible only if it must leave its node anyway, because that node's turn is still to come. No
/// group is moved solely for verification.
fn trial_candidates(node: &Node, state: &ClusterState, rollout: &RolloutRecord) -> Vec<Trial> {
    let has_failed = matches!(rollout.state, RolloutState::Failed { .. });
    let turn = rollout.turn.as_ref().filter(|turn| turn.stage == RolloutStage::Soaking && !has_failed);
    let Some(turn) = turn else { return Vec::new() };
    let serving = node.serving_groups(state, turn.node);
    let kinds = |group: &GroupName| -> BTreeSet<&TypeName> {
        state
            .spec
            .group(group)
            .into_iter()
            .flat_map(|spec| &spec.resources)
            .map(|resource| &resource.kind)
            .collect()
    };
    let proven: BTreeSet<&TypeName> =
        turn.tries.iter().filter(|group| serving.contains(*group)).flat_map(kinds).collect();
    let proves_something = |group: &&GroupName| {
        let record = state.groups.get(*group);
        let is_desired_online =
            !state.is_wanted_offline(group) && record.is_none_or(|record| !record.maintenance);
        is_desired_online
            && !serving.contains(*group)
            && kinds(group).iter().any(|kind| !proven.contains(kind))
    };
    let moves = |group: &GroupName| {
        let ownerships = state.groups.get(group).map(|record| &record.ownerships);
        let owners: Vec<NodeId> =
            ownerships.into_iter().flat_map(|ownerships| ownerships.keys().copied()).collect();
        let comes_later = |owner: &NodeId| rollout.order.contains(owner) && !rollout.done.contains(owner);
        match owners.as_slice() {
            // The group starts without a move, or is already starting.
            [] => Some(false),
            [owner] if *owner == turn.node => Some(false),
            [owner] if comes_later(owner) && may_move_for_trial(state, rollout, group) => Some(true),
            _ => None,
        }
    };
    let to_trial = |group: &GroupName| Some(Trial { group: group.clone(), needs_move: moves(group)? });
    turn.tries.iter().filter(proves_something).filter_map(to_trial).collect()
}

/// A requested move would separate a group from data on a local disk. In an OS update, a clone is verified by the
/// instance that returns to the node.
fn may_move_for_trial(state: &ClusterState, rollout: &RolloutRecord, group: &GroupName) -> bool {
    state.spec.group(group).is_some_and(|spec| {
        spec.local_database().is_none() && (spec.policy.clones.is_none() || rollout.os_update().is_none())
    })
}

/// Requests a move of the trial group to the node whose turn it is, unless the group is there or already has that move.
pub(super) async fn move_trial_group(node: &Node, state: &ClusterState, rollout: &RolloutRecord) {
    let Some(turn) = rollout.turn.as_ref().filter(|turn| turn.stage == RolloutStage::Soaking) else { return };
    let Some(trial) = select_trial(node, state, rollout).filter(|trial| trial.needs_move) else { return };
    let is_requested =
        state.groups.get(&trial.group).is_some_and(|record| record.move_target == Some(turn.node));
    let Some(to) = state.nodes.get(&turn.node).map(|record| record.name.clone()).filter(|_| !is_requested)
    else {
        return;
    };
    let command = Command::SetGroup { group: trial.group, change: GroupChange::Move(Some(to)) };
    if let Err(problem) = node.write(Actor::Node(node.name().clone()), command).await {
        tracing::warn!(%problem, "could not request the move of the trial group");
    }
}

/// Withdraws the requests for trial moves, which would return the groups to the node when its failures have expired.
pub(super) async fn cancel_trial_moves(node: &Node, state: &ClusterState, rollout: &RolloutRecord) {
    let Some(turn) = rollout.turn.as_ref().filter(|turn| turn.stage == RolloutStage::Soaking) else { return };
    let is_requested =
        |group: &&GroupName| state.groups.get(*group).is_some_and(|it| it.move_target == Some(turn.node));
    for group in turn.tries.iter().filter(is_requested) {
        let command = Command::SetGroup { group: group.clone(), change: GroupChange::Move(None) };
        if let Err(problem) = node.write(Actor::Node(node.name().clone()), command).await {
            tracing::warn!(%problem, "could not cancel the move of the trial group");
        }
    }
}
