//! Hooks that attach lease processing to the replication messages and keepalives.
//!
//! A leader's quorum consists of its followers' responses to its messages. Therefore, every node records a leader's
//! message *before* openraft processes it, rejects messages from leaders that it knows to be replaced, and reports in
//! each response how long ago it last responded to a leader of an older term. The crate `lease` implements these rules;
//! this module only defines where they are called.
//!
//! Granting a vote needs no hook: a granted vote is made durable first, and from then on openraft itself rejects
//! leaders of older terms.

use super::handle::Engine;
use model::NodeId;
use openraft::alias::{InstantOf, WatchReceiverOf};
use openraft::async_runtime::{AsyncRuntime, WatchReceiver};
use openraft::{Instant, RaftMetrics, ServerState};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::types::{LogId, Types};
use model::stored::ClusterState;

/// The callbacks through which the lease protocol observes and filters replication messages.
pub trait LeaseHooks: Send + Sync + 'static {
    /// Records the arrival of a message from the leader of `term` whose response can count toward its quorum. Called
    /// before openraft processes the message. Returns `false` if that leader has been replaced and must be rejected.
    fn admit_leader_message(&self, term: u64) -> bool;

    /// Returns the time since this node last responded to a leader of a term before `term`. Called just before the
    /// response to the leader of `term` is sent, after openraft has accepted the message.
    fn older_leader_response_age(&self, term: u64) -> Option<Duration>;

    /// Records, on the leader of `term`, that `voter` last responded to an older leader `age` before it sent its
    /// current response.
    fn record_voter_evidence(&self, term: u64, voter: NodeId, age: Duration);
}

/// Hooks for an engine without leases: they record nothing and accept every leader.
#[derive(Debug, Clone, Copy)]
pub struct NoLeases;

impl LeaseHooks for NoLeases {
    fn admit_leader_message(&self, _: u64) -> bool {
        true
    }

    fn older_leader_response_age(&self, _: u64) -> Option<Duration> {
        None
    }

    fn record_voter_evidence(&self, _: u64, _: NodeId, _: Duration) {}
}

/// A term in which this node is the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeadingTerm {
    /// The Raft term.
    pub term: u64,
    /// The voters: one set, or two during joint consensus.
    pub electorates: Vec<BTreeSet<NodeId>>,
}

/// Watches for progress of the quorum acknowledgement, and for changes of the role, term or membership.
pub struct QuorumWatcher<R: AsyncRuntime> {
    metrics: WatchReceiverOf<Types<R>, RaftMetrics<Types<R>>>,
    last_metrics: Option<LeaseMetrics<R>>,
}

/// The metrics that leases depend on: the role, the term, the leader, the log ID of the membership, and the send time of
/// the latest round that a majority has acknowledged.
type LeaseMetrics<R> = (ServerState, u64, Option<NodeId>, Option<LogId>, Option<InstantOf<Types<R>>>);

impl<R: AsyncRuntime> QuorumWatcher<R> {
    /// Waits until a metric that leases depend on may have changed. Returns `None` once the engine has stopped. Every
    /// response from a follower updates the metrics, so in a large cluster most updates are filtered out here.
    pub async fn next(&mut self) -> Option<()> {
        loop {
            self.metrics.changed().await.ok()?;
            let now = {
                let metrics = self.metrics.borrow_watched();
                let acked = metrics.last_quorum_acked.map(|at| *at);
                let membership = *metrics.membership_config.log_id();
                (metrics.state, metrics.current_term, metrics.current_leader, membership, acked)
            };
            if self.last_metrics.replace(now) != Some(now) {
                return Some(());
            }
        }
    }
}

impl<R: AsyncRuntime> Engine<R> {
    /// Returns the term and its voters if this node considers itself the leader.
    pub fn leading_term(&self) -> Option<LeadingTerm> {
        self.with_metrics(|metrics| {
            let leads = metrics.state == ServerState::Leader && self.is_core_running(metrics);
            let electorates = metrics.membership_config.membership().get_joint_config();
            leads.then(|| LeadingTerm {
                term: metrics.current_term,
                electorates: electorates.iter().map(|set| set.iter().copied().collect()).collect(),
            })
        })
    }

    /// Reads the clock that timestamps replication rounds, in nanoseconds, for comparison with [`Self::quorum_mark`].
    pub fn mark_now(&self) -> u64 {
        self.to_mark(<InstantOf<Types<R>> as Instant>::now())
    }

    /// Returns the send time of the latest round that a majority has acknowledged, or `None` unless this node is the
    /// leader of `term`. The quorum covers requests that arrived before this mark, and implies nothing about later
    /// ones. openraft timestamps an acknowledgement with the time at which the acknowledged message was sent, not with
    /// the time at which the acknowledgement arrived.
    pub fn quorum_mark(&self, term: u64) -> Option<u64> {
        self.with_metrics(|metrics| {
            let leads = metrics.state == ServerState::Leader && metrics.current_term == term;
            if !leads || !self.is_core_running(metrics) {
                return None;
            }
            let mut voters = metrics.membership_config.voter_ids();
            // A sole voter is a quorum by itself.
            if voters.next() == Some(metrics.id) && voters.next().is_none() {
                return Some(self.mark_now());
            }
            Some(self.to_mark(self.0.peers.quorum.quorum_at(metrics)?))
        })
    }

    /// Returns a watcher for quorum acknowledgements.
    pub fn watch_quorum(&self) -> QuorumWatcher<R> {
        QuorumWatcher { metrics: self.metrics_receiver(), last_metrics: None }
    }

    /// Returns the applied state and the term of its last entry, read atomically.
    pub fn applied_state_and_term(&self) -> (Arc<ClusterState>, Option<u64>) {
        self.state_and_term()
    }

    /// Sends a heartbeat now, so that followers learn the commit index and respond before the next regular heartbeat.
    pub async fn send_heartbeat_now(&self) {
        self.trigger_heartbeat().await;
    }
}
