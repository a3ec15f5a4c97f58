//! Forced quorum: makes a node whose majority is permanently lost the only voter of its database.
//!
//! Among the surviving voters, the one with the most up-to-date log has every committed change. If that voter is the
//! witness, the node adopts the witness's log. The caller enforces the rules that prevent a lost node from continuing
//! as well (crate `membership`, test `forced_quorum`).

use super::committer;
use super::disk::Write;
use super::executor::DiskExecutor;
use super::handle::{Engine, StartError};
use super::message::{PeerReply, PeerRequest, PeerResponse, RefusedMessage, decode, encode};
use super::network::TransportError;
use super::open::OpenStore;
use super::record::{self, RecordName};
use super::sealing::{SealingError, Sender};
use super::types::{Entry, LeaderId, LogId, Payload, Vote};
use super::verify::StoredSnapshot;
use model::NodeId;
use model::stored::ClusterState;
use openraft::Membership;
use openraft::async_runtime::AsyncRuntime;
use openraft::entry::RaftEntry;
use openraft::vote::RaftLeaderId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The time that the witness has to send its log.
const WITNESS_LOG_TIMEOUT: Duration = Duration::from_secs(30);

/// A failure to fetch the log of a witness.
#[derive(Debug, thiserror::Error)]
pub enum FetchLogError {
    /// The witness did not respond.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// The request or the response is not a valid message.
    #[error(transparent)]
    Message(#[from] RefusedMessage),
    /// The entries in the response cannot be decoded.
    #[error(transparent)]
    Entries(#[from] serde_json::Error),
    /// The entries or the snapshot cannot be decrypted.
    #[error(transparent)]
    Sealing(#[from] SealingError),
    /// The engine of the witness has stopped, for the reason that it sent.
    #[error("{0}")]
    Stopped(String),
    /// The witness sent a response to another kind of request.
    #[error("the response type does not match the request")]
    UnexpectedResponse,
    /// Both the request for the log and the request for the snapshot failed.
    #[error("the witness sent neither its log nor a snapshot")]
    NoSnapshot,
}

/// The decrypted log of a witness, following the last entry that is committed on this node.
#[derive(Default)]
pub struct WitnessLog {
    snapshot: Option<StoredSnapshot<ClusterState>>,
    after: Option<LogId>,
    entries: Vec<Entry>,
}

impl WitnessLog {
    fn last_log_id(&self) -> Option<LogId> {
        self.entries.last().map(RaftEntry::log_id).or(self.after)
    }
}

/// The log state that surviving nodes exchange and compare before quorum is forced on one of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSummary {
    /// Term and index of the last entry.
    pub last_entry: Option<(u64, u64)>,
    /// The voters of the latest membership in the log. There are two sets during joint consensus.
    pub voters: Vec<BTreeSet<NodeId>>,
}

impl<R: AsyncRuntime> Engine<R> {
    /// Summarises the log of this node.
    pub fn log_summary(&self) -> LogSummary {
        let voters =
            self.with_metrics(|metrics| metrics.membership_config.membership().get_joint_config().clone());
        LogSummary {
            last_entry: self.0.peers.logs.last_log_id().map(|id| (id.leader_id.term, id.index)),
            voters,
        }
    }

    /// Fetches the entries of `witness` that follow the last entry that is committed on this node.
    pub async fn fetch_witness_log(&self, witness: NodeId) -> Result<WitnessLog, FetchLogError> {
        let after = self.with_metrics(|metrics| metrics.last_applied);
        if let Ok(entries) = self.fetch_log(witness, after).await {
            return Ok(WitnessLog { snapshot: None, after, entries });
        }
        // The witness's log starts later, so the earlier entries must come from its snapshot.
        let mut snapshot = self.fetch_snapshot(witness).await.ok_or(FetchLogError::NoSnapshot)?;
        let after = snapshot.meta.last_log_id;
        let decrypted =
            self.0.peers.audience.sealing.unseal_state(after, Arc::new(snapshot.state), Sender::Witness);
        snapshot.state = Arc::unwrap_or_clone(decrypted?);
        let entries = self.fetch_log(witness, after).await?;
        Ok(WitnessLog { snapshot: Some(snapshot), after, entries })
    }

    async fn fetch_log(&self, from: NodeId, after: Option<LogId>) -> Result<Vec<Entry>, FetchLogError> {
        let request = encode(&PeerRequest::<R>::Log { from: self.0.node, after })?;
        let response = self.0.peers.transport.send(from, request, WITNESS_LOG_TIMEOUT).await?;
        let mut entries: Vec<Entry> = match decode(&response)? {
            PeerResponse { reply: PeerReply::<R>::Log(entries), .. } => serde_json::from_str(&entries)?,
            PeerResponse { reply: PeerReply::Stopped(reason), .. } => {
                return Err(FetchLogError::Stopped(reason));
            }
            _ => return Err(FetchLogError::UnexpectedResponse),
        };
        self.0.peers.audience.sealing.unseal_entries(&mut entries, Sender::Witness)?;
        Ok(entries)
    }

    /// Returns the response to a log request: the entries that follow `after`, as they are stored on this witness.
    pub(super) fn handle_log_request(&self, after: Option<LogId>) -> PeerReply<R> {
        let refuse = |reason: &str| PeerReply::Stopped(reason.to_owned());
        if !self.0.peers.audience.is_witness {
            return refuse("only a witness can send its log");
        }
        let Ok(mut entries) = self.0.peers.logs.read(after.map_or(0, |after| after.index), u64::MAX) else {
            return refuse("the witness could not read its log");
        };
        if let Some(after) = after {
            if entries.first().map(RaftEntry::log_id) != Some(after) {
                return refuse("the log of the witness starts after the requested entry or differs from it");
            }
            entries.remove(0);
        }
        serde_json::to_string(&entries).map_or_else(|error| refuse(&error.to_string()), PeerReply::Log)
    }
}

/// Makes the node of `store` the only voter, with its own log or that of the witness, whichever is more up to date.
/// `first_change` is appended to the log, so that it is applied before anything else. Closes the database, which can
/// then be opened as usual.
///
/// # Errors
/// [`StartError`]. The change may or may not have been written; calling this function again completes it.
pub async fn force_quorum(
    store: OpenStore,
    witness: WitnessLog,
    first_change: Option<model::stored::Proposal>,
    executor: Arc<dyn DiskExecutor>,
) -> Result<(), StartError> {
    let OpenStore { node, disk, log, .. } = store;
    executor
        .run(Box::pin(committer::run(Arc::clone(&disk), Arc::clone(&executor))))
        .map_err(StartError::Thread)?;
    let (mut last, mut writes) = (log.last, Vec::new());
    if witness.last_log_id() > log.last {
        last = witness.last_log_id();
        if let Some(snapshot) = witness.snapshot {
            let covered = snapshot.meta.last_log_id;
            writes.push(Write::TruncateFrom(0));
            writes.push(Write::Single(RecordName::Snapshot, record::encode(RecordName::Snapshot, &snapshot)));
            writes.extend(covered.map(|covered| {
                Write::Single(RecordName::Purged, record::encode(RecordName::Purged, &covered))
            }));
        } else {
            writes.push(Write::TruncateFrom(witness.after.map_or(0, |after| after.index + 1)));
        }
        let seal = |entry: &Entry| {
            Write::Entry(entry.index(), record::encode(RecordName::Entry(entry.index()), entry))
        };
        writes.extend(witness.entries.iter().map(seal));
    }
    // Write the state that the node would have if it had won another election and then changed the voters.
    let latest_term =
        log.vote.map_or(0, |vote| vote.leader_id.term).max(last.map_or(0, |last| last.leader_id.term));
    let vote = Vote::new(latest_term + 1, node);
    let log_id = LogId::new(
        LeaderId::new(latest_term + 1, node).to_committed(),
        last.map_or(0, |last| last.index + 1),
    );
    let membership = Membership::new_with_defaults(vec![BTreeSet::from([node])], [node]);
    let change = Entry::new(log_id, Payload::Membership(membership));
    writes.push(Write::Single(RecordName::Vote, record::encode(RecordName::Vote, &vote)));
    writes.push(Write::Entry(log_id.index, record::encode(RecordName::Entry(log_id.index), &change)));
    if let Some(proposal) = first_change {
        let index = log_id.index + 1;
        let entry = Entry::new(LogId::new(log_id.leader_id, index), Payload::Normal(proposal.into()));
        writes.push(Write::Entry(index, record::encode(RecordName::Entry(index), &entry)));
    }
    let written = disk.write(writes).await;
    disk.close().await;
    written.map_err(|error| StartError::Storage(error.to_string()))
}

#[cfg(test)]
crate::golden::formats!("force": LogSummary);
