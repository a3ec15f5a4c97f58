//! The route that drills a group now, and the peer requests for drills.

use super::stale_read::{after_read_barrier, describe_stale_read};
use crate::http::caller::{Operator, Peer};
use crate::http::{ApiState, peer_endpoints};
use api::{DrillOutcome, DrillRequest, DrillVerdict, Problem, ProblemKind};
use api_server::body::Body;
use api_server::problem::ApiResult;
use axum::Json;
use axum::extract::State;
use execution::drill::ledger::is_possible_owner;
use execution::drill::plan::check_drillable;
use execution::drill::verdict::Control;
use execution::drill::{DRILL_PROTOCOL, StandbyVerdict};
use model::NodeId;
use model::desired::GroupSpec;
use model::stored::{Actor, ClusterState, Rejection};
use node_runtime::drills::Drills;
use node_runtime::drills::controls::{ControlRequest, run_control};
use node_runtime::drills::examination::{self, Examination, ExaminationRequest};
use node_runtime::member::LocalMember;
use node_runtime::problems::rejected;
use node_runtime::running::footprints;
use std::sync::Arc;
use std::time::Duration;

/// The time for a drill on another node, with its controls. It is shorter than the client's timeout.
const PEER_TIMEOUT: Duration = Duration::from_secs(1_200);

pub async fn drill_group(
    State(api): State<ApiState>,
    Operator(actor): Operator,
    Body(request): Body<DrillRequest>,
) -> ApiResult<Vec<DrillOutcome>> {
    // A drill that follows `apply` must use the new definition. Without quorum, it uses the local one.
    let (mut outcomes, stale_read) = after_read_barrier(&api.node, drill_nodes(&api, actor, request)).await?;
    for outcome in outcomes.iter_mut().filter(|outcome| outcome.stale_read.is_none()) {
        outcome.stale_read.clone_from(&stale_read);
    }
    Ok(Json(outcomes))
}

async fn drill_nodes(api: &ApiState, actor: Actor, request: DrillRequest) -> ApiResult<Vec<DrillOutcome>> {
    let node = &api.node;
    let state = node.state()?;
    state.cluster.as_ref().ok_or_else(|| super::apply::no_cluster(node))?;
    if !state.supports_protocol(DRILL_PROTOCOL) {
        let text = format!("drills require protocol {DRILL_PROTOCOL}; upgrade all nodes first");
        return Err(Problem::new(ProblemKind::Conflict, text).next("steadfast cluster upgrade").into());
    }
    let group =
        state.spec.groups.iter().find(|group| group.name.as_str() == request.group).ok_or_else(|| {
            let text = format!("the cluster configuration has no group `{}`", request.group);
            Problem::new(ProblemKind::NotFound, text).next("steadfast group list")
        })?;
    let nodes = select_nodes(node, &state, group, request.node.as_deref())?;
    if nodes.is_empty() {
        let reason = match node.quorum().has {
            true => "no standby is up; `--node` drills the owner".to_owned(),
            false => format!("{} has no quorum and reaches no standby; see `steadfast status`", node.name()),
        };
        let reason = check_drillable(group).map_or_else(|why| why.to_string(), |()| reason);
        let (group, verdict, output) = (request.group, DrillVerdict::Skipped, String::new());
        return Ok(Json(vec![DrillOutcome { group, node: None, verdict, reason, output, stale_read: None }]));
    }
    let request = ExaminationRequest {
        group: state.runtime_names.runtime_group(&group.name).clone(),
        accepted_by: request.accept.then(|| actor.to_string()),
    };
    Ok(Json(futures::future::join_all(nodes.into_iter().map(|id| drill_on(api, group, &request, id))).await))
}

fn select_nodes(
    node: &LocalMember,
    state: &ClusterState,
    group: &GroupSpec,
    named: Option<&str>,
) -> Result<Vec<NodeId>, Problem> {
    let Some(name) = named else {
        let is_owner =
            |id: &NodeId| state.groups.get(&group.name).is_some_and(|it| it.ownerships.contains_key(id));
        let is_standby =
            |id: &NodeId| node.is_up(*id) && !is_owner(id) && is_possible_owner(state, group, *id);
        return Ok(state.nodes.keys().copied().filter(is_standby).collect());
    };
    match state.nodes.iter().find(|(_, member)| member.name.as_str() == name) {
        None => Err(rejected(&Rejection::UnknownNode { name: name.to_owned() })),
        Some((id, _)) if node.is_up(*id) => Ok(vec![*id]),
        Some(_) => {
            Err(Problem::new(ProblemKind::Conflict, format!("node {name} is down")).next("steadfast status"))
        }
    }
}

async fn drill_on(
    api: &ApiState,
    group: &GroupSpec,
    request: &ExaminationRequest,
    id: NodeId,
) -> DrillOutcome {
    let node = &api.node;
    let examined = match node.id() == Some(id) {
        true => Ok(examination::examine_now(&api.drills, request.clone()).await),
        false => node.call(id, peer_endpoints::DRILL, request, PEER_TIMEOUT).await,
    };
    let inconclusive = |reason: String| (DrillVerdict::Inconclusive, reason, String::new(), None);
    let (verdict, reason, output, stale_read) = match examined {
        Ok(Some(Examination { finding, output, stale_read })) => {
            let verdict = match finding.verdict {
                StandbyVerdict::Passed => DrillVerdict::Passed,
                StandbyVerdict::Partial => DrillVerdict::Partial,
                StandbyVerdict::Failed => DrillVerdict::Failed,
                _ if check_drillable(group).is_err() => DrillVerdict::Skipped,
                StandbyVerdict::Inconclusive | StandbyVerdict::Outdated => DrillVerdict::Inconclusive,
            };
            (verdict, finding.reason, output, stale_read)
        }
        Ok(None) => inconclusive("the node has not received the group's configuration yet".to_owned()),
        Err(error) => inconclusive(format!("the node did not respond: {error}")),
    };
    DrillOutcome {
        group: group.name.to_string(),
        node: Some(node.members.name(id)),
        verdict,
        reason,
        output,
        stale_read,
    }
}

/// Lists the footprints of this node's services, for a standby that compares itself with them.
pub(super) async fn handle_footprints(
    State(running): State<Arc<node_runtime::running::LocalResources>>,
    _: Peer,
    Body(known_tag): Body<Option<u64>>,
) -> ApiResult<Option<footprints::OwnFootprints>> {
    Ok(Json(footprints::list_own_footprints(&running, known_tag)?))
}

/// Probes ports for a standby that compares its network access with this node's.
pub(super) async fn handle_probes(
    State(drills): State<Arc<Drills>>,
    _: Peer,
    Body(targets): Body<Vec<std::net::SocketAddr>>,
) -> ApiResult<node_runtime::drills::probes::OwnerProbes> {
    Ok(Json(node_runtime::drills::probes::probe_for_standby(&drills, targets).await?))
}

/// Looks up a user for a node that compares it with its own.
pub(super) async fn handle_user_id(_: Peer, Body(name): Body<String>) -> Json<Option<u32>> {
    Json(node_runtime::drills::checks::user_id(&name).await)
}

/// Drills a group for another node.
pub(super) async fn handle_drill(
    State(api): State<ApiState>,
    _: Peer,
    Body(request): Body<ExaminationRequest>,
) -> Json<Option<Examination>> {
    let stale_read =
        api.node.read_barrier().await.err().map(|failure| describe_stale_read(&api.node, &failure));
    let examination = examination::examine_now(&api.drills, request).await;
    Json(examination.map(|examination| Examination { stale_read, ..examination }))
}

/// Repeats a drill that has failed on another node.
pub(super) async fn handle_control(
    State(drills): State<Arc<Drills>>,
    _: Peer,
    Body(request): Body<ControlRequest>,
) -> Json<Option<Control>> {
    Json(run_control(&drills, &request).await)
}
