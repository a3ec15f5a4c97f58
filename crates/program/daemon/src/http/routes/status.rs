//! Routes for the cluster status, the metrics and the OpenAPI document.

use crate::http::ApiState;
use crate::http::caller::Viewer;
use api::{Alarm, Status};
use api_server::serve::EncodedJson;
use axum::Extension;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use component_manager::components::groups_without_spare;
use node_runtime::status::StatusSources;
use std::sync::Arc;

pub async fn status(
    State(overview): State<Arc<StatusSources>>,
    Extension(components): Extension<component_manager::Node>,
    _: Viewer,
) -> EncodedJson<Status> {
    EncodedJson::off_thread(with_baseline(node_runtime::status::status(&overview).await, &components)).await
}

/// Adds the baseline's generation and alarms.
pub(crate) fn with_baseline(mut status: Status, components: &component_manager::Node) -> Status {
    status.baseline.generation = components.baseline_generation();
    status.alarms.extend(baseline_alarms(components));
    status
}

pub async fn metrics(
    State(api): State<ApiState>,
    Extension(components): Extension<component_manager::Node>,
    _: Viewer,
) -> Result<Response, api_server::problem::ApiError> {
    let status = with_baseline(node_runtime::status::status(&api.overview).await, &components);
    // Without the database, the series of the groups and nodes are absent, and those of this node remain.
    let state = api.node.state().unwrap_or_default();
    let rollout =
        state.rollout.as_ref().map(|rollout| super::rollouts::rollout_to_api(&state, rollout, None));
    let counters = node_runtime::outages::group_counters(&api.outages).await;
    let text = crate::http::compute::run_short(move || {
        let gauges = console::metrics::exposition(&status, &state, rollout.as_ref());
        gauges + console::metrics::counter_exposition(&status, &counters).as_str()
    })
    .await?;
    Ok(([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text).into_response())
}

/// Returns alarms for expired baseline exceptions, and for groups for which no other node is ready.
fn baseline_alarms(components: &component_manager::Node) -> Vec<Alarm> {
    let node = components.name().to_string();
    let expired = components.expired_exceptions().into_iter().map(|what| Alarm {
        event: events::LoweringExpired::ENTRY.id,
        node: node.clone(),
        text: format!("a temporary baseline exception has expired: {what}"),
    });
    let without_spare =
        components.state().into_iter().flat_map(|state| groups_without_spare(&state)).map(|gap| Alarm {
            event: events::NobodyElseReady::ENTRY.id,
            node: node.clone(),
            text: format!(
                "no other node is ready for group {} (owner: {}; not ready: {}); if the owner fails, {}",
                gap.group, gap.owners, gap.others, gap.outcome
            ),
        });
    expired.chain(without_spare).collect()
}

pub async fn openapi(_: Viewer) -> Response {
    ([(CONTENT_TYPE, "application/json")], api::OPENAPI).into_response()
}
