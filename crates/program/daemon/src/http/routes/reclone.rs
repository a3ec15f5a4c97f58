//! The route by which an administrator replaces the data of a replica with a new clone.

use super::groups::replicated_group;
use crate::http::ApiState;
use crate::http::caller::Administrator;
use api::{Changed, Problem, ProblemKind, RecloneRequest, ReplicaRole, ReplicaState, ReplicaStatus};
use api_server::body::Body;
use api_server::problem::ApiResult;
use axum::Json;
use axum::extract::{Path, State};
use execution::maintenance::Maintenance;
use model::desired::GroupSpec;
use model::stored::{ClusterState, Rejection};
use node_runtime::problems::rejected;

/// The protocol version from which all instances carry out the request.
const RECLONE_PROTOCOL: u32 = 5;

pub(super) async fn reclone_replica(
    State(api): State<ApiState>,
    Administrator(actor): Administrator,
    Path(name): Path<String>,
    Body(RecloneRequest { on }): Body<RecloneRequest>,
) -> ApiResult<Changed> {
    let node = &api.node;
    let (group, quorum, state) =
        (replicated_group(node, &name)?, node.quorum_after_restart().await, node.state()?);
    if !quorum.has {
        return Err(node.no_quorum(&quorum, false).into());
    } else if state.node_named(&on).is_none() {
        return Err(rejected(&Rejection::UnknownNode { name: on.to_string() }).into());
    }
    let statuses = node_runtime::status::groups::cluster_groups(&api.overview).await?.groups;
    let replicas = statuses
        .into_iter()
        .find(|status| status.name == group.as_str())
        .and_then(|status| status.replication);
    let of_group = state.spec.group(&group).and_then(|spec| find_group_obstacle(&state, spec));
    let of_replica = || {
        let reason = find_replica_obstacle(on.as_str(), &replicas.unwrap_or_default())?;
        Some((reason.to_owned(), format!("steadfast group show {group}")))
    };
    if let Some((reason, next)) = of_group.or_else(of_replica) {
        let text = format!("the replica of group {group} on {on} cannot be cloned again: {reason}");
        return Err(Problem::new(ProblemKind::Conflict, text).next(next).into());
    }
    tracing::info!(%group, %on, %actor, "a new clone is requested");
    node_runtime::running::notes::request_clone(&api.running, state.runtime_names.runtime_group(&group), &on);
    let text = match state.spec.group(&group).is_some_and(GroupSpec::is_volume_replicas) {
        true => format!("{on} deletes its replica of group {group}, and copies the primary"),
        false => format!("{on} keeps its data of group {group} under another name, and clones the primary"),
    };
    Ok(Json(Changed { revision: state.revision.0, text }))
}

/// The reason, and the next command.
fn find_group_obstacle(state: &ClusterState, spec: &GroupSpec) -> Option<(String, String)> {
    let show = format!("steadfast group show {}", spec.name);
    if spec.replicated_resource().is_none_or(|(resource, _)| !resource.kind.facts().replicas.can_reclone) {
        let types =
            model::catalogue::describe_types(|facts| facts.replicas.can_reclone || facts.volume.is_some());
        Some((format!("the group has no resource of type {types}"), show))
    } else if !state.supports_protocol(RECLONE_PROTOCOL) {
        Some((
            "the upgrade of the cluster is not finished".to_owned(),
            "steadfast cluster upgrade".to_owned(),
        ))
    } else if Maintenance::of_group(state, spec).is_some() {
        Some(("the group is unmanaged, or in maintenance mode".to_owned(), show))
    } else {
        None
    }
}

fn find_replica_obstacle(on: &str, replicas: &[ReplicaStatus]) -> Option<&'static str> {
    match replicas.iter().find(|replica| replica.node == on).map(|own| (own.role, own.state)) {
        None | Some((ReplicaRole::Down, _)) => Some("no instance is running on that node"),
        Some((ReplicaRole::Primary, _)) => Some("it is the primary"),
        _ if replicas
            .iter()
            .all(|replica| replica.role != ReplicaRole::Primary && replica.source.is_none()) =>
        {
            Some("the group has no primary")
        }
        Some((_, ReplicaState::Empty | ReplicaState::Cloning)) => {
            Some("it has no data, and clones the primary by itself")
        }
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn only_a_running_replica_with_data_and_a_primary_is_cloned_again() {
        for (first_role, on, (role, state), expected) in [
            ("primary", "n2", ("replica", "blocked"), None),
            ("primary", "n2", ("replica", "streaming"), None),
            ("primary", "n1", ("replica", "streaming"), Some("it is the primary")),
            ("primary", "n3", ("replica", "streaming"), Some("no instance is running on that node")),
            ("primary", "n2", ("down", "unknown"), Some("no instance is running on that node")),
            (
                "primary",
                "n2",
                ("replica", "cloning"),
                Some("it has no data, and clones the primary by itself"),
            ),
            ("down", "n2", ("replica", "disconnected"), Some("the group has no primary")),
        ] {
            let replicas = json!([
                { "node": "n1", "role": first_role, "state": "unknown" }, { "node": "n2", "role": role, "state": state },
            ]);
            assert_eq!(find_replica_obstacle(on, &from_value::<Vec<_>>(replicas).unwrap()), expected);
        }
    }
}
