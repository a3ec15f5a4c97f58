//! The leader's decisions during a rollout: which node is next, whether a node has passed its soak stage, and why the
//! rollout is waiting.
//!
//! Each node reads its turn from the rollout record and performs the work itself. This module makes only the
//! decisions that need a view of all nodes. Nodes are updated one at a time, and only while no other node is
//! unavailable: a rollout must not take a second node out of service. The exception is the repair of a node that serves
//! nothing, for a group that is down.

use model::stored::{RolloutFailure, RolloutPurpose, RolloutRecord, RolloutStage, RolloutState, RolloutTurn};
use model::{NodeId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// Time allowed from the start of the soak stage until the node reports that it is ready.
const READY_REPORT_TIMEOUT: Duration = Duration::from_secs(120);

/// Time allowed from the start of the soak stage until the trial group runs on the node.
const TRIAL_START_TIMEOUT: Duration = Duration::from_secs(900);

/// Time allowed from the start of the soak stage until an obstacle of the trial group is gone. A node checks an obstacle
/// again after 10 s at most.
const TRIAL_OBSTACLE_TIMEOUT: Duration = Duration::from_secs(15);

/// The state of a cluster member that is relevant to a rollout.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RolloutMember {
    /// The node's name.
    pub name: String,
    /// Whether the node is up.
    pub up: bool,
    /// Whether the node is drained.
    pub drained: bool,
    /// Whether the node has joined but is still in maintenance mode and runs no groups.
    pub maintenance: bool,
    /// The reasons why the node is not ready for resources that it should be able to run.
    pub not_ready: Vec<String>,
    /// The groups on this node for which no other node is ready.
    pub irreplaceable_groups: Vec<String>,
    /// Whether the node owns no group, and is not ready for a group that no node owns.
    pub blocks_recovery: bool,
    /// The trial group that is being started on the node to test it.
    pub trial_group: Option<String>,
    /// Why the trial group cannot be started on the node, although that was attempted.
    pub trial_obstacle: Option<String>,
    /// Whether the node's latest component report refers to the rollout's target baseline.
    pub reports_target: bool,
    /// Descriptions of the failures on the node since its soak stage began.
    pub failures: Vec<String>,
}

/// The next action of a rollout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RolloutDecision {
    /// No action: the current node is working and reports its own progress.
    NodeWorking,
    /// No action until the state changes, for the given reason.
    Wait(String),
    /// Begin this node's turn.
    Begin(NodeId),
    /// This node has passed its current stage.
    Passed(NodeId),
    /// This node has failed its current stage.
    Failed(NodeId, RolloutFailure),
    /// Return this node to service unchanged, and begin its turn again later.
    Postpone(NodeId),
    /// All nodes are done.
    Finish,
}

/// Returns the next action of a rollout, or the reason for waiting.
pub fn decide_next(
    rollout: &RolloutRecord,
    members: &BTreeMap<NodeId, RolloutMember>,
    now: Timestamp,
) -> RolloutDecision {
    if let Some(turn) = &rollout.turn {
        return decide_turn(rollout, turn, members, now);
    }
    match &rollout.state {
        RolloutState::Running => {}
        RolloutState::Paused { by } => {
            return RolloutDecision::Wait(format!("the rollout was paused by {by}"));
        }
        RolloutState::Failed { failure, .. } => {
            return RolloutDecision::Wait(format!("the rollout has stopped ({})", failure.reason));
        }
        RolloutState::Aborting { .. } | RolloutState::Aborted { .. } | RolloutState::Finished { .. } => {
            return RolloutDecision::Wait("the rollout has ended".to_owned());
        }
    }
    choose_next_node(rollout, members)
}

fn choose_next_node(rollout: &RolloutRecord, members: &BTreeMap<NodeId, RolloutMember>) -> RolloutDecision {
    let remaining = rollout.order.iter().filter(|id| !rollout.done.contains(id));
    let remaining: Vec<(NodeId, &RolloutMember)> =
        remaining.filter_map(|id| Some((*id, members.get(id)?))).collect();
    let Some((_, member)) = remaining.first().copied() else { return RolloutDecision::Finish };
    // Waiting for another node would only prolong the outage.
    if rollout.purpose == RolloutPurpose::Repair
        && let Some((id, _)) =
            remaining.iter().find(|(_, candidate)| candidate.up && candidate.blocks_recovery)
    {
        return RolloutDecision::Begin(*id);
    }
    if !member.up {
        return RolloutDecision::Wait(format!("{} is next but is down", member.name));
    }
    // Postpone nodes that own a group for which no other node is ready: another node may become ready meanwhile.
    let Some((id, member)) = remaining
        .iter()
        .copied()
        .find(|(_, candidate)| candidate.up && candidate.irreplaceable_groups.is_empty())
    else {
        let (group, name) = (member.irreplaceable_groups.first().map_or("", String::as_str), &member.name);
        return RolloutDecision::Wait(format!(
            "no other node is ready for group {group}, which runs on {name}; run `steadfast group offline {group}` \
             so that {name} can be taken out of service"
        ));
    };
    match members.iter().find(|(other, other_member)| **other != id && is_unavailable(other_member)) {
        // A node in maintenance mode runs no groups, so taking it out of service is always safe.
        Some((_, other)) if !member.maintenance => {
            let state = if other.up { "is drained" } else { "is down" };
            let (name, other) = (&member.name, &other.name);
            RolloutDecision::Wait(format!("{name} cannot be taken out of service while {other} {state}"))
        }
        _ => RolloutDecision::Begin(id),
    }
}

/// Returns whether a node is down or drained. Nodes in maintenance mode do not count, because they run no groups.
fn is_unavailable(member: &RolloutMember) -> bool {
    !member.maintenance && (!member.up || member.drained)
}

fn decide_turn(
    rollout: &RolloutRecord,
    turn: &RolloutTurn,
    members: &BTreeMap<NodeId, RolloutMember>,
    now: Timestamp,
) -> RolloutDecision {
    let Some(member) = members.get(&turn.node) else {
        return RolloutDecision::Wait(
            "the node that was being updated is no longer a cluster member".to_owned(),
        );
    };
    let name = &member.name;
    if !member.up {
        return RolloutDecision::Wait(format!(
            "{name} is not responding; the rollout resumes when the node is back"
        ));
    }
    match turn.stage {
        RolloutStage::Soaking => decide_soak(rollout, turn, member, now),
        _ => RolloutDecision::NodeWorking,
    }
}

fn decide_soak(
    rollout: &RolloutRecord,
    turn: &RolloutTurn,
    member: &RolloutMember,
    now: Timestamp,
) -> RolloutDecision {
    let name = &member.name;
    let fails = |reason: String| {
        RolloutDecision::Failed(turn.node, RolloutFailure { stage: RolloutStage::Soaking, reason })
    };
    if let Some(first) = member.failures.first() {
        return fails(first.clone());
    }
    let elapsed = now.since(turn.since);
    if !member.reports_target || !member.not_ready.is_empty() {
        let reason = member.not_ready.first().cloned();
        let reason = reason.unwrap_or_else(|| "the node has not rescanned its components".to_owned());
        if elapsed > READY_REPORT_TIMEOUT {
            return fails(format!("the node is still not ready ({reason})"));
        }
        return RolloutDecision::Wait(format!("{name} is not ready yet ({reason})"));
    }
    if let Some(obstacle) = &member.trial_obstacle {
        let is_final = elapsed > TRIAL_OBSTACLE_TIMEOUT;
        return if is_final { fails(obstacle.clone()) } else { RolloutDecision::Wait(obstacle.clone()) };
    }
    if let Some(group) = &member.trial_group {
        if elapsed > TRIAL_START_TIMEOUT {
            return fails(format!("group {group} did not start on the node"));
        }
        return RolloutDecision::Wait(format!("starting group {group} on {name} to test the node"));
    }
    match Duration::from_secs(rollout.soak_s).checked_sub(elapsed) {
        Some(left) if !left.is_zero() => {
            RolloutDecision::Wait(format!("monitoring {name} for another {} s", left.as_secs().max(1)))
        }
        _ => RolloutDecision::Passed(turn.node),
    }
}

/// Orders the nodes of a rollout. `nodes` maps each node to whether it is in maintenance mode and how many groups it
/// owns. Nodes in maintenance mode come first, then those with the fewest groups, so that groups move to nodes that
/// are already done. Among equals, the leader comes last.
pub fn order_nodes(nodes: &BTreeMap<NodeId, (bool, usize)>, leader: Option<NodeId>) -> Vec<NodeId> {
    let mut order: Vec<NodeId> = nodes.keys().copied().collect();
    order.sort_by_key(|id| {
        let (maintenance, owned) = nodes[id];
        (!maintenance, owned, Some(*id) == leader, *id)
    });
    order
}

#[cfg(test)]
mod tests;
