//! openraft's network layer, implemented on top of the injected transport.

use super::BoxFuture;
use super::acknowledged::LOST_ENTRIES_REASON;
use super::campaigns::CAMPAIGN_IN_PROGRESS_REASON;
use super::keepalive::SessionKey;
use super::learner_heartbeats::HeartbeatFilter;
use super::lease_hooks::LeaseHooks;
use super::log::LogStore;
use super::message::{PeerReply, PeerRequest, PeerResponse, decode, encode};
use super::passive_voter::{PlaceVoter, VotePlaces};
use super::quorum::{ELECTIONS_DEFERRED_REASON, QuorumTracker};
use super::rpc::AppendReply;
use super::sealing::{SealingPolicy, seal_entries, seal_state};
use super::settings::EngineSettings;
use super::timeouts;
use super::types::{LogId, Snapshot, SnapshotData, Types, Vote};
use model::NodeId;
use openraft::OptionalSend;
use openraft::async_runtime::AsyncRuntime;
use openraft::entry::RaftEntry;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::v2::RaftNetworkV2;
use openraft::network::{RPCOption, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use std::sync::Arc;
use std::time::Duration;

/// Delivers a message to another node's [`super::Engine::handle`] and returns the response.
pub trait Transport: Send + Sync + 'static {
    /// Sends `message` to `to`, and fails unless the response arrives within `timeout`. Implementations keep the
    /// connection open between calls, because a heartbeat's timeout leaves no time for a TLS handshake.
    fn send(
        &self,
        to: NodeId,
        message: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<Result<Vec<u8>, TransportError>>;

    /// Whether learners need only every fourth Raft heartbeat.
    fn allows_sparse_heartbeats(&self) -> bool {
        false
    }

    /// As [`Self::send`], for a learner that needs only sparse heartbeats. No quorum waits for it, so the transport may
    /// queue the message.
    fn send_to_learner(
        &self,
        to: NodeId,
        message: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<Result<Vec<u8>, TransportError>> {
        self.send(to, message, timeout)
    }
}

/// An error that prevented the transport from returning a response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransportError {
    /// The node could not be reached. Retries back off for a while.
    #[error("unreachable: {0}")]
    Unreachable(String),
    /// The node was reached, but the exchange failed. It is retried immediately.
    #[error("interrupted: {0}")]
    Interrupted(String),
}

/// The maximum size of an append request, in bytes. A larger one is split, so that a lagging peer is not sent more than
/// it can acknowledge before the timeout. A single entry that exceeds the limit is sent alone.
const APPEND_BYTES_MAX: usize = 1 << 20;

/// The lowest link throughput that the timeouts allow for.
const BYTES_PER_SECOND_MIN: u32 = 1 << 20;

/// The time that a peer has to install a received snapshot, enough for an fsync on a slow disk. It is kept short,
/// because the peer falls further behind while the leader waits for a lost snapshot.
const SNAPSHOT_INSTALL_TIMEOUT: Duration = Duration::from_secs(2);

fn transfer_time(bytes: usize) -> Duration {
    Duration::from_secs(1) * u32::try_from(bytes).unwrap_or(u32::MAX) / BYTES_PER_SECOND_MIN
}

/// Creates the links to peers, and holds the state that they share.
pub(crate) struct Peers<R: AsyncRuntime> {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) quorum: Arc<QuorumTracker<R>>,
    pub(crate) hooks: Arc<dyn LeaseHooks>,
    pub(crate) logs: LogStore,
    pub(crate) audience: SealingPolicy<R>,
    pub(crate) places: Arc<PlaceVoter<R>>,
}

impl<R: AsyncRuntime> Peers<R> {
    pub(crate) fn new(
        settings: &EngineSettings,
        transport: Arc<dyn Transport>,
        hooks: Arc<dyn LeaseHooks>,
        logs: LogStore,
        audience: SealingPolicy<R>,
        places: Arc<dyn VotePlaces>,
    ) -> Self {
        let quorum = QuorumTracker::new(settings);
        let places = PlaceVoter::new(places, Arc::clone(&quorum), logs.clone(), audience.states.clone());
        Self { transport, quorum, hooks, logs, audience, places }
    }
}

// Implemented manually, because a derive would require `R: Clone`.
impl<R: AsyncRuntime> Clone for Peers<R> {
    fn clone(&self) -> Self {
        Self {
            transport: Arc::clone(&self.transport),
            quorum: Arc::clone(&self.quorum),
            hooks: Arc::clone(&self.hooks),
            logs: self.logs.clone(),
            audience: self.audience.clone(),
            places: Arc::clone(&self.places),
        }
    }
}

impl<R: AsyncRuntime> RaftNetworkFactory<Types<R>> for Peers<R> {
    type Network = Link<R>;

    async fn new_client(&mut self, target: NodeId, _node: &()) -> Link<R> {
        let Self { transport, quorum, hooks, logs, audience, places } = self.clone();
        Link {
            target,
            transport,
            quorum,
            hooks,
            logs,
            audience,
            places,
            heartbeats: HeartbeatFilter::default(),
        }
    }
}

/// The RPC client for one peer.
///
/// `stream_append` must keep openraft's default implementation, which has one request in flight at a time. The detection
/// of lost entries and of repeated heartbeats assumes that responses arrive in the order of their requests.
pub(crate) struct Link<R: AsyncRuntime> {
    target: NodeId,
    transport: Arc<dyn Transport>,
    quorum: Arc<QuorumTracker<R>>,
    hooks: Arc<dyn LeaseHooks>,
    logs: LogStore,
    audience: SealingPolicy<R>,
    heartbeats: HeartbeatFilter,
    /// Computes the responses of a passive tiebreaker.
    places: Arc<PlaceVoter<R>>,
}

impl<R: AsyncRuntime> Link<R> {
    /// Records the peer's acknowledgement, or detects that it lacks an entry that it acknowledged in this term before
    /// the request was sent. No other leader can have truncated the entry in the meantime, so the peer has lost it.
    fn track_peer_position(
        &self,
        term: u64,
        before: Option<LogId>,
        acknowledged: Option<LogId>,
        sent: Option<LogId>,
        reply: AppendReply,
    ) {
        match (reply, sent, acknowledged) {
            (AppendReply::Success, Some(sent), _) => {
                self.logs.acknowledged.record_peer_append(self.target, term, sent);
            }
            (AppendReply::Conflict, _, Some(last)) if before <= acknowledged => {
                self.logs.acknowledged.record_peer_loss(self.target, last);
            }
            _ => {}
        }
    }

    fn is_sparse_learner(&self) -> bool {
        self.transport.allows_sparse_heartbeats() && self.quorum.is_learner(self.target)
    }

    /// Fails if this node has lost acknowledged entries, and therefore must not request votes.
    fn ensure_may_campaign(&self) -> Result<(), RPCError<Types<R>>> {
        match self.logs.lost_entries() {
            Some(_) => Err(RPCError::Unreachable(Unreachable::from_string(LOST_ENTRIES_REASON))),
            None => Ok(()),
        }
    }

    async fn send_request(
        &self,
        request: PeerRequest<R>,
        timeout: Duration,
    ) -> Result<PeerReply<R>, RPCError<Types<R>>> {
        self.send(encode(&request).map_err(network_error)?, timeout).await
    }

    /// Sends a message as the leader of `term` and records the lease evidence. Fails while the leader must stay silent.
    async fn send_as_leader(
        &self,
        term: u64,
        message: Vec<u8>,
        timeout: Duration,
    ) -> Result<PeerResponse<R>, RPCError<Types<R>>> {
        if self.quorum.must_stay_silent(term, &self.audience.applied()) {
            return Err(RPCError::Unreachable(Unreachable::from_string("paused after quorum loss")));
        }
        let response = self.exchange(message, timeout).await?;
        if let Some(age) = response.evidence_ns {
            self.hooks.record_voter_evidence(term, self.target, Duration::from_nanos(age));
        }
        Ok(response)
    }

    async fn send(&self, message: Vec<u8>, timeout: Duration) -> Result<PeerReply<R>, RPCError<Types<R>>> {
        Ok(self.exchange(message, timeout).await?.reply)
    }

    async fn exchange(
        &self,
        message: Vec<u8>,
        timeout: Duration,
    ) -> Result<PeerResponse<R>, RPCError<Types<R>>> {
        let sent = match self.is_sparse_learner() {
            true => self.transport.send_to_learner(self.target, message, timeout),
            false => self.transport.send(self.target, message, timeout),
        };
        let response = sent.await.map_err(|error| match error {
            TransportError::Unreachable(reason) => RPCError::Unreachable(Unreachable::from_string(reason)),
            TransportError::Interrupted(reason) => network_error(reason),
        })?;
        match decode(&response).map_err(network_error)? {
            PeerResponse { reply: PeerReply::Stopped(reason), .. } => {
                Err(RPCError::Unreachable(Unreachable::from_string(reason)))
            }
            response => Ok(response),
        }
    }
}

pub(super) fn network_error<R: AsyncRuntime>(reason: impl ToString) -> RPCError<Types<R>> {
    RPCError::Network(NetworkError::from_string(reason))
}

/// Returns the error for a response that cannot belong to its request.
fn unexpected_response<R: AsyncRuntime>() -> RPCError<Types<R>> {
    network_error("the response does not match the request")
}

impl<R: AsyncRuntime> RaftNetworkV2<Types<R>> for Link<R> {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        mut request: AppendEntriesRequest<Types<R>>,
        option: RPCOption,
    ) -> Result<AppendResult<Types<R>>, RPCError<Types<R>>> {
        if let Some(place) = self.places.storage_location(self.target) {
            return self.places.handle_append((self.target, &place), &request, option.hard_ttl()).await;
        }
        // Every success must come from the peer: that of a learner counts toward a lease as soon as it is promoted.
        let is_heartbeat = request.entries.is_empty();
        if !is_heartbeat && self.audience.must_seal_for(self.target) {
            seal_entries(&self.audience.applied(), &mut request.entries).map_err(network_error)?;
        }
        let (term, before) = (request.vote.leader_id.term, request.prev_log_id);
        let content = (term, before, request.leader_commit);
        let is_sparse = is_heartbeat && self.is_sparse_learner() && !self.quorum.keepalives.is_quiescent();
        if is_sparse && self.heartbeats.should_omit(content) {
            return Err(network_error("the heartbeat was omitted"));
        }
        let acknowledged = self.logs.acknowledged.peer_last_entry(self.target, term);
        let offer = is_heartbeat.then(|| self.quorum.keepalives.offer_key(term, self.target)).flatten();
        let (message, sent) =
            encode_append(request, self.quorum.age_as_leader(), offer.map(|offer| offer.key))?;
        let timeout =
            timeouts::append_timeout(option.hard_ttl(), message.entries) + transfer_time(message.bytes.len());
        let response = self.send_as_leader(term, message.bytes, timeout).await?;
        let PeerReply::Append(reply) = response.reply else { return Err(unexpected_response()) };
        if let Some(offer) = offer.filter(|_| response.accepts_keepalives) {
            self.quorum.keepalives.record_acceptance(&offer);
        }
        if is_sparse && reply == AppendReply::Success {
            self.heartbeats.record_success(content);
        }
        self.track_peer_position(term, before, acknowledged, sent, reply);
        reply.to_result(before, sent.or(before)).ok_or_else(unexpected_response)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types<R>>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types<R>>, RPCError<Types<R>>> {
        self.ensure_may_campaign()?;
        if let Some(place) = self.places.storage_location(self.target) {
            return self.places.handle_vote(&place, &request, option.hard_ttl()).await;
        }
        let (began, timeout) =
            (self.quorum.campaigns.now(), timeouts::durable_request_timeout(option.hard_ttl()));
        match self.send_request(PeerRequest::Vote(request.into()), timeout).await? {
            PeerReply::Vote(reply) => {
                if reply.vote_granted {
                    self.quorum.campaigns.record_granted_vote(began);
                }
                Ok(reply)
            }
            _ => Err(unexpected_response()),
        }
    }

    // The default implementation grants every pre-vote, which would defeat the purpose of pre-voting.
    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types<R>>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types<R>>, RPCError<Types<R>>> {
        if self.quorum.defers_elections() {
            return Err(RPCError::Unreachable(Unreachable::from_string(ELECTIONS_DEFERRED_REASON)));
        }
        self.ensure_may_campaign()?;
        // A leader campaigns one election timeout after it began a transfer, which is too early for a successor with a
        // slow disk. It waits until `Engine::abandon_transfer` has ended its term.
        if self.quorum.has_leader_role() || !self.quorum.campaigns.admit_own_pre_vote(request.last_log_id) {
            return Err(RPCError::Unreachable(Unreachable::from_string(CAMPAIGN_IN_PROGRESS_REASON)));
        }
        if let Some(place) = self.places.storage_location(self.target) {
            return self.places.pre_vote(&place, &request, option.hard_ttl()).await;
        }
        match self
            .send_request(
                PeerRequest::PreVote(request.into()),
                timeouts::short_request_timeout(option.hard_ttl()),
            )
            .await?
        {
            PeerReply::Vote(reply) => Ok(reply),
            _ => Err(unexpected_response()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types<R>>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types<R>>, RPCError<Types<R>>> {
        match self
            .send_request(
                PeerRequest::Transfer(request),
                timeouts::durable_request_timeout(option.hard_ttl()),
            )
            .await?
        {
            PeerReply::Transfer(reply) => Ok(reply),
            _ => Err(unexpected_response()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        _cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types<R>>, StreamingError<Types<R>>> {
        let (meta, mut state) = (snapshot.meta, snapshot.snapshot);
        if let Some(place) = self.places.storage_location(self.target) {
            let (last, timeout) = (meta.last_log_id, option.hard_ttl().min(SNAPSHOT_INSTALL_TIMEOUT));
            let followed = self.places.follow_leader((self.target, &place), vote, last, timeout).await;
            let higher_vote = followed.map_err(streaming_error)?.err();
            return Ok(SnapshotResponse::new(higher_vote.unwrap_or(vote)));
        }
        if self.audience.must_seal_for(self.target) {
            let sealed = seal_state(meta.last_log_id, &state);
            state = sealed.map_err(|error| streaming_error(network_error(error)))?;
        }
        let request = PeerRequest::<R>::Snapshot { vote, meta, state };
        if !request.is_consistent() {
            return Err(streaming_error(RPCError::Unreachable(Unreachable::from_string("no longer leader"))));
        }
        let message = encode(&request).map_err(|error| streaming_error(network_error(error)))?;
        let timeout = option.hard_ttl().min(SNAPSHOT_INSTALL_TIMEOUT + transfer_time(message.len()));
        match self.send_as_leader(vote.leader_id.term, message, timeout).await.map_err(streaming_error)?.reply
        {
            PeerReply::Snapshot(reply) => Ok(reply),
            _ => Err(streaming_error(unexpected_response())),
        }
    }
}

/// An encoded append request.
struct EncodedAppend {
    bytes: Vec<u8>,
    entries: usize,
}

/// Encodes `request`, dropping trailing entries until it fits [`APPEND_BYTES_MAX`] or has only one entry. Also returns
/// the ID of the last included entry.
fn encode_append<R: AsyncRuntime>(
    mut request: AppendEntriesRequest<Types<R>>,
    quorum_age: Option<Duration>,
    session_key: Option<SessionKey>,
) -> Result<(EncodedAppend, Option<LogId>), RPCError<Types<R>>> {
    let quorum_age_ms = quorum_age.and_then(|age| u64::try_from(age.as_millis()).ok());
    loop {
        let entries = request.entries.len();
        let sent = request.entries.last().map(RaftEntry::log_id);
        let message = PeerRequest::Append { quorum_age_ms, session_key, request };
        let bytes = encode(&message);
        if entries <= 1 || bytes.as_ref().is_ok_and(|bytes| bytes.len() <= APPEND_BYTES_MAX) {
            return Ok((EncodedAppend { bytes: bytes.map_err(network_error)?, entries }, sent));
        }
        let PeerRequest::Append { request: mut longer, .. } = message else {
            return Err(unexpected_response());
        };
        longer.entries.truncate(entries / 2);
        request = longer;
    }
}

fn streaming_error<R: AsyncRuntime>(error: RPCError<Types<R>>) -> StreamingError<Types<R>> {
    match error {
        RPCError::Timeout(error) => StreamingError::Timeout(error),
        RPCError::Unreachable(error) => StreamingError::Unreachable(error),
        RPCError::Network(error) => StreamingError::Network(error),
        RPCError::RemoteError(error) => StreamingError::Network(NetworkError::new(&error)),
    }
}
