//! The third vote in a place that runs no code.

use crate::http::body::Body;
use crate::http::caller::{Administrator, Peer, Viewer};
use crate::http::problem::Answer;
use api::{Changed, Problem, ThirdVoteRequest, ThirdVoteShown};
use axum::Json;
use axum::extract::State;
use model::stored::VotePlace;
use node_runtime::Node;
use node_runtime::third_vote::settings::{self, Tried};
use std::sync::Arc;

/// The place with the third vote, asked now; `null`: no place has it.
#[utoipa::path(get, path = "/v1/quorum/third-vote",
    responses((status = 200, body = Option<ThirdVoteShown>), (status = "default", body = Problem)))]
pub async fn show(State(node): State<Arc<Node>>, _: Viewer) -> Answer<Option<ThirdVoteShown>> {
    Ok(Json(settings::show(&node).await))
}

/// Tries a place out on every node, and gives it the third vote.
#[utoipa::path(post, path = "/v1/quorum/third-vote", request_body = ThirdVoteRequest,
    responses((status = 200, body = Changed), (status = "default", body = Problem)))]
pub async fn set(
    State(node): State<Arc<Node>>,
    Administrator(actor): Administrator,
    Body(request): Body<ThirdVoteRequest>,
) -> Answer<Changed> {
    let (revision, text) = settings::set(&node, actor, &request).await?;
    Ok(Json(Changed { revision: revision.0, text }))
}

/// Takes the vote of the place away.
#[utoipa::path(delete, path = "/v1/quorum/third-vote",
    responses((status = 200, body = Changed), (status = "default", body = Problem)))]
pub async fn clear(State(node): State<Arc<Node>>, Administrator(actor): Administrator) -> Answer<Changed> {
    let (revision, text) = settings::clear(&node, actor).await?;
    Ok(Json(Changed { revision: revision.0, text }))
}

/// Another node wants to know how a place answers here.
pub(super) async fn try_place(
    State(node): State<Arc<Node>>,
    _: Peer,
    Body(place): Body<VotePlace>,
) -> Answer<Tried> {
    Ok(Json(settings::try_here(&node, &place).await?))
}
