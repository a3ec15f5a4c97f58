//! Waits until a change of the cluster configuration runs or fails, and restores the previous version on request.
//!
//! The node that receives the request polls the leader, which alone has the reports of all nodes. The wait is not
//! stored: it ends without a rollback if this daemon exits.

use super::apply;
use super::config_versions::{current_version, state_with_history, version_text};
use crate::http::caller::{Administrator, Peer};
use crate::http::state::ConfigState;
use crate::http::{compute, peer_endpoints};
use api::{
    ApplyRequest, ChangeResult, ChangeState, GroupProgress, Problem, ProblemKind, RollbackResult, WaitRequest,
};
use api_server::body::Body;
use api_server::problem::{ApiError, ApiResult};
use axum::Json;
use axum::extract::State;
use execution::config_change::{Progress, ProgressQuery, ProgressTracker, Stage, affected_groups};
use model::desired::ClusterSpec;
use model::stored::{Actor, ConfigVersion};
use model::{Revision, Timestamp};
use node_data::clock;
use node_runtime::member::LocalMember;
use node_runtime::planning;
use node_runtime::problems::internal;
use std::time::Duration;

/// The interval between queries, or more after a slow one. The leader computes a plan for each.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The timeout of a query to the leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// Failures that precede the request by more than this are ignored, even if they followed the change.
const FAILURE_AGE_MAX_MS: u64 = 10_000;

/// The number of attempts to apply the previous version, and the delay between them. An attempt fails during an
/// election, or if another user changes the cluster at the same moment.
const ROLLBACK_ATTEMPTS: u32 = 5;
const ROLLBACK_RETRY_DELAY: Duration = Duration::from_secs(1);

pub async fn wait_for_change(
    State(api): State<ConfigState>,
    Administrator(actor): Administrator,
    Body(request): Body<WaitRequest>,
) -> ApiResult<ChangeResult> {
    let timeout = request.timeout();
    if timeout.is_zero() || timeout > WaitRequest::TIMEOUT_MAX {
        return Err(
            Problem::new(ProblemKind::BadRequest, "`timeout_ms` must be between 1 ms and 24 hours").into()
        );
    }
    let revision = request.revision.map_or(api.node.state()?.revision, Revision);
    if !request.rollback_on_failure {
        return Ok(Json(watch_change(&api, revision, timeout).await?));
    }
    // A separate task, because the failed change may be what disconnects the client.
    let task = scheduling::spawn(async move {
        let mut result = watch_change(&api, revision, timeout).await?;
        if let (ChangeState::Failed | ChangeState::Pending, Some(previous)) =
            (result.state, result.version.checked_sub(1))
        {
            result.rollback = Some(restore_previous(&api, &actor, &result, previous, timeout).await);
        }
        Ok(Json(result))
    });
    task.await.map_err(|error| internal("the wait for the change failed", &error))?
}

/// Waits for the version that was current at `revision`.
async fn watch_change(
    api: &ConfigState,
    revision: Revision,
    timeout: Duration,
) -> Result<ChangeResult, Problem> {
    let node = &api.node;
    let began = clock::moment();
    node.catch_up(revision).await;
    let state = state_with_history(node)?;
    let version =
        state.config_version_at(revision).filter(|_| revision <= state.revision).ok_or_else(|| {
            let text = format!("{} has no configuration version for revision {revision}", node.name());
            Problem::new(ProblemKind::NotFound, text).next("steadfast config history")
        })?;
    let (query, after) = build_query(node, &version).await?;
    let mut tracker = ProgressTracker::default();
    loop {
        let queried = clock::moment();
        let groups = query_progress(api, &query).await;
        let current = node.state()?;
        let is_superseded = current_version(&current) != version.number
            && query.groups.keys().any(|group| current.spec.group(group) != after.group(group));
        let state = match tracker.final_stage(clock::moment(), &groups) {
            _ if is_superseded => ChangeState::Superseded,
            Some(stage) => stage_to_api(stage),
            None if clock::moment().since(began) < timeout => {
                tokio::time::sleep(clock::moment().since(queried).clamp(POLL_INTERVAL, POLL_INTERVAL * 4))
                    .await;
                continue;
            }
            // The timeout has shortened a confirmation period.
            None => groups.iter().map(|group| group.stage).max().map_or(ChangeState::Done, stage_to_api),
        };
        let groups = groups.into_iter().map(progress_to_api).collect();
        return Ok(ChangeResult { version: version.number, state, groups, rollback: None });
    }
}

/// Returns the query for the groups that a version affects, and the desired state of that version.
async fn build_query(
    node: &LocalMember,
    version: &ConfigVersion,
) -> Result<(ProgressQuery, ClusterSpec), Problem> {
    let (state, number) = (node.state()?, version.number);
    let (groups, after) = compute::run_long(move || {
        // If a version is not available, every group of the other one counts as affected.
        let spec_of = |number: Option<u64>| {
            let text = number.and_then(|number| state.config_text(number)).unwrap_or_default();
            declaration::parse(&text).map(|parsed| parsed.spec).unwrap_or_default()
        };
        let (before, after) = (spec_of(number.checked_sub(1)), spec_of(Some(number)));
        let renames = state.supports_protocol(4).then(|| continuity::Renames::find(&before, &after));
        (affected_groups(&renames.unwrap_or_default().name_map().rename_spec(&before), &after), after)
    })
    .await?;
    let earliest = Timestamp::from_unix_ms(clock::wall().unix_ms().saturating_sub(FAILURE_AGE_MAX_MS));
    let since = version.at.unwrap_or_default().max(earliest);
    Ok((ProgressQuery { revision: version.revision, since, groups }, after))
}

fn stage_to_api(stage: Stage) -> ChangeState {
    match stage {
        Stage::Done => ChangeState::Done,
        Stage::Pending => ChangeState::Pending,
        Stage::Blocked | Stage::Failed => ChangeState::Failed,
    }
}

fn progress_to_api(Progress { group, stage, reason }: Progress) -> GroupProgress {
    GroupProgress { group: group.to_string(), state: stage_to_api(stage), reason }
}

async fn query_progress(api: &ConfigState, query: &ProgressQuery) -> Vec<Progress> {
    let node = &api.node;
    let response = match node.quorum().leader {
        None => Err("the cluster has no leader".to_owned()),
        Some(leader) if Some(leader) == node.id() => {
            evaluate_locally(api, query.clone()).await.map_err(|problem| problem.message)
        }
        Some(leader) => {
            let response = node.call(leader, peer_endpoints::CHANGE_PROGRESS, query, LEADER_TIMEOUT).await;
            response.map_err(|error| format!("the request to the leader failed: {error}"))
        }
    };
    response.unwrap_or_else(|reason| query.all_pending(&reason))
}

/// Reports the progress of a change to another node.
pub(super) async fn handle_progress_query(
    State(api): State<ConfigState>,
    _: Peer,
    Body(query): Body<ProgressQuery>,
) -> ApiResult<Vec<Progress>> {
    Ok(Json(evaluate_locally(&api, query).await?))
}

/// Plans again, because the leader's latest plan may be older than the change or the reports.
async fn evaluate_locally(api: &ConfigState, query: ProgressQuery) -> Result<Vec<Progress>, Problem> {
    let (reports, _) = api.leading.runtime_reports();
    let state = api.node.state()?;
    let sources = api.planning.clone();
    // The view takes locks of real-time threads, so it cannot be built at the normal priority of the plan.
    let inputs = scheduling::run_at_low_real_time(move || {
        let reports = reports.with_configured_names(&state);
        let view = planning::view::build_view(&sources, &state, &reports);
        (state, reports, view)
    });
    let (state, reports, view) =
        inputs.await.map_err(|error| internal("could not build the planner's view", &error))?;
    compute::run_short(move || {
        query.evaluate(&state, &reports, &view, &planning::plan_blocking(&state, &view))
    })
    .await
}

/// Applies the version before the failed one, and waits for it.
async fn restore_previous(
    api: &ConfigState,
    actor: &Actor,
    failed: &ChangeResult,
    previous: u64,
    timeout: Duration,
) -> RollbackResult {
    let not_restored = |problem: Problem| RollbackResult {
        version: previous,
        error: Some(problem.message),
        state: ChangeState::Failed,
        groups: Vec::new(),
    };
    let revision = match apply_previous(api, actor, failed.version, previous).await {
        Ok(revision) => revision,
        Err(problem) => return not_restored(problem),
    };
    let problem = failed.details().into_iter().next().unwrap_or_default();
    api.node.log.raise(events::ConfigurationRolledBack {
        version: failed.version,
        restored: previous,
        problem,
    });
    let (state, groups) = match watch_change(api, revision, timeout).await {
        Ok(result) => (result.state, result.groups),
        Err(_) => (ChangeState::Pending, Vec::new()),
    };
    RollbackResult { version: previous, error: None, state, groups }
}

async fn apply_previous(
    api: &ConfigState,
    actor: &Actor,
    failed: u64,
    previous: u64,
) -> Result<Revision, Problem> {
    let mut attempt = 1;
    loop {
        let state = api.node.state()?;
        if current_version(&state) != failed {
            let text = format!("that would also undo version {}", current_version(&state));
            return Err(Problem::new(ProblemKind::Conflict, text));
        }
        // Validation could reject the previous version because of what the failed one has left running.
        let (text, if_revision) = (version_text(&state, previous).await?, Some(state.revision.0));
        let request = ApplyRequest { text, dry_run: false, if_revision, skip_validation: true };
        match apply::apply(State(api.clone()), Administrator(actor.clone()), Body(request)).await {
            Ok(Json(response)) => return Ok(Revision(response.revision)),
            Err(ApiError(problem))
                if attempt == ROLLBACK_ATTEMPTS || problem.kind == ProblemKind::InvalidFile =>
            {
                return Err(problem);
            }
            Err(_) => attempt += 1,
        }
        tokio::time::sleep(ROLLBACK_RETRY_DELAY).await;
    }
}
