//! Routes for a storage tiebreaker: a file share witness, disk witness or cloud witness.

use crate::http::caller::{Administrator, Peer, Viewer};
use api::{Changed, Problem, TiebreakerRequest, TiebreakerStatus};
use api_server::body::Body;
use api_server::problem::ApiResult;
use axum::Json;
use axum::extract::State;
use model::stored::VotePlace;
use node_runtime::Node;
use node_runtime::tiebreaker::settings::{self, MeasuredLatency};
use std::sync::Arc;

/// Queries the file share, disk or cloud witness and returns its status. Returns `null` if none is configured.
#[utoipa::path(get, path = "/v1/quorum/third-vote",
    responses((status = 200, body = Option<TiebreakerStatus>), (status = "default", body = Problem)))]
pub async fn show(State(node): State<Arc<Node>>, _: Viewer) -> ApiResult<Option<TiebreakerStatus>> {
    Ok(Json(settings::show(&node).await))
}

/// Tests a file share, disk or cloud witness from every node, and configures it as the tiebreaker.
#[utoipa::path(post, path = "/v1/quorum/third-vote", request_body = TiebreakerRequest,
    responses((status = 200, body = Changed), (status = "default", body = Problem)))]
pub async fn set(
    State(node): State<Arc<Node>>,
    Administrator(actor): Administrator,
    Body(request): Body<TiebreakerRequest>,
) -> ApiResult<Changed> {
    let (revision, text) = settings::set(&node, actor, &request).await?;
    Ok(Json(Changed { revision: revision.0, text }))
}

/// Removes the file share, disk or cloud witness.
#[utoipa::path(delete, path = "/v1/quorum/third-vote",
    responses((status = 200, body = Changed), (status = "default", body = Problem)))]
pub async fn clear(State(node): State<Arc<Node>>, Administrator(actor): Administrator) -> ApiResult<Changed> {
    let (revision, text) = settings::clear(&node, actor).await?;
    Ok(Json(Changed { revision: revision.0, text }))
}

/// Tests a tiebreaker location from this node, at the request of another node.
pub(super) async fn test_location(
    State(node): State<Arc<Node>>,
    _: Peer,
    Body(location): Body<VotePlace>,
) -> ApiResult<MeasuredLatency> {
    Ok(Json(settings::test_location(&node, &location).await?))
}
