//! Routes that list nodes and change their state.

use crate::http::caller::{Administrator, Operator, Viewer};
use api::{Changed, NodeStatus, Problem, ProblemKind};
use api_server::problem::ApiResult;
use axum::Json;
use axum::extract::{Path, State};
use model::NodeName;
use model::stored::{Actor, Command, NodeIntent, Rejection};
use node_runtime::Node;
use node_runtime::problems::rejected;
use std::sync::Arc;

/// Lists the cluster members.
#[utoipa::path(get, path = "/v1/nodes", responses((status = 200, body = Vec<NodeStatus>)))]
pub async fn list(State(node): State<Arc<Node>>, _: Viewer) -> ApiResult<Vec<NodeStatus>> {
    Ok(Json(node_runtime::status::status(&node).await.nodes))
}

/// Returns one cluster member.
#[utoipa::path(get, path = "/v1/nodes/{name}", params(("name" = String, Path)),
    responses((status = 200, body = NodeStatus), (status = "default", body = Problem)))]
pub async fn show(
    State(node): State<Arc<Node>>,
    _: Viewer,
    Path(name): Path<String>,
) -> ApiResult<NodeStatus> {
    let found =
        node_runtime::status::status(&node).await.nodes.into_iter().find(|member| member.name == name);
    Ok(Json(found.ok_or_else(|| unknown_node(name))?))
}

/// Evicts a member permanently. It can no longer vote, run resources, or rejoin with its certificate.
#[utoipa::path(post, path = "/v1/nodes/{name}/evict", params(("name" = String, Path)),
    responses((status = 200, body = Changed), (status = "default", body = Problem)))]
pub async fn evict(
    State(node): State<Arc<Node>>,
    Administrator(actor): Administrator,
    Path(name): Path<String>,
) -> ApiResult<Changed> {
    let target: NodeName = name.parse().map_err(|_| unknown_node(name))?;
    require_quorum_after_eviction(&node, &target)?;
    let written = node.write(actor, Command::Evict { node: target.clone() }).await?;
    let text = format!("node {target} was evicted; its certificate is no longer accepted");
    Ok(Json(Changed { revision: written.revision.0, text }))
}

/// Resumes a paused or drained node. Groups that prefer the node may fail back to it.
#[utoipa::path(post, path = "/v1/nodes/{name}/resume", params(("name" = String, Path)),
    responses((status = 200, body = Changed), (status = "default", body = Problem)))]
pub async fn resume(
    State(node): State<Arc<Node>>,
    Operator(actor): Operator,
    Path(name): Path<String>,
) -> ApiResult<Changed> {
    set_intent(&node, actor, name, NodeIntent::Active, "was resumed").await
}

/// Drains a node: moves all groups away and places no new groups on it.
#[utoipa::path(post, path = "/v1/nodes/{name}/drain", params(("name" = String, Path)),
    responses((status = 200, body = Changed), (status = "default", body = Problem)))]
pub async fn drain(
    State(node): State<Arc<Node>>,
    Operator(actor): Operator,
    Path(name): Path<String>,
) -> ApiResult<Changed> {
    set_intent(&node, actor, name, NodeIntent::Draining, "is draining: its groups are moved to other nodes")
        .await
}

/// Pauses a node: it keeps its groups, and no new groups are placed on it.
#[utoipa::path(post, path = "/v1/nodes/{name}/pause", params(("name" = String, Path)),
    responses((status = 200, body = Changed), (status = "default", body = Problem)))]
pub async fn pause(
    State(node): State<Arc<Node>>,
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
    node: &Node,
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

/// Confirms that a node is down and runs no resources, so that its groups can be taken over immediately. Fails while
/// the node is still in contact with the cluster.
#[utoipa::path(post, path = "/v1/nodes/{name}/confirm-down", params(("name" = String, Path)),
    responses((status = 200, body = Changed), (status = "default", body = Problem)))]
pub async fn confirm_down(
    State(node): State<Arc<Node>>,
    Administrator(actor): Administrator,
    Path(name): Path<String>,
) -> ApiResult<Changed> {
    let target: NodeName = name.parse().map_err(|_| unknown_node(name))?;
    Ok(Json(node_runtime::confirm_down::confirm_down(&node, actor, &target).await?))
}

/// Rejects the eviction of a voter if the remaining voters would have no majority. The removal would need the majority
/// that it takes away, and no further change could be committed. If there is no quorum now, the check passes and the
/// write reports the error.
pub(super) fn require_quorum_after_eviction(node: &Node, target: &NodeName) -> Result<(), Problem> {
    let state = node.state();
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
