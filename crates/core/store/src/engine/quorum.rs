//! Tracks when the cluster last had a quorum.
//!
//! The leader knows this from the responses that it receives. A follower knows only that it receives messages from a
//! leader, and a leader that has lost its quorum can still reach a minority. Every append request therefore carries the
//! age of the leader's quorum, so that all nodes can report it.
//!
//! A leader that has lost its quorum alternates between periods of silence and periods of sending. Otherwise, followers
//! that still receive its messages would follow it indefinitely and never vote for another candidate. For a leader that
//! never had a quorum, the time is measured from its first message. After a stall of the machine, it is measured from
//! the end of the stall (`stall.rs`). After a large change, the leader waits longer (`busy_grace.rs`).

use super::busy_grace::BusyGrace;
use super::campaigns::CampaignTracker;
use super::keepalive::Sessions;
use super::settings::EngineSettings;
use super::stall::StallDetector;
use super::types::Types;
use model::NodeId;
use model::stored::ClusterState;
use nonpoison::Mutex;
use openraft::alias::{InstantOf, WatchReceiverOf};
use openraft::async_runtime::{AsyncRuntime, WatchReceiver};
use openraft::{Instant, RaftMetrics, ServerState};
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

type Metrics<R> = WatchReceiverOf<Types<R>, RaftMetrics<Types<R>>>;

/// The reason for which a node refuses to request or grant a pre-vote after a stall.
pub(crate) const ELECTIONS_DEFERRED_REASON: &str = "this node has just stalled and is waiting for its leader";

/// This node's view of the cluster's quorum.
pub(crate) struct QuorumTracker<R: AsyncRuntime> {
    /// openraft's metrics. Set once openraft has started.
    metrics: OnceLock<Metrics<R>>,
    heartbeat: Duration,
    /// How long a leader may rely on its latest quorum.
    lease: Duration,
    /// The length of each period of silence, and of each period of sending, after quorum loss.
    silence_period: Duration,
    leader_contact: Mutex<Option<LeaderContact<R>>>,
    /// A term in which this node is the leader but has had no quorum yet, and the time of its first message.
    no_quorum_since: Mutex<Option<(u64, InstantOf<Types<R>>)>>,
    /// The index of the first uncommitted entry, and the time at which it was first observed as such.
    uncommitted: Mutex<Option<(u64, InstantOf<Types<R>>)>>,
    stalls: Arc<StallDetector<R>>,
    busy_grace: Mutex<BusyGrace>,
    pub(crate) campaigns: CampaignTracker<R>,
    /// The keepalive rounds, which count toward the quorum like Raft heartbeats.
    pub(crate) keepalives: Sessions<R>,
}

/// The most recent message from a leader.
struct LeaderContact<R: AsyncRuntime> {
    leader: NodeId,
    at: InstantOf<Types<R>>,
    /// The time of the leader's latest quorum, or `None` if a new leader has not had one yet.
    quorum_at: Option<InstantOf<Types<R>>>,
}

impl<R: AsyncRuntime> QuorumTracker<R> {
    pub(crate) fn new(settings: &EngineSettings) -> Arc<Self> {
        let (lease, turn) = (settings.quorum_timeout(), settings.silence_period());
        Arc::new(Self {
            metrics: OnceLock::new(),
            heartbeat: settings.heartbeat,
            lease,
            silence_period: turn,
            leader_contact: Mutex::default(),
            no_quorum_since: Mutex::default(),
            uncommitted: Mutex::default(),
            stalls: StallDetector::start(settings),
            busy_grace: Mutex::default(),
            campaigns: CampaignTracker::new(settings),
            keepalives: Sessions::new(),
        })
    }

    /// Attaches openraft's metrics once openraft has started.
    pub(crate) fn attach_metrics(&self, metrics: Metrics<R>) {
        // openraft starts only once, so the cell is empty.
        let _ = self.metrics.set(metrics);
    }

    pub(crate) fn is_learner(&self, id: NodeId) -> bool {
        self.metrics.get().is_some_and(|metrics| {
            metrics.borrow_watched().membership_config.voter_ids().all(|voter| voter != id)
        })
    }

    /// Returns whether this leader needs the vote of the passive tiebreaker `place`. It does not while the other
    /// responsive voters form a majority without it and entries are being committed.
    pub(crate) fn needs_tiebreaker(&self, place: NodeId) -> bool {
        let Some(metrics) = self.metrics.get() else { return false };
        let metrics = metrics.borrow_watched();
        let response_timeout = self.heartbeat * 2;
        let response_age = |id: &NodeId| metrics.heartbeat.as_ref()?.get(id)?.as_ref().map(|at| at.elapsed());
        let is_responding =
            |id: &NodeId| *id == metrics.id || response_age(id).is_some_and(|ago| ago <= response_timeout);
        let sets = metrics.membership_config.membership().get_joint_config();
        let mut sets_with_place = sets.iter().filter(|set| set.contains(&place)).peekable();
        let is_voter = sets_with_place.peek().is_some();
        let lacks_majority = |set: &BTreeSet<NodeId>| {
            set.iter().filter(|id| **id != place && is_responding(id)).count() * 2 <= set.len()
        };
        let is_stuck = self.uncommitted_for(&metrics).is_some_and(|time| time > response_timeout);
        is_voter && (sets_with_place.any(lacks_majority) || is_stuck)
    }

    /// Returns how long the same entry has been the first uncommitted one, or `None` if all entries are committed.
    fn uncommitted_for(&self, metrics: &RaftMetrics<Types<R>>) -> Option<Duration> {
        let mut uncommitted = self.uncommitted.lock();
        let first = metrics.cluster_committed.map_or(0, |committed| committed.index + 1);
        if metrics.last_log_index.is_none_or(|last| last < first) {
            *uncommitted = None;
            return None;
        }
        let since = uncommitted.take().filter(|(index, _)| *index == first);
        let since = since.unwrap_or_else(|| (first, <InstantOf<Types<R>> as Instant>::now()));
        Some(uncommitted.insert(since).1.elapsed())
    }

    /// Returns whether this follower heard from a leader so recently that the leader may yet continue without it.
    pub(crate) fn has_recent_leader_contact(&self) -> bool {
        let contact = self.leader_contact.lock();
        contact.as_ref().is_some_and(|contact| contact.at.elapsed() < self.lease * 2)
    }

    /// Returns whether this node has the role of the leader, with or without a quorum.
    pub(crate) fn has_leader_role(&self) -> bool {
        self.metrics.get().is_some_and(|metrics| metrics.borrow_watched().state == ServerState::Leader)
    }

    /// Returns, on the leader, the time since the latest request that a majority has acknowledged was sent.
    pub(crate) fn age_as_leader(&self) -> Option<Duration> {
        let metrics = self.metrics.get()?.borrow_watched();
        if metrics.state != ServerState::Leader {
            return None;
        }
        // A sole voter is a quorum by itself.
        if metrics.membership_config.voter_ids().eq([metrics.id]) {
            return Some(Duration::ZERO);
        }
        self.quorum_at(&metrics).map(|at| at.elapsed())
    }

    /// Returns, on the leader, the send time of the latest Raft message or keepalive that a majority has acknowledged.
    pub(crate) fn quorum_at(&self, metrics: &RaftMetrics<Types<R>>) -> Option<InstantOf<Types<R>>> {
        metrics.last_quorum_acked.map(|at| *at).max(self.keepalives.quorum_at(metrics))
    }

    /// Records a tick of the engine's caller, which replaces the stall detector's own timer.
    pub(crate) fn record_external_tick(&self) {
        self.stalls.record_external_tick();
    }

    /// Returns whether this node, as the leader of `term`, has lost its quorum and is in a period of silence. Called
    /// before each message is sent.
    pub(crate) fn must_stay_silent(&self, term: u64, applied: &ClusterState) -> bool {
        let age = self.time_without_quorum(self.age_as_leader(), term);
        let awake = self.stalls.time_since_stall().map_or(age, |ago| ago.min(age));
        let grace =
            self.busy_grace.lock().update(self.campaigns.now(), applied.revision, applied.spec.groups.len());
        let since_loss = awake.checked_sub(self.lease + grace);
        since_loss
            .is_some_and(|time| (time.as_millis() / self.silence_period.as_millis().max(1)).is_multiple_of(2))
    }

    /// Returns whether this node neither requests nor grants pre-votes, because it has just resumed from a stall.
    pub(crate) fn defers_elections(&self) -> bool {
        self.stalls.defers_elections()
    }

    /// Returns the quorum age `age`. If there has been no quorum, returns the time since the leader of `term` sent its
    /// first message without one.
    fn time_without_quorum(&self, age: Option<Duration>, term: u64) -> Duration {
        let mut without = self.no_quorum_since.lock();
        let since = without.take().filter(|(recorded_term, _)| *recorded_term == term);
        match age {
            Some(age) => age,
            None => {
                let since = since.unwrap_or_else(|| (term, <InstantOf<Types<R>> as Instant>::now()));
                without.insert(since).1.elapsed()
            }
        }
    }

    /// Records a message that arrived from `leader` at `at` and reported the quorum age `age`.
    pub(crate) fn record_leader_contact(
        &self,
        leader: NodeId,
        at: InstantOf<Types<R>>,
        age: Option<Duration>,
    ) {
        let quorum_at = age.map(|age| at - age);
        let mut contact = self.leader_contact.lock();
        // Messages can be reordered, so keep the latest of each timestamp.
        *contact = Some(match contact.take() {
            Some(before) if before.leader == leader => {
                LeaderContact { leader, at: before.at.max(at), quorum_at: before.quorum_at.max(quorum_at) }
            }
            _ => LeaderContact { leader, at, quorum_at },
        });
    }

    /// Returns the time since the last quorum of the leader from which this node heard most recently.
    pub(crate) fn leader_quorum_age(&self) -> Option<Duration> {
        let contact = self.leader_contact.lock();
        Some(contact.as_ref()?.quorum_at?.elapsed())
    }

    /// Returns, on a follower of `leader`, the time since the leader's last message and the age of its quorum.
    pub(crate) fn ages_as_follower(&self, leader: Option<NodeId>) -> (Option<Duration>, Option<Duration>) {
        let contact = self.leader_contact.lock();
        match contact.as_ref().filter(|contact| Some(contact.leader) == leader) {
            Some(contact) => (Some(contact.at.elapsed()), contact.quorum_at.map(|at| at.elapsed())),
            None => (None, None),
        }
    }
}
