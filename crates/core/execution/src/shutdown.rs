//! Decides when a daemon that has moved or stopped its own groups may exit.
//!
//! A node stops its groups gracefully only while it has a lease, and a lease needs quorum. When several daemons shut
//! down together, those that finish first must therefore keep voting until the others have finished too.

use model::NodeId;
use model::stored::ClusterState;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The progress of a daemon's graceful shutdown.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ShutdownPhase {
    /// No shutdown has begun.
    #[default]
    Running,
    /// The daemon is moving or stopping its groups, and needs quorum for that.
    Evacuating,
    /// The daemon no longer needs quorum. This phase does not wait for other nodes to reach it, so waits form no cycle.
    Evacuated,
}

/// The response of a node to a peer that is shutting down.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShutdownStatus {
    /// The phase of the node's own shutdown.
    pub phase: ShutdownPhase,
    /// A resource on the node is being stopped or demoted.
    pub is_stopping: bool,
}

/// Whether a daemon may exit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExitDecision {
    /// No group depends on this node's vote.
    Exit,
    /// This node needs the vote to stop its groups. Wait until it has finished.
    WaitForEvacuation(NodeId),
    /// This node needs the vote to run its groups, and is not known to shut down. Wait briefly, in case it begins to.
    WaitForShutdown(NodeId),
}

/// Decides whether node `me` may exit. `peers` has the other members that are up, with `None` for a node that did not
/// respond. A witness process must be omitted, because it exits without notice.
pub fn decide_exit(
    state: &ClusterState,
    me: NodeId,
    voters: &BTreeSet<NodeId>,
    peers: &BTreeMap<NodeId, Option<ShutdownPhase>>,
) -> ExitDecision {
    let staying = voters.iter().filter(|id| peers.get(id) == Some(&Some(ShutdownPhase::Running))).count();
    if !voters.contains(&me) || staying > voters.len() / 2 {
        return ExitDecision::Exit;
    }
    let evacuating = peers.iter().find(|(_, phase)| **phase == Some(ShutdownPhase::Evacuating));
    let mut unfinished = peers.iter().filter(|(_, phase)| **phase != Some(ShutdownPhase::Evacuated));
    match (evacuating, unfinished.find(|(id, _)| !state.held_instances(**id).is_empty())) {
        (Some((id, _)), _) => ExitDecision::WaitForEvacuation(*id),
        (None, Some((id, _))) => ExitDecision::WaitForShutdown(*id),
        (None, None) => ExitDecision::Exit,
    }
}

#[cfg(test)]
crate::golden::formats!("shutdown": ShutdownPhase, ShutdownStatus);

#[cfg(test)]
mod tests {
    use super::ExitDecision::{Exit, WaitForEvacuation, WaitForShutdown};
    use super::ShutdownPhase::{Evacuated, Evacuating, Running};
    use super::*;

    const OWNER: NodeId = NodeId(2);

    /// The decision of node 1. `phases` are those of nodes 2, 3 and so on; node 2 owns a group.
    fn decide(voters: &[u64], phases: &[Option<ShutdownPhase>]) -> ExitDecision {
        let copy =
            serde_json::json!({"generation": 1, "stage": "held", "since": model::Timestamp::default()});
        let state = serde_json::from_value(serde_json::json!({"groups": {"web": {"copies": {"2": copy}}}}));
        let peers = (2..).map(NodeId).zip(phases.iter().copied()).collect();
        decide_exit(&state.unwrap(), NodeId(1), &voters.iter().copied().map(NodeId).collect(), &peers)
    }

    #[test]
    fn daemon_exits_at_once_if_quorum_remains_without_it() {
        assert_eq!(decide(&[1, 2, 3], &[Some(Running), Some(Running)]), Exit);
        assert_eq!(decide(&[2], &[Some(Evacuating)]), Exit, "a learner has no vote");
        let phases = [Some(Evacuating), Some(Running), Some(Running), Some(Running)];
        assert_eq!(decide(&[1, 2, 3, 4, 5], &phases), Exit);
    }

    #[test]
    fn needed_voter_stays_until_all_peers_have_evacuated() {
        assert_eq!(decide(&[1, 2, 3], &[Some(Evacuating), Some(Running)]), WaitForEvacuation(OWNER));
        assert_eq!(decide(&[1, 2, 9], &[Some(Evacuating)]), WaitForEvacuation(OWNER), "9 is a witness");
        assert_eq!(decide(&[1], &[Some(Evacuating)]), WaitForEvacuation(OWNER));
        assert_eq!(decide(&[1, 2, 3], &[Some(Evacuated), Some(Evacuated)]), Exit);
    }

    #[test]
    fn needed_voter_gives_an_owner_time_to_begin_its_shutdown() {
        assert_eq!(decide(&[1, 2, 3], &[Some(Running), Some(Evacuated)]), WaitForShutdown(OWNER));
        assert_eq!(decide(&[1, 2, 3], &[None, Some(Running)]), WaitForShutdown(OWNER));
        assert_eq!(decide(&[1, 2, 3], &[Some(Evacuated), Some(Running)]), Exit, "node 3 runs nothing");
    }
}
