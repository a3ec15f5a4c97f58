//! Handlers for requests from other nodes.

use super::events::search_own_events;
use crate::http::ApiState;
use crate::http::caller::{AnyIncarnation, Peer};
use api::{EventQuery, PlanInputs, PlanInputsQuery, PlanSummary, PlansQuery, Problem, ProblemKind};
use api_server::Connection;
use api_server::body::Body;
use api_server::problem::ApiResult;
use axum::body::Bytes;
use axum::extract::State;
use axum::{Extension, Json};
use component_manager::components::{InventoryRequest, own_inventory};
use component_manager::rollouts::{self, ChunkRequest, Provision};
use model::stored::{
    Actor, EventRecord, Hello, HelloAnswer, JoinAnswer, JoinRequest, MemberHint, NodeInventory, Outcome,
    PackageVersion, Proposal, WitnessBriefing,
};
use model::{ContentHash, NodeId, NodeName, TypeName};
use monitor_supervisor::Monitors;
use node_data::PlanRecord;
use node_runtime::enter::{self, Bootstrap};
use node_runtime::force::QuorumForcing;
use node_runtime::hello::{self, Hellos};
use node_runtime::liveness::HeartbeatReport;
use node_runtime::member::LocalMember;
use node_runtime::types::LibraryType;
use resource_api::TypeDescription;
use resource_api::message::TypeAvailability;
use std::collections::BTreeSet;
use std::sync::Arc;
use store::engine::{LogSummary, ProposeError};

fn no_engine(node: &LocalMember) -> Problem {
    Problem::new(ProblemKind::Unavailable, node.unavailable_reason().0)
}

/// Passes a Raft message to the engine.
pub(super) async fn handle_raft_message(
    State(node): State<Arc<LocalMember>>,
    peer: Peer,
    message: Bytes,
) -> Result<Vec<u8>, api_server::problem::ApiError> {
    let engine = node.engine().ok_or_else(|| no_engine(&node))?;
    let response = engine.handle(peer.id, &message).await;
    Ok(response.map_err(|error| Problem::new(ProblemKind::BadRequest, error.to_string()))?)
}

/// Proposes a write that another node has forwarded.
pub(super) async fn propose(
    State(node): State<Arc<LocalMember>>,
    peer: Peer,
    Body(proposal): Body<Proposal>,
) -> ApiResult<Outcome> {
    require_own_actor(&peer.name, &proposal.actor)?;
    let engine = node.engine().ok_or_else(|| no_engine(&node))?;
    match node.propose_locally(&engine, proposal).await {
        Ok(outcome) => Ok(Json(outcome)),
        Err(error @ (ProposeError::Undecided | ProposeError::Stopped(_))) => {
            Err(Problem::new(ProblemKind::Unknown, error.to_string()).into())
        }
        Err(error @ ProposeError::TooLong(_)) => {
            Err(Problem::new(ProblemKind::BadRequest, error.to_string()).into())
        }
        Err(error) => Err(Problem::new(ProblemKind::Unavailable, error.to_string()).into()),
    }
}

/// Checks that a peer acts only for itself, for its own local users, or for a credential that it has authenticated.
fn require_own_actor(peer: &NodeName, actor: &Actor) -> Result<(), Problem> {
    match actor {
        Actor::Node(name) | Actor::Local { node: name, .. } if name != peer => Err(Problem::new(
            ProblemKind::Forbidden,
            format!("node {peer} may not act on behalf of node {name}"),
        )),
        _ => Ok(()),
    }
}

/// Handles the hello request with which a daemon announces its incarnation.
pub(super) async fn handle_hello(
    State(hellos): State<Arc<Hellos>>,
    AnyIncarnation(peer): AnyIncarnation,
    Body(hello): Body<Hello>,
) -> ApiResult<HelloAnswer> {
    if hello.node != peer.id {
        let text = format!("node {} sent a hello request on behalf of node number {}", peer.name, hello.node);
        return Err(Problem::new(ProblemKind::Forbidden, text).into());
    }
    Ok(Json(hello::handle_hello(&hellos, peer.from.ip(), &peer.name, &hello)))
}

/// Returns the members that this node knows.
pub(super) async fn list_members(
    State(node): State<Arc<LocalMember>>,
    _: AnyIncarnation,
) -> ApiResult<Vec<MemberHint>> {
    Ok(Json(node.members.members()))
}

/// Returns the subset of the cluster state that a witness may read.
pub(super) async fn witness_briefing(
    State(node): State<Arc<LocalMember>>,
    AnyIncarnation(peer): AnyIncarnation,
) -> ApiResult<WitnessBriefing> {
    let (state, members) = (node.state()?, node.members.members());
    Ok(Json(WitnessBriefing {
        revision: state.revision,
        profile: state.spec.profile,
        members,
        keys: state.shared_keys(),
        needs_new_certificate: state.needs_new_certificate(peer.id),
    }))
}

/// Summarizes the end of this node's Raft log, for a node that is about to force a quorum.
pub(super) async fn log_summary(
    State(forcing): State<Arc<QuorumForcing>>,
    _: Peer,
    Body(lost): Body<Vec<NodeId>>,
) -> ApiResult<LogSummary> {
    Ok(Json(node_runtime::force::survivors::log_summary(&forcing, &lost)?))
}

/// Reports whether this node's database has diverged, for a node that is about to force a quorum.
pub(super) async fn has_diverged(
    State(forcing): State<Arc<QuorumForcing>>,
    _: AnyIncarnation,
) -> ApiResult<bool> {
    Ok(Json(node_runtime::force::diverged::has_diverged(&forcing)?))
}

/// Reports how long ago this node last heard from each member.
pub(super) async fn report_heartbeat_ages(
    State(node): State<Arc<LocalMember>>,
    _: AnyIncarnation,
) -> Json<HeartbeatReport> {
    Json(node_runtime::liveness::own_report(&node))
}

/// Reports why this node sends no heartbeats.
pub(super) async fn report_silence_reason(
    State(node): State<Arc<LocalMember>>,
    _: AnyIncarnation,
) -> Json<Option<String>> {
    Json(node_runtime::silence::own_reason(&node))
}

/// Returns the body of a path probe.
pub(super) async fn echo_message(
    _: State<Arc<LocalMember>>,
    _: AnyIncarnation,
    message: Bytes,
) -> Result<Vec<u8>, api_server::problem::ApiError> {
    Ok(message.into())
}

/// Returns the free space for this node's data directory, in bytes.
pub(super) async fn free_space(State(node): State<Arc<LocalMember>>, _: Peer) -> ApiResult<Option<u64>> {
    Ok(Json(node_data::disk_space::free_bytes(node.dir.path())))
}

/// Queries this node's event log.
pub(super) async fn list_events(
    State(node): State<Arc<LocalMember>>,
    _: AnyIncarnation,
    Body(query): Body<EventQuery>,
) -> ApiResult<Vec<EventRecord>> {
    Ok(Json(search_own_events(&node, query).await?))
}

/// Returns the planner input of this node: the current one, or that of a recorded plan.
pub(super) async fn plan_inputs(
    State(api): State<ApiState>,
    _: AnyIncarnation,
    Body(query): Body<PlanInputsQuery>,
) -> ApiResult<PlanInputs> {
    Ok(Json(match query.at {
        Some(seq) => super::plan::recorded_inputs(&api, seq)?,
        None => super::plan::own_inputs(&api)?,
    }))
}

/// Lists the plans that this node has recorded.
pub(super) async fn list_plans(
    State(plan_record): State<Arc<PlanRecord>>,
    _: AnyIncarnation,
    Body(query): Body<PlansQuery>,
) -> ApiResult<Vec<PlanSummary>> {
    Ok(Json(super::plan::recorded_plans(&plan_record, &query)?))
}

/// Lists the resource types that this node's resource monitors provide.
pub(super) async fn list_types(
    State(monitors): State<Arc<Monitors>>,
    _: Peer,
) -> ApiResult<Vec<TypeAvailability>> {
    let unavailable = |why: String| Problem::new(ProblemKind::Unavailable, why);
    Ok(Json(monitors.types().await.map_err(|error| unavailable(error.to_string()))?))
}

/// Returns this node's component inventory, after a rescan if requested.
pub(super) async fn component_inventory(
    Extension(components): Extension<component_manager::Node>,
    _: Peer,
    Body(request): Body<InventoryRequest>,
) -> ApiResult<NodeInventory> {
    Ok(Json(own_inventory(&components, request).await))
}

/// Returns a chunk of a validated file that this node has retained.
pub(super) async fn read_content(
    Extension(components): Extension<component_manager::Node>,
    _: Peer,
    Body(request): Body<ChunkRequest>,
) -> Result<Vec<u8>, api_server::problem::ApiError> {
    let read = scheduling::run_at_normal_priority(move || rollouts::read_chunk(&components, &request)).await;
    let piece =
        read.map_err(|error| error.to_string()).and_then(|read| read.map_err(|error| error.to_string()));
    Ok(piece.map_err(|why| Problem::new(ProblemKind::NotFound, why))?)
}

/// Returns the hash of a package file that this node has retained.
pub(super) async fn package_hash(
    Extension(components): Extension<component_manager::Node>,
    _: Peer,
    Body(request): Body<PackageVersion>,
) -> ApiResult<ContentHash> {
    let found =
        scheduling::run_at_normal_priority(move || rollouts::share_package(&components, &request)).await;
    let found =
        found.map_err(|error| error.to_string()).and_then(|found| found.map_err(|error| error.to_string()));
    Ok(Json(found.map_err(|why| Problem::new(ProblemKind::NotFound, why))?))
}

/// Prefetches the contents of a bundle, before the rollout reaches this node.
pub(super) async fn prefetch_bundle(
    Extension(components): Extension<component_manager::Node>,
    _: Peer,
    Body(request): Body<Provision>,
) -> ApiResult<()> {
    let unavailable = |why: String| Problem::new(ProblemKind::Unavailable, why);
    Ok(Json(rollouts::provide(&components, &request).await.map_err(|error| unavailable(error.to_string()))?))
}

/// Returns this node's current activity in a rollout.
pub(super) async fn rollout_activity(
    Extension(components): Extension<component_manager::Node>,
    _: Peer,
) -> ApiResult<Option<String>> {
    Ok(Json(components.rollout_activity()))
}

/// Returns the description of a resource type.
pub(super) async fn describe_type(
    State(monitors): State<Arc<Monitors>>,
    _: Peer,
    Body(kind): Body<TypeName>,
) -> ApiResult<TypeDescription> {
    let not_found = |why: String| Problem::new(ProblemKind::NotFound, why);
    Ok(Json(monitors.describe(&kind).await.map_err(|error| not_found(error.to_string()))?))
}

/// Returns the description of a type in a plug-in library, which another node needs before the type is registered.
pub(super) async fn describe_library_type(
    State(monitors): State<Arc<Monitors>>,
    _: Peer,
    Body(LibraryType { kind, library }): Body<LibraryType>,
) -> ApiResult<TypeDescription> {
    let not_found = |why: String| Problem::new(ProblemKind::NotFound, why);
    Ok(Json(monitors.describe_in(&kind, &library).await.map_err(|error| not_found(error.to_string()))?))
}

/// Handles a join request. This is the only peer route that does not require a member certificate.
pub(super) async fn join_request(
    State(bootstrap): State<Arc<Bootstrap>>,
    Extension(connection): Extension<Connection>,
    Body(request): Body<JoinRequest>,
) -> ApiResult<JoinAnswer> {
    let Connection::Tls { from, .. } = connection else {
        return Err(Problem::new(ProblemKind::BadRequest, "join requests must be sent over TLS").into());
    };
    Ok(Json(enter::admit(&bootstrap, from, request).await?))
}

pub(super) async fn suspect_lost_nodes(
    State(node): State<Arc<LocalMember>>,
    _: Peer,
    Body(lost): Body<BTreeSet<NodeId>>,
) -> Json<()> {
    node.peers(|peers| peers.suspect_peers(&lost));
    Json(())
}
