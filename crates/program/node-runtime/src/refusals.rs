//! Determines whether the nodes that send no valid heartbeats are down, or are running and refuse this node.
//!
//! A node that refuses may have quorum and run the groups, so this node must never continue without it.

use crate::hello;
use crate::member::LocalMember;
use crate::member::obstacle::MembershipObstacle;
use crate::member::phase::refusal_advice;
use crate::member::sightings::unreachable_nodes;
use api::{Problem, ProblemKind};
use futures::future::join_all;
use model::NodeId;
use node_data::clock;
use peer_network::links::refusal::Refusal;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The interval between queries while this node has no quorum.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The interval with quorum, because a node may stay down for months.
const QUORATE_INTERVAL: Duration = Duration::from_secs(10);

/// The timeout for the connection and the response.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// Queries all addresses of these nodes concurrently.
async fn query_nodes(node: &LocalMember, targets: &[NodeId]) -> BTreeMap<NodeId, Refusal> {
    let Some(id) = node.id() else { return BTreeMap::new() };
    let hello = &hello::own_hello(node, id);
    let members: Vec<_> = targets.iter().filter_map(|id| node.members.member(*id)).collect();
    let mut queries = Vec::new();
    for member in &members {
        for at in &member.endpoints {
            let query = node.links.find_refusal(member, *at, &node.members, hello, QUERY_TIMEOUT);
            queries.push(async move { Some((member.id, query.await?)) });
        }
    }
    join_all(queries).await.into_iter().flatten().collect()
}

/// Keeps [`LocalMember::current_refusals`] up to date. Sends nothing while all nodes are up. Never returns.
pub(crate) async fn watch_refusals(node: Arc<LocalMember>) {
    let (mut queried_at, mut reported) = (None, BTreeSet::new());
    loop {
        let (membership, targets) = (node.membership(), unreachable_nodes(&node));
        let is_evicted = matches!(*node.obstacle.borrow(), MembershipObstacle::Evicted { .. });
        let now = clock::moment();
        if targets.is_empty() || is_evicted {
            node.refusals.record_query(now, &BTreeMap::new());
            queried_at = None;
        } else if !node.quorum().has || queried_at.is_none_or(|at| now.since(at) >= QUORATE_INTERVAL) {
            queried_at = Some(now);
            let found = query_nodes(&node, &targets).await;
            if let Some((_, asked_as)) = membership.filter(|_| membership == node.membership()) {
                node.refusals.record_query(clock::moment(), &found);
                stop_if_outdated(&node, asked_as, &found);
            }
        }
        let lasting = node.lasting_refusals();
        for (id, refusal) in lasting.iter().filter(|(id, _)| !reported.contains(*id)) {
            if let Some(member) = node.members.member(*id) {
                node.log.raise(events::PeerRefuses { node: member.name, reason: refusal.to_string() });
            }
        }
        reported = lasting.into_keys().collect();
        clock::next_tick(POLL_INTERVAL).await;
    }
}

/// Stops a copy from before a rotation of the keys, like any other outdated copy: it may consider itself the only
/// voter. The other members cannot tell it so, because they no longer know its certificate.
fn stop_if_outdated(node: &LocalMember, asked_as: NodeId, found: &BTreeMap<NodeId, Refusal>) {
    let by = found.iter().find(|(_, refusal)| **refusal == Refusal::RotatedKeys);
    // If any member shares this node's heartbeat key, it is the refusing node that lags behind.
    let is_alone = || !node.other_members().iter().any(|other| node.is_up(other.id));
    if let Some(by) = by.and_then(|(id, _)| node.members.member(*id)).filter(|_| is_alone()) {
        hello::record_outdated_directory(node, asked_as, &by.name, "newer keys");
    }
}

/// Fails if this node has no quorum, and is rejected by the cluster or refused by a node that appears to be down.
/// `outcome` states what was not done.
pub(crate) async fn require_no_refusal(node: &LocalMember, outcome: &str) -> Result<(), Problem> {
    if node.quorum().has {
        return Ok(());
    }
    let conflict = |text: String| Problem::new(ProblemKind::Conflict, format!("{outcome}: {text}"));
    if node.obstacle.borrow().is_rejection() {
        let (text, next) = node.unavailable_reason();
        return Err(Problem { next, ..conflict(text) });
    }
    let Some((by, refusal)) = query_nodes(node, &unreachable_nodes(node)).await.pop_first() else {
        return Ok(());
    };
    let text = format!(
        "{}. That machine is running, so groups could run on two nodes (split brain)",
        node.describe_refusal(by, refusal)
    );
    Err(conflict(text).next(refusal_advice(node, by, refusal)))
}
