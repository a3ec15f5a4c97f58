//! Keeps a daemon that is shutting down in the cluster while other nodes need its vote.
//!
//! `execution::shutdown` makes the decision. Only the leader receives reports, so the nodes query each other directly.

use super::{is_stopping, is_system_stopping};
use crate::member::LocalMember;
use crate::peer_endpoints;
use crate::running::LocalResources;
use execution::shutdown::{
    EXIT_POLL_INTERVAL, ExitDecision, ExitDelay, ShutdownPhase, ShutdownStatus, decide_exit,
};
use model::NodeId;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;

const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// This node's response to a peer that is shutting down.
pub fn own_status(running: &LocalResources) -> ShutdownStatus {
    let phase = match () {
        () if running.shutdown.is_evacuated.load(Ordering::Relaxed) => ShutdownPhase::Evacuated,
        () if running.shutdown.is_leaving.load(Ordering::Relaxed) => ShutdownPhase::Evacuating,
        () => ShutdownPhase::Running,
    };
    ShutdownStatus { phase, is_stopping: is_stopping(running) }
}

/// The status of the other members that are up, except a witness process; `None` if a node does not respond.
async fn query_members(node: &LocalMember) -> BTreeMap<NodeId, Option<ShutdownStatus>> {
    let Ok(state) = node.state() else { return BTreeMap::new() };
    let others = state.nodes.iter().filter(|(id, _)| Some(**id) != node.id() && node.is_up(**id));
    let queries = others.map(|(id, record)| async move {
        if record.protocol.max < 3 {
            return (*id, Some(ShutdownStatus::default()));
        }
        (*id, node.call(*id, peer_endpoints::SHUTDOWN, &(), QUERY_TIMEOUT).await.ok())
    });
    let responses = futures::future::join_all(queries).await;
    let tiebreaker = state.vote_place().filter(|(id, _)| node.is_up(*id));
    responses.into_iter().chain(tiebreaker.map(|(id, _)| (id, Some(ShutdownStatus::default())))).collect()
}

/// Whether a resource is being stopped on another node.
pub(super) async fn is_any_stopping(node: &LocalMember) -> bool {
    query_members(node).await.into_values().flatten().any(|status| status.is_stopping)
}

async fn current_decision(node: &LocalMember) -> ExitDecision {
    let statuses = query_members(node).await;
    let phases = statuses.into_iter().map(|(id, status)| (id, status.map(|status| status.phase))).collect();
    match node.raft_status().filter(|_| node.quorum().is_reachable()).zip(node.state().ok()) {
        Some((raft, state)) => decide_exit(&state, raft.node, &raft.voters, &phases),
        None => ExitDecision::Exit,
    }
}

/// Waits while another node needs this node's vote to stop its groups. That node's own timeouts bound the wait.
///
/// Returns a node that still needs the vote to run its groups.
pub async fn wait_for_evacuations(running: &LocalResources) -> Option<NodeId> {
    let mut announced = None;
    loop {
        running.shutdown.is_alive.notify_one();
        match current_decision(&running.node).await {
            ExitDecision::Exit => return None,
            ExitDecision::WaitForShutdown(owner) => return Some(owner),
            ExitDecision::WaitForEvacuation(other) if announced.replace(other) != Some(other) => {
                tracing::info!(
                    "keeping quorum until {} has stopped its groups",
                    running.node.members.name(other)
                );
            }
            ExitDecision::WaitForEvacuation(_) => {}
        }
        sleep(EXIT_POLL_INTERVAL).await;
    }
}

/// As [`wait_for_evacuations`], and also waits briefly for nodes whose shutdown may be about to begin.
pub async fn wait_until_vote_is_unneeded(running: &LocalResources) {
    let Some(mut owner) = wait_for_evacuations(running).await else { return };
    let mut delay = ExitDelay::new(is_system_stopping(running).await);
    while let Some(pause) = delay.next_pause() {
        sleep(pause).await;
        let Some(next) = wait_for_evacuations(running).await else { return };
        owner = next;
    }
    let name = running.node.members.name(owner);
    tracing::warn!("exiting although {name} may lose quorum, which stops its groups");
}
