//! Acts as a passive tiebreaker in Raft: the requesting node executes the voter's rules on the stored vote record.
//!
//! Each of the following rules is necessary. The crate `sim` omits them one at a time and detects the violation.
//!
//! * The record is updated only by compare-and-swap, that is, only if it has not changed since it was read.
//! * The record refers only to entries that are durable on the leader. Otherwise, after a crash, possibly no node would
//!   have the entry that the record requires, and no candidate could ever obtain its vote again.
//! * A request is acknowledged only by a write that started after the request, even if that write changes nothing. A
//!   read may be served from a cache, and an earlier result does not prove the current state.
//! * The tiebreaker provides no lease evidence, so a new leader measures its wait from the time of its election.
//!
//! The tiebreaker is not accessed while the other voters form a majority without it, because each access adds latency
//! and wakes a remote server.

use super::BoxFuture;
use super::handle::Engine;
use super::log::LogStore;
use super::machine_store::AppliedState;
use super::network::network_error;
use super::place::{RecordHistory, VoteRecord, VoteRecordError};
use super::quorum::QuorumTracker;
use super::timeouts::durable_request_timeout;
use super::types::{LogId, Types, Vote};
use model::NodeId;
use model::stored::VotePlace;
use openraft::alias::{MutexOf, WatchReceiverOf};
use openraft::async_runtime::{AsyncRuntime, Mutex, WatchReceiver};
use openraft::errors::{RPCError, Unreachable};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, VoteRequest, VoteResponse};
use std::sync::Arc;
use std::time::Duration;

/// The interval for polling whether an entry is durable on this node.
const DURABILITY_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The minimum timeout of an append with entries, which may wait for a disk. Heartbeats use the heartbeat interval.
const APPEND_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// A failed access to a passive tiebreaker.
#[derive(Debug, thiserror::Error)]
pub enum VotePlaceError {
    /// The engine was started without an implementation of [`VotePlaces`].
    #[error("this program cannot access tiebreaker storage")]
    Unsupported,
    /// The access did not finish within its timeout.
    #[error("the tiebreaker did not respond in time")]
    Timeout,
    /// Fence devices are the tiebreaker, and they vote only while the other node is powered off.
    #[error("the other node is not powered off")]
    NotPoweredOff,
    /// The storage could not be opened, read or written.
    #[error(transparent)]
    Storage(Box<dyn std::error::Error + Send + Sync>),
    /// The storage is accessible, but its record cannot vote.
    #[error(transparent)]
    Record(#[from] VoteRecordError),
}

impl VotePlaceError {
    /// Wraps an error of the storage backend.
    pub fn storage(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self::Storage(error.into())
    }
}

/// Reads and updates the vote records of passive tiebreakers.
pub trait VotePlaces: Send + Sync + 'static {
    /// Reads the record with an access that starts now. Returns `None` if the record does not exist.
    fn read(
        &self,
        place: &VotePlace,
        timeout: Duration,
    ) -> BoxFuture<Result<Option<Vec<u8>>, VotePlaceError>>;

    /// Replaces the record if it has not changed since this process last read or replaced it (compare-and-swap).
    /// Returns whether the record was replaced.
    fn replace(
        &self,
        place: &VotePlace,
        record: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<Result<bool, VotePlaceError>>;
}

/// The default for an engine without a passive tiebreaker. Every access fails.
pub(crate) struct NoPlaces;

impl VotePlaces for NoPlaces {
    fn read(&self, _: &VotePlace, _: Duration) -> BoxFuture<Result<Option<Vec<u8>>, VotePlaceError>> {
        Box::pin(std::future::ready(Err(VotePlaceError::Unsupported)))
    }

    fn replace(&self, _: &VotePlace, _: Vec<u8>, _: Duration) -> BoxFuture<Result<bool, VotePlaceError>> {
        Box::pin(std::future::ready(Err(VotePlaceError::Unsupported)))
    }
}

/// Computes the Raft responses of a passive tiebreaker from its vote record.
pub(crate) struct PlaceVoter<R: AsyncRuntime> {
    places: Arc<dyn VotePlaces>,
    quorum: Arc<QuorumTracker<R>>,
    logs: LogStore,
    states: WatchReceiverOf<Types<R>, AppliedState>,
    /// The record as this node last read or wrote it. The lock is held for the duration of an access.
    cached_record: MutexOf<Types<R>, Option<VoteRecord>>,
}

impl<R: AsyncRuntime> PlaceVoter<R> {
    pub(crate) fn new(
        places: Arc<dyn VotePlaces>,
        quorum: Arc<QuorumTracker<R>>,
        logs: LogStore,
        states: WatchReceiverOf<Types<R>, AppliedState>,
    ) -> Arc<Self> {
        Arc::new(Self { places, quorum, logs, states, cached_record: MutexOf::<Types<R>, _>::new(None) })
    }

    /// Returns the storage location of `voter` if it is a passive tiebreaker.
    pub(crate) fn storage_location(&self, voter: NodeId) -> Option<VotePlace> {
        self.states.borrow_watched().state.witnesses.get(&voter)?.place.clone()
    }

    /// Handles an append request or a heartbeat as a follower would.
    pub(crate) async fn handle_append(
        &self,
        place: (NodeId, &VotePlace),
        request: &AppendEntriesRequest<Types<R>>,
        timeout: Duration,
    ) -> Result<AppendResult<Types<R>>, RPCError<Types<R>>> {
        let last = request.last_log_id();
        let timeout = if request.entries.is_empty() { timeout } else { timeout.max(APPEND_TIMEOUT_MIN) };
        let followed = self.follow_leader(place, request.vote, last, timeout).await?;
        Ok(followed.map(|()| last).map_err(AppendError::HigherVote))
    }

    /// Accepts the entries of `leader` up to `last`. The inner error is the stored vote that supersedes the leader's.
    pub(crate) async fn follow_leader(
        &self,
        (voter, place): (NodeId, &VotePlace),
        leader: Vote,
        last: Option<LogId>,
        timeout: Duration,
    ) -> Result<Result<(), Vote>, RPCError<Types<R>>> {
        if !self.quorum.needs_tiebreaker(voter) {
            return Err(unreachable_error(
                "the tiebreaker is idle because the nodes form a majority without it",
            ));
        }
        let followed = async {
            while self.logs.acknowledged.position().last < last {
                R::sleep(DURABILITY_POLL_INTERVAL).await;
            }
            self.update_record(place, timeout, |record| record.accept_append(&leader, last)).await
        };
        Ok(with_timeout::<R, _>(timeout, followed).await.map_err(network_error)?.map(drop))
    }

    /// Handles a vote request: grants the vote, or returns the stored vote with the denial.
    pub(crate) async fn handle_vote(
        &self,
        place: &VotePlace,
        request: &VoteRequest<Types<R>>,
        timeout: Duration,
    ) -> Result<VoteResponse<Types<R>>, RPCError<Types<R>>> {
        self.defer_to_recent_leader(request)?;
        let change = self
            .update_record(place, timeout, |record| record.grant_vote(&request.vote, request.last_log_id));
        let granted = with_timeout::<R, _>(timeout, change).await.map_err(network_error)?;
        Ok(match granted {
            Ok(record) => VoteResponse::new(record.vote, record.last, true),
            Err(stored_vote) => VoteResponse::new(stored_vote, None, false),
        })
    }

    /// Handles a pre-vote request, without modifying the record.
    pub(crate) async fn pre_vote(
        &self,
        place: &VotePlace,
        request: &VoteRequest<Types<R>>,
        timeout: Duration,
    ) -> Result<VoteResponse<Types<R>>, RPCError<Types<R>>> {
        self.defer_to_recent_leader(request)?;
        let record = with_timeout::<R, _>(timeout, self.read(place, timeout)).await.map_err(network_error)?;
        let would_grant = record.would_grant_vote(&request.vote, request.last_log_id);
        Ok(VoteResponse::new(record.vote, record.last, would_grant))
    }

    /// Fails if a leader was heard from recently, except during a leadership transfer. If the link between two nodes
    /// fails, either could obtain the tiebreaker's vote. The leader accesses it immediately and the follower later,
    /// so the leader remains in place and no group moves.
    fn defer_to_recent_leader(&self, request: &VoteRequest<Types<R>>) -> Result<(), RPCError<Types<R>>> {
        match self.quorum.has_recent_leader_contact() && request.leadership_transfer_from.is_none() {
            true => Err(unreachable_error("the tiebreaker is briefly reserved for the current leader")),
            false => Ok(()),
        }
    }

    async fn read(&self, place: &VotePlace, timeout: Duration) -> Result<VoteRecord, VotePlaceError> {
        let mut known = self.cached_record.lock().await;
        *known = None;
        let stored = self.places.read(place, timeout).await?;
        let record = VoteRecord::decode(place, stored.as_deref())?;
        *known = Some(record.clone());
        Ok(record)
    }

    /// Updates the record by compare-and-swap, and retries whenever another node has changed it first. The inner error
    /// comes from `decide`, and leaves the record unchanged.
    async fn update_record<E: Send>(
        &self,
        place: &VotePlace,
        timeout: Duration,
        decide: impl Fn(&VoteRecord) -> Result<VoteRecord, E> + Send + Sync,
    ) -> Result<Result<VoteRecord, E>, VotePlaceError> {
        let mut known = self.cached_record.lock().await;
        loop {
            // Take the cached record, so that a cancelled or failed access cannot leave a stale one behind.
            let current = match known.take().filter(|record| record.is_current_for(place)) {
                Some(current) => current,
                None => {
                    let stored = self.places.read(place, timeout).await?;
                    VoteRecord::decode(place, stored.as_deref())?
                }
            };
            let next = match decide(&current) {
                Ok(next) => next,
                Err(refused) => {
                    *known = Some(current);
                    return Ok(Err(refused));
                }
            };
            if self.places.replace(place, next.encode(), timeout).await? {
                *known = Some(next.clone());
                return Ok(Ok(next));
            }
        }
    }
}

async fn with_timeout<R: AsyncRuntime, T: Send>(
    timeout: Duration,
    access: impl Future<Output = Result<T, VotePlaceError>> + Send,
) -> Result<T, VotePlaceError> {
    R::timeout(durable_request_timeout(timeout), access).await.unwrap_or(Err(VotePlaceError::Timeout))
}

fn unreachable_error<R: AsyncRuntime>(reason: &str) -> RPCError<Types<R>> {
    RPCError::Unreachable(Unreachable::from_string(reason))
}

impl<R: AsyncRuntime> Engine<R> {
    /// Checks that the tiebreaker can vote by reading and validating its record.
    pub async fn check_vote_place(&self, place: &VotePlace, timeout: Duration) -> Result<(), VotePlaceError> {
        self.read_vote_number(place, timeout).await.map(drop)
    }

    /// Reads and validates the record, and returns its sequence number.
    pub async fn read_vote_number(
        &self,
        place: &VotePlace,
        timeout: Duration,
    ) -> Result<u64, VotePlaceError> {
        Ok(with_timeout::<R, _>(timeout, self.0.peers.places.read(place, timeout)).await?.number)
    }

    /// Whether the record in `history` requires an entry that is beyond this node's durable log. The tiebreaker then
    /// denies its vote to this node.
    pub fn is_behind_vote_record(&self, place: &VotePlace, history: &RecordHistory) -> bool {
        history.required_entry(place) > self.0.peers.places.logs.acknowledged.position().last
    }

    /// Increments the record's sequence number, by which a stale copy is detected. Returns the new number, which the
    /// caller stores in the cluster database.
    pub async fn raise_vote_number(
        &self,
        place: &VotePlace,
        timeout: Duration,
    ) -> Result<u64, VotePlaceError> {
        let raise = |record: &VoteRecord| Ok::<_, ()>(record.with_number_above(place.number));
        let raised =
            with_timeout::<R, _>(timeout, self.0.peers.places.update_record(place, timeout, raise)).await?;
        Ok(raised.map_or(place.number, |record| record.number))
    }

    /// Permanently disables the tiebreaker, so that no node that expects the current record can obtain its vote again.
    pub async fn retire_vote_place(
        &self,
        place: &VotePlace,
        timeout: Duration,
    ) -> Result<(), VotePlaceError> {
        let retire = |record: &VoteRecord| Ok::<_, ()>(record.with_retired_name());
        with_timeout::<R, _>(timeout, self.0.peers.places.update_record(place, timeout, retire))
            .await
            .map(drop)
    }
}
