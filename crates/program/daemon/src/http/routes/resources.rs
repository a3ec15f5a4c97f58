//! Routes for operations on individual resources.

use super::stale_read::after_read_barrier;
use crate::http::caller::{Operator, Peer};
use crate::http::{ApiState, peer_endpoints};
use api::{Changed, Problem, ProblemKind, ResourceActionResult, ResourceVerb};
use api_server::body::Body;
use api_server::problem::ApiResult;
use axum::Json;
use axum::extract::{Path, State};
use execution::maintenance::{Maintenance, describe_unmanaged_deferral, with_maintenance_remedy};
use execution::runner::OrderError;
use model::desired::{GroupSpec, ResourceSpec};
use model::stored::{Actor, ClusterState, Command, OwnershipStage};
use model::{GroupName, NodeId, ResourceName};
use node_runtime::arbitrating::{clear_local_failures, has_arbitrated_lease};
use resource_api::ResourceId;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The time allowed for the owner node to accept a request.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);

/// The first protocol version with [`Command::RestartInstances`].
const ROLLING_RESTART_PROTOCOL: u32 = 4;

/// An operation on a resource, sent to the node on which it runs.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::http) struct ResourceRequest {
    id: ResourceId,
    verb: ResourceVerb,
    by: String,
}

pub async fn act(
    State(api): State<ApiState>,
    Operator(actor): Operator,
    Path((group, resource, verb)): Path<(String, String, ResourceVerb)>,
) -> ApiResult<ResourceActionResult> {
    // The group may just have moved. Without quorum, the local state is the best available.
    let (Changed { revision, text }, stale_read) =
        after_read_barrier(&api.node, dispatch_action(&api, actor, &group, &resource, verb)).await?;
    Ok(Json(ResourceActionResult { revision, text, stale_read }))
}

/// Writes the operation to the database, or sends it to the owners of the group.
async fn dispatch_action(
    api: &ApiState,
    actor: Actor,
    group: &str,
    resource: &str,
    verb: ResourceVerb,
) -> ApiResult<Changed> {
    let node = &api.node;
    let group = super::groups::existing_group(node, group)?;
    let state = node.state()?;
    let spec = state.spec.group(&group);
    let known =
        spec.and_then(|spec| spec.resources.iter().find(|candidate| candidate.name.as_str() == resource));
    let resource: ResourceName = known.map(|candidate| candidate.name.clone()).ok_or_else(|| {
        Problem::new(ProblemKind::NotFound, format!("group {group} has no resource `{resource}`"))
            .next("steadfast resource list")
    })?;
    if verb == ResourceVerb::Clear {
        return clear_failures(api, actor, &state, &ResourceId { group, resource }).await;
    }
    let is_local =
        !node.quorum().has && has_arbitrated_lease(&api.running, state.runtime_names.runtime_group(&group));
    let owners = if is_local { Vec::from_iter(node.id()) } else { owner_nodes(&state, &group) };
    if owners.is_empty() {
        let text = format!("{group}/{resource} is not running on any node");
        return Err(Problem::new(ProblemKind::Conflict, text)
            .next(format!("steadfast explain {group}"))
            .into());
    }
    let id = ResourceId { group, resource };
    let is_rolling = known.is_some_and(|known| is_rolling_restart(verb, known));
    if is_rolling && state.supports_protocol(ROLLING_RESTART_PROTOCOL) {
        let written = node.write(actor, Command::RestartInstances { group: id.group.clone() }).await?;
        let progress = format!("{id} will restart: the replicas one at a time, then the primary");
        let text = describe_restart(&state, &id, progress);
        return Ok(Json(Changed { revision: written.revision.0, text }));
    }
    let request = ResourceRequest { id: id.clone(), verb, by: actor.to_string() };
    for owner in owners {
        execute_on(api, owner, &request).await?;
    }
    let text = match verb {
        ResourceVerb::Fail => format!("a failure was injected into {id}"),
        ResourceVerb::Restart => describe_restart(&state, &id, describe_planned_restart(spec, &id)),
        ResourceVerb::Clear => String::new(),
    };
    Ok(Json(Changed { revision: state.revision.0, text }))
}

/// The progress of a restart that the leader carries out.
fn describe_planned_restart(group: Option<&GroupSpec>, id: &ResourceId) -> String {
    match group.and_then(describe_unmanaged_deferral) {
        Some(deferral) => format!("the restart of {id} is {deferral}"),
        None => format!("{id} is restarting on its current node"),
    }
}

/// `progress` is the description outside maintenance mode.
fn describe_restart(state: &ClusterState, id: &ResourceId, progress: String) -> String {
    match state.spec.group(&id.group).and_then(|spec| Maintenance::of_group(state, spec)) {
        Some(setting) => format!("the restart of {id} is deferred until {}", setting.describe_end(&id.group)),
        None => progress,
    }
}

async fn clear_failures(
    api: &ApiState,
    actor: Actor,
    state: &ClusterState,
    id: &ResourceId,
) -> ApiResult<Changed> {
    let ResourceId { group, resource } = id;
    if !api.node.quorum().has && state.spec.group(group).is_some_and(GroupSpec::runs_without_quorum) {
        clear_local_failures(&api.running, state.runtime_names.runtime_group(group));
        let text =
            format!("the failure history of group {group} was cleared on this node, which has no quorum");
        return Ok(Json(Changed { revision: state.revision.0, text }));
    }
    let written = api.node.write(actor, clear_command(state, group, resource)).await?;
    Ok(Json(Changed {
        revision: written.revision.0,
        text: format!("the failure history of {id} was cleared"),
    }))
}

/// Whether the instances carry out the operation themselves. The monitors of other types ignore such a request.
fn is_rolling_restart(verb: ResourceVerb, resource: &ResourceSpec) -> bool {
    verb == ResourceVerb::Restart && resource.kind.facts().has_rolling_restart
}

async fn execute_on(api: &ApiState, owner: NodeId, request: &ResourceRequest) -> Result<(), Problem> {
    let node = &api.node;
    if Some(owner) == node.id() {
        return execute_locally(api, request);
    }
    node.call(owner, peer_endpoints::RESOURCE, request, PEER_TIMEOUT).await.map_err(|error| {
        let text = format!("the request to {} failed: {error}", node.members.name(owner));
        Problem::new(ProblemKind::Unavailable, text).next("steadfast status")
    })
}

/// The command of `resource clear`. If the group is down, failures of its other resources may block the next start, so
/// all are cleared.
pub(super) fn clear_command(state: &ClusterState, group: &GroupName, resource: &ResourceName) -> Command {
    let is_down = state.groups.get(group).is_some_and(|record| record.ownerships.is_empty());
    Command::ClearFailures {
        group: group.clone(),
        resource: (!is_down).then(|| resource.clone()),
        node: None,
    }
}

fn owner_nodes(state: &model::stored::ClusterState, group: &GroupName) -> Vec<NodeId> {
    let instances = state.groups.get(group).into_iter().flat_map(|record| &record.ownerships);
    instances.filter(|(_, instance)| instance.stage == OwnershipStage::Held).map(|(id, _)| *id).collect()
}

/// Executes a request that another node has forwarded, because the resource runs on this node.
pub(super) async fn handle_forwarded(
    State(api): State<ApiState>,
    _: Peer,
    Body(request): Body<ResourceRequest>,
) -> ApiResult<()> {
    execute_locally(&api, &request)?;
    Ok(Json(()))
}

fn execute_locally(api: &ApiState, request: &ResourceRequest) -> Result<(), Problem> {
    let ResourceRequest { id, verb, by } = request;
    let runtime_id = &id.to_runtime(&api.node.runtime_names());
    let done = node_runtime::running::with_runner(&api.running, |runner| match verb {
        ResourceVerb::Fail => runner.fail_on_demand(
            node_runtime::running::now(),
            runtime_id,
            format!("failure injected by {by}"),
        ),
        ResourceVerb::Restart => runner.restart(runtime_id),
        ResourceVerb::Clear => Ok(()),
    });
    let refused = |why: String| Problem::new(ProblemKind::Conflict, why).next("steadfast status");
    match done {
        Some(Ok(())) => Ok(()),
        Some(Err(OrderError::NotRunning(condition))) => {
            let (state, text) = (api.node.state()?, format!("{id} is {condition} on {}", api.node.name()));
            let spec = state.spec.group(&id.group);
            Err(refused(spec.map(|spec| with_maintenance_remedy(&state, spec, &text)).unwrap_or(text)))
        }
        Some(Err(why)) => Err(refused(why.to_string())),
        None => Err(refused(format!("{id} is not running on this node"))),
    }
}

#[cfg(test)]
crate::golden::formats!("resources": ResourceRequest);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restart_is_left_only_to_instances_that_restart_themselves() {
        let resource = |kind: &str| -> ResourceSpec {
            serde_json::from_value(serde_json::json!({"name": "data", "type": kind, "exclusive": "none"}))
                .unwrap()
        };
        assert!(is_rolling_restart(ResourceVerb::Restart, &resource("postgresql")));
        assert!(!is_rolling_restart(ResourceVerb::Fail, &resource("postgresql")));
        for kind in ["ocf:linbit:drbd", "ocf:heartbeat:redis", "process"] {
            assert!(!is_rolling_restart(ResourceVerb::Restart, &resource(kind)), "{kind}");
        }
    }
}
