//! Routes that list nodes and change their state.

use crate::http::caller::{Administrator, Operator, Viewer};
use api::{Changed, NodeStatus, Problem, ProblemKind};
use api_server::problem::ApiResult;
use axum::Json;
use axum::extract::{Path, State};
use model::NodeName;
use model::stored::{Actor, Command, NodeIntent, Rejection};
use node_runtime::member::LocalMember;
use node_runtime::problems::rejected;
use node_runtime::status::StatusSources;
use std::sync::Arc;

pub async fn list(State(overview): State<Arc<StatusSources>>, _: Viewer) -> ApiResult<Vec<NodeStatus>> {
    Ok(Json(node_runtime::status::node_statuses(&overview).await?))
}

pub async fn show(
    State(overview): State<Arc<StatusSources>>,
    _: Viewer,
    Path(name): Path<String>,
) -> ApiResult<NodeStatus> {
    let found =
        node_runtime::status::node_statuses(&overview).await?.into_iter().find(|member| member.name == name);
    Ok(Json(found.ok_or_else(|| unknown_node(name))?))
}

pub async fn evict(
    State(node): State<Arc<LocalMember>>,
    Administrator(actor): Administrator,
    Path(name): Path<String>,
) -> ApiResult<Changed> {
    let target: NodeName = name.parse().map_err(|_| unknown_node(name))?;
    require_quorum_after_eviction(&node, &target)?;
    let written = node.write(actor, Command::Evict { node: target.clone() }).await?;
    let text = format!("node {target} was evicted; its certificate is no longer accepted");
    Ok(Json(Changed { revision: written.revision.0, text }))
}

pub async fn resume(
    State(node): State<Arc<LocalMember>>,
    Operator(actor): Operator,
    Path(name): Path<String>,
) -> ApiResult<Changed> {
    set_intent(&node, actor, name, NodeIntent::Active, "was resumed").await
}

pub async fn drain(
    State(node): State<Arc<LocalMember>>,
    Operator(actor): Operator,
    Path(name): Path<String>,
) -> ApiResult<Changed> {
    set_intent(&node, actor, name, NodeIntent::Draining, "is draining: its groups are moved to other nodes")
        .await
}

pub async fn pause(
    State(node): State<Arc<LocalMember>>,
    Operator(actor): Operator,
    Path(name): Path<String>,
) -> ApiResult<Changed> {
    set_intent(
        &node,
        actor,
        name,
        NodeIntent::Paused,
        "is paused: it keeps its groups and receives no new ones",
    )
    .await
}

async fn set_intent(
    node: &LocalMember,
    actor: Actor,
    name: String,
    intent: NodeIntent,
    outcome: &str,
) -> ApiResult<Changed> {
    let target: NodeName = name.parse().map_err(|_| unknown_node(name))?;
    let text = format!("node {target} {outcome}");
    let written = node.write(actor, Command::SetNodeIntent { node: target, intent }).await?;
    Ok(Json(Changed { revision: written.revision.0, text }))
}

pub async fn confirm_down(
    State(node): State<Arc<LocalMember>>,
    Administrator(actor): Administrator,
    Path(name): Path<String>,
) -> ApiResult<Changed> {
    let target: NodeName = name.parse().map_err(|_| unknown_node(name))?;
    Ok(Json(node_runtime::confirm_down::confirm_down(&node, actor, &target).await?))
}

/// Rejects the eviction of a voter if the remaining voters would have no majority. The removal would need the majority
/// that it takes away, and no further change could be committed. If there is no quorum now, the check passes and the
/// write reports the error.
pub(super) fn require_quorum_after_eviction(node: &LocalMember, target: &NodeName) -> Result<(), Problem> {
    let state = node.state()?;
    let Some((id, _)) = state.member_named(target) else { return Ok(()) };
    let voters = node.raft_status().map(|raft_status| raft_status.voters).unwrap_or_default();
    let rest: Vec<_> = voters.iter().copied().filter(|voter| *voter != id).collect();
    if !voters.contains(&id) || rest.is_empty() {
        return Ok(());
    }
    let missing: Vec<String> =
        rest.iter().filter(|voter| !node.is_up(**voter)).map(|voter| node.members.name(*voter)).collect();
    let (present, needed) = (rest.len() - missing.len(), rest.len() / 2 + 1);
    let has_quorum_now = present + usize::from(node.is_up(id)) > voters.len() / 2;
    if present >= needed || !has_quorum_now {
        return Ok(());
    }
    let text = format!(
        "evicting {target} would leave the cluster without quorum: {present} of {} voters would be up, and {needed} \
         are required (missing: {})",
        rest.len(),
        missing.join(", ")
    );
    let mut problem = Problem::new(ProblemKind::Conflict, text)
        .next("start the missing nodes first, or evict them instead");
    problem.missing = missing;
    Err(problem)
}

fn unknown_node(name: String) -> Problem {
    rejected(&Rejection::UnknownNode { name })
}
