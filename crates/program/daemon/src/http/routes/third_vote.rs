//! Routes for a storage tiebreaker: a file share witness, disk witness or cloud witness.

use crate::http::caller::{Administrator, Peer, Viewer};
use api::{Changed, TiebreakerRequest, TiebreakerStatus};
use api_server::body::Body;
use api_server::problem::ApiResult;
use axum::Json;
use axum::extract::State;
use model::stored::VotePlace;
use node_runtime::member::LocalMember;
use node_runtime::tiebreaker::Tiebreaker;
use node_runtime::tiebreaker::candidate::{self, MeasuredLatency, RaceRequest};
use node_runtime::tiebreaker::settings;
use std::sync::Arc;

pub async fn show(
    State(tiebreaker): State<Arc<Tiebreaker>>,
    _: Viewer,
) -> ApiResult<Option<TiebreakerStatus>> {
    Ok(Json(settings::show(&tiebreaker).await?))
}

pub async fn set(
    State(tiebreaker): State<Arc<Tiebreaker>>,
    Administrator(actor): Administrator,
    Body(request): Body<TiebreakerRequest>,
) -> ApiResult<Changed> {
    let (revision, text) = settings::set(&tiebreaker, actor, &request).await?;
    Ok(Json(Changed { revision: revision.0, text }))
}

pub async fn clear(
    State(node): State<Arc<LocalMember>>,
    Administrator(actor): Administrator,
) -> ApiResult<Changed> {
    let (revision, text) = settings::clear(&node, actor).await?;
    Ok(Json(Changed { revision: revision.0, text }))
}

/// Tests a tiebreaker location from this node, at the request of another node.
pub(super) async fn test_location(
    _: State<Arc<LocalMember>>,
    _: Peer,
    Body(location): Body<VotePlace>,
) -> ApiResult<MeasuredLatency> {
    Ok(Json(candidate::test_location(&location).await?))
}

/// Updates a scratch record at a tiebreaker location, while the calling node does so too.
pub(super) async fn join_race(
    _: State<Arc<LocalMember>>,
    _: Peer,
    Body(request): Body<RaceRequest>,
) -> ApiResult<Vec<u64>> {
    Ok(Json(candidate::join_race(&request).await?))
}

/// Updates the tiebreaker's record, so that the calling node can tell whether both use the same storage.
pub(super) async fn raise_number(
    State(node): State<Arc<LocalMember>>,
    _: Peer,
    Body(place): Body<VotePlace>,
) -> ApiResult<u64> {
    Ok(Json(node_runtime::tiebreaker::comparison::raise_number(&node, &place).await?))
}
