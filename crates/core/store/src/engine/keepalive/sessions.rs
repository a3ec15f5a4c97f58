//! The keepalive state that the engine, its links and its quorum tracker share.

use super::follower::Following;
use super::leader::Leading;
use super::session_key::SessionKey;
use crate::engine::types::{Types, Vote};
use model::NodeId;
use nonpoison::Mutex;
use openraft::alias::InstantOf;
use openraft::async_runtime::AsyncRuntime;
use openraft::{Instant, RaftMetrics};
use std::sync::{MutexGuard, OnceLock};
use std::time::Duration;

/// The keepalive sessions of one engine. If openraft's metrics are needed too, they are borrowed before the lock.
pub(crate) struct Sessions<R: AsyncRuntime> {
    /// The origin of all times in the state.
    pub(super) origin: InstantOf<Types<R>>,
    /// The secret from which session keys are derived. Keepalives are disabled until it is set.
    pub(super) secret: OnceLock<[u8; 32]>,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) leading: Option<Leading>,
    pub(super) following: Option<FollowerSession>,
    /// Whether this node may campaign once its election timeout has expired.
    pub(super) may_campaign: bool,
}

/// A follower's session with its leader.
pub(super) struct FollowerSession {
    /// The leader's vote. The session is valid only while this is the follower's durable vote.
    pub(super) vote: Vote,
    pub(super) key: SessionKey,
    pub(super) rounds: Following,
}

/// A session key that is sent with a Raft heartbeat.
#[derive(Clone, Copy)]
pub(crate) struct KeyOffer {
    pub(crate) key: SessionKey,
    term: u64,
    peer: NodeId,
    sent: Duration,
}

impl State {
    pub(super) fn leading_in(&mut self, term: u64) -> Option<&mut Leading> {
        self.leading.as_mut().filter(|leading| leading.term == term)
    }
}

impl<R: AsyncRuntime> Sessions<R> {
    /// Whether this node leads, and rounds have replaced most Raft heartbeats.
    pub(crate) fn is_quiescent(&self) -> bool {
        self.lock().leading.as_ref().is_some_and(Leading::is_quiescent)
    }

    pub(crate) fn new() -> Self {
        Self {
            origin: <InstantOf<Types<R>> as Instant>::now(),
            secret: OnceLock::new(),
            state: Mutex::default(),
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn now(&self) -> Duration {
        self.origin.elapsed()
    }

    pub(super) fn key_for(&self, term: u64, peer: NodeId) -> Option<SessionKey> {
        Some(SessionKey::derive(self.secret.get()?, term, peer))
    }

    /// Returns the key to send to `peer` with a Raft heartbeat of `term`, if this leader uses keepalives.
    pub(crate) fn offer_key(&self, term: u64, peer: NodeId) -> Option<KeyOffer> {
        self.lock().leading_in(term)?;
        Some(KeyOffer { key: self.key_for(term, peer)?, term, peer, sent: self.now() })
    }

    /// Records that the peer has accepted a key.
    pub(crate) fn record_acceptance(&self, offer: &KeyOffer) {
        if let Some(leading) = self.lock().leading_in(offer.term) {
            leading.record_confirmation(offer.peer, offer.sent);
        }
    }

    /// Returns the send time of the latest round of the current term that `peer` has acknowledged.
    pub(crate) fn acknowledged_at(
        &self,
        metrics: &RaftMetrics<Types<R>>,
        peer: NodeId,
    ) -> Option<InstantOf<Types<R>>> {
        Some(self.origin + self.lock().leading_in(metrics.current_term)?.acknowledged(peer)?)
    }

    /// Returns the send time of the latest round of the current term that a majority has acknowledged.
    pub(crate) fn quorum_at(&self, metrics: &RaftMetrics<Types<R>>) -> Option<InstantOf<Types<R>>> {
        let electorates = metrics.membership_config.membership().get_joint_config();
        Some(self.origin + self.lock().leading_in(metrics.current_term)?.quorum(metrics.id, electorates)?)
    }
}
