//! openraft's network layer, implemented on top of the injected transport.

use super::BoxFuture;
use super::acknowledged::LACKS_ENTRIES;
use super::lease_hooks::LeaseHooks;
use super::log::LogStore;
use super::message::{Answer, PeerReply, PeerRequest, decode, encode};
use super::place_voter::{PlaceVoter, VotePlaces};
use super::quorum::{HOLDS_ELECTIONS, Quorum};
use super::sealing::Audience;
use super::settings::EngineSettings;
use super::types::{LogId, Snapshot, SnapshotData, Types, Vote};
use model::NodeId;
use openraft::OptionalSend;
use openraft::async_runtime::AsyncRuntime;
use openraft::entry::RaftEntry;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::v2::RaftNetworkV2;
use openraft::network::{RPCOption, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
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
const APPEND_BYTES: usize = 1 << 20;

/// The lowest link throughput that the timeouts allow for.
const BYTES_PER_SECOND_MIN: u32 = 1 << 20;

/// The multiple of openraft's timeout (one heartbeat interval) that an append with entries may take, because the peer
/// responds only after an fsync, and disks can stall. Heartbeats carry no entries and do not wait for a disk.
const ENTRIES_PATIENCE: u32 = 5;

/// The time that a peer has to install a received snapshot, enough for an fsync on a slow disk. It is kept short,
/// because the peer falls further behind while the leader waits for a lost snapshot.
const SNAPSHOT_PATIENCE: Duration = Duration::from_secs(2);

fn transfer_time(bytes: usize) -> Duration {
    Duration::from_secs(1) * u32::try_from(bytes).unwrap_or(u32::MAX) / BYTES_PER_SECOND_MIN
}

/// Creates the links to peers, and holds the state that they share.
pub(crate) struct Peers<R: AsyncRuntime> {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) quorum: Arc<Quorum<R>>,
    pub(crate) hooks: Arc<dyn LeaseHooks>,
    pub(crate) logs: LogStore,
    pub(crate) audience: Audience<R>,
    pub(crate) places: Arc<PlaceVoter<R>>,
}

impl<R: AsyncRuntime> Peers<R> {
    pub(crate) fn new(
        settings: &EngineSettings,
        transport: Arc<dyn Transport>,
        hooks: Arc<dyn LeaseHooks>,
        logs: LogStore,
        audience: Audience<R>,
        places: Arc<dyn VotePlaces>,
    ) -> Self {
        let quorum = Quorum::new(settings);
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
        Link { target, transport, quorum, hooks, logs, audience, places, told: None }
    }
}

/// The RPC client for one peer.
///
/// `stream_append` must keep openraft's default implementation, which has one request in flight at a time. With several
/// in flight, openraft (`drain_acked`) applies a response to every later append that ends at the same entry, and
/// timestamps it with the last of them. An unacknowledged empty append would then count toward a quorum.
pub(crate) struct Link<R: AsyncRuntime> {
    target: NodeId,
    transport: Arc<dyn Transport>,
    quorum: Arc<Quorum<R>>,
    hooks: Arc<dyn LeaseHooks>,
    logs: LogStore,
    audience: Audience<R>,
    /// Computes the responses of a passive tiebreaker.
    places: Arc<PlaceVoter<R>>,
    /// The contents of the previous request, if it was a heartbeat that the peer acknowledged.
    told: Option<News>,
}

/// The contents of a heartbeat: the term, the previous log ID, and the leader's last committed log ID.
type News = (u64, Option<LogId>, Option<LogId>);

impl<R: AsyncRuntime> Link<R> {
    /// Returns whether to omit this heartbeat. Every second heartbeat to a learner is omitted if it has nothing new.
    /// Most members of a large cluster are learners, which neither count toward a quorum nor campaign.
    fn skips(&mut self, request: &AppendEntriesRequest<Types<R>>) -> bool {
        let previous = self.told.take();
        request.entries.is_empty() && previous == Some(news(request)) && !self.quorum.votes(self.target)
    }

    /// Records the peer's acknowledgement, or detects that it lacks an entry that it acknowledged in this term before
    /// the request was sent. No other leader can have truncated the entry in the meantime, so the peer has lost it.
    fn compare(
        &self,
        term: u64,
        before: Option<LogId>,
        acknowledged: Option<LogId>,
        sent: Option<LogId>,
        reply: &AppendEntriesResponse<Types<R>>,
    ) {
        match (reply, sent, acknowledged) {
            (AppendEntriesResponse::Success, Some(sent), _) => {
                self.logs.acknowledged.peer_appended(self.target, term, sent);
            }
            (AppendEntriesResponse::Conflict, _, Some(last)) if before <= acknowledged => {
                self.logs.acknowledged.peer_lost(self.target, last);
            }
            _ => {}
        }
    }

    /// Fails if this node has lost acknowledged entries, and therefore must not request votes.
    fn may_be_elected(&self) -> Result<(), RPCError<Types<R>>> {
        match self.logs.lost() {
            Some(_) => Err(RPCError::Unreachable(Unreachable::from_string(LACKS_ENTRIES))),
            None => Ok(()),
        }
    }

    async fn ask(
        &self,
        request: PeerRequest<R>,
        timeout: Duration,
    ) -> Result<PeerReply<R>, RPCError<Types<R>>> {
        self.send(encode(&request).map_err(broken)?, timeout).await
    }

    /// Sends a message as the leader of `term` and records the lease evidence. Fails while the leader must stay silent.
    async fn lead(
        &self,
        term: u64,
        message: Vec<u8>,
        timeout: Duration,
    ) -> Result<PeerReply<R>, RPCError<Types<R>>> {
        if self.quorum.is_silent(term) {
            return Err(RPCError::Unreachable(Unreachable::from_string("paused after quorum loss")));
        }
        let Answer { reply, evidence_ns } = self.exchange(message, timeout).await?;
        if let Some(age) = evidence_ns {
            self.hooks.evidence(term, self.target, Duration::from_nanos(age));
        }
        Ok(reply)
    }

    async fn send(&self, message: Vec<u8>, timeout: Duration) -> Result<PeerReply<R>, RPCError<Types<R>>> {
        Ok(self.exchange(message, timeout).await?.reply)
    }

    async fn exchange(&self, message: Vec<u8>, timeout: Duration) -> Result<Answer<R>, RPCError<Types<R>>> {
        let answer =
            self.transport.send(self.target, message, timeout).await.map_err(|error| match error {
                TransportError::Unreachable(reason) => RPCError::Unreachable(Unreachable::from_string(reason)),
                TransportError::Interrupted(reason) => broken(reason),
            })?;
        match decode(&answer).map_err(broken)? {
            Answer { reply: PeerReply::Stopped(reason), .. } => {
                Err(RPCError::Unreachable(Unreachable::from_string(reason)))
            }
            answer => Ok(answer),
        }
    }
}

fn news<R: AsyncRuntime>(request: &AppendEntriesRequest<Types<R>>) -> News {
    (request.vote.leader_id.term, request.prev_log_id, request.leader_commit)
}

pub(super) fn broken<R: AsyncRuntime>(reason: impl ToString) -> RPCError<Types<R>> {
    RPCError::Network(NetworkError::from_string(reason))
}

/// Returns the error for a response of the wrong type.
fn mismatch<R: AsyncRuntime>() -> RPCError<Types<R>> {
    broken("the response type does not match the request")
}

impl<R: AsyncRuntime> RaftNetworkV2<Types<R>> for Link<R> {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        mut request: AppendEntriesRequest<Types<R>>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types<R>>, RPCError<Types<R>>> {
        if let Some(place) = self.places.place(self.target) {
            return self.places.append((self.target, &place), &request, option.hard_ttl()).await;
        }
        if self.skips(&request) {
            return Ok(AppendEntriesResponse::Success);
        }
        let heartbeat = request.entries.is_empty().then(|| news(&request));
        if !request.entries.is_empty() && self.audience.is_sealed_for(self.target) {
            self.audience.sealing.seal_entries(&mut request.entries).map_err(broken)?;
        }
        let (term, before) = (request.vote.leader_id.term, request.prev_log_id);
        let acknowledged = self.logs.acknowledged.by_peer(self.target, term);
        let (message, sent) = shortened(request, self.quorum.age_as_leader())?;
        let factor = if message.entries == 0 { 1 } else { ENTRIES_PATIENCE };
        let timeout = option.hard_ttl() * factor + transfer_time(message.bytes.len());
        let PeerReply::Append(reply) = self.lead(term, message.bytes, timeout).await? else {
            return Err(mismatch());
        };
        self.compare(term, before, acknowledged, sent, &reply);
        self.told = heartbeat.filter(|_| matches!(reply, AppendEntriesResponse::Success));
        match reply {
            AppendEntriesResponse::Success if message.shortened => {
                Ok(AppendEntriesResponse::PartialSuccess(sent))
            }
            reply => Ok(reply),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types<R>>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types<R>>, RPCError<Types<R>>> {
        self.may_be_elected()?;
        if let Some(place) = self.places.place(self.target) {
            return self.places.vote(&place, &request, option.hard_ttl()).await;
        }
        match self.ask(PeerRequest::Vote(request), option.hard_ttl()).await? {
            PeerReply::Vote(reply) => Ok(reply),
            _ => Err(mismatch()),
        }
    }

    // The default implementation grants every pre-vote, which would defeat the purpose of pre-voting.
    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types<R>>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types<R>>, RPCError<Types<R>>> {
        if self.quorum.holds_elections() {
            return Err(RPCError::Unreachable(Unreachable::from_string(HOLDS_ELECTIONS)));
        }
        self.may_be_elected()?;
        if let Some(place) = self.places.place(self.target) {
            return self.places.pre_vote(&place, &request, option.hard_ttl()).await;
        }
        match self.ask(PeerRequest::PreVote(request), option.hard_ttl()).await? {
            PeerReply::Vote(reply) => Ok(reply),
            _ => Err(mismatch()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types<R>>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types<R>>, RPCError<Types<R>>> {
        match self.ask(PeerRequest::Transfer(request), option.hard_ttl()).await? {
            PeerReply::Transfer(reply) => Ok(reply),
            _ => Err(mismatch()),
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
        if let Some(place) = self.places.place(self.target) {
            let (last, timeout) = (meta.last_log_id, option.hard_ttl().min(SNAPSHOT_PATIENCE));
            let followed = self.places.follow((self.target, &place), vote, last, timeout).await;
            let higher_vote = followed.map_err(streaming)?.err();
            return Ok(SnapshotResponse::new(higher_vote.unwrap_or(vote)));
        }
        if self.audience.is_sealed_for(self.target) {
            let sealed = self.audience.sealing.seal_state(meta.last_log_id, &state);
            state = sealed.map_err(|error| streaming(broken(error)))?;
        }
        let request = PeerRequest::<R>::Snapshot { vote, meta, state };
        if !request.is_consistent() {
            return Err(streaming(RPCError::Unreachable(Unreachable::from_string("no longer leader"))));
        }
        let message = encode(&request).map_err(|error| streaming(broken(error)))?;
        let timeout = option.hard_ttl().min(SNAPSHOT_PATIENCE + transfer_time(message.len()));
        match self.lead(vote.leader_id.term, message, timeout).await.map_err(streaming)? {
            PeerReply::Snapshot(reply) => Ok(reply),
            _ => Err(streaming(mismatch())),
        }
    }
}

/// An encoded append request.
struct Append {
    bytes: Vec<u8>,
    entries: usize,
    shortened: bool,
}

/// Encodes `request`, dropping trailing entries until it fits [`APPEND_BYTES_MAX`] or has only one entry. Also returns
/// the ID of the last included entry.
fn shortened<R: AsyncRuntime>(
    mut request: AppendEntriesRequest<Types<R>>,
    quorum_age: Option<Duration>,
) -> Result<(Append, Option<LogId>), RPCError<Types<R>>> {
    let quorum_age_ms = quorum_age.and_then(|age| u64::try_from(age.as_millis()).ok());
    let mut shortened = false;
    loop {
        let entries = request.entries.len();
        let sent = request.entries.last().map(RaftEntry::log_id);
        let message = PeerRequest::Append { quorum_age_ms, request };
        let bytes = encode(&message);
        if entries <= 1 || bytes.as_ref().is_ok_and(|bytes| bytes.len() <= APPEND_BYTES) {
            return Ok((Append { bytes: bytes.map_err(broken)?, entries, shortened }, sent));
        }
        let PeerRequest::Append { request: mut longer, .. } = message else { return Err(mismatch()) };
        longer.entries.truncate(entries / 2);
        request = longer;
        shortened = true;
    }
}

fn streaming<R: AsyncRuntime>(error: RPCError<Types<R>>) -> StreamingError<Types<R>> {
    match error {
        RPCError::Timeout(error) => StreamingError::Timeout(error),
        RPCError::Unreachable(error) => StreamingError::Unreachable(error),
        RPCError::Network(error) => StreamingError::Network(error),
        RPCError::RemoteError(error) => StreamingError::Network(NetworkError::new(&error)),
    }
}
