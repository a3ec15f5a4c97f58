//! Routes that upload, inspect and roll out bundles.

use crate::http::caller::Administrator;
use api::{BundleInfo, BundleInstall, Problem, RolloutStarted};
use api_server::body::Body;
use api_server::problem::ApiResult;
use axum::{Extension, Json};
use component_manager::bundles;
use futures::TryStreamExt as _;
use std::io;

/// Uploads a bundle file and reports what it would change. The upload itself installs nothing.
#[utoipa::path(post, path = "/v1/bundles",
    request_body(content = Vec<u8>, content_type = "application/octet-stream"),
    responses((status = 200, body = BundleInfo), (status = "default", body = Problem)))]
pub async fn offer(
    Extension(components): Extension<component_manager::Node>,
    Administrator(actor): Administrator,
    body: axum::body::Body,
) -> ApiResult<BundleInfo> {
    let body = body.into_data_stream().map_err(io::Error::other);
    Ok(Json(bundles::receive_bundle(&components, &actor, body).await?))
}

/// Starts the rollout of a bundle that was uploaded to the same node.
#[utoipa::path(post, path = "/v1/bundles/install", request_body = BundleInstall,
    responses((status = 200, body = RolloutStarted), (status = "default", body = Problem)))]
pub async fn install(
    Extension(components): Extension<component_manager::Node>,
    Administrator(actor): Administrator,
    Body(request): Body<BundleInstall>,
) -> ApiResult<RolloutStarted> {
    Ok(Json(bundles::install(&components, actor, &request).await?))
}
