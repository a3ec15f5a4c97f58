//! The decisions of a rolling OS update.
//!
//! This module has the leader's: they are those of [`crate::rollout`], with further conditions and with timeouts for a
//! node that cannot report its own failure. [`command`] and [`reboot`] have the decisions of the node being updated.

pub mod command;
pub mod reboot;

use crate::rollout::{self, RolloutDecision, RolloutMember};
use model::desired::GroupSpec;
use model::stored::{
    GroupRecord, OsUpdate, RolloutFailure, RolloutRecord, RolloutStage, RolloutState, RolloutTurn,
};
use model::{HumanDuration, NodeId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time that groups have to leave a node and start elsewhere. Some databases need minutes to stop.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(900);

/// The time for which a group must run without a failure on its new node, before its former node is changed.
const MOVE_OBSERVATION_PERIOD: Duration = Duration::from_secs(5);

/// The time allowed for another installation to end, for the verification, and for replicas to catch up.
const WAIT_TIMEOUT: Duration = Duration::from_secs(3600);

/// The state of the groups and the witness, as the leader sees it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClusterFacts {
    /// A clause that describes a group that is starting, stopping or moving, or a replica that has not caught up.
    pub unsettled: Option<String>,
    /// A group that should be online, but has failed and runs nowhere, or has failed after a drain moved it.
    pub failed_group: Option<String>,
    /// A witness that is down. Without its vote, a reboot can cost the quorum.
    pub down_witness: Option<String>,
    /// For each node that owns groups, one of them.
    pub owned_group: BTreeMap<NodeId, String>,
    /// For each node, a result of [`drain_obstacle`].
    pub drain_obstacle: BTreeMap<NodeId, String>,
}

impl ClusterFacts {
    /// Adds the instances of a group that have moved since a drain began. A service may fail just after its start.
    pub fn add_moved_instances(
        &mut self,
        name: &str,
        record: &GroupRecord,
        drain_began: Timestamp,
        now: Timestamp,
    ) {
        for (owner, instance) in
            record.ownerships.iter().filter(|(_, instance)| instance.since >= drain_began)
        {
            if record.failures.iter().any(|failure| failure.node == *owner && failure.at >= instance.since) {
                self.failed_group.get_or_insert_with(|| name.to_owned());
            } else if now.since(instance.since) < MOVE_OBSERVATION_PERIOD {
                self.unsettled.get_or_insert_with(|| format!("monitoring group {name} on its new node"));
            }
        }
    }
}

/// Describes why draining `node` would not move its instance of a group, or would cause more than a planned move.
/// `is_maintenance` is the maintenance mode of the cluster.
pub fn drain_obstacle(
    group: &GroupSpec,
    record: &GroupRecord,
    node: NodeId,
    is_maintenance: bool,
) -> Option<String> {
    let (instance, name) = (record.ownerships.get(&node)?, &group.name);
    if is_maintenance || record.maintenance || group.policy.unmanaged {
        Some(format!("group {name} is unmanaged or in maintenance mode, so it cannot be moved"))
    } else if group.is_strictly_synchronous() && record.ownerships.len() <= 2 {
        Some(format!(
            "group {name} would block commits without a replica; set `synchronous_strict = false` for now"
        ))
    } else if instance.primary && group.is_asynchronous() {
        Some(format!(
            "group {name} replicates asynchronously; move its primary with `steadfast group move {name}`"
        ))
    } else {
        None
    }
}

/// Returns the next action of an OS update, or the reason for waiting.
pub fn decide_next(
    rollout: &RolloutRecord,
    update: &OsUpdate,
    members: &BTreeMap<NodeId, RolloutMember>,
    facts: &ClusterFacts,
    now: Timestamp,
) -> RolloutDecision {
    if let RolloutState::Failed { failure, .. } = &rollout.state {
        return RolloutDecision::Wait(format!("the rollout has stopped at stage {}", failure.stage));
    }
    // A node that an administrator has drained still votes, and `irreplaceable_groups` accounts for its absence.
    let undrained =
        |(id, member): (&NodeId, &RolloutMember)| (*id, RolloutMember { drained: false, ..member.clone() });
    let resume_advice = advise_resume(members);
    let members: BTreeMap<NodeId, RolloutMember> = members.iter().map(undrained).collect();
    let general = rollout::decide_next(rollout, &members, now);
    let Some((turn, member)) = rollout.turn.as_ref().and_then(|turn| Some((turn, members.get(&turn.node)?)))
    else {
        return match general {
            RolloutDecision::Begin(node) => begin_obstacle(node, &members, facts)
                .map_or(RolloutDecision::Begin(node), RolloutDecision::Wait),
            RolloutDecision::Wait(why) if rollout.state == RolloutState::Running => {
                RolloutDecision::Wait(resume_advice.unwrap_or_default() + &why)
            }
            other => other,
        };
    };
    let elapsed = now.since(turn.since);
    if turn.stage <= RolloutStage::Draining && lost_member(turn.node, &members, facts).is_some() {
        return RolloutDecision::Postpone(turn.node);
    }
    if let Some(reason) = timeout_reason(update, turn.stage, member, elapsed) {
        return fail(turn, reason);
    }
    match (turn.stage, general) {
        (RolloutStage::Draining, _) if member.up => decide_drain(turn, facts, elapsed),
        (RolloutStage::Restarting, _) if !member.up => {
            RolloutDecision::Wait(format!("waiting for {} to return", member.name))
        }
        (_, RolloutDecision::Passed(node)) => match &facts.unsettled {
            None => RolloutDecision::Passed(node),
            Some(why) if elapsed > WAIT_TIMEOUT.saturating_add(Duration::from_secs(rollout.soak_s)) => {
                fail(turn, format!("after {}, {why}", HumanDuration(WAIT_TIMEOUT)))
            }
            Some(why) => RolloutDecision::Wait(why.clone()),
        },
        (_, general) => general,
    }
}

/// The beginning of a message, if a group can leave its node only after a drained or paused node has been resumed.
fn advise_resume(members: &BTreeMap<NodeId, RolloutMember>) -> Option<String> {
    let name = &members.values().find(|member| member.up && member.drained)?.name;
    let is_stranded = members.values().any(|member| !member.irreplaceable_groups.is_empty());
    is_stranded.then(|| format!("{name} is out of service; run `steadfast node resume {name}`. Until then, "))
}

fn fail(turn: &RolloutTurn, reason: String) -> RolloutDecision {
    RolloutDecision::Failed(turn.node, RolloutFailure { stage: turn.stage, reason })
}

/// The reason why `node` cannot be taken out of service yet.
fn begin_obstacle(
    node: NodeId,
    members: &BTreeMap<NodeId, RolloutMember>,
    facts: &ClusterFacts,
) -> Option<String> {
    let pinned = facts.drain_obstacle.get(&node).cloned();
    let failed = facts.failed_group.as_ref().map(|group| {
        format!("group {group} has failed; repair it, or run `steadfast group offline {group}`")
    });
    let why = lost_member(node, members, facts).or(pinned).or_else(|| facts.unsettled.clone()).or(failed)?;
    Some(format!("{} cannot be taken out of service yet: {why}", members.get(&node)?.name))
}

/// Describes a member other than `node` that is down. Nodes in maintenance count too, because they vote.
fn lost_member(
    node: NodeId,
    members: &BTreeMap<NodeId, RolloutMember>,
    facts: &ClusterFacts,
) -> Option<String> {
    let down = members.iter().find(|(id, member)| **id != node && !member.up);
    let witness = || facts.down_witness.as_ref().map(|name| format!("witness {name} is down"));
    down.map(|(_, member)| format!("{} is down", member.name)).or_else(witness)
}

/// The node stays unchanged until its groups run elsewhere, so that it can take them back if they do not start there.
fn decide_drain(turn: &RolloutTurn, facts: &ClusterFacts, elapsed: Duration) -> RolloutDecision {
    let owned = facts.owned_group.get(&turn.node).map(|group| format!("group {group} has not left the node"));
    match (owned.or_else(|| facts.unsettled.clone()), &facts.failed_group) {
        (Some(why), _) if elapsed > DRAIN_TIMEOUT => {
            fail(turn, format!("after {}, {why}", HumanDuration(DRAIN_TIMEOUT)))
        }
        (Some(why), _) => RolloutDecision::Wait(why),
        (None, Some(group)) => {
            fail(turn, format!("group {group} failed on another node; run `steadfast explain {group}`"))
        }
        (None, None) => RolloutDecision::Passed(turn.node),
    }
}

/// Describes the timeout that a stage has exceeded, if any.
fn timeout_reason(
    update: &OsUpdate,
    stage: RolloutStage,
    member: &RolloutMember,
    elapsed: Duration,
) -> Option<String> {
    let reboot = Duration::from_secs(update.reboot_timeout_s);
    let (limit, what) = match (stage, member.up) {
        // The node enforces the command's timeout, and its daemon may be stopped for as long as the command runs.
        (RolloutStage::Applying, false) => {
            (Duration::from_secs(update.timeout_s).saturating_add(reboot), "report the result of the command")
        }
        (RolloutStage::Applying, true) => (
            Duration::from_secs(update.timeout_s).saturating_add(WAIT_TIMEOUT),
            "report the result of the command",
        ),
        (_, false) => (reboot, "return"),
        (RolloutStage::Restarting, true) => (reboot, "reboot"),
        (RolloutStage::Preparing | RolloutStage::Probing, true) => (WAIT_TIMEOUT, "complete the stage"),
        (RolloutStage::Draining | RolloutStage::Soaking | RolloutStage::RollingBack, true) => return None,
    };
    (elapsed > limit).then(|| format!("{} did not {what} within {}", member.name, HumanDuration(limit)))
}

#[cfg(test)]
mod tests;
