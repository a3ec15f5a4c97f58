//! Requests of other nodes.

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

/// A message of the engine.
pub(super) async fn raft(
    State(node): State<Arc<Node>>,
    peer: Peer,
    message: Bytes,
) -> Result<Vec<u8>, crate::http::problem::Failed> {
    let engine = node.engine().ok_or_else(|| no_engine(&node))?;
    let answer = engine.handle(peer.id, &message).await;
    Ok(answer.map_err(|error| Problem::new(ProblemKind::BadRequest, error.to_string()))?)
}

/// A write that another node has taken.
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

/// A node speaks for itself, for its own local users, and for those whose credential it has checked.
fn own_actor(peer: &NodeName, actor: &Actor) -> Result<(), Problem> {
    match actor {
        Actor::Node(name) | Actor::Local { node: name, .. } if name != peer => {
            Err(Problem::new(ProblemKind::Forbidden, format!("node {peer} does not speak for node {name}")))
        }
        _ => Ok(()),
    }
}

/// A daemon that has started.
pub(super) async fn hello(
    State(node): State<Arc<Node>>,
    AnyLife(peer): AnyLife,
    Body(hello): Body<Hello>,
) -> Answer<HelloAnswer> {
    if hello.node != peer.id {
        let text = format!("node {} says hello as node number {}", peer.name, hello.node);
        return Err(Problem::new(ProblemKind::Forbidden, text).into());
    }
    Ok(Json(hello::answer(&node, peer.from.ip(), &peer.name, &hello)))
}

/// The members as this node knows them.
pub(super) async fn members(State(node): State<Arc<Node>>, _: AnyLife) -> Answer<Vec<MemberHint>> {
    Ok(Json(node.book.members()))
}

/// What a witness may know.
pub(super) async fn witness(State(node): State<Arc<Node>>, _: AnyLife) -> Answer<WitnessBriefing> {
    let (state, members) = (node.state(), node.book.members());
    Ok(Json(WitnessBriefing { revision: state.revision, profile: state.spec.profile, members }))
}

/// The end of this node's log, for a node that is about to force a quorum.
pub(super) async fn log_summary(
    State(node): State<Arc<Node>>,
    _: Peer,
    Body(lost): Body<Vec<NodeId>>,
) -> Answer<LogSummary> {
    Ok(Json(node_runtime::force::survivors::log_summary(&node, &lost)?))
}

/// The free space for this node's data directory, in bytes.
pub(super) async fn free_space(State(node): State<Arc<Node>>, _: Peer) -> Answer<Option<u64>> {
    Ok(Json(node_data::disk_space::free_bytes(node.dir.path())))
}

/// This node's own events.
pub(super) async fn events(
    State(node): State<Arc<Node>>,
    _: AnyLife,
    Body(query): Body<EventQuery>,
) -> Answer<Vec<EventRecord>> {
    Ok(Json(own_events(&node, query)?))
}

/// The planner's input, as this node has it now, or had it when it made a plan.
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

/// The plans that this node made.
pub(super) async fn plans(
    State(node): State<Arc<Node>>,
    _: AnyLife,
    Body(query): Body<PlansQuery>,
) -> Answer<Vec<PlanMade>> {
    Ok(Json(super::plan::made(&node, &query)?))
}

/// The types that this node's monitors have.
pub(super) async fn types(State(node): State<Arc<Node>>, _: Peer) -> Answer<Vec<TypeStanding>> {
    let unavailable = |why: String| Problem::new(ProblemKind::Unavailable, why);
    Ok(Json(node.monitors.types().await.map_err(unavailable)?))
}

/// The components of this node; read anew, if so wanted.
pub(super) async fn components(
    Extension(components): Extension<component_manager::Node>,
    _: Peer,
    Body(request): Body<InventoryRequest>,
) -> Answer<NodeInventory> {
    Ok(Json(own_inventory(&components, request).await))
}

/// A piece of a file that was validated, out of what is kept here.
pub(super) async fn content(
    Extension(components): Extension<component_manager::Node>,
    _: Peer,
    Body(wanted): Body<PieceRequest>,
) -> Result<Vec<u8>, crate::http::problem::Failed> {
    let read = scheduling::run_ordinary(move || rollouts::read_piece(&components, &wanted)).await;
    let piece = read.unwrap_or_else(|error| Err(error.to_string()));
    Ok(piece.map_err(|why| Problem::new(ProblemKind::NotFound, why))?)
}

/// The hash of a package's file that is kept here.
pub(super) async fn package(
    Extension(components): Extension<component_manager::Node>,
    _: Peer,
    Body(wanted): Body<PackageVersion>,
) -> Answer<ContentHash> {
    let found = scheduling::run_ordinary(move || rollouts::kept_package(&components, &wanted)).await;
    let found = found.unwrap_or_else(|error| Err(error.to_string()));
    Ok(Json(found.map_err(|why| Problem::new(ProblemKind::NotFound, why))?))
}

/// Fetches what a bundle brings, before this node's turn comes.
pub(super) async fn provide(
    Extension(components): Extension<component_manager::Node>,
    _: Peer,
    Body(wanted): Body<Provision>,
) -> Answer<()> {
    let unavailable = |why: String| Problem::new(ProblemKind::Unavailable, why);
    Ok(Json(rollouts::provide(&components, &wanted).await.map_err(unavailable)?))
}

/// The present activity of this node in a rollout.
pub(super) async fn rollout(
    Extension(components): Extension<component_manager::Node>,
    _: Peer,
) -> Answer<Option<String>> {
    Ok(Json(components.rollout_activity()))
}

/// The description of a type.
pub(super) async fn describe_type(
    State(node): State<Arc<Node>>,
    _: Peer,
    Body(kind): Body<TypeName>,
) -> Answer<TypeDescription> {
    let nothing = |why: String| Problem::new(ProblemKind::NotFound, why);
    Ok(Json(node.monitors.describe(&kind).await.map_err(nothing)?))
}

/// The description of a type in a library, which another node needs before the type is registered.
pub(super) async fn describe_library_type(
    State(node): State<Arc<Node>>,
    _: Peer,
    Body(LibraryType { kind, library }): Body<LibraryType>,
) -> Answer<TypeDescription> {
    let nothing = |why: String| Problem::new(ProblemKind::NotFound, why);
    Ok(Json(node.monitors.describe_in(&kind, &library).await.map_err(nothing)?))
}

/// A node that wants to join; the only path for those whom nobody knows.
pub(super) async fn join_request(
    State(node): State<Arc<Node>>,
    Extension(connection): Extension<Connection>,
    Body(request): Body<JoinRequest>,
) -> Answer<JoinAnswer> {
    let Connection::Tls { from, .. } = connection else {
        return Err(Problem::new(ProblemKind::BadRequest, "a join request comes over the network").into());
    };
    Ok(Json(enter::admit(&node, from, request).await?))
}
