//! Routes that return the output of a group's resources from all nodes.

use crate::http::caller::{AnyIncarnation, Operator};
use crate::http::{ApiState, compute, peer_endpoints};
use crate::logs::{LogRequest, NodeLogs, Positions, READ_TIMEOUT, read_local_logs};
use api::endpoint::PeerEndpoint;
use api::{LogQuery, Logs, Problem, ProblemKind, UnresponsiveNode};
use api_server::body::{Body, Query};
use api_server::problem::ApiError;
use api_server::serve::EncodedJson;
use axum::extract::{Path, State};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::{NodeId, NodeName};
use node_runtime::member::LocalMember;
use peer_network::CallError;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::time::Duration;

/// The timeout of a request to another node, which stops reading after [`READ_TIMEOUT`].
const PEER_TIMEOUT: Duration = READ_TIMEOUT.saturating_add(Duration::from_secs(5));

/// The decoded cursor: the positions on each node that has responded so far.
type Cursor = BTreeMap<NodeName, Positions>;

pub async fn show_logs(
    State(api): State<ApiState>,
    _: Operator,
    Path(group): Path<String>,
    Query(query): Query<LogQuery>,
) -> Result<EncodedJson<Logs>, ApiError> {
    large_json(collect_logs(&api, &group, &query).await?).await
}

/// Returns this node's logs to another node.
pub(super) async fn logs_of_this_node(
    State(api): State<ApiState>,
    _: AnyIncarnation,
    Body(request): Body<LogRequest>,
) -> Result<EncodedJson<NodeLogs>, ApiError> {
    large_json(read_local_logs(&api, request).await?).await
}

/// Encodes a response of several megabytes off the heartbeat thread.
pub(super) async fn large_json<T: Serialize + Send + 'static>(value: T) -> Result<EncodedJson<T>, ApiError> {
    Ok(compute::run_short(move || EncodedJson::new(value)).await?)
}

/// Like [`LocalMember::call`], but decodes the response off the heartbeat thread.
pub(super) async fn call_for_large_json<Caller, Request: Serialize, T: DeserializeOwned + Send + 'static>(
    node: &LocalMember,
    to: NodeId,
    endpoint: PeerEndpoint<Caller, Request, T>,
    request: &Request,
    timeout: Duration,
) -> Result<T, CallError> {
    let response = node.call(to, endpoint.undecoded(), request, timeout).await?;
    let decoded = compute::run_short(move || serde_json::from_slice(&response)).await;
    decoded.map_err(CallError::Refused)?.map_err(CallError::from)
}

/// Queries the selected nodes and concatenates their lines.
pub(super) async fn collect_logs(api: &ApiState, group: &str, query: &LogQuery) -> Result<Logs, Problem> {
    let request = validate_query(&api.node, group, query)?;
    let mut cursor = query.cursor.as_deref().map(decode_cursor).transpose()?.unwrap_or_default();
    let responses =
        select_nodes(&api.node, &request, query.node.as_deref())?.into_iter().map(|(name, id)| {
            let request = match cursor.get(&name) {
                // A log without a position did not exist at the previous request, so all its lines are new.
                Some(after) => {
                    LogRequest { after: after.clone(), lines: LogQuery::LINES_MAX, ..request.clone() }
                }
                None => request.clone(),
            };
            async move { (name, query_node(api, id, request).await) }
        });
    let responses = futures::future::join_all(responses).await;
    let mut logs = Logs::default();
    for (name, response) in responses {
        match response {
            Ok(found) => {
                logs.lines.extend(found.lines);
                logs.warnings.extend(found.warnings);
                cursor.insert(name, found.positions);
            }
            Err(reason) => logs.silent.push(UnresponsiveNode { node: name.to_string(), reason }),
        }
    }
    logs.cursor = URL_SAFE_NO_PAD.encode(serde_json::to_vec(&cursor).unwrap_or_default());
    Ok(logs)
}

fn validate_query(node: &LocalMember, group: &str, query: &LogQuery) -> Result<LogRequest, Problem> {
    let (group, state) = (super::groups::existing_group(node, group)?, node.state()?);
    let find_resource = |name: &str| {
        let mut resources = state.spec.group(&group).into_iter().flat_map(|spec| &spec.resources);
        let found = resources.find(|resource| resource.name.as_str() == name);
        found.map(|resource| resource.name.clone()).ok_or_else(|| {
            Problem::new(ProblemKind::NotFound, format!("group {group} has no resource `{name}`"))
                .next(format!("steadfast group show {group}"))
        })
    };
    let resource = query.resource.as_deref().map(find_resource).transpose()?;
    let lines = query.lines.unwrap_or(LogQuery::LINES_DEFAULT);
    if lines > LogQuery::LINES_MAX {
        let text = format!("`lines` is {lines}, but the limit is {}", LogQuery::LINES_MAX);
        return Err(Problem::new(ProblemKind::BadRequest, text));
    }
    Ok(LogRequest { group: Some(group), resource, lines, after: Positions::new() })
}

fn decode_cursor(text: &str) -> Result<Cursor, Problem> {
    let decoded = URL_SAFE_NO_PAD.decode(text).ok().and_then(|json| serde_json::from_slice(&json).ok());
    decoded.ok_or_else(|| {
        Problem::new(ProblemKind::BadRequest, "`cursor` is not the cursor of an earlier response")
            .next("repeat the request without `cursor`")
    })
}

/// Returns the nodes to query, with the group's owners last. The ID is `None` for this node.
fn select_nodes(
    node: &LocalMember,
    request: &LogRequest,
    only: Option<&str>,
) -> Result<Vec<(NodeName, Option<NodeId>)>, Problem> {
    let others = node.other_nodes().into_iter().map(|other| (other.name, Some(other.id)));
    let mut nodes: Vec<_> = others.chain([(node.name().clone(), None)]).collect();
    nodes.retain(|(name, _)| only.is_none_or(|only| name.as_str() == only));
    if let Some(name) = only.filter(|_| nodes.is_empty()) {
        return Err(Problem::new(ProblemKind::NotFound, format!("no node named `{name}`"))
            .next("steadfast node list"));
    }
    let state = node.state()?;
    let record = request.group.as_ref().and_then(|group| state.groups.get(group));
    let is_owner =
        |id: Option<NodeId>| record.zip(id).is_some_and(|(record, id)| record.ownerships.contains_key(&id));
    nodes.sort_by_key(|(name, id)| (is_owner(id.or(node.id())), name.clone()));
    Ok(nodes)
}

/// Returns the logs of one node, or the reason why they are unavailable.
async fn query_node(api: &ApiState, id: Option<NodeId>, request: LogRequest) -> Result<NodeLogs, String> {
    let node = &api.node;
    let Some(id) = id else { return read_local_logs(api, request).await.map_err(|problem| problem.message) };
    // Waiting for a lost node would delay the lines of all others.
    let call = call_for_large_json(node, id, peer_endpoints::LOGS, &request, PEER_TIMEOUT);
    let lost = async {
        while node.is_up(id) {
            tokio::time::sleep(node.timers().heartbeat).await;
        }
    };
    tokio::select! {
        biased;
        () = lost => Err("the node is down".to_owned()),
        response = call => response.map_err(|error| describe_call_error(&error)),
    }
}

/// Describes a failed request. A node with an earlier version does not have the route.
pub(super) fn describe_call_error(error: &CallError) -> String {
    match error {
        CallError::Refused(problem) if problem.kind == ProblemKind::NotFound => {
            "the node runs a version before 0.3.0".to_owned()
        }
        error => error.to_string(),
    }
}
