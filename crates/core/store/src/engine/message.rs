//! Replication messages between nodes, and their encoding.
//!
//! Messages are versioned JSON, like all data that crosses software versions. The transport treats them as opaque
//! bytes; only this module encodes and decodes them.

use super::keepalive::SessionKey;
use super::rpc::{AppendReply, Candidacy};
use super::types::{LogId, SnapshotData, SnapshotMeta, Types, Vote};
use model::NodeId;
use model::stored::{DocumentError, Versioned};
use openraft::async_runtime::AsyncRuntime;
use openraft::entry::RaftEntry;
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteResponse,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The maximum size of a message, in bytes. A snapshot sends the whole database in one message, which is a few
/// megabytes in a large cluster; the rest is headroom for larger cluster configurations. A larger message is rejected
/// before it is parsed.
pub const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// The maximum size of a proposal, in bytes of JSON. This fits a cluster configuration of roughly ten thousand
/// resources, and bounds the disk and network cost of one entry on every node.
pub const MAX_PROPOSAL_BYTES: usize = 8 << 20;

/// The highest accepted log index and term. At one million increments per second, it is not reached in 100,000 years.
/// The limit ensures that incrementing a received value cannot overflow.
const INDEX_AND_TERM_MAX: u64 = 1 << 62;

/// Returns whether a sender with `vote` can know these log IDs: none is from a later term, and all values are in range.
fn are_plausible_for_vote<const N: usize>(vote: &Vote, ids: [Option<LogId>; N]) -> bool {
    let term = vote.leader_id.term;
    let is_plausible = |id: &LogId| id.leader_id.term <= term && id.index <= INDEX_AND_TERM_MAX;
    term <= INDEX_AND_TERM_MAX && ids.iter().flatten().all(is_plausible)
}

/// A request to a peer.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", bound = "")]
pub(crate) enum PeerRequest<R: AsyncRuntime> {
    /// An `AppendEntries` request. Without entries, it is a heartbeat.
    Append {
        /// The age of the leader's latest quorum, in milliseconds; see `quorum.rs`.
        #[serde(default)]
        quorum_age_ms: Option<u64>,
        /// The key for keepalives from this leader, sent with heartbeats at protocol 3; see `keepalive.rs`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        session_key: Option<SessionKey>,
        /// openraft's request.
        request: AppendEntriesRequest<Types<R>>,
    },
    /// A candidate's vote request.
    Vote(Candidacy),
    /// A pre-vote request: asks whether the vote would be granted, without changing any state.
    PreVote(Candidacy),
    /// A leadership transfer to this node, or the announcement of a transfer to another node.
    Transfer(TransferLeaderRequest<Types<R>>),
    /// The complete state, for a node that is too far behind to catch up from the log.
    Snapshot {
        /// The leader's vote.
        vote: Vote,
        /// The last entry and the membership that the snapshot covers.
        meta: SnapshotMeta,
        /// The cluster state.
        state: SnapshotData,
    },
    /// A request for a witness's log, from a node on which quorum is being forced.
    Log {
        /// The requesting node.
        from: NodeId,
        /// The last entry that is committed on the requesting node.
        after: Option<LogId>,
    },
    /// A witness's request for the latest snapshot, which lets the witness compact its log.
    State {
        /// The requesting witness.
        from: NodeId,
    },
}

impl<R: AsyncRuntime> PeerRequest<R> {
    /// Returns whether a correct leader or candidate could have sent this request. openraft assumes so and stops on an
    /// inconsistent request, but one member must not be able to stop the engines of the others.
    ///
    /// A correct node can also build an inconsistent request: by the time a deposed leader sends a snapshot, it may
    /// hold the snapshot of a newer leader, which is not valid under its own vote.
    pub(crate) fn is_consistent(&self) -> bool {
        match self {
            Self::Append { request, .. } => {
                let mut last = request.prev_log_id;
                let entries_follow = request.entries.iter().all(|entry| {
                    let (before, id) = (last.replace(entry.log_id()), entry.log_id());
                    let expected = before.map_or(Some(0), |before| before.index.checked_add(1));
                    Some(id.index) == expected && before.is_none_or(|before| before.leader_id <= id.leader_id)
                });
                entries_follow && are_plausible_for_vote(&request.vote, [last, request.leader_commit])
            }
            Self::Vote(request) | Self::PreVote(request) => {
                are_plausible_for_vote(&request.vote, [request.last_log_id])
            }
            Self::Transfer(request) => {
                are_plausible_for_vote(request.from_leader(), [request.last_log_id().copied()])
            }
            Self::Snapshot { vote, meta, .. } => {
                let membership = *meta.last_membership.log_id();
                membership <= meta.last_log_id && are_plausible_for_vote(vote, [meta.last_log_id])
            }
            Self::State { .. } | Self::Log { .. } => true,
        }
    }

    /// Returns the sender's term for an append or snapshot request, and `None` for all other requests.
    pub(crate) fn leader_term(&self) -> Option<u64> {
        match self {
            Self::Append { request, .. } => Some(request.vote.leader_id.term),
            Self::Snapshot { vote, .. } => Some(vote.leader_id.term),
            Self::Vote(_) | Self::PreVote(_) | Self::Transfer(_) | Self::State { .. } | Self::Log { .. } => {
                None
            }
        }
    }

    /// Returns the sender that the request names, either in its vote or explicitly.
    pub(crate) fn sender(&self) -> NodeId {
        let vote = match self {
            Self::Append { request, .. } => &request.vote,
            Self::Vote(request) | Self::PreVote(request) => &request.vote,
            Self::Transfer(request) => request.from_leader(),
            Self::Snapshot { vote, .. } => vote,
            Self::State { from } | Self::Log { from, .. } => return *from,
        };
        vote.leader_id.voted_for
    }
}

/// A peer's response.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", bound = "")]
pub(crate) enum PeerReply<R: AsyncRuntime> {
    /// The response to an append request.
    Append(AppendReply),
    /// The response to a vote or pre-vote request.
    Vote(VoteResponse<Types<R>>),
    /// The response to a leadership transfer.
    Transfer(TransferLeaderResponse<Types<R>>),
    /// The response to a snapshot.
    Snapshot(SnapshotResponse<Types<R>>),
    /// The response to a log request: the entries, as JSON.
    Log(String),
    /// The response to a witness's snapshot request: a [`super::verify::StoredSnapshot`], as JSON.
    State(String),
    /// The request was not served, for the given reason: the peer's engine has stopped, or the peer must reject it.
    Stopped(String),
}

impl<R: AsyncRuntime> PeerReply<R> {
    /// Returns whether this response counts toward the quorum of the requesting leader of `term`.
    pub(crate) fn accepts_leader(&self, term: u64) -> bool {
        match self {
            Self::Append(reply) => !matches!(reply, AppendReply::HigherVote(_)),
            // A rejection contains the newer vote that the responder holds.
            Self::Snapshot(reply) => reply.vote.leader_id.term <= term,
            Self::Vote(_) | Self::Transfer(_) | Self::State(_) | Self::Log(_) | Self::Stopped(_) => false,
        }
    }
}

/// A response with lease evidence.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub(crate) struct PeerResponse<R: AsyncRuntime> {
    /// openraft's response.
    #[serde(flatten)]
    pub(crate) reply: PeerReply<R>,
    /// The time since the responder last responded to an older leader, in nanoseconds; see `lease_hooks.rs`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) evidence_ns: Option<u64>,
    /// Whether the responder has stored the session key of the request, and will acknowledge keepalives.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) accepts_keepalives: bool,
}

/// An error that caused a peer's message to be rejected without being processed.
#[derive(Debug, thiserror::Error)]
pub enum RefusedMessage {
    /// The message exceeds the size limit.
    #[error("the message is too large ({0} bytes; the maximum is {MAX_MESSAGE_BYTES})")]
    TooLong(usize),
    /// The message is malformed, or has a newer version.
    #[error("the message is {0}")]
    Unreadable(#[from] DocumentError),
    /// No correct leader or candidate could have sent the message.
    #[error("node number {0} sent an inconsistent Raft message")]
    Inconsistent(NodeId),
    /// The encrypted contents of the message cannot be decrypted.
    #[error(transparent)]
    Sealed(#[from] super::sealing::SealingError),
    /// The message names a sender other than the authenticated peer.
    #[error("node number {from} sent a message that claims to be from node number {claimed}")]
    SenderMismatch {
        /// The actual sender, identified by its certificate.
        from: NodeId,
        /// The sender that the message names.
        claimed: NodeId,
    },
}

pub(crate) fn encode<T: Serialize>(message: &T) -> Result<Vec<u8>, RefusedMessage> {
    let bytes = Versioned::encode(message);
    if bytes.len() > MAX_MESSAGE_BYTES { Err(RefusedMessage::TooLong(bytes.len())) } else { Ok(bytes) }
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, RefusedMessage> {
    if bytes.len() > MAX_MESSAGE_BYTES {
        return Err(RefusedMessage::TooLong(bytes.len()));
    }
    Ok(Versioned::decode(bytes)?)
}

#[cfg(test)]
crate::golden::formats!(
    "message": PeerRequest<crate::engine::Tokio>, PeerReply<crate::engine::Tokio>,
    PeerResponse<crate::engine::Tokio>,
);
