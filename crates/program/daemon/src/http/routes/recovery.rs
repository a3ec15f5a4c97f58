//! Routes that back up and restore a cluster, and find members at new addresses.

use super::admin::require_local;
use super::apply::complete_declaration;
use crate::http::caller::{Administrator, require_recorded_role};
use crate::http::{ApiState, compute};
use api::{
    BackupQuery, DiscoverRequest, DiscoveredAddress, Problem, ProblemKind, RestoreResponse, backup_file,
};
use api_server::Connection;
use api_server::body::{Body, Query, parse};
use api_server::problem::{ApiError, ApiResult};
use axum::extract::State;
use axum::http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use model::Endpoint;
use model::stored::{Actor, Role};
use node_runtime::enter::backup;
use node_runtime::files::queries;
use node_runtime::hello::discovery;
use node_runtime::member::LocalMember;
use std::sync::Arc;

pub async fn download_backup(
    State(ApiState { node, files, .. }): State<ApiState>,
    Administrator(actor): Administrator,
    Query(query): Query<BackupQuery>,
) -> Result<Response, ApiError> {
    // A credential gets a backup only of a current database that still lists it.
    let is_root = matches!(actor, Actor::Local { .. });
    let backup = backup::take_backup(&node, &actor, query.allow_stale && is_root).await?;
    require_recorded_role(&node, &actor, Role::Administrator, "backup")?;
    let archives = queries::read_current_archives(&files, &backup.state, query.allow_stale).await?;
    let revision = backup.state.revision.0;
    let disposition = format!("attachment; filename=\"{}-{revision}.backup\"", backup.name);
    let file =
        compute::run_long(move || backup_file::encode(&backup, &archives)).await?.map_err(|error| {
            Problem::new(ProblemKind::Conflict, format!("cannot create a backup: {error}"))
                .next("to save the cluster configuration only: steadfast export")
        })?;
    node.log.raise(events::BackupCreated { revision, by: actor.to_string() });
    let headers = [
        (CONTENT_TYPE, "application/octet-stream"),
        (CONTENT_DISPOSITION, disposition.as_str()),
        (CACHE_CONTROL, "no-store"),
    ];
    Ok((headers, file).into_response())
}

pub async fn restore_backup(
    State(api): State<ApiState>,
    Administrator(actor): Administrator,
    Extension(connection): Extension<Connection>,
    body: axum::body::Body,
) -> ApiResult<RestoreResponse> {
    require_local(&connection)?;
    let file = axum::body::to_bytes(body, backup_file::BYTES_MAX).await.map_err(|error| {
        let limit = backup_file::BYTES_MAX >> 20;
        let text = format!("could not read the backup, whose size limit is {limit} MiB: {error}");
        Problem::new(ProblemKind::BadRequest, text)
    })?;
    let (backup, archives) =
        compute::run_long(move || backup_file::decode_with_archives(&file)).await?.map_err(|error| {
            Problem::new(ProblemKind::InvalidFile, format!("cannot restore the backup: {error}"))
        })?;
    backup::require_restorable(&api.node)?;
    for archive in archives {
        queries::store_archive(&api.files, archive.into()).await?;
    }
    let is_from_first_protocol = backup.protocol == 1;
    let response = backup::restore_backup(&api.bootstrap, actor.clone(), backup).await?;
    if is_from_first_protocol {
        complete_declaration(&api.node, actor).await?;
    }
    Ok(Json(response))
}

pub async fn discover_members(
    State(node): State<Arc<LocalMember>>,
    _: Administrator,
    Body(request): Body<DiscoverRequest>,
) -> ApiResult<Vec<DiscoveredAddress>> {
    let addresses: Vec<Endpoint> =
        request.addresses.iter().map(|text| parse(text)).collect::<Result<_, _>>()?;
    Ok(Json(discovery::discover_members(&node, &addresses).await?))
}
