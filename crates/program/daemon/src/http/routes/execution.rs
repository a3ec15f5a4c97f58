//! Requests between nodes while plans are carried out.

use crate::http::body::Body;
use crate::http::caller::Peer;
use crate::http::problem::Answer;
use api::{Problem, ProblemKind};
use axum::Json;
use axum::extract::State;
use execution::forecast::VoterFindings;
use execution::forecast::alarms::ProtectionHistory;
use execution::leader::reachability::BrokenLinks;
use execution::member::ORDER_REVISION_TIMEOUT;
use execution::{Order, Report, Sequel};
use model::stored::{LeaseGrant, LeaseRequest};
use model::{Incarnation, Revision};
use node_runtime::Node;
use node_runtime::forecast::probe;
use node_runtime::running::notes::{self, OwnNotes};
use node_runtime::running::notify::{self, Happens};
use node_runtime::status::groups::ClusterGroups;
use resource_api::Note;
use std::sync::Arc;

/// A node asks for its lease.
pub(super) async fn lease(
    State(node): State<Arc<Node>>,
    peer: Peer,
    Body(request): Body<LeaseRequest>,
) -> Answer<Option<LeaseGrant>> {
    own_word(&peer, request.node)?;
    Ok(Json(node_runtime::leases::answer_request(&node, request).await))
}

/// A node says what runs on it.
pub(super) async fn report(
    State(node): State<Arc<Node>>,
    peer: Peer,
    Body(report): Body<Report>,
) -> Answer<Sequel> {
    own_word(&peer, report.node)?;
    Ok(Json(node.leading.receive_report(report)))
}

/// The leader's probe. It passes the same checks as an order.
pub(super) async fn links(State(node): State<Arc<Node>>, peer: Peer) -> Answer<BrokenLinks> {
    leader_only(&node, &peer)?;
    Ok(Json(node_runtime::leading::reachability::broken_links(&node)))
}

/// The groups as this node knows them.
pub(super) async fn groups(State(node): State<Arc<Node>>, _: Peer) -> Json<ClusterGroups> {
    Json(node_runtime::status::groups::groups_here(&node).await)
}

/// The leader asks what this node would lack in a failover.
pub(super) async fn failover_probe(
    State(node): State<Arc<Node>>,
    peer: Peer,
    Body(history): Body<ProtectionHistory>,
) -> Answer<VoterFindings> {
    leader_only(&node, &peer)?;
    Ok(Json(probe::respond(&node, history)))
}

/// The leader wants something done here. Which leader it is does not matter: what is ordered names the
/// ownership that it is about.
pub(super) async fn order(
    State(node): State<Arc<Node>>,
    peer: Peer,
    Body(order): Body<Order>,
) -> Answer<(Incarnation, u64)> {
    leader_only(&node, &peer)?;
    follow_database(&node, order.revision).await;
    node_runtime::running::order(&node, &order)
        .map(Json)
        .map_err(|why| Problem::new(ProblemKind::Conflict, why).into())
}

/// As [`order`], several.
pub(super) async fn orders(
    State(node): State<Arc<Node>>,
    peer: Peer,
    Body(orders): Body<Vec<Order>>,
) -> Answer<Vec<Result<(Incarnation, u64), String>>> {
    leader_only(&node, &peer)?;
    if let Some(latest) = orders.iter().map(|order| order.revision).max() {
        follow_database(&node, latest).await;
    }
    let orders: Vec<&Order> = orders.iter().collect();
    Ok(Json(node_runtime::running::orders(&node, &orders).await))
}

fn leader_only(node: &Node, peer: &Peer) -> Result<(), Problem> {
    let leader = node.leader();
    if leader.is_none_or(|leader| leader == peer.id) {
        return Ok(());
    }
    let text = format!("{} does not lead as far as this node knows", peer.name);
    Err(Problem::new(ProblemKind::Unavailable, text))
}

/// Waits until what runs here follows the database as of then.
async fn follow_database(node: &Arc<Node>, revision: Revision) {
    let Some(engine) = node.engine() else { return };
    let mut changes = engine.changes();
    let arrived = async {
        while engine.state().revision < revision {
            if changes.next().await.is_none() {
                return;
            }
        }
    };
    // The runner refuses an order for which the state has not arrived.
    let _ = tokio::time::timeout(ORDER_REVISION_TIMEOUT, arrived).await;
    if let Some(id) = node.id().filter(|_| !node.running.has_applied(revision)) {
        node_runtime::running::applied(node, id, &engine.state());
    }
}

/// An agent on another node noted something.
pub(super) async fn note(State(node): State<Arc<Node>>, _: Peer, Body(note): Body<Note>) -> Json<()> {
    notes::take(&node, &note);
    Json(())
}

/// Another node tells what agents noted about it, and hears the same of this one.
pub(super) async fn notes(
    State(node): State<Arc<Node>>,
    peer: Peer,
    Body(told): Body<OwnNotes>,
) -> Answer<OwnNotes> {
    if told.node != peer.name {
        let text = format!("node {} does not speak for node {}", peer.name, told.node);
        return Err(Problem::new(ProblemKind::Forbidden, text).into());
    }
    notes::take_own(&node, peer.id, &told);
    Ok(Json(notes::own(&node)))
}

/// Something happens to a copy on another node.
pub(super) async fn happens(State(node): State<Arc<Node>>, _: Peer, Body(what): Body<Happens>) -> Json<()> {
    // Agents look up what they are notified of.
    follow_database(&node, what.revision).await;
    notify::notify_here(&node, what, notify::PATIENCE).await;
    Json(())
}

/// A node speaks for itself.
fn own_word(peer: &Peer, node: model::NodeId) -> Result<(), Problem> {
    if peer.id == node {
        return Ok(());
    }
    let text = format!("node {} does not speak for node number {node}", peer.name);
    Err(Problem::new(ProblemKind::Forbidden, text))
}
