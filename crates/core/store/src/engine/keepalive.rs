//! Keepalives: datagrams that replace Raft heartbeats while the database does not change (docs/design/keepalives.md).
//!
//! A Raft heartbeat passes through HTTP, TLS, JSON and several of openraft's tasks on both nodes. If every member has
//! the whole log, it has only two effects: it confirms the leader's quorum, and it restarts the follower's election
//! timer. A keepalive *round* has the same effects. Once all members acknowledge the rounds, the cluster is *quiescent*:
//! openraft's timers are suspended, and the leader sends one Raft heartbeat per second. A write or a missing
//! acknowledgement resumes the timers.
//!
//! A follower acknowledges a round under the same conditions as a Raft heartbeat: its durable vote is the leader's,
//! and the lease hooks admit the leader. The engine does no I/O for keepalives. Its caller sends and receives them.

mod follower;
mod leader;
mod session_key;
mod sessions;

pub use session_key::KEEPALIVE_LEN_MAX;
pub(crate) use session_key::SessionKey;
pub(crate) use sessions::Sessions;

use super::handle::Engine;
use super::types::{Types, Vote};
use follower::Following;
use leader::{Due, Leading, Replication};
use model::NodeId;
use model::stored::{Keepalive, LeaseGrant, LeaseRequest};
use openraft::async_runtime::{AsyncRuntime, WatchReceiver};
use openraft::{Instant, RaftMetrics, ServerState};
use sessions::{FollowerSession, State};
use std::sync::Arc;
use std::time::Duration;

/// A keepalive that the engine has authenticated and accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReceivedKeepalive {
    /// A round. Call [`Engine::keepalive_tick`] immediately, which returns the acknowledgement.
    Round,
    /// An acknowledgement, which may have advanced [`Engine::quorum_mark`], with the sender's lease request.
    Ack(Option<LeaseRequest>),
    /// A grant from the leader.
    Grant(LeaseGrant),
}

/// The result of [`Engine::keepalive_tick`].
#[derive(Debug, Default)]
pub struct KeepaliveTick {
    /// The keepalives to send, with their recipients.
    pub messages: Vec<(NodeId, Vec<u8>)>,
    /// Whether this node receives rounds. Its next tick is then due when a round arrives, or after one and a half
    /// heartbeat intervals.
    pub expects_round: bool,
    /// Whether the cluster is quiescent.
    pub is_quiescent: bool,
}

impl<R: AsyncRuntime> Engine<R> {
    /// Enables keepalives. `secret` must be random. From now on, the caller must call [`Self::keepalive_tick`] once per
    /// heartbeat interval, and pass all keepalives that arrive to [`Self::receive_keepalive`].
    pub fn enable_keepalives(&self, secret: [u8; 32]) {
        // A second call keeps the first secret.
        let _ = self.sessions().secret.set(secret);
    }

    /// Returns whether the next tick sends an acknowledgement that can carry a lease request.
    pub fn can_carry_lease_request(&self) -> bool {
        self.sessions().lock().following.as_ref().is_some_and(|session| session.rounds.can_carry_request())
    }

    /// Returns the keepalives that are due, and suspends or resumes openraft's timers. `request` is sent with the
    /// acknowledgement, if there is one.
    pub fn keepalive_tick(&self, request: Option<LeaseRequest>) -> KeepaliveTick {
        if self.sessions().secret.get().is_none() {
            return KeepaliveTick::default();
        }
        self.0.peers.quorum.record_external_tick();
        let now = self.sessions().now();
        let (term, peers, due) = self.with_metrics(|metrics| self.tick_leader(now, metrics));
        let vote = self.0.peers.logs.vote();
        let mut state = self.sessions().lock();
        state.following.take_if(|session| Some(session.vote) != vote);
        self.update_timers(&state);
        let is_quiescent = state.leading.as_ref().is_some_and(Leading::is_quiescent);
        let mut tick = match &mut state.following {
            Some(session) => self.tick_follower(now, session, request),
            None => KeepaliveTick { is_quiescent, ..KeepaliveTick::default() },
        };
        drop(state);
        if due.round && !self.0.peers.quorum.must_stay_silent(term, &self.state()) {
            let quorum_age = self.0.peers.quorum.age_as_leader().unwrap_or(now);
            let quorum_age_ms = u64::try_from(quorum_age.as_millis()).unwrap_or(u64::MAX);
            let sent_ns = u64::try_from(now.as_nanos()).unwrap_or(u64::MAX);
            let round = Keepalive::Round { sent_ns, quorum_age_ms, is_quiescent };
            let seal = |peer| Some((peer, self.sessions().key_for(term, peer)?.seal(&round)));
            tick.messages.extend(peers.into_iter().filter_map(seal));
        }
        if due.raft_heartbeat {
            let engine = self.clone();
            let _heartbeat = R::spawn(async move { engine.trigger_heartbeat().await });
        }
        tick
    }

    /// Processes a keepalive that claims to be from `from`. Returns `None` if it is not authentic, is a duplicate, or
    /// belongs to another term.
    pub fn receive_keepalive(&self, from: NodeId, sealed: &[u8]) -> Option<ReceivedKeepalive> {
        let (role, term) = self.with_metrics(|metrics| {
            self.is_core_running(metrics).then_some((metrics.state, metrics.current_term))
        })?;
        if role != ServerState::Leader {
            return self.receive_from_leader(from, sealed);
        }
        let Keepalive::Ack { sent_ns, request } = self.sessions().key_for(term, from)?.open(sealed)? else {
            return None;
        };
        let is_new = self.sessions().lock().leading_in(term)?.record_ack(from, Duration::from_nanos(sent_ns));
        is_new.then(|| ReceivedKeepalive::Ack(request.filter(|request| request.node == from)))
    }

    /// Returns the keepalive that carries a grant of `term` to the node that requested it.
    pub fn seal_grant(&self, term: u64, grant: LeaseGrant) -> Option<Vec<u8>> {
        Some(self.sessions().key_for(term, grant.request.node)?.seal(&Keepalive::Grant(grant)))
    }

    /// Stores the key that the leader with `vote` has sent with a Raft heartbeat. Returns whether keepalives are enabled.
    pub(super) fn accept_session_key(&self, vote: Vote, key: SessionKey) -> bool {
        if self.sessions().secret.get().is_none() {
            return false;
        }
        let mut state = self.sessions().lock();
        state.following.take_if(|session| session.vote != vote || session.key != key);
        let new = || FollowerSession { vote, key, rounds: Following::new(self.0.settings) };
        let timeout_ms = self.0.raft.config().new_rand_election_timeout::<R>();
        state.following.get_or_insert_with(new).rounds.election_timeout = Duration::from_millis(timeout_ms);
        true
    }

    /// Returns whether recent rounds show that the leader is alive. openraft has not seen them, and would grant a
    /// pre-vote.
    pub(super) fn has_keepalive_lease(&self) -> bool {
        let now = self.sessions().now();
        self.has_keepalive_quorum()
            || self
                .sessions()
                .lock()
                .following
                .as_ref()
                .is_some_and(|session| session.rounds.has_leader_lease(now))
    }

    /// Sets whether this node campaigns when it has heard neither Raft heartbeats nor rounds for an election timeout.
    pub(super) fn allow_elections(&self, may_campaign: bool) {
        let mut state = self.sessions().lock();
        state.may_campaign = may_campaign;
        self.update_timers(&state);
    }

    /// Resumes openraft's timers on a leader or a follower.
    pub(super) fn end_quiescence(&self) {
        let mut state = self.sessions().lock();
        state.following = None;
        if let Some(leading) = &mut state.leading {
            leading.wake(self.sessions().now());
        }
        self.update_timers(&state);
    }

    /// Prepares a leader for a change. openraft rejects writes unless a majority has recently responded to its own
    /// messages, so the first change after a quiescent period waits for one Raft heartbeat.
    pub(super) async fn wake_for_change(&self) {
        if self.sessions().lock().leading.is_none() {
            return;
        }
        self.end_quiescence();
        let lease = self.0.settings.election_max;
        let is_current = || {
            self.with_metrics(|metrics| {
                metrics.state != ServerState::Leader
                    || metrics.membership_config.voter_ids().eq([metrics.id])
                    || metrics.last_quorum_acked.is_some_and(|at| at.elapsed() < lease / 2)
            })
        };
        if !self.has_keepalive_quorum() {
            return;
        }
        let mut metrics = self.metrics_receiver();
        self.trigger_heartbeat().await;
        let confirmed = async { while !is_current() && metrics.changed().await.is_ok() {} };
        // After a timeout, openraft rejects the change for lack of a quorum.
        let _ = R::timeout(lease, confirmed).await;
    }

    fn sessions(&self) -> &Sessions<R> {
        &self.0.peers.quorum.keepalives
    }

    fn has_keepalive_quorum(&self) -> bool {
        let quorum_at = self.with_metrics(|metrics| self.sessions().quorum_at(metrics));
        quorum_at.is_some_and(|at| at.elapsed() < self.0.settings.election_max)
    }

    /// Returns the term, the peers, and the messages that are due to them if this node is the leader.
    fn tick_leader(&self, now: Duration, metrics: &RaftMetrics<Types<R>>) -> (u64, Vec<NodeId>, Due) {
        let term = metrics.current_term;
        let leads = metrics.state == ServerState::Leader && self.is_core_running(metrics);
        if !leads || !self.state().supports_protocol(3) {
            self.sessions().lock().leading = None;
            return (term, Vec::new(), Due::default());
        }
        let others = || metrics.replication.iter().flatten().filter(|(id, _)| **id != metrics.id);
        let peers: Vec<NodeId> = others().map(|(id, _)| *id).collect();
        let last_log = metrics.last_log_index;
        let is_settled = metrics.last_applied.map(|id| id.index) == last_log
            && others().all(|(_, matched)| matched.map(|id| id.index) == last_log);
        let mut state = self.sessions().lock();
        state.leading.take_if(|leading| leading.term != term);
        let leading = state.leading.get_or_insert_with(|| Leading::new(now, term, self.0.settings.heartbeat));
        let due = leading.tick(now, Replication { peers: &peers, last_log, is_settled });
        (term, peers, due)
    }

    fn tick_follower(
        &self,
        now: Duration,
        session: &mut FollowerSession,
        request: Option<LeaseRequest>,
    ) -> KeepaliveTick {
        let FollowerSession { vote, key, rounds } = session;
        // Ticks coincide on all nodes, so elections that began at a tick would too. Use a timer for the last interval.
        if let Some(delay) = rounds.election_delay(now).filter(|delay| *delay < self.0.settings.heartbeat * 2)
        {
            let shared = Arc::downgrade(&self.0);
            let _timer = R::spawn(async move {
                R::sleep(delay).await;
                if let Some(engine) = shared.upgrade().map(Engine) {
                    engine.update_timers(&engine.sessions().lock());
                }
            });
        }
        let seal = |sent_ns| (vote.leader_id.voted_for, key.seal(&Keepalive::Ack { sent_ns, request }));
        KeepaliveTick {
            messages: rounds.take_ack().map(seal).into_iter().collect(),
            expects_round: rounds.expects_round(now),
            is_quiescent: rounds.is_quiescent(now),
        }
    }

    fn receive_from_leader(&self, from: NodeId, sealed: &[u8]) -> Option<ReceivedKeepalive> {
        let (vote, key) =
            self.sessions().lock().following.as_ref().map(|session| (session.vote, session.key))?;
        if vote.leader_id.voted_for != from {
            return None;
        }
        let (sent_ns, quorum_age_ms, is_quiescent) = match key.open(sealed)? {
            Keepalive::Round { sent_ns, quorum_age_ms, is_quiescent } => {
                (sent_ns, quorum_age_ms, is_quiescent)
            }
            Keepalive::Grant(grant) => return Some(ReceivedKeepalive::Grant(grant)),
            Keepalive::Ack { .. } => return None,
        };
        // A vote for another candidate is durable before it is granted, so no acknowledgement follows such a vote.
        let logs = &self.0.peers.logs;
        if logs.vote() != Some(vote) || logs.has_diverged() {
            return None;
        }
        let now = self.sessions().now();
        let mut state = self.sessions().lock();
        let session = state.following.as_mut().filter(|session| session.vote == vote)?;
        if !session.rounds.record_round(now, sent_ns, is_quiescent) {
            return None;
        }
        // The lock is held, so the acknowledgement cannot be taken before the hooks have recorded the round.
        if !self.0.peers.hooks.admit_leader_message(vote.leader_id.term) {
            state.following = None;
            return None;
        }
        drop(state);
        let quorum_age = Duration::from_millis(quorum_age_ms).min(now);
        self.0.peers.quorum.record_leader_contact(from, self.sessions().origin + now, Some(quorum_age));
        Some(ReceivedKeepalive::Round)
    }

    /// Suspends openraft's timers on a quiescent leader, and on a follower until its election timeout has expired.
    fn update_timers(&self, state: &State) {
        let now = self.sessions().now();
        let suspends = state.leading.as_ref().is_some_and(Leading::is_quiescent)
            || state.following.as_ref().is_some_and(|session| session.rounds.election_delay(now).is_some());
        let (sends_heartbeats, campaigns) = (!suspends, !suspends && state.may_campaign);
        // Setting a switch wakes openraft's core, even if the value is unchanged.
        let switches = self.0.raft.runtime_config();
        if switches.is_tick_enabled() != sends_heartbeats {
            switches.tick(sends_heartbeats);
        }
        if switches.is_elect_enabled() != campaigns {
            switches.elect(campaigns);
        }
    }
}
