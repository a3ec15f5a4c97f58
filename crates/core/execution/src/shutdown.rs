//! Decides the steps of a daemon's graceful shutdown.
//!
//! 1. The daemon moves or stops its groups ([`evacuation`]).
//! 2. It waits for the evacuations that need its vote ([`decide_exit`]).
//! 3. It transfers the leadership and, in a two-node cluster, gives up its vote ([`VoteRelease`]).
//! 4. It repeats step 2, and also waits briefly for nodes whose shutdown may be about to begin ([`ExitDelay`]).
//!
//! A node stops its groups gracefully only while it has a lease, and a lease needs quorum. When several daemons shut
//! down together, those that finish first must therefore keep voting until the others have finished too.

pub mod evacuation;

use model::stored::ClusterState;
use model::{Moment, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long the leader may take to change the voters.
const VOTER_CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a daemon whose exit ends the quorum waits for the owners of groups to begin their own shutdown.
const SHUTDOWN_SKEW: Duration = Duration::from_secs(3);

/// Replaces [`SHUTDOWN_SKEW`] while the machine shuts down. UPS software shuts machines down in stages.
const SYSTEM_SHUTDOWN_SKEW: Duration = Duration::from_secs(30);

/// The interval between calls of [`decide_exit`].
pub const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A node's view of the rest of the cluster.
#[derive(Debug, Clone, Copy, Default)]
pub struct Connectivity {
    /// It is, or is in contact with, a leader that has a majority.
    pub has_quorum: bool,
    /// Enough voters are up to elect a leader.
    pub is_quorum_reachable: bool,
    /// Another node is up. Witnesses do not count.
    pub is_other_node_up: bool,
}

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

/// Limits the time for which a daemon follows [`ExitDecision::WaitForShutdown`]. Only its own pauses count, so that the wait
/// for an evacuation does not use up the time.
#[derive(Debug)]
pub struct ExitDelay {
    remaining: Duration,
}

impl ExitDelay {
    pub fn new(is_system_stopping: bool) -> Self {
        Self { remaining: if is_system_stopping { SYSTEM_SHUTDOWN_SKEW } else { SHUTDOWN_SKEW } }
    }

    /// The pause before the next decision, or `None` if the daemon exits although the owner may lose quorum.
    pub fn next_pause(&mut self) -> Option<Duration> {
        self.remaining = self.remaining.checked_sub(EXIT_POLL_INTERVAL)?;
        Some(EXIT_POLL_INTERVAL)
    }
}

/// In a two-node cluster, the wait until the removal of this node's vote is committed. The other node then has quorum on
/// its own, even without a tiebreaker. After a timeout, the shutdown continues anyway.
#[derive(Debug, Clone, Copy)]
pub struct VoteRelease {
    me: NodeId,
    deadline: Moment,
}

impl VoteRelease {
    /// The interval between calls of [`Self::must_wait`].
    pub const POLL_INTERVAL: Duration = Duration::from_millis(20);

    pub fn new(now: Moment, me: NodeId) -> Self {
        Self { me, deadline: now.plus(VOTER_CHANGE_TIMEOUT) }
    }

    /// `is_changing` means that a change of the voters is incomplete.
    pub fn must_wait(
        &self,
        now: Moment,
        state: &ClusterState,
        voters: &BTreeSet<NodeId>,
        is_changing: bool,
        connectivity: Connectivity,
    ) -> bool {
        let is_two_node = state.nodes.len() == 2 && state.supports_protocol(2);
        let shares_vote = is_changing || (voters.len() > 1 && voters.contains(&self.me));
        // No known leader is required: after a transfer, this node learns of its successor shortly.
        let can_change = connectivity.is_quorum_reachable && connectivity.is_other_node_up;
        is_two_node && shares_vote && can_change && now <= self.deadline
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

    #[test]
    fn exit_is_delayed_longer_while_the_machine_shuts_down() {
        for (is_system_stopping, total) in [(false, SHUTDOWN_SKEW), (true, SYSTEM_SHUTDOWN_SKEW)] {
            let mut delay = ExitDelay::new(is_system_stopping);
            assert_eq!(std::iter::from_fn(|| delay.next_pause()).sum::<Duration>(), total);
        }
    }

    #[test]
    fn one_of_two_nodes_waits_until_its_vote_is_removed() {
        let record = serde_json::json!({"name": "n", "endpoints": [], "certificate": "", "software": "",
            "protocol": {"min": 2, "max": 2}, "joined": model::Timestamp::default(), "confirmed": true});
        let must_wait = |ms, nodes, voters: &[u64], is_changing, is_other_node_up| {
            let mut state = ClusterState::default();
            for id in 1..=nodes {
                state.nodes.insert(NodeId(id), serde_json::from_value(record.clone()).unwrap());
            }
            let connectivity =
                Connectivity { has_quorum: false, is_quorum_reachable: true, is_other_node_up };
            let voters = voters.iter().copied().map(NodeId).collect();
            let release = VoteRelease::new(Moment::from_ms(0), NodeId(1));
            release.must_wait(Moment::from_ms(ms), &state, &voters, is_changing, connectivity)
        };
        assert!(must_wait(10_000, 2, &[1, 2, 9], false, true));
        assert!(must_wait(0, 2, &[2], true, true), "the removal is not committed");
        assert!(!must_wait(0, 2, &[2], false, true));
        assert!(!must_wait(0, 2, &[1], false, true), "the only vote cannot be removed");
        assert!(!must_wait(0, 2, &[1, 2, 9], false, false), "the other node is down");
        assert!(!must_wait(0, 3, &[1, 2, 3], false, true));
        assert!(!must_wait(10_001, 2, &[1, 2, 9], false, true));
    }
}
