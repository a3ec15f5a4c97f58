//! Routes that rotate the cluster's keys, and list what the administrator must change afterwards.

use crate::http::ApiState;
use crate::http::caller::{Administrator, AnyIncarnation};
use api::{KeyRotationStatus, Problem, ProblemKind};
use api_server::Connection;
use api_server::body::Body;
use api_server::problem::ApiResult;
use axum::extract::State;
use axum::{Extension, Json};
use model::stored::RotationStage;
use node_runtime::files::queries::unchanged_private_keys;
use node_runtime::member::LocalMember;
use node_runtime::problems::internal;
use node_runtime::rotation;
use std::sync::Arc;

pub(super) async fn rotate_keys(
    State(api): State<ApiState>,
    Administrator(actor): Administrator,
) -> ApiResult<KeyRotationStatus> {
    api.node.read_barrier().await?;
    let state = api.node.state()?;
    let signing =
        crate::http::compute::run_short(move || component_manager::components::next_signing_key(&state));
    let signing_key = signing.await?.map_err(|error| internal("cannot sign the baselines", &error))?;
    rotation::rotate_keys(&api.node, actor, signing_key).await?;
    Ok(Json(describe_rotation(&api).await?))
}

pub(super) async fn key_rotation(
    State(api): State<ApiState>,
    _: Administrator,
) -> ApiResult<KeyRotationStatus> {
    Ok(Json(describe_rotation(&api).await?))
}

async fn describe_rotation(api: &ApiState) -> Result<KeyRotationStatus, Problem> {
    let state = api.node.state()?;
    let no_cluster = || Problem::new(ProblemKind::NoCluster, api.node.unavailable_reason().0);
    let (cluster, rotation) = (state.cluster.as_ref().ok_or_else(no_cluster)?, state.rotation.as_ref());
    let is_earlier = |time| rotation.is_some_and(|rotation| time <= rotation.at);
    let pending = state.members().filter(|(id, _)| state.needs_new_certificate(*id));
    let credentials = state.credentials.iter().filter(|(_, credential)| is_earlier(credential.created));
    let secrets = state.secrets.iter().filter(|(_, secret)| is_earlier(secret.changed));
    Ok(KeyRotationStatus {
        began: rotation.map(|rotation| rotation.at.to_string()),
        by: rotation.map(|rotation| rotation.by.clone()),
        complete: rotation.is_some_and(|rotation| rotation.progress.stage == RotationStage::Complete),
        stale: !api.node.quorum().has,
        pending: pending.map(|(_, member)| member.name.to_string()).collect(),
        ca_certificate: cluster.ca_certificate.clone(),
        credentials: credentials.map(|(name, _)| name.to_string()).collect(),
        secrets: secrets.map(|(name, _)| name.to_string()).collect(),
        published_keys: match rotation {
            Some(rotation) => unchanged_private_keys(&api.files, &state, rotation.at).await,
            None => Vec::new(),
        },
    })
}

pub(super) async fn sign_witness_key(
    State(node): State<Arc<LocalMember>>,
    AnyIncarnation(peer): AnyIncarnation,
    Body(request): Body<String>,
) -> ApiResult<String> {
    Ok(Json(rotation::witness::sign_key(&node, peer.id, &request)?))
}

pub(super) async fn record_witness_key(
    State(node): State<Arc<LocalMember>>,
    AnyIncarnation(peer): AnyIncarnation,
    Extension(connection): Extension<Connection>,
) -> ApiResult<()> {
    let Connection::Tls { certificate: Some(certificate), .. } = connection else {
        return Err(Problem::new(ProblemKind::Unauthenticated, "the caller has no certificate").into());
    };
    Ok(Json(rotation::witness::record_certificate(&node, peer.id, certificate).await?))
}
