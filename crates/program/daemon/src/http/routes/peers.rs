//! Handlers for requests from other nodes.

use super::events::own_events;
use crate::http::body::Body;
use crate::http::caller::{AnyLife, Connection, Peer};
use crate::http::problem::Answer;
use api::{EventQuery, PlanInputs, PlanInputsQuery, PlanMade, PlansQuery, Problem, ProblemKind};
use axum::body::Bytes;
use axum::extract::State;
use axum::{Extension, Json};
use component_manager::components::{InventoryRequest, own_inventory};
use component_manager::rollouts::{self, PieceRequest, Provision};
use model::stored::{
    Actor, EventRecord, Hello, HelloAnswer, JoinAnswer, JoinRequest, MemberHint, NodeInventory, Outcome,
    PackageVersion, Proposal, WitnessBriefing,
};
use model::{ContentHash, NodeId, NodeName, TypeName};
use node_runtime::Node;
use node_runtime::types::LibraryType;
use node_runtime::{enter, hello};
use resource_api::TypeDescription;
use resource_api::message::TypeStanding;
use std::sync::Arc;
use store::engine::{LogSummary, ProposeError};

fn no_engine(node: &Node) -> Problem {
    Problem::new(ProblemKind::Unavailable, node_runtime::status::why_not(node).0)
}

/// Passes a Raft message to the engine.
pub(super) async fn raft(
    State(node): State<Arc<Node>>,
    peer: Peer,
    message: Bytes,
) -> Result<Vec<u8>, crate::http::problem::Failed> {
    let engine = node.engine().ok_or_else(|| no_engine(&node))?;
    let response = engine.handle(peer.id, &message).await;
    Ok(response.map_err(|error| Problem::new(ProblemKind::BadRequest, error.to_string()))?)
}

/// Proposes a write that another node has forwarded.
pub(super) async fn propose(
    State(node): State<Arc<Node>>,
    peer: Peer,
    Body(proposal): Body<Proposal>,
) -> Answer<Outcome> {
    own_actor(&peer.name, &proposal.actor)?;
    let engine = node.engine().ok_or_else(|| no_engine(&node))?;
    match node.propose_here(&engine, proposal).await {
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
fn own_actor(peer: &NodeName, actor: &Actor) -> Result<(), Problem> {
    match actor {
        Actor::Node(name) | Actor::Local { node: name, .. } if name != peer => {
            Err(Problem::new(ProblemKind::Forbidden, format!("node {peer} may not act on behalf of node {name}")))
        }
        _ => Ok(()),
    }
}

/// Handles the hello request with which a daemon announces its incarnation.
pub(super) async fn hello(
    State(node): State<Arc<Node>>,
    AnyLife(peer): AnyLife,
    Body(hello): Body<Hello>,
) -> Answer<HelloAnswer> {
    if hello.node != peer.id {
        let text = format!("node {} sent a hello request on behalf of node number {}", peer.name, hello.node);
        return Err(Problem::new(ProblemKind::Forbidden, text).into());
    }
    Ok(Json(hello::answer(&node, peer.from.ip(), &peer.name, &hello)))
}

/// Returns the members that this node knows.
pub(super) async fn members(State(node): State<Arc<Node>>, _: AnyLife) -> Answer<Vec<MemberHint>> {
    Ok(Json(node.book.members()))
}

/// Returns the subset of the cluster state that a witness may read.
pub(super) async fn witness(State(node): State<Arc<Node>>, _: AnyLife) -> Answer<WitnessBriefing> {
    let (state, members) = (node.state(), node.book.members());
    Ok(Json(WitnessBriefing { revision: state.revision, profile: state.spec.profile, members }))
}

/// Summarizes the end of this node's Raft log, for a node that is about to force a quorum.
pub(super) async fn log_summary(
    State(node): State<Arc<Node>>,
    _: Peer,
    Body(lost): Body<Vec<NodeId>>,
) -> Answer<LogSummary> {
    Ok(Json(node_runtime::force::survivors::log_summary(&node, &lost)?))
}

/// Returns the free space for this node's data directory, in bytes.
pub(super) async fn free_space(State(node): State<Arc<Node>>, _: Peer) -> Answer<Option<u64>> {
    Ok(Json(node_data::disk_space::free_bytes(node.dir.path())))
}

/// Queries this node's event log.
pub(super) async fn events(
    State(node): State<Arc<Node>>,
    _: AnyLife,
    Body(query): Body<EventQuery>,
) -> Answer<Vec<EventRecord>> {
    Ok(Json(own_events(&node, query)?))
}

/// Returns the planner input of this node: the current one, or that of a recorded plan.
pub(super) async fn plan_inputs(
    State(node): State<Arc<Node>>,
    _: AnyLife,
    Body(query): Body<PlanInputsQuery>,
) -> Answer<PlanInputs> {
    Ok(Json(match query.at {
        Some(seq) => super::plan::recorded(&node, seq)?,
        None => super::plan::own_inputs(&node),
    }))
}

/// Lists the plans that this node has recorded.
pub(super) async fn plans(
    State(node): State<Arc<Node>>,
    _: AnyLife,
    Body(query): Body<PlansQuery>,
) -> Answer<Vec<PlanMade>> {
    Ok(Json(super::plan::made(&node, &query)?))
}

/// Lists the resource types that this node's resource monitors provide.
pub(super) async fn types(State(node): State<Arc<Node>>, _: Peer) -> Answer<Vec<TypeStanding>> {
    let unavailable = |why: String| Problem::new(ProblemKind::Unavailable, why);
    Ok(Json(node.monitors.types().await.map_err(unavailable)?))
}

/// Returns this node's component inventory, after a rescan if requested.
pub(super) async fn components(
    Extension(components): Extension<component_manager::Node>,
    _: Peer,
    Body(request): Body<InventoryRequest>,
) -> Answer<NodeInventory> {
    Ok(Json(own_inventory(&components, request).await))
}

/// Returns a chunk of a validated file that this node has retained.
pub(super) async fn content(
    Extension(components): Extension<component_manager::Node>,
    _: Peer,
    Body(request): Body<PieceRequest>,
) -> Result<Vec<u8>, crate::http::problem::Failed> {
    let read = scheduling::run_ordinary(move || rollouts::read_piece(&components, &request)).await;
    let piece = read.unwrap_or_else(|error| Err(error.to_string()));
    Ok(piece.map_err(|why| Problem::new(ProblemKind::NotFound, why))?)
}

/// Returns the hash of a package file that this node has retained.
pub(super) async fn package(
    Extension(components): Extension<component_manager::Node>,
    _: Peer,
    Body(request): Body<PackageVersion>,
) -> Answer<ContentHash> {
    let found = scheduling::run_ordinary(move || rollouts::kept_package(&components, &request)).await;
    let found = found.unwrap_or_else(|error| Err(error.to_string()));
    Ok(Json(found.map_err(|why| Problem::new(ProblemKind::NotFound, why))?))
}

/// Prefetches the contents of a bundle, before the rollout reaches this node.
pub(super) async fn provide(
    Extension(components): Extension<component_manager::Node>,
    _: Peer,
    Body(request): Body<Provision>,
) -> Answer<()> {
    let unavailable = |why: String| Problem::new(ProblemKind::Unavailable, why);
    Ok(Json(rollouts::provide(&components, &request).await.map_err(unavailable)?))
}

/// Returns this node's current activity in a rollout.
pub(super) async fn rollout(
    Extension(components): Extension<component_manager::Node>,
    _: Peer,
) -> Answer<Option<String>> {
    Ok(Json(components.rollout_activity()))
}

/// Returns the description of a resource type.
pub(super) async fn describe_type(
    State(node): State<Arc<Node>>,
    _: Peer,
    Body(kind): Body<TypeName>,
) -> Answer<TypeDescription> {
    let not_found = |why: String| Problem::new(ProblemKind::NotFound, why);
    Ok(Json(node.monitors.describe(&kind).await.map_err(not_found)?))
}

/// Returns the description of a type in a plug-in library, which another node needs before the type is registered.
pub(super) async fn describe_library_type(
    State(node): State<Arc<Node>>,
    _: Peer,
    Body(LibraryType { kind, library }): Body<LibraryType>,
) -> Answer<TypeDescription> {
    let not_found = |why: String| Problem::new(ProblemKind::NotFound, why);
    Ok(Json(node.monitors.describe_in(&kind, &library).await.map_err(not_found)?))
}

/// Handles a join request. This is the only peer route that does not require a member certificate.
pub(super) async fn join_request(
    State(node): State<Arc<Node>>,
    Extension(connection): Extension<Connection>,
    Body(request): Body<JoinRequest>,
) -> Answer<JoinAnswer> {
    let Connection::Tls { from, .. } = connection else {
        return Err(Problem::new(ProblemKind::BadRequest, "join requests must be sent over TLS").into());
    };
    Ok(Json(enter::admit(&node, from, request).await?))
}
