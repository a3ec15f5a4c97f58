//! The `?if_revision=N` precondition, which every modifying route accepts.

use api_server::body::Query;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use model::Revision;
use node_runtime::expected_revision;

#[derive(serde::Deserialize)]
pub(super) struct Condition {
    if_revision: Option<u64>,
}

pub(super) async fn serve_with_condition(
    Query(condition): Query<Condition>,
    request: Request,
    next: Next,
) -> Response {
    match condition.if_revision {
        Some(revision) => expected_revision::scope(Revision(revision), next.run(request)).await,
        None => next.run(request).await,
    }
}
