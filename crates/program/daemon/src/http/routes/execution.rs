//! Peer requests for the execution of plans.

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

/// Handles a node's lease request.
pub(super) async fn lease(
    State(node): State<Arc<Node>>,
    peer: Peer,
    Body(request): Body<LeaseRequest>,
) -> Answer<Option<LeaseGrant>> {
    own_word(&peer, request.node)?;
    Ok(Json(node_runtime::leases::answer_request(&node, request).await))
}

/// Receives a node's report of its running groups.
pub(super) async fn report(
    State(node): State<Arc<Node>>,
    peer: Peer,
    Body(report): Body<Report>,
) -> Answer<Sequel> {
    own_word(&peer, report.node)?;
    Ok(Json(node.leading.receive_report(report)))
}

/// Handles the leader's link probe. The probe passes the same checks as an order.
pub(super) async fn links(State(node): State<Arc<Node>>, peer: Peer) -> Answer<BrokenLinks> {
    leader_only(&node, &peer)?;
    Ok(Json(node_runtime::leading::reachability::broken_links(&node)))
}

/// Returns this node's view of the groups.
pub(super) async fn groups(State(node): State<Arc<Node>>, _: Peer) -> Json<ClusterGroups> {
    Json(node_runtime::status::groups::groups_here(&node).await)
}

/// Reports to the leader what this node would lack in a failover.
pub(super) async fn failover_probe(
    State(node): State<Arc<Node>>,
    peer: Peer,
    Body(history): Body<ProtectionHistory>,
) -> Answer<VoterFindings> {
    leader_only(&node, &peer)?;
    Ok(Json(probe::respond(&node, history)))
}

/// Executes an order from the leader. It does not matter which leader sent it, because the order names the ownership
/// that it applies to.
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

/// Executes a batch of orders, as [`handle_order`] does for one.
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
    let text = format!("{} is not the leader according to this node", peer.name);
    Err(Problem::new(ProblemKind::Unavailable, text))
}

/// Waits, with a timeout, until the local runner has applied the cluster database up to `revision`.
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
    // The timeout can be ignored: the runner rejects an order whose revision has not been applied.
    let _ = tokio::time::timeout(ORDER_REVISION_TIMEOUT, arrived).await;
    if let Some(id) = node.id().filter(|_| !node.running.has_applied(revision)) {
        node_runtime::running::applied(node, id, &engine.state());
    }
}

/// Receives a note from an agent on another node.
pub(super) async fn note(State(node): State<Arc<Node>>, _: Peer, Body(note): Body<Note>) -> Json<()> {
    notes::take(&node, &note);
    Json(())
}

/// Receives the agent notes about another node, and returns the notes about this node.
pub(super) async fn notes(
    State(node): State<Arc<Node>>,
    peer: Peer,
    Body(received): Body<OwnNotes>,
) -> Answer<OwnNotes> {
    if received.node != peer.name {
        let text = format!("node {} may not act on behalf of node {}", peer.name, received.node);
        return Err(Problem::new(ProblemKind::Forbidden, text).into());
    }
    notes::take_own(&node, peer.id, &received);
    Ok(Json(notes::own(&node)))
}

/// Receives a notification about a clone instance on another node.
pub(super) async fn happens(State(node): State<Arc<Node>>, _: Peer, Body(notification): Body<Happens>) -> Json<()> {
    // Agents query the cluster state when they are notified, so the state must be current.
    follow_database(&node, notification.revision).await;
    notify::notify_here(&node, notification, notify::PATIENCE).await;
    Json(())
}

/// Rejects a request that a peer makes on behalf of another node.
fn own_word(peer: &Peer, node: model::NodeId) -> Result<(), Problem> {
    if peer.id == node {
        return Ok(());
    }
    let text = format!("node {} may not act on behalf of node number {node}", peer.name);
    Err(Problem::new(ProblemKind::Forbidden, text))
}
