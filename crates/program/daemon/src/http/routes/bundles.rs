//! Routes that upload, inspect and roll out bundles.

use crate::http::caller::{Administrator, Peer};
use api::{BundleInfo, BundleInstall, RolloutStarted};
use api_server::body::Body;
use api_server::problem::ApiResult;
use axum::{Extension, Json};
use component_manager::bundles::{self, AccessByPath};
use futures::TryStreamExt as _;
use model::AbsolutePath;
use std::io;

pub async fn offer(
    Extension(components): Extension<component_manager::Node>,
    Administrator(actor): Administrator,
    body: axum::body::Body,
) -> ApiResult<BundleInfo> {
    let body = body.into_data_stream().map_err(io::Error::other);
    Ok(Json(bundles::receive_bundle(&components, &actor, body).await?))
}

pub async fn install(
    Extension(components): Extension<component_manager::Node>,
    Administrator(actor): Administrator,
    Body(request): Body<BundleInstall>,
) -> ApiResult<RolloutStarted> {
    Ok(Json(bundles::install(&components, actor, &request).await?))
}

/// Returns the access of the files that a bundle would replace on this node.
pub async fn file_access(_: Peer, Body(paths): Body<Vec<AbsolutePath>>) -> ApiResult<AccessByPath> {
    Ok(Json(bundles::existing_access(paths).await?))
}
