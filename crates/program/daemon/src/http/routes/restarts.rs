//! Restarts of daemons for an upgrade: which nodes have a new program, and whether one can be spared now.

use crate::http::body::{Body, parse};
use crate::http::caller::{Administrator, Peer, Viewer};
use crate::http::problem::Answer;
use api::{Changed, NodeProgram, Problem, ProblemKind, RestartRequest};
use axum::Json;
use axum::extract::{Path, State};
use model::NodeName;
use model::stored::Rejection;
use node_runtime::Node;
use node_runtime::planning::moves::{irreplaceable, only_ready_nodes};
use node_runtime::problems::rejected;
use peer_network::paths;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How long a node may take to answer, and the installed program to print its version.
const LIMIT: Duration = Duration::from_secs(5);

/// Held from the checks until the node is told, so that two callers here cannot restart two nodes.
static RESTARTING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

fn own_program(node: &Node) -> NodeProgram {
    let state = node.state();
    let is_known =
        state.node_named(node.name()).is_some_and(|(_, own)| own.incarnation == Some(node.incarnation()));
    let ready = is_known && node.quorum().has && !node.leaves.load(Ordering::Relaxed);
    NodeProgram {
        node: node.name().to_string(),
        replaced: process::is_program_replaced(),
        ready,
        revision: state.revision.0,
    }
}

async fn all_programs(node: &Node) -> Vec<NodeProgram> {
    let up = node.others().into_iter().filter(|other| node.is_up(other.id));
    let answers =
        futures::future::join_all(up.map(|other| node.call_json(other.id, paths::PROGRAM, &(), LIMIT))).await;
    answers.into_iter().flatten().chain([own_program(node)]).collect()
}

/// The program of each node, the answering one last. Nodes that are down or of the first release are left out.
#[utoipa::path(get, path = "/v1/upgrade", responses((status = 200, body = Vec<NodeProgram>)))]
pub async fn programs(State(node): State<Arc<Node>>, _: Viewer) -> Answer<Vec<NodeProgram>> {
    Ok(Json(all_programs(&node).await))
}

pub(super) async fn program_of_this_node(State(node): State<Arc<Node>>, _: Peer) -> Answer<NodeProgram> {
    Ok(Json(own_program(&node)))
}

/// Has a node move its groups away, stop, and start the installed program. 503: the cluster is not at rest; ask again.
#[utoipa::path(post, path = "/v1/nodes/{name}/restart", params(("name" = String, Path)), request_body = RestartRequest,
    responses((status = 200, body = Changed), (status = "default", body = Problem)))]
pub async fn restart(
    State(node): State<Arc<Node>>,
    _: Administrator,
    Path(name): Path<String>,
    Body(request): Body<RestartRequest>,
) -> Answer<Changed> {
    let _one_at_a_time = RESTARTING.lock().await;
    let (state, target) = (node.state(), parse::<NodeName>(&name)?);
    let (id, _) = state.node_named(&target).ok_or_else(|| rejected(&Rejection::UnknownNode { name }))?;
    require_rest(&node).await?;
    if !request.interrupt {
        require_successors(&node, &target).await?;
    }
    match Some(id) == node.id() {
        true => restart_here(&node).await?,
        false => node
            .call_json(id, paths::RESTART, &(), LIMIT * 2)
            .await
            .map_err(|error| conflict(error.to_string()))?,
    }
    Ok(Json(Changed {
        revision: state.revision.0,
        text: format!("{target} moves its groups away and restarts"),
    }))
}

fn conflict(text: String) -> Problem {
    Problem::new(ProblemKind::Conflict, text).next("steadfast status")
}

/// All nodes are up and have caught up, and no group or rollout is under way.
pub(super) async fn require_rest(node: &Arc<Node>) -> Result<(), Problem> {
    let (state, programs) = (node.state(), all_programs(node).await);
    let not_yet = |text: String| Err(Problem::new(ProblemKind::Unavailable, text).next("steadfast status"));
    for (id, member) in &state.nodes {
        let name = &member.name;
        match programs.iter().find(|it| it.node == name.as_str()) {
            _ if !node.is_up(*id) => {
                return Err(conflict(format!("no node is restarted while {name} is down")));
            }
            None if member.protocol.max < 2 => {
                return Err(conflict(format!("{name} runs the first release"))
                    .next(format!("on {name}: systemctl restart steadfast")));
            }
            Some(it) if it.ready && it.revision >= state.revision.0 => {}
            _ => return not_yet(format!("{name} has not caught up")),
        }
    }
    if state.rollout.as_ref().is_some_and(|rollout| !rollout.is_over()) {
        return Err(
            conflict("no node is restarted during a rollout".to_owned()).next("steadfast rollout status")
        );
    }
    let groups = node_runtime::status::groups::cluster_groups(node).await.groups;
    groups
        .iter()
        .find(|group| group.state == "pending")
        .map_or(Ok(()), |group| not_yet(format!("group {} is pending", group.name)))
}

/// Another node is ready for each group of `target`, and for each of its primaries.
pub(super) async fn require_successors(node: &Node, target: &NodeName) -> Result<(), Problem> {
    let (inputs, name) = (super::plan::leader_inputs(node).await, target.clone());
    let (mut kept, mut without_replica) = (Vec::new(), Vec::new());
    for (group, known) in &inputs.view.groups {
        let Some(copy) = known.copies.iter().find(|copy| copy.owned && copy.node == *target) else {
            continue;
        };
        let is_left_alone = known.maintenance
            || inputs.spec.maintenance
            || inputs.spec.group(group).is_some_and(|it| it.policy.unmanaged);
        kept.extend(is_left_alone.then(|| group.to_string()));
        let has_replica =
            known.copies.iter().any(|other| other.node != *target && other.promotion >= Some(0));
        without_replica.extend((copy.primary && !has_replica).then(|| group.to_string()));
    }
    let next = "steadfast explain GROUP; to accept the interruption: steadfast cluster upgrade --interrupt";
    if !without_replica.is_empty() {
        let text = format!("no replica of {} can become primary yet", without_replica.join(", "));
        return Err(Problem::new(ProblemKind::Unavailable, text).next(next));
    }
    kept.extend(
        crate::http::compute::brief(move || {
            irreplaceable(&only_ready_nodes(&inputs.spec), &inputs.view, &name)
        })
        .await?,
    );
    match kept.is_empty() {
        true => Ok(()),
        false => {
            Err(conflict(format!("{target} is not restarted: no other node can take {}", kept.join(", ")))
                .next(next))
        }
    }
}

async fn restart_here(node: &Arc<Node>) -> Result<(), Problem> {
    let mut trial = process::Job::new(process::installed_program());
    trial.args.push("--version".into());
    let runs = node_runtime::hooks::run_to_success(&trial, LIMIT).await;
    runs.map_err(|why| {
        conflict(format!("{} is not restarted, because its new program does not run: {why}", node.name()))
    })?;
    node.leaves.store(true, Ordering::Relaxed);
    let node = node.clone();
    tokio::spawn(async move {
        // The answer leaves first.
        tokio::time::sleep(Duration::from_millis(200)).await;
        node.restart_wanted.notify_one();
    });
    Ok(())
}

pub(super) async fn restart_this_node(State(node): State<Arc<Node>>, _: Peer) -> Answer<()> {
    Ok(Json(restart_here(&node).await?))
}
