//! The support report: one archive with the state and the logs of all nodes.
//!
//! The report is built from an allowlist: API responses, the parsed node configuration, and logs. No file is copied from
//! the data directory or `/etc`, and the cluster configuration appears only as viewers may read it. Every text is also
//! masked. A part that cannot be retrieved or masked is listed in `README.txt`, and never fails the report.

mod archive;
pub(in crate::http) mod node_report;

use super::logs::{call_for_large_json, describe_call_error, large_json};
use super::{assessment, components, history, plan};
use crate::http::caller::{Administrator, AnyIncarnation, Viewer};
use crate::http::{ApiState, compute, peer_endpoints};
use api::{ComponentsQuery, EventQuery, HistoryQuery, PlansQuery, ReportQuery};
use api_server::body::{Body, Query};
use api_server::problem::{ApiError, ApiResult};
use api_server::serve::EncodedJson;
use archive::Archive;
use axum::extract::State;
use axum::http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use model::SecretMask;
use model::stored::MemberHint;
use node_data::clock;
use node_report::{EVENTS_MAX, NodeReport};
use node_runtime::member::LocalMember;
use node_runtime::problems::internal;
use peer_network::CallError;
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;

/// The time allowed for each part of the report. All parts are retrieved concurrently.
const PART_TIMEOUT: Duration = Duration::from_secs(30);

pub async fn create_report(
    State(api): State<ApiState>,
    Extension(manager): Extension<component_manager::Node>,
    Administrator(actor): Administrator,
    Query(query): Query<ReportQuery>,
) -> Result<Response, ApiError> {
    // A report is held in memory, so only one is built at a time.
    static IN_PROGRESS: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let _guard = IN_PROGRESS.lock().await;
    let viewer = || Viewer(actor.clone());
    let inputs = async {
        let mut inputs = plan::leader_inputs(&api).await?;
        plan::restrict_to_harmless(&mut inputs);
        Ok(Json(inputs))
    };
    let all_components = Query(ComponentsQuery::default());
    let (nodes, inputs, plans, doctor, components, outages) = tokio::join!(
        collect_node_reports(&api, &manager, query),
        retrieve_part(inputs),
        retrieve_part(plan::list(api.extract(), viewer(), Query(PlansQuery::default()))),
        retrieve_part(assessment::diagnose(api.extract(), Extension(manager.clone()), viewer())),
        retrieve_part(components::list(api.extract(), Extension(manager.clone()), viewer(), all_components)),
        retrieve_part(history::outage_history(api.extract(), viewer(), Query(HistoryQuery::default()))),
    );
    // After the database has closed, this node's mask lacks the newer secrets that other nodes may have printed.
    let mask = api.node.engine().map_or_else(|| Arc::new(SecretMask::unknown()), |_| api.node.secret_mask());
    let (now, author) = (clock::wall(), api.node.name().clone());
    let name = api::report_name(now);
    let disposition = format!("attachment; filename=\"{name}.tar.gz\"");
    let built = compute::run_long(move || {
        let mut archive = Archive::new(name, now, mask);
        archive.add_part("plan-inputs.json", inputs)?;
        archive.add_part("plans.json", plans)?;
        archive.add_part("doctor.json", doctor)?;
        archive.add_part("components.json", components)?;
        archive.add_part("history.json", outages)?;
        for (name, report) in nodes {
            report.add_to(&mut archive, &format!("nodes/{name}"))?;
        }
        archive.finish_with_readme(&author)
    });
    let bytes = built.await?.map_err(|error| internal("could not build the archive", &error))?;
    let headers = [
        (CONTENT_TYPE, "application/gzip"),
        (CACHE_CONTROL, "no-store"),
        (CONTENT_DISPOSITION, disposition.as_str()),
    ];
    Ok((headers, bytes).into_response())
}

/// Returns this node's part of a report to another node.
pub(super) async fn report_of_this_node(
    State(api): State<ApiState>,
    Extension(manager): Extension<component_manager::Node>,
    _: AnyIncarnation,
    Body(query): Body<ReportQuery>,
) -> Result<EncodedJson<NodeReport>, ApiError> {
    large_json(NodeReport::collect_locally(&api, &manager, query).await).await
}

/// Awaits an API response. The error is the reason why it is missing.
async fn retrieve_part<T: Serialize>(response: impl Future<Output = ApiResult<T>>) -> Result<T, String> {
    match tokio::time::timeout(PART_TIMEOUT, Box::pin(response)).await {
        Ok(Ok(Json(value))) => Ok(value),
        Ok(Err(ApiError(problem))) => Err(problem.message),
        Err(_) => Err(format!("no response within {}", model::HumanDuration(PART_TIMEOUT))),
    }
}

async fn collect_node_reports(
    api: &ApiState,
    manager: &component_manager::Node,
    query: ReportQuery,
) -> Vec<(String, NodeReport)> {
    let others = api.node.other_nodes();
    let requests = others
        .iter()
        .map(|other| async move { (other.name.to_string(), request_report(&api.node, other, query).await) });
    let (own, mut all) =
        tokio::join!(NodeReport::collect_locally(api, manager, query), futures::future::join_all(requests));
    all.push((api.node.name().to_string(), own));
    all
}

/// Requests the part of another node, even if its heartbeats do not arrive. An earlier version returns only its events.
async fn request_report(node: &LocalMember, other: &MemberHint, query: ReportQuery) -> NodeReport {
    let error =
        match call_for_large_json(node, other.id, peer_endpoints::SUPPORT_REPORT, &query, PART_TIMEOUT).await
        {
            Ok(report) => return report,
            Err(error) => error,
        };
    let mut report = NodeReport { missing: vec![describe_call_error(&error)], ..NodeReport::default() };
    if matches!(error, CallError::Refused(_)) {
        let query = EventQuery { limit: Some(EVENTS_MAX), ..EventQuery::default() };
        report.events =
            call_for_large_json(node, other.id, peer_endpoints::EVENTS, &query, PART_TIMEOUT).await.ok();
    }
    report
}
