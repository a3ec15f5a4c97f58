//! Routes that upload, inspect and roll out bundles.

use crate::http::caller::Administrator;
use api::{BundleInfo, BundleInstall, RolloutStarted};
use api_server::body::Body;
use api_server::problem::ApiResult;
use axum::{Extension, Json};
use component_manager::bundles;
use futures::TryStreamExt as _;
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
