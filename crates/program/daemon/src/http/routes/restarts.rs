//! Rolling daemon restarts for an upgrade: which nodes have a new program installed, and whether one can restart now.

use crate::http::caller::{Administrator, Peer, Viewer};
use crate::http::{ApiState, peer_endpoints};
use api::{Changed, GroupState, NodeProgram, Problem, ProblemKind, RestartRequest};
use api_server::body::{Body, parse};
use api_server::problem::ApiResult;
use axum::Json;
use axum::extract::{Path, State};
use model::NodeName;
use model::stored::Rejection;
use node_runtime::planning::moves::{groups_stranded_by_drain, only_ready_nodes};
use node_runtime::problems::rejected;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The timeout of a request to another node, and of running the installed program with `--version`.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Held from the checks until the restart has been requested, so that two callers on this node cannot restart two
/// nodes at once.
static RESTARTING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

fn own_program(api: &ApiState) -> NodeProgram {
    let node = &api.node;
    let is_known = node.state().is_ok_and(|state| {
        state.node_named(node.name()).is_some_and(|(_, own)| own.incarnation == Some(node.incarnation()))
    });
    let ready = is_known && node.quorum().has && !api.shutdown.is_leaving.load(Ordering::Relaxed);
    NodeProgram {
        node: node.name().to_string(),
        replaced: process::is_program_replaced(),
        ready,
        revision: node.last_revision().0,
    }
}

async fn all_programs(api: &ApiState) -> Vec<NodeProgram> {
    let node = &api.node;
    let up = node.other_nodes().iter().map(|other| other.id).filter(|id| node.is_up(*id)).collect();
    let responses = node.call_all(up, peer_endpoints::PROGRAM, &(), REQUEST_TIMEOUT).await;
    responses.into_iter().filter_map(|(_, program)| program.ok()).chain([own_program(api)]).collect()
}

pub async fn programs(State(api): State<ApiState>, _: Viewer) -> ApiResult<Vec<NodeProgram>> {
    Ok(Json(all_programs(&api).await))
}

pub(super) async fn program_of_this_node(State(api): State<ApiState>, _: Peer) -> ApiResult<NodeProgram> {
    Ok(Json(own_program(&api)))
}

pub async fn restart(
    State(api): State<ApiState>,
    _: Administrator,
    Path(name): Path<String>,
    Body(request): Body<RestartRequest>,
) -> ApiResult<Changed> {
    let node = &api.node;
    let _guard = RESTARTING.lock().await;
    let (state, target) = (node.state()?, parse::<NodeName>(&name)?);
    let (id, _) = state.node_named(&target).ok_or_else(|| rejected(&Rejection::UnknownNode { name }))?;
    require_settled(&api).await?;
    if !request.interrupt {
        require_successors(&api, &target).await?;
    }
    match Some(id) == node.id() {
        true => restart_here(&api).await?,
        false => node
            .call(id, peer_endpoints::RESTART, &(), REQUEST_TIMEOUT * 2)
            .await
            .map_err(|error| conflict(error.to_string()))?,
    }
    Ok(Json(Changed {
        revision: state.revision.0,
        text: format!("{target} is moving its groups away and will restart"),
    }))
}

fn conflict(text: String) -> Problem {
    Problem::new(ProblemKind::Conflict, text).next("steadfast status")
}

/// Checks that all nodes are up and have caught up, and that no group is pending and no rollout is in progress.
pub(super) async fn require_settled(api: &ApiState) -> Result<(), Problem> {
    let (state, programs) = (api.node.state()?, all_programs(api).await);
    let not_yet = |text: String| Err(Problem::new(ProblemKind::Unavailable, text).next("steadfast status"));
    for (id, member) in &state.nodes {
        let name = &member.name;
        match programs.iter().find(|program| program.node == name.as_str()) {
            _ if !api.node.is_up(*id) => {
                return Err(conflict(format!("cannot restart a node while {name} is down")));
            }
            None if member.protocol.max < 2 => {
                return Err(conflict(format!("{name} runs version 0.1.0"))
                    .next(format!("on {name}: systemctl restart steadfast")));
            }
            Some(program) if program.ready && program.revision >= state.revision.0 => {}
            _ => return not_yet(format!("{name} has not caught up")),
        }
    }
    if state.rollout.as_ref().is_some_and(|rollout| !rollout.has_ended()) {
        return Err(
            conflict("cannot restart a node during a rollout".to_owned()).next("steadfast rollout status")
        );
    }
    let groups = node_runtime::status::groups::cluster_groups(&api.overview).await?.groups;
    groups
        .iter()
        .find(|group| group.state == GroupState::Pending)
        .map_or(Ok(()), |group| not_yet(format!("group {} is pending", group.name)))
}

/// Checks that another node is ready to take over each group and each primary of `target`.
pub(super) async fn require_successors(api: &ApiState, target: &NodeName) -> Result<(), Problem> {
    let (inputs, name) = (super::plan::leader_inputs(api).await?, target.clone());
    let (mut immovable, mut without_replica) = (Vec::new(), Vec::new());
    for (group, known) in &inputs.view.groups {
        let Some(instance) =
            known.instances.iter().find(|instance| instance.owned && instance.node == *target)
        else {
            continue;
        };
        let is_unmanaged = known.maintenance
            || inputs.spec.maintenance
            || inputs.spec.group(group).is_some_and(|spec| spec.policy.unmanaged);
        immovable.extend(is_unmanaged.then(|| group.to_string()));
        let has_replica =
            known.instances.iter().any(|other| other.node != *target && other.promotion >= Some(0));
        without_replica.extend((instance.primary && !has_replica).then(|| group.to_string()));
    }
    let next = "steadfast explain GROUP; to accept the interruption: steadfast cluster upgrade --interrupt";
    if !without_replica.is_empty() {
        let text = format!("no replica of {} can become primary yet", without_replica.join(", "));
        return Err(Problem::new(ProblemKind::Unavailable, text).next(next));
    }
    immovable.extend(
        crate::http::compute::run_short(move || {
            groups_stranded_by_drain(&only_ready_nodes(&inputs.spec), &inputs.view, &name)
        })
        .await?,
    );
    match immovable.is_empty() {
        true => Ok(()),
        false => Err(conflict(format!(
            "cannot restart {target}: no other node can take over {}",
            immovable.join(", ")
        ))
        .next(next)),
    }
}

async fn restart_here(api: &ApiState) -> Result<(), Problem> {
    let mut trial = process::Job::new(process::installed_program());
    trial.args.push("--version".into());
    let runs = node_runtime::hooks::run_to_success(&api.node, &trial, REQUEST_TIMEOUT).await;
    runs.map_err(|why| {
        conflict(format!("cannot restart {} because its new program failed to run: {why}", api.node.name()))
    })?;
    api.shutdown.is_leaving.store(true, Ordering::Relaxed);
    let shutdown = api.shutdown.clone();
    scheduling::spawn(async move {
        // Allow time for the response to be sent.
        tokio::time::sleep(Duration::from_millis(200)).await;
        shutdown.restart_requested.notify_one();
    });
    Ok(())
}

pub(super) async fn restart_this_node(State(api): State<ApiState>, _: Peer) -> ApiResult<()> {
    Ok(Json(restart_here(&api).await?))
}
