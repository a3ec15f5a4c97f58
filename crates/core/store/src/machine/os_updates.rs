//! The rules in which a rolling OS update differs from other rollouts.
//!
//! An update command cannot be undone, and must not be repeated or interrupted. Once a node has reached the applying
//! stage, a failure therefore keeps its turn, a resume retries only the failed stage, and an abort lets the node
//! finish. A changed but unverified node never returns to service without an administrator's command.

use super::rollouts::{self, REASON_CHARS_MAX, expect_turn, mark_aborted, node_label, rejection};
use super::{Accepted, CommandContext, CommandResult, components, desired_state};
use events::{OsUpdateBaselineNotRaised, RolloutControlled, RolloutNodeFailed};
use model::stored::{
    ClusterState, NodeIntent, Rejection, RolloutFailure, RolloutRecord, RolloutStage, RolloutState,
    RolloutTurn, SignedBaseline,
};
use model::{NodeId, Timestamp};
use std::sync::Arc;
use std::time::Duration;

/// Whether a node at this stage may have been changed and has not been verified.
fn is_unverified(stage: RolloutStage) -> bool {
    matches!(stage, RolloutStage::Applying | RolloutStage::Restarting | RolloutStage::Probing)
}

fn active_update(state: &mut ClusterState) -> Result<&mut RolloutRecord, Rejection> {
    let rollout =
        state.rollout.as_mut().filter(|rollout| rollout.os_update().is_some() && !rollout.has_ended());
    rollout.ok_or_else(|| rejection("no OS update is in progress"))
}

/// Succeeds only if the node is still expected to perform the stage that began at `since`. Changes nothing.
pub(super) fn confirm_stage(
    rollout: &mut RolloutRecord,
    node: NodeId,
    stage: RolloutStage,
    since: Timestamp,
) -> CommandResult {
    let has_failed = matches!(rollout.state, RolloutState::Failed { .. });
    if expect_turn(rollout, node, stage)?.since != since || has_failed {
        return Err(rejection("the rollout has stopped or was resumed in the meantime"));
    }
    Ok(Accepted::unchanged())
}

/// Ends the turn of a node that has not been changed.
pub(super) fn postpone_turn(rollout: &mut RolloutRecord, node: NodeId) -> CommandResult {
    let turn = rollout.turn.take_if(|turn| turn.node == node && turn.stage <= RolloutStage::Draining);
    turn.map(|_| Accepted::without_event())
        .ok_or_else(|| rejection("the node is not being prepared or drained"))
}

/// Records the failure of the applying stage or of a later one.
pub(super) fn fail_stage(
    state: &mut ClusterState,
    ctx: &CommandContext,
    node: NodeId,
    failure: &RolloutFailure,
) -> CommandResult {
    let name = node_label(state, node);
    let rollout = active_update(state)?;
    let stage = failure.stage;
    let reason: String = failure.reason.chars().take(REASON_CHARS_MAX).collect();
    let turn = expect_turn(rollout, node, stage)?;
    if stage == RolloutStage::Soaking {
        turn.failed = Some(RolloutFailure { stage, reason: reason.clone() });
    }
    let event = RolloutNodeFailed {
        rollout: rollout.id.0,
        node: name,
        stage: stage.to_string(),
        reason: reason.clone(),
    };
    if let RolloutState::Aborting { by } = &rollout.state {
        let by = by.clone();
        let mut accepted = end_aborted(state, ctx, by)?;
        accepted.notices.insert(0, event.into());
        return Ok(accepted);
    }
    rollout.state = RolloutState::Failed { node, failure: RolloutFailure { stage, reason }, at: ctx.at };
    Ok(Accepted::changed(event))
}

/// Restarts the failed stage. Its start time identifies the attempt, so it increases even if clocks disagree.
pub(super) fn retry_stage(rollout: &mut RolloutRecord, ctx: &CommandContext) {
    let has_failed = matches!(rollout.state, RolloutState::Failed { .. }) && rollout.os_update().is_some();
    if let Some(turn) = rollout.turn.as_mut().filter(|_| has_failed) {
        turn.since = ctx.at.max(turn.since.plus(Duration::from_millis(1)));
    }
}

/// Aborts the update: at once, or after the current node if that node is being changed. A second abort does not wait.
pub(super) fn abort(state: &mut ClusterState, ctx: &CommandContext) -> CommandResult {
    let (rollout, by) = (active_update(state)?, ctx.actor_name());
    let event = RolloutControlled { rollout: rollout.id.0, what: "aborted".to_owned(), by: by.clone() };
    let is_changing = rollout.turn.as_ref().is_some_and(|turn| is_unverified(turn.stage));
    if is_changing && matches!(rollout.state, RolloutState::Running | RolloutState::Paused { .. }) {
        rollout.state = RolloutState::Aborting { by };
        return Ok(Accepted::changed(event));
    }
    let mut accepted = end_aborted(state, ctx, by)?;
    accepted.notices.insert(0, event.into());
    Ok(accepted)
}

/// Ends an update whose abort was waiting for the node that has just been verified. Returns `None` in any other state.
pub(super) fn complete_abort(rollout: &mut RolloutRecord, ctx: &CommandContext) -> Option<Accepted> {
    rollout.os_update()?;
    let RolloutState::Aborting { by } = rollout.state.clone() else { return None };
    let turn = rollout.turn.take_if(|turn| turn.stage == RolloutStage::Soaking)?;
    rollout.done.insert(turn.node);
    Some(mark_aborted(rollout, ctx, by))
}

/// The intent that keeps groups off the node of an interrupted turn, with a clause that explains it.
fn intent_after_abort(turn: &RolloutTurn, current: NodeIntent) -> Option<(NodeIntent, &'static str)> {
    if is_unverified(turn.stage) {
        return Some((NodeIntent::Draining, "stays drained because its update is incomplete"));
    }
    // The node keeps the groups that do run there.
    (turn.failed.is_some() && current == NodeIntent::Active)
        .then_some((NodeIntent::Paused, "is paused because it has failed its test"))
}

/// Ends the update. A node that is unverified, or has failed its test, receives no groups.
fn end_aborted(state: &mut ClusterState, ctx: &CommandContext, by: String) -> CommandResult {
    let held = active_update(state)?.turn.clone().and_then(|turn| {
        let member = state.nodes.get(&turn.node)?;
        Some((member.name.clone(), intent_after_abort(&turn, member.intent)?))
    });
    let changed =
        held.as_ref().map(|(name, (intent, _))| desired_state::set_intent(state, ctx, name, *intent));
    let changed = changed.transpose()?;
    let rollout = active_update(state)?;
    rollout.turn = None;
    rollout.remarks.extend(held.map(|(name, (_, why))| {
        format!("{name} {why}; when it is repaired, run `steadfast node resume {name}`")
    }));
    let mut accepted = mark_aborted(rollout, ctx, by);
    accepted.notices.extend(changed.into_iter().flat_map(|changed| changed.notices));
    Ok(accepted)
}

/// Finishes the update, and makes `baseline` the current one in the same step.
pub(super) fn finish(
    state: &mut ClusterState,
    ctx: &CommandContext,
    baseline: Option<&Arc<SignedBaseline>>,
    not_raised: Option<&String>,
) -> CommandResult {
    active_update(state)?;
    // Validated first, because a rejected command must change nothing.
    baseline.map(|signed| components::validate_successor(state, signed)).transpose()?;
    let mut accepted = rollouts::finish(state, ctx)?;
    if let Some(signed) = baseline {
        accepted.notices.extend(components::make_current(state, ctx, signed)?.notices);
    }
    if let Some((rollout, reason)) = state.rollout.as_mut().zip(not_raised) {
        let reason: String = reason.chars().take(REASON_CHARS_MAX).collect();
        rollout.remarks.insert(format!("the baseline was not raised: {reason}"));
        accepted.notices.push(OsUpdateBaselineNotRaised { rollout: rollout.id.0, reason }.into());
    }
    Ok(accepted)
}
