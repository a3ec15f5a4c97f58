//! Routes that list, compare and restore the versions of the cluster configuration.

use super::apply;
use super::stale_read::after_read_barrier;
use crate::http::caller::{Administrator, Viewer};
use crate::http::{ApiState, compute};
use api::{
    ApplyRequest, ApplyResponse, ConfigDiff, ConfigDiffQuery, ConfigText, ConfigVersionInfo, Problem,
    ProblemKind, RollbackRequest,
};
use api_server::body::{Body, Query, parse};
use api_server::problem::ApiResult;
use axum::Json;
use axum::extract::{Path, State};
use model::stored::{ClusterState, ConfigVersion};
use node_runtime::member::LocalMember;
use std::sync::Arc;
use std::time::Duration;

/// After this time, a diff is completed with an approximation that is correct but longer.
const DIFF_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the local state, if the cluster records versions.
pub(super) fn state_with_history(node: &LocalMember) -> Result<Arc<ClusterState>, Problem> {
    let state = node.state()?;
    if state.cluster.is_none() {
        return Err(apply::no_cluster(node));
    }
    if !state.supports_protocol(3) {
        let text = "the cluster does not record configuration versions until all its nodes are upgraded";
        return Err(Problem::new(ProblemKind::Conflict, text).next("steadfast cluster upgrade"));
    }
    Ok(state)
}

pub(super) fn current_version(state: &ClusterState) -> u64 {
    state.config_versions.last().map_or(0, |version| version.number)
}

fn previous_version(version: u64) -> Result<u64, Problem> {
    version.checked_sub(1).ok_or_else(|| {
        Problem::new(ProblemKind::NotFound, "there is no version before version 0")
            .next("steadfast config history")
    })
}

/// Returns the text of a version as `export` printed it while that version was current.
pub(super) async fn version_text(state: &Arc<ClusterState>, version: u64) -> Result<String, Problem> {
    let shared = state.clone();
    match (compute::run_short(move || shared.config_text(version)).await?, &state.cluster) {
        (Some(text), Some(cluster)) if text.is_empty() => {
            Ok(declaration::default_configuration(&cluster.name))
        }
        (Some(text), _) => Ok(text),
        (None, _) => {
            let (oldest, newest) = (state.config_history()[0].number, current_version(state));
            let text =
                format!("version {version} is not available; the cluster has versions {oldest} to {newest}");
            Err(Problem::new(ProblemKind::NotFound, text).next("steadfast config history"))
        }
    }
}

pub async fn list_versions(
    State(node): State<Arc<LocalMember>>,
    _: Viewer,
) -> ApiResult<Vec<ConfigVersionInfo>> {
    let state = state_with_history(&node)?;
    let to_api = |version: &Arc<ConfigVersion>| ConfigVersionInfo {
        version: version.number,
        revision: version.revision.0,
        time: version.at.map(|at| at.to_string()),
        author: version.by.clone(),
        summary: version.summary.clone(),
        restores: version.restores,
        current: version.number == current_version(&state),
    };
    Ok(Json(state.config_history().iter().map(to_api).collect()))
}

pub async fn show_version(
    State(node): State<Arc<LocalMember>>,
    _: Administrator,
    Path(version): Path<String>,
) -> ApiResult<ConfigText> {
    let version = parse(&version)?;
    Ok(Json(ConfigText { version, text: version_text(&state_with_history(&node)?, version).await? }))
}

pub async fn diff_versions(
    State(node): State<Arc<LocalMember>>,
    _: Administrator,
    Query(query): Query<ConfigDiffQuery>,
) -> ApiResult<ConfigDiff> {
    let state = state_with_history(&node)?;
    let to = query.to.unwrap_or_else(|| current_version(&state));
    let from = query.from.map_or_else(|| previous_version(to), Ok)?;
    let (new, old) = (version_text(&state, to).await?, version_text(&state, from).await?);
    let diff = compute::run_short(move || {
        let diff = similar::TextDiff::configure().timeout(DIFF_TIMEOUT).diff_lines(&old, &new);
        diff.unified_diff().header(&format!("version {from}"), &format!("version {to}")).to_string()
    });
    Ok(Json(ConfigDiff { from, to, diff: diff.await? }))
}

pub async fn roll_back(
    State(api): State<ApiState>,
    administrator: Administrator,
    Body(request): Body<RollbackRequest>,
) -> ApiResult<ApplyResponse> {
    // Without quorum, a dry run uses the local state, and the write fails.
    let (response, stale_read) =
        after_read_barrier(&api.node, restore_version(&api, administrator, request)).await?;
    Ok(Json(ApplyResponse { stale_read, ..response }))
}

async fn restore_version(
    api: &ApiState,
    administrator: Administrator,
    request: RollbackRequest,
) -> ApiResult<ApplyResponse> {
    let state = state_with_history(&api.node)?;
    let RollbackRequest { version, dry_run, skip_validation } = request;
    // The previous version is the wrong one after a concurrent change.
    let if_revision = version.is_none().then_some(state.revision.0);
    let version = version.map_or_else(|| previous_version(current_version(&state)), Ok)?;
    let request =
        ApplyRequest { text: version_text(&state, version).await?, dry_run, if_revision, skip_validation };
    // A rollback is a repair, and must not wait for a drill.
    let scrutiny = if skip_validation { apply::Scrutiny::None } else { apply::Scrutiny::Validation };
    apply::apply_text(api.into(), administrator.0, request, scrutiny).await.map_err(|mut error| {
        for next in error.0.next.iter_mut().filter(|next| *next == apply::validation::NEXT_STEP) {
            "restore another version, or repeat the command with --skip-validation".clone_into(next);
        }
        error
    })
}
