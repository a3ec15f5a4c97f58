//! Routes that start, show, pause, resume and abort rollouts.

use crate::http::caller::{Operator, Viewer, require_role};
use api::{
    Changed, Problem, ProblemKind, RolloutNode, RolloutNodeState, RolloutRequest, RolloutStarted,
    RolloutStatus,
};
use api_server::body::Body;
use api_server::problem::ApiResult;
use axum::extract::{Path, State};
use axum::{Extension, Json};
use component_manager::components::{check_signed, signed_baseline};
use component_manager::rollouts::{begin, node_progress};
use model::NodeId;
use model::stored::{
    BaselineOrigin, ClusterState, Command, NodeRecord, RolloutControl, RolloutPurpose, RolloutRecord,
    RolloutStage, RolloutState,
};
use node_runtime::member::LocalMember;
use std::sync::Arc;

pub async fn show(
    State(node): State<Arc<LocalMember>>,
    Extension(components): Extension<component_manager::Node>,
    _: Viewer,
) -> ApiResult<Option<RolloutStatus>> {
    let state = node.state()?;
    let Some(rollout) = &state.rollout else { return Ok(Json(None)) };
    let at = if rollout.has_ended() { None } else { node_progress(&components, rollout).await };
    Ok(Json(Some(rollout_to_api(&state, rollout, at))))
}

pub(super) fn rollout_to_api(
    state: &ClusterState,
    rollout: &RolloutRecord,
    at: Option<String>,
) -> RolloutStatus {
    let (word, reason) = match &rollout.state {
        RolloutState::Running => (api::RolloutState::Running, None),
        RolloutState::Paused { by } => (api::RolloutState::Paused, Some(format!("by {by}"))),
        RolloutState::Aborting { by } => (api::RolloutState::Aborting, Some(format!("by {by}"))),
        RolloutState::Aborted { by, .. } => (api::RolloutState::Aborted, Some(format!("by {by}"))),
        RolloutState::Finished { .. } => (api::RolloutState::Finished, None),
        RolloutState::Failed { node, failure, .. } => {
            let name =
                state.nodes.get(node).map_or_else(|| "a node".to_owned(), |record| record.name.to_string());
            (api::RolloutState::Failed, Some(format!("{name}, {}: {}", failure.stage, failure.reason)))
        }
    };
    let node = |id: &NodeId| {
        let record = state.nodes.get(id)?;
        let turn = rollout.turn.as_ref().filter(|turn| turn.node == *id);
        let failed = matches!(&rollout.state, RolloutState::Failed { node, .. } if node == id);
        let word = match turn {
            _ if rollout.done.contains(id) => RolloutNodeState::Done,
            Some(_) if failed && rollout.os_update().is_some() => RolloutNodeState::Failed,
            Some(turn) => stage_to_api(turn.stage),
            None if failed => RolloutNodeState::Failed,
            None => RolloutNodeState::Waiting,
        };
        Some(RolloutNode { name: record.name.to_string(), state: word, differ: difference_count(record) })
    };
    RolloutStatus {
        id: rollout.id.0,
        purpose: rollout.purpose.to_string(),
        command: rollout.os_update().map(model::stored::OsUpdate::masked_command),
        by: rollout.by.clone(),
        started: rollout.started.to_string(),
        state: word,
        reason,
        at,
        nodes: rollout.order.iter().filter_map(node).collect(),
        remarks: rollout.remarks.iter().cloned().collect(),
    }
}

fn stage_to_api(stage: RolloutStage) -> RolloutNodeState {
    match stage {
        RolloutStage::Preparing => RolloutNodeState::Preparing,
        RolloutStage::Draining => RolloutNodeState::Draining,
        RolloutStage::Applying => RolloutNodeState::Applying,
        RolloutStage::Restarting => RolloutNodeState::Restarting,
        RolloutStage::Probing => RolloutNodeState::Probing,
        RolloutStage::Soaking => RolloutNodeState::Soaking,
        RolloutStage::RollingBack => RolloutNodeState::RollingBack,
    }
}

fn difference_count(record: &NodeRecord) -> Option<u64> {
    record.readiness.generation.map(|_| record.readiness.count).filter(|count| *count > 0)
}

pub async fn start(
    State(node): State<Arc<LocalMember>>,
    Extension(components): Extension<component_manager::Node>,
    Operator(actor): Operator,
    Body(request): Body<RolloutRequest>,
) -> ApiResult<RolloutStarted> {
    let (target, purpose) = match &request.target {
        None => (None, RolloutPurpose::Repair),
        Some(install) => {
            require_role(&node, &actor, model::stored::Role::Administrator, "baseline rollback").await?;
            let signed = signed_baseline(&install.signed);
            let (signed, baseline) = check_signed(&components, &actor, signed, install.cluster_signs).await?;
            if !matches!(baseline.origin, BaselineOrigin::Rollback { .. }) {
                let text =
                    "only a rollback can be rolled out this way; a captured baseline is already on the nodes";
                return Err(Problem::new(ProblemKind::Conflict, text)
                    .next("steadfast baseline raise")
                    .into());
            }
            (Some(Arc::new(signed)), RolloutPurpose::Rollback)
        }
    };
    begin(&components, actor, purpose, target, &request).await.map(Json).map_err(Into::into)
}

pub async fn control(
    State(node): State<Arc<LocalMember>>,
    Operator(actor): Operator,
    Path(verb): Path<String>,
) -> ApiResult<Changed> {
    let state = node.state()?;
    let is_os_update =
        state.rollout.as_ref().is_some_and(|rollout| rollout.os_update().is_some() && !rollout.has_ended());
    if is_os_update && verb == "resume" {
        // Resuming runs the update command as root again, or on further nodes.
        require_role(&node, &actor, model::stored::Role::Administrator, "rollout resume").await?;
    }
    let (control, text) = match verb.as_str() {
        "abort" if is_os_update => (
            RolloutControl::Abort,
            "the rollout is aborting; a node that is being updated is completed first",
        ),
        "pause" => (RolloutControl::Pause, "the rollout will pause after the current node"),
        "resume" => (RolloutControl::Resume, "the rollout was resumed"),
        "abort" => (RolloutControl::Abort, "the rollout is aborting; unfinished changes will be reverted"),
        _ => {
            let text = format!("unknown rollout operation `{}`", verb.escape_debug());
            return Err(Problem::new(ProblemKind::NotFound, text).next("steadfast rollout --help").into());
        }
    };
    let written = node.write(actor, Command::ControlRollout { control }).await?;
    node.catch_up(written.revision).await;
    Ok(Json(Changed { revision: written.revision.0, text: text.to_owned() }))
}
