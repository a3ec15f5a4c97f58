//! Routes that assess the cluster (verdicts, `check`, `doctor`), and the stream of change notifications.

use super::plan::leader_inputs;
use crate::http::caller::{Viewer, current_role};
use crate::http::watcher::Watcher;
use crate::http::{ApiState, compute};
use api::{
    ComponentsQuery, EventQuery, GroupOutlook, GroupQuery, PlanInputs, ResourceWait, WaitTerm, WaitTermKind,
};
use api_server::body::Query;
use api_server::problem::ApiResult;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use doctor::facts::{EVENTS_MAX, Responses, collect_facts};
use doctor::report::Report;
use lease::bound::{BoundTerm, ResourceBound, TermKind};
use model::GroupName;
use model::stored::ClusterState;
use node_runtime::member::LocalMember;
use planner::resilience::{CheckResult, check_failures};
use std::sync::Arc;

pub async fn verdicts(
    State(api): State<ApiState>,
    _: Viewer,
    Query(query): Query<GroupQuery>,
) -> ApiResult<Vec<GroupOutlook>> {
    let (inputs, state) = (leader_inputs(&api).await?, api.node.state()?);
    let groups = match query.group {
        Some(name) => vec![super::groups::existing_group(&api.node, &name)?],
        None => inputs.spec.groups.iter().map(|group| group.name.clone()).collect(),
    };
    Ok(Json(compute::run_long(move || group_outlooks(&state, &inputs, &groups)).await?))
}

pub(super) fn group_outlooks(
    state: &ClusterState,
    inputs: &PlanInputs,
    groups: &[GroupName],
) -> Vec<GroupOutlook> {
    let outlook = |verdicts: planner::verdicts::GroupVerdicts| {
        let owner = state.groups.get(&verdicts.group).and_then(|record| record.ownerships.first_key_value());
        let bound = owner.map(|(id, instance)| {
            execution::takeover_wait::bound_for_profile(
                state,
                state.spec.profile,
                &verdicts.group,
                *id,
                instance,
            )
        });
        let takeover = bound.iter().flat_map(|bound| &bound.resources).map(resource_wait).collect();
        GroupOutlook { group: verdicts.group.to_string(), nodes: verdicts.nodes, takeover }
    };
    planner::verdicts::verdicts(&inputs.spec, &inputs.view, groups).into_iter().map(outlook).collect()
}

fn resource_wait(bound: &ResourceBound) -> ResourceWait {
    let term = |term: &BoundTerm| {
        let name = match term.kind {
            TermKind::Lease => WaitTermKind::Lease,
            TermKind::Watchdog => WaitTermKind::Watchdog,
            TermKind::Stall => WaitTermKind::Stall,
            TermKind::Pause => WaitTermKind::Pause,
            TermKind::InFlight => WaitTermKind::InFlight,
            TermKind::RestartGrace => WaitTermKind::RestartGrace,
        };
        WaitTerm { name, times: term.factor, ms: term.duration.as_millis() as u64 }
    };
    ResourceWait {
        resource: bound.resource.to_string(),
        protected_by: bound.protection.as_str().into(),
        protection: bound.protection.to_string(),
        wait_ms: execution::protection::wait_ms(bound.wait),
        terms: bound.terms.iter().map(term).collect(),
        shorter_with: bound.remedies.iter().map(ToString::to_string).collect(),
    }
}

pub async fn check(State(api): State<ApiState>, _: Viewer) -> ApiResult<CheckResult> {
    let PlanInputs { spec, view, .. } = leader_inputs(&api).await?;
    let checked =
        move || check_failures(&spec, &planner::foresight::fully_settled(&spec, view), false, &mut |_, _| {});
    Ok(Json(compute::run_long(checked).await?))
}

pub async fn diagnose(
    api: State<ApiState>,
    manager: Extension<component_manager::Node>,
    viewer: Viewer,
) -> ApiResult<serde_json::Value> {
    let status = super::status::with_baseline(node_runtime::status::status(&api.overview).await, &manager);
    let query = EventQuery { since: Some("1d".to_owned()), limit: Some(EVENTS_MAX), ..EventQuery::default() };
    let events = super::events::query_all_nodes(&api.node, query).await?;
    let Json(components) =
        super::components::list(api.extract(), manager, viewer, Query(ComponentsQuery::default())).await?;
    let mut unavailable = Vec::new();
    for (what, silent) in [("events", &events.silent), ("components", &components.silent)] {
        unavailable.extend(
            silent
                .iter()
                .map(|member| format!("could not retrieve the {what} of {}: {}", member.node, member.reason)),
        );
    }
    let inputs = leader_inputs(&*api).await.ok();
    let responses =
        Responses { events: Some(events), events_begin: None, components: Some(components), inputs };
    let report = move || {
        let matches = articles::diagnose(&collect_facts(&status, &responses));
        serde_json::to_value(Report::new(Some(&status), &matches, &unavailable, &[])).unwrap_or_default()
    };
    Ok(Json(compute::run_short(report).await?))
}

pub async fn changes(
    State(node): State<Arc<LocalMember>>,
    Extension(watcher): Extension<Arc<Watcher>>,
    Viewer(actor): Viewer,
) -> Response {
    watcher.stream(move || current_role(&node, &actor).is_some()).into_response()
}
