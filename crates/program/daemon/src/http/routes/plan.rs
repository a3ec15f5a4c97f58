//! Routes for the current plan, the planner input and the plan history.

use crate::http::caller::{Viewer, may_read_configuration};
use crate::http::state::PlanSources;
use crate::http::{ApiState, peer_endpoints};
use api::{
    PlanHistory, PlanInputs, PlanInputsQuery, PlanQuery, PlanSummary, PlansQuery, Problem, ProblemKind,
    UnresponsiveNode,
};
use api_server::body::Query;
use api_server::problem::ApiResult;
use axum::Json;
use axum::extract::State;
use model::NodeName;
use node_data::PlanRecord;
use node_runtime::problems::internal;
use planner::hypothesis::Hypothesis;
use std::time::Duration;

/// The timeout of a request to another node.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// The number of plans that are listed if the query has no limit.
const DEFAULT_LIMIT: u32 = 100;

/// The maximum number of plans in one response.
const PLANS_MAX: u32 = 10_000;

pub async fn plan(
    State(api): State<ApiState>,
    _: Viewer,
    Query(query): Query<PlanQuery>,
) -> ApiResult<serde_json::Value> {
    let mut inputs = leader_inputs(&api).await?;
    let suppose = query.suppose.unwrap_or_default();
    for text in suppose.split(',').filter(|text| !text.is_empty()) {
        let bad = |why: String| Problem::new(ProblemKind::BadRequest, why);
        let hypothesis: Hypothesis = text.parse().map_err(|error| bad(format!("{error}")))?;
        hypothesis.apply(&inputs.spec, &mut inputs.view).map_err(|error| bad(error.to_string()))?;
    }
    let planned = scheduling::run_at_normal_priority(move || {
        let plan = [planner::plan(&inputs.spec, &inputs.view)];
        serde_json::to_value(planner::json_output::PlanOutput::new(&inputs.spec, &plan))
    });
    let planned = planned.await.map_err(|error| internal("planning failed", &error))?;
    Ok(Json(planned.map_err(|error| internal("could not serialize the plan", &error))?))
}

pub async fn inputs(
    State(api): State<ApiState>,
    Viewer(actor): Viewer,
    Query(query): Query<PlanInputsQuery>,
) -> ApiResult<PlanInputs> {
    let mut inputs = inputs_at(&api, query).await?;
    if !may_read_configuration(&api.node, &actor).await {
        restrict_to_harmless(&mut inputs);
    }
    Ok(inputs)
}

/// Removes the parts of the configuration that only administrators may read.
pub(super) fn restrict_to_harmless(inputs: &mut PlanInputs) {
    for (name, value) in inputs.view.nodes.iter_mut().flat_map(|node| &mut node.attributes) {
        inputs.spec.hide_attribute(name, value);
    }
    inputs.spec = inputs.spec.for_viewers();
}

pub(super) async fn inputs_at(api: &ApiState, query: PlanInputsQuery) -> ApiResult<PlanInputs> {
    let node = &api.node;
    let Some(seq) = query.at else { return Ok(Json(leader_inputs(api).await?)) };
    let other = query.node.as_deref().filter(|name| *name != node.name().as_str());
    let Some(name) = other else { return Ok(Json(recorded_inputs(api, seq)?)) };
    let others = node.other_nodes();
    let Some(other) = others.iter().find(|other| other.name.as_str() == name) else {
        let text = format!("no node named `{name}`");
        return Err(Problem::new(ProblemKind::NotFound, text).next("steadfast node list").into());
    };
    let query = PlanInputsQuery { at: Some(seq), node: None };
    let response = node.call(other.id, peer_endpoints::PLAN_INPUTS, &query, PEER_TIMEOUT).await;
    Ok(Json(response.map_err(|error| {
        match error {
            peer_network::links::CallError::Refused(problem) => problem,
            error => Problem::new(ProblemKind::Unavailable, format!("the request to {name} failed: {error}"))
                .next("steadfast plan --history"),
        }
    })?))
}

pub async fn list(
    State(api): State<ApiState>,
    _: Viewer,
    Query(query): Query<PlansQuery>,
) -> ApiResult<PlanHistory> {
    let node = &api.node;
    let mut found = PlanHistory { plans: recorded_plans(&api.plan_record, &query)?, silent: Vec::new() };
    let others = node.other_nodes().iter().map(|other| other.id).collect();
    for (id, response) in node.call_all(others, peer_endpoints::PLANS, &query, PEER_TIMEOUT).await {
        match response {
            Ok(plans) => found.plans.extend(plans),
            Err(error) => {
                found
                    .silent
                    .push(UnresponsiveNode { node: node.members.name(id), reason: error.to_string() });
            }
        }
    }
    found.plans.sort_by(|a, b| (&a.time, &a.node, a.seq).cmp(&(&b.time, &b.node, b.seq)));
    let surplus = found.plans.len().saturating_sub(effective_limit(&query));
    found.plans.drain(..surplus);
    Ok(Json(found))
}

fn effective_limit(query: &PlansQuery) -> usize {
    query.limit.unwrap_or(DEFAULT_LIMIT).min(PLANS_MAX) as usize
}

/// Returns the latest plans that this node has recorded.
pub(super) fn recorded_plans(
    plan_record: &PlanRecord,
    query: &PlansQuery,
) -> Result<Vec<PlanSummary>, Problem> {
    plan_record
        .latest(effective_limit(query))
        .map_err(|why| internal("could not read the plan history", &why))
}

/// Returns the input of a plan that this node has recorded.
pub(super) fn recorded_inputs(api: &ApiState, seq: u64) -> Result<PlanInputs, Problem> {
    let found =
        api.plan_record.inputs(seq).map_err(|why| internal("could not read the plan history", &why))?;
    found.ok_or_else(|| {
        let text = format!("plan {seq} does not exist on {} or is no longer retained", api.node.name());
        Problem::new(ProblemKind::NotFound, text).next("steadfast plan --history")
    })
}

/// Returns this node's current planner input.
pub(crate) fn own_inputs(
    sources: impl Into<PlanSources>,
) -> Result<PlanInputs, node_runtime::member::DatabaseClosed> {
    let api = sources.into();
    let (state, view) = node_runtime::forecast::inputs_for_hypotheses(&api.forecaster)?;
    let gaps = view.conditions.quorum_gaps_ms.iter().map(|(lost, ms)| quorum_gap_remark(lost, *ms));
    let shared = view.conditions.fences_sharing_power.keys();
    let remarks =
        shared.map(|node| shared_power_remark(node, view.conditions.fences_vote)).chain(gaps).collect();
    Ok(PlanInputs {
        made: None,
        node: api.node.name().to_string(),
        leads: api.node.is_leader(),
        revision: state.revision.0,
        view,
        spec: (*state.spec).clone(),
        steps: Vec::new(),
        remarks,
    })
}

fn quorum_gap_remark(lost: &NodeName, ms: u64) -> String {
    let seconds = ms.div_ceil(1000);
    format!(
        "if {lost} is lost, all groups stop until it is fenced (estimated: {seconds} s). A witness prevents that"
    )
}

fn shared_power_remark(node: &NodeName, fences_vote: bool) -> String {
    let (groups, alternative) = if fences_vote {
        ("all groups", "Another tiebreaker")
    } else {
        ("groups that require fencing", "A watchdog")
    };
    format!(
        "if {node} loses power, so does its fence device, and {groups} wait for `steadfast node confirm-down {node}`. \
         {alternative} or a second device in `fence`, such as a switched PDU, prevents that"
    )
}

/// Returns the leader's current planner input, or this node's if no leader responds.
pub(crate) async fn leader_inputs(
    sources: impl Into<PlanSources>,
) -> Result<PlanInputs, node_runtime::member::DatabaseClosed> {
    let api = sources.into();
    match api.node.call_leader(peer_endpoints::PLAN_INPUTS, &PlanInputsQuery::default(), PEER_TIMEOUT).await {
        Some(Ok(inputs)) => return Ok(inputs),
        Some(Err(error)) => tracing::info!(%error, "could not retrieve the planner input from the leader"),
        None => {}
    }
    own_inputs(api)
}
