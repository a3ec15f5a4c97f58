//! Routes that stop and start all groups, and the peer request with which daemons coordinate their shutdown.

use crate::http::caller::{Operator, Peer};
use api::{Changed, Problem, ProblemKind};
use api_server::problem::ApiResult;
use axum::Json;
use axum::extract::State;
use execution::shutdown::ShutdownStatus;
use model::stored::Command;
use node_runtime::member::LocalMember;
use node_runtime::running::LocalResources;
use std::sync::Arc;

pub async fn stop_cluster(
    State(node): State<Arc<LocalMember>>,
    Operator(actor): Operator,
) -> ApiResult<Changed> {
    let revision = node.write(actor, Command::SetStopped { stopped: true }).await?.revision;
    node.catch_up(revision).await;
    let text = "the cluster is set to stopped: its groups go offline until `steadfast cluster start`";
    Ok(Json(Changed { revision: revision.0, text: text.to_owned() }))
}

pub async fn start_cluster(
    State(node): State<Arc<LocalMember>>,
    Operator(actor): Operator,
) -> ApiResult<Changed> {
    let revision = node.write(actor, Command::SetStopped { stopped: false }).await?.revision;
    node.catch_up(revision).await;
    Ok(Json(Changed { revision: revision.0, text: "the cluster is set to started".to_owned() }))
}

/// Rejects a request to start a group while the cluster is stopped, because it would have no effect.
pub(super) fn require_started(node: &LocalMember, group: &str) -> Result<(), Problem> {
    if !node.state()?.stopped {
        return Ok(());
    }
    let text = format!("cannot start group {group}: the cluster is stopped");
    Err(Problem::new(ProblemKind::Conflict, text).next("steadfast cluster start"))
}

pub(super) async fn shutdown_status(
    State(running): State<Arc<LocalResources>>,
    _: Peer,
) -> Json<ShutdownStatus> {
    Json(node_runtime::running::shutdown::peers::own_status(&running))
}
