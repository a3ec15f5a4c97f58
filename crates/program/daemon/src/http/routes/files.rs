//! Routes for the published files of groups.

use crate::http::ApiState;
use crate::http::caller::{Administrator, Peer, Viewer};
use api::{
    FileDiff, FileDiffQuery, FileStatus, FileVersionInfo, Problem, ProblemKind, Publication, PublishRequest,
    ResetFilesRequest, RestoreFilesRequest, UploadedFiles,
};
use api_server::body::{Body, Query};
use api_server::problem::{ApiError, ApiResult};
use axum::Json;
use axum::extract::{Path, State};
use model::ContentHash;
use node_runtime::files::requests::{StepRequest, StepResult, run_step};
use node_runtime::files::{group_with_files, publish, queries};
use node_runtime::member::LocalMember;
use std::sync::Arc;

use super::groups::existing_group;

pub async fn list_files(State(node): State<Arc<LocalMember>>, _: Viewer) -> ApiResult<Vec<FileStatus>> {
    Ok(Json(node_runtime::status::files::file_statuses(&node, &*node.state()?)))
}

pub async fn list_versions(
    State(node): State<Arc<LocalMember>>,
    _: Viewer,
    Path(group): Path<String>,
) -> ApiResult<Vec<FileVersionInfo>> {
    let (group, state) = (existing_group(&node, &group)?, node.state()?);
    let Some(record) = state.files.get(&group) else {
        return Ok(Json(group_with_files(&state, &group).map(|_| Vec::new())?));
    };
    let versions = record.versions.iter().map(|version| FileVersionInfo {
        version: version.number,
        time: version.at.to_string(),
        author: version.by.clone(),
        summary: version.contents.summary.clone(),
        current: version.number == record.current_number(),
    });
    Ok(Json(versions.collect()))
}

pub async fn diff_files(
    State(api): State<ApiState>,
    _: Administrator,
    Path(group): Path<String>,
    Query(query): Query<FileDiffQuery>,
) -> ApiResult<FileDiff> {
    Ok(Json(queries::compare(&api.files, &existing_group(&api.node, &group)?, query).await?))
}

pub async fn upload_files(
    State(api): State<ApiState>,
    _: Administrator,
    Path(group): Path<String>,
    body: axum::body::Body,
) -> ApiResult<UploadedFiles> {
    group_with_files(&*api.node.state()?, &existing_group(&api.node, &group)?)?;
    let encoded = axum::body::to_bytes(body, group_files::ARCHIVE_BYTES_MAX).await.map_err(|error| {
        let limit = group_files::CONTENT_BYTES_MAX >> 20;
        Problem::new(
            ProblemKind::BadRequest,
            format!("could not read the files, whose size limit is {limit} MiB: {error}"),
        )
    })?;
    Ok(Json(UploadedFiles { upload: queries::store_archive(&api.files, encoded).await?.to_string() }))
}

pub async fn publish_files(
    State(api): State<ApiState>,
    Administrator(actor): Administrator,
    Path(group): Path<String>,
    Body(request): Body<PublishRequest>,
) -> ApiResult<Publication> {
    Ok(Json(publish::publish(api.files, actor, existing_group(&api.node, &group)?, request).await?))
}

pub async fn reset_files(
    State(api): State<ApiState>,
    _: Administrator,
    Path(group): Path<String>,
    Body(request): Body<ResetFilesRequest>,
) -> ApiResult<Publication> {
    Ok(Json(publish::reset(&api.files, &existing_group(&api.node, &group)?, &request).await?))
}

pub async fn restore_files(
    State(api): State<ApiState>,
    _: Administrator,
    Path(group): Path<String>,
    Body(request): Body<RestoreFilesRequest>,
) -> ApiResult<Publication> {
    Ok(Json(publish::restore_copies(&api.files, &existing_group(&api.node, &group)?, request).await?))
}

/// A witness is a member too, but must never have the files.
fn require_data_node(node: &LocalMember, peer: &Peer) -> Result<(), Problem> {
    match node.state()?.nodes.contains_key(&peer.id) {
        true => Ok(()),
        false => Err(Problem::new(ProblemKind::Forbidden, "only the nodes of the cluster may request files")),
    }
}

pub(super) async fn handle_step(
    State(api): State<ApiState>,
    peer: Peer,
    Body(request): Body<StepRequest>,
) -> ApiResult<StepResult> {
    require_data_node(&api.node, &peer)?;
    Ok(Json(run_step(api.files, request).await?))
}

pub(super) async fn read_chunk(
    State(api): State<ApiState>,
    peer: Peer,
    Body((archive, offset)): Body<(ContentHash, u64)>,
) -> Result<Vec<u8>, ApiError> {
    require_data_node(&api.node, &peer)?;
    Ok(queries::read_chunk(&api.files, archive, offset).await?)
}
