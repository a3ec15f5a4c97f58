//! Routes for resource types and their availability on each node.

use crate::http::caller::Viewer;
use crate::http::{ApiState, peer_endpoints};
use api::{Problem, ProblemKind, ResourceTypeInfo, TypeOnNode, TypeQuery, Types, UnresponsiveNode};
use api_server::body::Query;
use api_server::problem::ApiResult;
use axum::Json;
use axum::extract::{Path, State};
use futures::StreamExt as _;
use model::TypeName;
use model::stored::{ClusterState, TypeProblem};
use node_runtime::types::{self, CONCURRENT_DESCRIBES_MAX, LIST_TIMEOUT, TypeDirectory};
use resource_api::message::TypeAvailability;
use std::collections::BTreeMap;
use std::sync::Arc;

pub async fn list(
    State(api): State<ApiState>,
    _: Viewer,
    Query(query): Query<TypeQuery>,
) -> ApiResult<Types> {
    let mut found = collect_types(&api).await;
    if query.described == Some(true) {
        let described = std::mem::take(&mut found.types)
            .into_iter()
            .map(|entry| add_description(&api.type_directory, entry));
        found.types = futures::stream::iter(described).buffered(CONCURRENT_DESCRIBES_MAX).collect().await;
    }
    Ok(Json(found))
}

pub async fn show(
    State(api): State<ApiState>,
    _: Viewer,
    Path(name): Path<String>,
) -> ApiResult<ResourceTypeInfo> {
    let found = collect_types(&api).await;
    let Some(entry) = found.types.into_iter().find(|entry| entry.name == name) else {
        let silent: Vec<_> = found.silent.iter().map(|silent| silent.node.as_str()).collect();
        let text = match silent[..] {
            [] => format!("no node has a resource type `{name}`"),
            _ => {
                format!(
                    "no responding node has a resource type `{name}` (no response from {})",
                    silent.join(", ")
                )
            }
        };
        return Err(Problem::new(ProblemKind::NotFound, text).next("steadfast type list").into());
    };
    Ok(Json(add_description(&api.type_directory, entry).await))
}

/// Collects the resource types of all nodes, without their descriptions.
async fn collect_types(api: &ApiState) -> Types {
    let node = &api.node;
    let others = node.other_nodes().iter().map(|other| other.id).collect();
    let requests = node.call_all(others, peer_endpoints::TYPES, &(), LIST_TIMEOUT);
    let (own, responses) = tokio::join!(api.monitors.types(), requests);
    let mut responses: Vec<_> = responses
        .into_iter()
        .map(|(id, types)| (node.members.name(id), types.map_err(|error| error.to_string())))
        .collect();
    responses.push((node.name().to_string(), own.map_err(|error| error.to_string())));
    merge_responses(responses, &node.state().map(|state| last_reported_types(&state)).unwrap_or_default())
}

/// The status of each type on each node, as last recorded in the cluster database.
type ReportedTypes = BTreeMap<String, BTreeMap<TypeName, Option<TypeProblem>>>;

fn last_reported_types(state: &ClusterState) -> ReportedTypes {
    state.nodes.values().map(|record| (record.name.to_string(), record.types.clone())).collect()
}

/// Merges the responses of all nodes. For a node that did not respond, its last recorded status is used.
fn merge_responses(
    responses: Vec<(String, Result<Vec<TypeAvailability>, String>)>,
    reported: &ReportedTypes,
) -> Types {
    let mut types: BTreeMap<TypeName, BTreeMap<String, TypeOnNode>> = BTreeMap::new();
    let (mut silent, mut names) = (Vec::new(), Vec::new());
    for (node, response) in responses {
        match response {
            Err(reason) => silent.push(UnresponsiveNode { node, reason }),
            Ok(standings) => {
                for TypeAvailability { name, problem } in standings {
                    let availability = TypeOnNode { loadable: Some(problem.is_none()), reason: problem };
                    types.entry(name).or_default().insert(node.clone(), availability);
                }
                names.push(node);
            }
        }
    }
    for (name, _) in
        silent.iter().filter_map(|silent: &UnresponsiveNode| reported.get(&silent.node)).flatten()
    {
        types.entry(name.clone()).or_default();
    }
    for (kind, nodes) in &mut types {
        for name in &names {
            let missing = || TypeOnNode {
                loadable: Some(false),
                reason: Some("the type is not installed on this node".to_owned()),
            };
            nodes.entry(name.clone()).or_insert_with(missing);
        }
        for UnresponsiveNode { node, reason } in &silent {
            nodes.insert(node.clone(), last_reported_status(reported, node, kind, reason));
        }
    }
    let types = types.into_iter().map(|(name, nodes)| without_description(&name, nodes)).collect();
    Types { types, silent }
}

/// The status of a type on a node that did not respond. `reason` says why it did not.
fn last_reported_status(reported: &ReportedTypes, node: &str, kind: &TypeName, reason: &str) -> TypeOnNode {
    let before = reported.get(node).and_then(|types| types.get(kind));
    match before {
        None => TypeOnNode { loadable: None, reason: Some(reason.to_owned()) },
        Some(None) => TypeOnNode {
            loadable: Some(true),
            reason: Some(format!("last reported status; the node is not responding: {reason}")),
        },
        Some(Some(problem)) => TypeOnNode {
            loadable: Some(false),
            reason: Some(format!("{} (last reported status; the node is not responding)", problem.reason)),
        },
    }
}

fn without_description(name: &TypeName, nodes: BTreeMap<String, TypeOnNode>) -> ResourceTypeInfo {
    ResourceTypeInfo {
        name: name.to_string(),
        nodes,
        parameters: None,
        summary: None,
        description: None,
        version: None,
        verbs: BTreeMap::new(),
        promotable: false,
    }
}

/// Adds the type's description, if a node that has the type provides it.
async fn add_description(type_directory: &Arc<TypeDirectory>, entry: ResourceTypeInfo) -> ResourceTypeInfo {
    let Ok(name) = TypeName::new(entry.name.as_str()) else { return entry };
    match types::find_description(type_directory, &name, |on| entry.nodes.get(on).is_some_and(is_loadable))
        .await
    {
        Some(description) => types::with_description(entry, description),
        None => entry,
    }
}

fn is_loadable(availability: &TypeOnNode) -> bool {
    availability.loadable == Some(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_type_lists_all_nodes_including_unresponsive_ones() {
        let availability = |name: &str, problem: Option<&str>| TypeAvailability {
            name: name.parse().unwrap(),
            problem: problem.map(str::to_owned),
        };
        let responses = vec![
            ("n1".to_owned(), Ok(vec![availability("dummy", None), availability("disk", Some("no libx"))])),
            ("n2".to_owned(), Ok(vec![availability("dummy", None)])),
            ("n3".to_owned(), Err("no answer".to_owned())),
        ];
        let problem = TypeProblem { reason: "no liby".to_owned(), event: Some(1058) };
        let last_reported =
            BTreeMap::from([("disk".parse().unwrap(), Some(problem)), ("tape".parse().unwrap(), None)]);
        let merged = merge_responses(responses, &BTreeMap::from([("n3".to_owned(), last_reported)]));
        let availability_on = |name: &str, node: &str| {
            let found = merged.types.iter().find(|candidate| candidate.name == name).unwrap();
            let on = &found.nodes[node];
            (on.loadable, on.reason.clone().unwrap_or_default())
        };
        assert_eq!(availability_on("dummy", "n1"), (Some(true), String::new()));
        assert_eq!(availability_on("disk", "n1"), (Some(false), "no libx".to_owned()));
        assert_eq!(
            availability_on("disk", "n2"),
            (Some(false), "the type is not installed on this node".to_owned())
        );
        assert_eq!(availability_on("dummy", "n3"), (None, "no answer".to_owned()));
        let before = "no liby (last reported status; the node is not responding)".to_owned();
        assert_eq!(availability_on("disk", "n3"), (Some(false), before));
        assert_eq!(availability_on("tape", "n3").0, Some(true));
        assert_eq!(availability_on("tape", "n1").0, Some(false));
        assert_eq!(merged.silent.len(), 1);
    }
}
