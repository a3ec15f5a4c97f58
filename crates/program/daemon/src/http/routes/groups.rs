//! Routes for groups and for cluster-wide maintenance mode.

use crate::http::ApiState;
use crate::http::caller::{Operator, Viewer};
use api::{Changed, GroupStatus, MaintenanceRequest, MoveRequest, Problem, ProblemKind};
use api_server::body::Body;
use api_server::problem::ApiResult;
use axum::Json;
use axum::extract::{Path, State};
use execution::maintenance::Maintenance;
use model::stored::{Actor, ClusterState, Command, GroupChange, GroupRecord, Rejection};
use model::{GroupName, NodeName};
use node_runtime::member::LocalMember;
use node_runtime::planning::moves::move_obstacle;
use node_runtime::problems::rejected;
use node_runtime::status::StatusSources;
use planner::View;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a move waits for the states of its group. They are unknown for a moment after an election or a restart.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const PROBE_POLL_INTERVAL: Duration = Duration::from_millis(100);

pub async fn list(State(overview): State<Arc<StatusSources>>, _: Viewer) -> ApiResult<Vec<GroupStatus>> {
    Ok(Json(node_runtime::status::groups::cluster_groups(&overview).await?.groups))
}

pub async fn online(
    State(node): State<Arc<LocalMember>>,
    Operator(actor): Operator,
    Path(name): Path<String>,
) -> ApiResult<Changed> {
    let group = existing_group(&node, &name)?;
    super::cluster_stop::require_started(&node, &name)?;
    let text = format!("group {group} is set to online");
    clear_failures(&node, &actor, &group).await?;
    let command = Command::SetGroup { group, change: GroupChange::Online };
    Ok(Json(Changed { revision: node.write(actor, command).await?.revision.0, text }))
}

/// Clears the failure history of a group, so that a request to bring it online is tried at once on any eligible node.
pub(super) async fn clear_failures(
    node: &LocalMember,
    actor: &Actor,
    group: &GroupName,
) -> Result<(), Problem> {
    if let Some(command) = clear_failures_command(&*node.state()?, group) {
        node.write(actor.clone(), command).await?;
    }
    Ok(())
}

/// The command that clears the failure history of a group, if it has one.
pub(super) fn clear_failures_command(state: &ClusterState, group: &GroupName) -> Option<Command> {
    let has_failed = |record: &GroupRecord| !record.failures.is_empty() || !record.failovers.is_empty();
    let clear = || Command::ClearFailures { group: group.clone(), resource: None, node: None };
    state.groups.get(group).is_some_and(has_failed).then(clear)
}

pub async fn offline(
    State(node): State<Arc<LocalMember>>,
    Operator(actor): Operator,
    Path(name): Path<String>,
) -> ApiResult<Changed> {
    let group = existing_group(&node, &name)?;
    let text = format!("group {group} is set to offline");
    let command = Command::SetGroup { group, change: GroupChange::Offline };
    Ok(Json(Changed { revision: node.write(actor, command).await?.revision.0, text }))
}

pub async fn relocate(
    State(api): State<ApiState>,
    Operator(actor): Operator,
    Path(name): Path<String>,
    Body(request): Body<MoveRequest>,
) -> ApiResult<Changed> {
    let node = &api.node;
    let group = existing_group(node, &name)?;
    if request.cancel {
        let text = format!("the move request for group {group} was cancelled");
        let command = Command::SetGroup { group, change: GroupChange::Move(None) };
        return Ok(Json(Changed { revision: node.write(actor, command).await?.revision.0, text }));
    }
    // Check the quorum first. Otherwise the error would be that no other node can run the group, which hides the cause.
    let quorum = node.quorum_after_restart().await;
    if !quorum.is_reachable() {
        return Err(node.no_quorum(&quorum, false).into());
    }
    let deadline = Instant::now() + PROBE_TIMEOUT;
    let (inputs, destination) = loop {
        let inputs = super::plan::leader_inputs(&api).await?;
        let destination = move_destination(&inputs.spec, &inputs.view, &group, request.to.as_ref());
        if destination.is_ok() || !awaits_probe(&inputs.view, &group) || Instant::now() >= deadline {
            break (inputs, destination);
        }
        sleep(PROBE_POLL_INTERVAL).await;
    };
    let to = match destination {
        // A follower does not know the state of the other nodes' resources, so its reason would mislead.
        Err(problem) if problem.kind == ProblemKind::Conflict && !inputs.leads => {
            let text = format!("group {group} cannot be moved: no leader responds to {}", node.name());
            return Err(Problem::new(problem.kind, text).next("steadfast status").into());
        }
        result => result?,
    };
    let text = to.to_string();
    if request.dry_run {
        return Ok(Json(Changed { revision: inputs.revision, text }));
    }
    let command = Command::SetGroup { group, change: GroupChange::Move(Some(to)) };
    Ok(Json(Changed { revision: node.write(actor, command).await?.revision.0, text }))
}

fn awaits_probe(view: &View, group: &GroupName) -> bool {
    let instances = view.groups.get(group).into_iter().flat_map(|known| &known.instances);
    instances.flat_map(|instance| instance.resources.values()).any(|state| *state == planner::State::Unknown)
}

/// Returns the node to which a group would be moved, or the reason why it cannot be moved.
pub(super) fn move_destination(
    spec: &model::desired::ClusterSpec,
    view: &View,
    group: &GroupName,
    to: Option<&NodeName>,
) -> Result<NodeName, Problem> {
    let conflict = |text: String| Problem::new(ProblemKind::Conflict, text);
    if let Some(to) = to {
        if !view.nodes.iter().any(|node| node.name == *to) {
            return Err(rejected(&Rejection::UnknownNode { name: to.to_string() }));
        }
        return match move_obstacle(spec, view, group, to) {
            None => Ok(to.clone()),
            Some(why) => Err(conflict(format!("group {group} cannot be moved to {to}: {why}"))
                .next(format!("steadfast explain {group}"))),
        };
    }
    let known = view.groups.get(group);
    let database = spec.group(group).and_then(model::desired::GroupSpec::local_database);
    if database.is_some_and(model::desired::ResourceSpec::is_container)
        && let Some(data_node) = known.and_then(|known| known.data_on.as_ref())
    {
        let text = format!(
            "group {group} was not moved: its volumes are on the local disk of {data_node}, and would stay there"
        );
        return Err(conflict(text).next(format!("steadfast group move {group} --to NODE")));
    }
    let is_here = |name: &NodeName| {
        let instances = known.map_or(&[][..], |known| &known.instances);
        let has_primary = instances.iter().any(|instance| instance.primary);
        instances
            .iter()
            .any(|instance| instance.owned && instance.node == *name && instance.primary == has_primary)
    };
    let preferred = spec.group(group).map_or(&[][..], |spec| &spec.preferred_owners);
    let others = view.nodes.iter().map(|node| &node.name).filter(|name| !preferred.contains(name));
    let mut candidates = preferred.iter().chain(others).filter(|name| !is_here(name));
    candidates.find(|name| move_obstacle(spec, view, group, name).is_none()).cloned().ok_or_else(|| {
        conflict(format!("no other node can run group {group}")).next(format!("steadfast explain {group}"))
    })
}

pub async fn maintenance(
    State(node): State<Arc<LocalMember>>,
    Operator(actor): Operator,
    Path(name): Path<String>,
    Body(request): Body<MaintenanceRequest>,
) -> ApiResult<Changed> {
    let group = existing_group(&node, &name)?;
    let command = Command::SetGroup { group: group.clone(), change: GroupChange::Maintenance(request.on) };
    let written = node.write(actor, command).await?;
    node.catch_up(written.revision).await;
    let state = node.state()?;
    let text = match state.spec.group(&group).and_then(|spec| Maintenance::of_group(&state, spec)) {
        _ if request.on => {
            format!("group {group} is in maintenance mode: its resources are not started, stopped or moved")
        }
        None | Some(Maintenance::Group) => format!("group {group} is no longer in maintenance mode"),
        Some(other) => {
            format!("group {group} stays in maintenance mode until {}", other.describe_end(&group))
        }
    };
    Ok(Json(Changed { revision: written.revision.0, text }))
}

pub async fn maintenance_of_all(
    State(node): State<Arc<LocalMember>>,
    Operator(actor): Operator,
    Body(request): Body<MaintenanceRequest>,
) -> ApiResult<Changed> {
    let written = node.write(actor, Command::SetMaintenance { on: request.on }).await?;
    node.catch_up(written.revision).await;
    let state = node.state()?;
    let text = match request.on {
        true => "the cluster is in maintenance mode: no resources are started, stopped or moved",
        false if state.spec.maintenance => {
            "the cluster stays in maintenance mode until `maintenance = false` in the cluster configuration"
        }
        false if state.groups.values().any(|group| group.maintenance) => {
            "the cluster is no longer in maintenance mode, but some groups are until `steadfast maintenance off GROUP`"
        }
        false => "the cluster is no longer in maintenance mode",
    };
    Ok(Json(Changed { revision: written.revision.0, text: text.to_owned() }))
}

/// Like [`existing_group`], but for a group with a replicated volume it returns the group of the replicas.
pub(super) fn replicated_group(node: &LocalMember, name: &str) -> Result<GroupName, Problem> {
    let group = existing_group(node, name)?;
    Ok(node.state()?.spec.volume_replicas_of(&group).map_or(group, |replicas| replicas.name.clone()))
}

/// Parses a group name, and checks that the cluster configuration defines the group.
pub(super) fn existing_group(node: &LocalMember, name: &str) -> Result<GroupName, Problem> {
    let state = node.state()?;
    let group: Option<GroupName> = name.parse().ok();
    let known = group.filter(|group| state.spec.group(group).is_some());
    known.ok_or_else(|| {
        Problem::new(ProblemKind::NotFound, format!("no group named `{name}`")).next("steadfast group list")
    })
}
