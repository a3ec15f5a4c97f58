//! The replication status of this node, for `steadfast status` and for the daemon's decisions.

use super::acknowledged::AckTracker;
use super::failure::DiskError;
use super::types::Types;
use model::NodeId;
use openraft::async_runtime::AsyncRuntime;
use openraft::{Instant as _, RaftMetrics};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The Raft role of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Accepts writes while it has a quorum.
    Leader,
    /// Requests votes.
    Candidate,
    /// Replicates the log and votes.
    Follower,
    /// Replicates the log without voting. Also the role of a node that does not belong to a cluster yet.
    Learner,
    /// The engine has stopped; see [`RaftStatus::stopped`].
    Stopped,
}

/// The reason why an engine has stopped.
#[derive(Debug, Clone, thiserror::Error)]
pub enum EngineStopReason {
    /// The engine was shut down.
    #[error("the engine was shut down")]
    Shutdown,
    /// The storage failed. Once the cause is fixed, drop the engine and start a new one on the same file.
    #[error("{0}")]
    Storage(DiskError),
    /// A leader has different entries at indexes that are committed on this node. The node must rejoin the cluster.
    #[error("the local log contains committed changes that the cluster has lost")]
    Diverged,
    /// An internal check failed.
    #[error("an internal check failed: {0}")]
    Internal(String),
}

/// The replication status of a node.
#[derive(Debug, Clone)]
pub struct RaftStatus {
    pub node: NodeId,
    /// The node's role. `Leader` alone never implies authority, because a partitioned leader keeps that role. Check
    /// [`RaftStatus::has_quorum_within`] as well.
    pub role: Role,
    /// The election term.
    pub term: u64,
    /// The current leader, if known.
    pub leader: Option<NodeId>,
    /// The age of the latest quorum. The leader measures it from the send time of the latest request that a majority
    /// has acknowledged, and reports it to the other nodes.
    pub quorum_age: Option<Duration>,
    /// On a follower or learner, the time since the last message from `leader`.
    pub leader_age: Option<Duration>,
    /// The index of the last entry in the log.
    pub last_log: Option<u64>,
    /// The index of the last applied entry.
    pub applied: Option<u64>,
    /// The voters. During joint consensus, this is the union of both sets.
    pub voters: BTreeSet<NodeId>,
    pub learners: BTreeSet<NodeId>,
    /// Whether a membership change is incomplete. An interrupted change is completed by requesting it again.
    pub changing: bool,
    /// On the leader, the replication status of each peer.
    pub peers: BTreeMap<NodeId, RaftPeerStatus>,
    /// The entries that this node has acknowledged but lost in a rollback of its file. Until a leader has resent them,
    /// the node votes only for candidates that have them.
    pub lost: Option<LostEntries>,
    /// The reason why the engine has stopped, if it has.
    pub stopped: Option<EngineStopReason>,
}

/// Entries that a node has acknowledged and then lost, because its database was restored from a backup or its disk
/// lost a write that it had reported as durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LostEntries {
    /// The index of the last lost entry.
    pub acknowledged: u64,
}

/// The leader's view of one peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RaftPeerStatus {
    /// The index of the last entry that is known to be durable on the peer.
    pub matched: Option<u64>,
    /// The time since the latest request that the peer has responded to was sent.
    pub response_age: Option<Duration>,
    /// The entries that the peer acknowledged to this leader and was later found to lack. They have been resent.
    pub lost: Option<LostEntries>,
}

impl RaftStatus {
    /// Returns whether the cluster had a quorum within the last `age`, according to this node or its leader. The
    /// transit time of the leader's message (at most one heartbeat interval) is not included.
    pub fn has_quorum_within(&self, age: Duration) -> bool {
        self.stopped.is_none() && self.quorum_age.is_some_and(|quorum_age| quorum_age <= age)
    }

    /// Returns, on the leader, whether `learner` has nearly the whole log, so that promoting it does not stall commits.
    /// The leader itself has: a node can be elected before its join is confirmed.
    pub fn is_caught_up(&self, learner: NodeId) -> bool {
        /// The number of entries that may still be in flight.
        const LAG_MAX: u64 = 10;
        let matched = self.peers.get(&learner).and_then(|peer| peer.matched);
        (learner == self.node && self.role == Role::Leader)
            || matched.is_some_and(|matched| matched + LAG_MAX >= self.last_log.unwrap_or(0))
    }
}

/// Returns, on the leader, the replication status of each peer.
pub(super) fn peer_statuses<R: AsyncRuntime>(
    metrics: &RaftMetrics<Types<R>>,
    acknowledged: &AckTracker,
    keepalives: &super::keepalive::Sessions<R>,
) -> BTreeMap<NodeId, RaftPeerStatus> {
    let heartbeats = metrics.heartbeat.as_ref();
    let replicated = metrics.replication.iter().flatten();
    replicated
        .filter(|(node, _)| **node != metrics.id)
        .map(|(node, matched)| {
            let at = heartbeats.and_then(|all| all.get(node).copied().flatten());
            let at = at.map(|at| *at).max(keepalives.acknowledged_at(metrics, *node));
            let peer = RaftPeerStatus {
                matched: matched.map(|id| id.index),
                response_age: at.map(|at| at.elapsed()),
                lost: acknowledged.peer_lost_entries(*node),
            };
            (*node, peer)
        })
        .collect()
}
