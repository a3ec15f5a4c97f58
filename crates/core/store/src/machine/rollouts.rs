//! Rollouts. At most one is active, and it processes one node at a time, stage by stage.
//!
//! A proposal names the stage that it advances from, so a proposer with an outdated view changes nothing. The proposer
//! decides whether a node may start (no other node is unavailable or installing packages). This module enforces that
//! no second node starts.

use super::{Accepted, CommandContext, CommandResult, components, os_updates};
use events::{
    OsUpdateRequested, RolloutBegun, RolloutControlled, RolloutEnded, RolloutNodeBegins, RolloutNodeDone,
    RolloutNodeFailed,
};
use model::stored::{
    ClusterState, Rejection, RolloutChange, RolloutControl, RolloutFailure, RolloutPurpose, RolloutRecord,
    RolloutStage, RolloutState, RolloutTurn, SignedBaseline,
};
use model::{NodeId, RolloutId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The maximum length of a failure reason or remark, in characters.
pub(super) const REASON_CHARS_MAX: usize = 1_000;

/// The maximum number of remarks per rollout.
const REMARKS_MAX: usize = 64;

/// The parameters of a requested rollout.
pub(super) struct NewRollout<'a> {
    pub(super) purpose: &'a RolloutPurpose,
    pub(super) target: Option<&'a Arc<SignedBaseline>>,
    pub(super) order: &'a [NodeId],
    pub(super) soak_s: u64,
}

pub(super) fn start(state: &mut ClusterState, ctx: &CommandContext, new: &NewRollout<'_>) -> CommandResult {
    let NewRollout { purpose, target, order, soak_s } = *new;
    ensure_none_active(state)?;
    if let Some(target) = target {
        components::validate_successor(state, target)?;
    } else if state.baselines.is_empty() && !matches!(purpose, RolloutPurpose::OsUpdate(_)) {
        return Err(rejection("no baseline has been captured, so the rollout has no target"));
    }
    let distinct: BTreeSet<NodeId> = order.iter().copied().collect();
    if distinct.len() != order.len() || order.is_empty() {
        return Err(rejection("a rollout requires at least one node, and each node can be listed only once"));
    }
    if let Some(unknown) = order.iter().find(|id| !state.nodes.contains_key(id)) {
        return Err(Rejection::UnknownNode { name: format!("number {unknown}") });
    }
    let before = state.rollout.as_ref().map_or(0, |rollout| rollout.id.0);
    let id = RolloutId(before.saturating_add(1));
    let nodes: Vec<&str> = order.iter().filter_map(|id| Some(state.nodes.get(id)?.name.as_str())).collect();
    let event = RolloutBegun {
        rollout: id.0,
        purpose: purpose.to_string(),
        nodes: nodes.join(", "),
        by: ctx.actor_name(),
    };
    state.rollout = Some(RolloutRecord {
        id,
        purpose: purpose.clone(),
        target: target.cloned(),
        started: ctx.at,
        by: ctx.actor_name(),
        order: order.to_vec(),
        soak_s,
        done: BTreeSet::new(),
        turn: None,
        state: RolloutState::Running,
        remarks: BTreeSet::new(),
    });
    let mut accepted = Accepted::changed(event);
    if let RolloutPurpose::OsUpdate(update) = purpose {
        let event =
            OsUpdateRequested { rollout: id.0, command: update.masked_command(), by: ctx.actor_name() };
        accepted.notices.push(event.into());
    }
    Ok(accepted)
}

/// Fails while a rollout is active, because no other command may change the target baseline of the nodes.
pub(super) fn ensure_none_active(state: &ClusterState) -> Result<(), Rejection> {
    match &state.rollout {
        Some(rollout) if !rollout.has_ended() => Err(Rejection::RolloutUnderWay {
            id: rollout.id,
            purpose: rollout.purpose.to_string(),
            by: rollout.by.clone(),
        }),
        _ => Ok(()),
    }
}

pub(super) fn rejection(why: &str) -> Rejection {
    Rejection::NoSuchRollout { why: why.to_owned() }
}

pub(super) fn node_label(state: &ClusterState, node: NodeId) -> String {
    state.nodes.get(&node).map_or_else(|| format!("node number {node}"), |record| record.name.to_string())
}

pub(super) fn advance(
    state: &mut ClusterState,
    ctx: &CommandContext,
    id: RolloutId,
    change: &RolloutChange,
) -> CommandResult {
    let display_name = match change {
        RolloutChange::Begin { node }
        | RolloutChange::Skip { node }
        | RolloutChange::Pass { node, .. }
        | RolloutChange::Fail { node, .. } => node_label(state, *node),
        _ => String::new(),
    };
    let members: BTreeSet<NodeId> = state.nodes.keys().copied().collect();
    let rollout = state.rollout.as_mut().filter(|rollout| rollout.id == id && !rollout.has_ended());
    let rollout = rollout.ok_or_else(|| rejection(&format!("rollout {id} has already ended")))?;
    match change {
        RolloutChange::Begin { node } => begin_turn(rollout, ctx, *node, display_name, &members),
        RolloutChange::Skip { node } => {
            expect_turn(rollout, *node, RolloutStage::Preparing)?;
            rollout.turn = None;
            rollout.done.insert(*node);
            Ok(Accepted::changed(RolloutNodeDone { rollout: id.0, node: display_name }))
        }
        RolloutChange::Pass { node, stage, tries, remarks } => {
            let capacity = REMARKS_MAX.saturating_sub(rollout.remarks.len());
            let truncate = |remark: &String| remark.chars().take(REASON_CHARS_MAX).collect::<String>();
            let accepted = pass_stage(rollout, ctx, *node, *stage, display_name)?;
            if let Some(turn) = &mut rollout.turn {
                turn.tries.extend(tries.iter().cloned());
            }
            rollout.remarks.extend(remarks.iter().take(capacity).map(truncate));
            Ok(os_updates::complete_abort(rollout, ctx).unwrap_or(accepted))
        }
        RolloutChange::Fail { node, failure }
            if rollout.os_update().is_some() && failure.stage > RolloutStage::Draining =>
        {
            os_updates::fail_stage(state, ctx, *node, failure)
        }
        RolloutChange::Fail { node, failure } => fail_stage(rollout, ctx, *node, failure, display_name),
        RolloutChange::Finish => finish(state, ctx),
        RolloutChange::Confirm { node, stage, since } => {
            os_updates::confirm_stage(rollout, *node, *stage, *since)
        }
        RolloutChange::Postpone { node } => os_updates::postpone_turn(rollout, *node),
        RolloutChange::FinishOsUpdate { baseline, not_raised } => {
            os_updates::finish(state, ctx, baseline.as_ref(), not_raised.as_ref())
        }
    }
}

fn begin_turn(
    rollout: &mut RolloutRecord,
    ctx: &CommandContext,
    node: NodeId,
    name: String,
    members: &BTreeSet<NodeId>,
) -> CommandResult {
    if rollout.state != RolloutState::Running || rollout.turn.is_some() {
        return Err(rejection(&format!("rollout {} cannot start on another node now", rollout.id)));
    }
    if !rollout.order.contains(&node) || rollout.done.contains(&node) || !members.contains(&node) {
        return Err(rejection(&format!(
            "rollout {} does not include {name} or has completed it",
            rollout.id
        )));
    }
    let (tries, failed) = (BTreeSet::new(), None);
    rollout.turn = Some(RolloutTurn { node, stage: RolloutStage::Preparing, since: ctx.at, tries, failed });
    Ok(Accepted::changed(RolloutNodeBegins { rollout: rollout.id.0, node: name }))
}

/// Returns the current turn if it belongs to `node` and is at `stage`.
pub(super) fn expect_turn(
    rollout: &mut RolloutRecord,
    node: NodeId,
    stage: RolloutStage,
) -> Result<&mut RolloutTurn, Rejection> {
    let id = rollout.id;
    let turn = rollout.turn.as_mut().filter(|turn| turn.node == node && turn.stage == stage);
    turn.ok_or_else(|| rejection(&format!("rollout {id} is not at the given stage on the given node")))
}

fn pass_stage(
    rollout: &mut RolloutRecord,
    ctx: &CommandContext,
    node: NodeId,
    stage: RolloutStage,
    name: String,
) -> CommandResult {
    let turn = expect_turn(rollout, node, stage)?;
    let next = match stage {
        RolloutStage::Preparing => RolloutStage::Draining,
        RolloutStage::Draining => RolloutStage::Applying,
        RolloutStage::Applying => RolloutStage::Restarting,
        RolloutStage::Restarting => RolloutStage::Probing,
        RolloutStage::Probing => RolloutStage::Soaking,
        RolloutStage::Soaking => {
            rollout.turn = None;
            rollout.done.insert(node);
            return Ok(Accepted::changed(RolloutNodeDone { rollout: rollout.id.0, node: name }));
        }
        RolloutStage::RollingBack => {
            let failure = turn.failed.take();
            rollout.turn = None;
            return Ok(finish_rollback(rollout, ctx, node, failure));
        }
    };
    (turn.stage, turn.since) = (next, ctx.at);
    Ok(Accepted::without_event())
}

fn finish_rollback(
    rollout: &mut RolloutRecord,
    ctx: &CommandContext,
    node: NodeId,
    failure: Option<RolloutFailure>,
) -> Accepted {
    match (&rollout.state, failure) {
        (RolloutState::Aborting { by }, _) => {
            let by = by.clone();
            mark_aborted(rollout, ctx, by)
        }
        (_, Some(failure)) => {
            rollout.state = RolloutState::Failed { node, failure, at: ctx.at };
            Accepted::without_event()
        }
        // Not expected: a rollback always has a recorded failure.
        (_, None) => Accepted::without_event(),
    }
}

fn fail_stage(
    rollout: &mut RolloutRecord,
    ctx: &CommandContext,
    node: NodeId,
    failure: &RolloutFailure,
    name: String,
) -> CommandResult {
    let (id, has_target) = (rollout.id.0, rollout.target.is_some());
    let stage = failure.stage;
    let turn = expect_turn(rollout, node, stage)?;
    let failure = RolloutFailure { stage, reason: failure.reason.chars().take(REASON_CHARS_MAX).collect() };
    let event = RolloutNodeFailed {
        rollout: id,
        node: name,
        stage: stage.to_string(),
        reason: failure.reason.clone(),
    };
    match stage {
        // The rollback failed. The node stays out of service until an administrator retries it.
        RolloutStage::RollingBack => {
            (turn.since, turn.failed) = (ctx.at, Some(failure.clone()));
            rollout.state = RolloutState::Failed { node, failure, at: ctx.at };
        }
        // No rollback is needed: either nothing has changed, or the changes match the current baseline.
        RolloutStage::Preparing | RolloutStage::Draining => end_failed_turn(rollout, ctx, node, failure),
        _ if !has_target => end_failed_turn(rollout, ctx, node, failure),
        _ => {
            (turn.stage, turn.since, turn.failed) = (RolloutStage::RollingBack, ctx.at, Some(failure));
        }
    }
    Ok(Accepted::changed(event))
}

fn end_failed_turn(rollout: &mut RolloutRecord, ctx: &CommandContext, node: NodeId, failure: RolloutFailure) {
    rollout.turn = None;
    rollout.state = match &rollout.state {
        RolloutState::Aborting { by } => RolloutState::Aborted { by: by.clone(), at: ctx.at },
        _ => RolloutState::Failed { node, failure, at: ctx.at },
    };
}

pub(super) fn finish(state: &mut ClusterState, ctx: &CommandContext) -> CommandResult {
    let members: BTreeSet<NodeId> = state.nodes.keys().copied().collect();
    let Some(rollout) = &state.rollout else { return Err(rejection("no rollout exists")) };
    let is_pending = |node: &&NodeId| members.contains(node) && !rollout.done.contains(node);
    if rollout.state != RolloutState::Running
        || rollout.turn.is_some()
        || rollout.order.iter().find(is_pending).is_some()
    {
        return Err(rejection(&format!("rollout {} has not completed on all nodes", rollout.id)));
    }
    let (id, purpose, target) = (rollout.id.0, rollout.purpose.to_string(), rollout.target.clone());
    let mut accepted = match target {
        Some(target) => components::make_current(state, ctx, &target)?,
        None => Accepted::without_event(),
    };
    if let Some(rollout) = &mut state.rollout {
        rollout.state = RolloutState::Finished { at: ctx.at };
        // The target is now the current baseline.
        rollout.target = None;
    }
    accepted.notices.push(RolloutEnded { rollout: id, purpose, outcome: "finished".to_owned() }.into());
    Ok(accepted)
}

pub(super) fn control(
    state: &mut ClusterState,
    ctx: &CommandContext,
    control: RolloutControl,
) -> CommandResult {
    let rollout = state.rollout.as_mut().filter(|rollout| !rollout.has_ended());
    let rollout = rollout.ok_or_else(|| rejection("no rollout is in progress"))?;
    let by = ctx.actor_name();
    let control_event =
        |what: &str, by: String| RolloutControlled { rollout: rollout.id.0, what: what.to_owned(), by };
    match (control, &rollout.state) {
        (RolloutControl::Abort, _) if rollout.os_update().is_some() => os_updates::abort(state, ctx),
        (_, RolloutState::Aborting { .. }) => Err(rejection("the rollout is already being aborted")),
        (RolloutControl::Pause, RolloutState::Running) => {
            let event = control_event("paused", by.clone());
            rollout.state = RolloutState::Paused { by };
            Ok(Accepted::changed(event))
        }
        (RolloutControl::Resume, RolloutState::Paused { .. } | RolloutState::Failed { .. }) => {
            let event = control_event("resumed", by);
            os_updates::retry_stage(rollout, ctx);
            rollout.state = RolloutState::Running;
            Ok(Accepted::changed(event))
        }
        (RolloutControl::Pause | RolloutControl::Resume, _) => Ok(Accepted::unchanged()),
        (RolloutControl::Abort, _) => {
            let event = control_event("aborted", by.clone());
            let has_target = rollout.target.is_some();
            match &mut rollout.turn {
                Some(turn) if turn.stage == RolloutStage::RollingBack => {
                    rollout.state = RolloutState::Aborting { by };
                    Ok(Accepted::changed(event))
                }
                Some(turn) if has_target && turn.stage > RolloutStage::Draining => {
                    let reason = format!("aborted by {by}");
                    turn.failed = Some(RolloutFailure { stage: turn.stage, reason });
                    (turn.stage, turn.since) = (RolloutStage::RollingBack, ctx.at);
                    rollout.state = RolloutState::Aborting { by };
                    Ok(Accepted::changed(event))
                }
                _ => {
                    rollout.turn = None;
                    let mut accepted = mark_aborted(rollout, ctx, by);
                    accepted.notices.insert(0, event.into());
                    Ok(accepted)
                }
            }
        }
    }
}

pub(super) fn mark_aborted(rollout: &mut RolloutRecord, ctx: &CommandContext, by: String) -> Accepted {
    rollout.state = RolloutState::Aborted { by, at: ctx.at };
    let (id, purpose) = (rollout.id.0, rollout.purpose.to_string());
    Accepted::changed(RolloutEnded { rollout: id, purpose, outcome: "aborted".to_owned() })
}

/// Removes an evicted node from the active rollout. If an abort was waiting for that node's rollback, it completes.
pub(super) fn remove_node(state: &mut ClusterState, ctx: &CommandContext, node: NodeId) {
    // A rollout that has ended is a historical record, and keeps its original list of nodes.
    let Some(rollout) = state.rollout.as_mut().filter(|rollout| !rollout.has_ended()) else { return };
    rollout.order.retain(|id| *id != node);
    rollout.done.remove(&node);
    if rollout.turn.as_ref().is_some_and(|turn| turn.node == node) {
        rollout.turn = None;
        if let RolloutState::Aborting { by } = &rollout.state {
            rollout.state = RolloutState::Aborted { by: by.clone(), at: ctx.at };
        }
    }
}
