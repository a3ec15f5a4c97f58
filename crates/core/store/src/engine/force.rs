//! Forcing a quorum: a node whose majority is lost for good becomes the only voter of its own database.
//!
//! Of the voters that are left, the one whose log ends latest has every committed change. If that is the witness, the node
//! takes over what the witness has. The rules that keep a lost node from going on as well are the caller's
//! (`membership`, test `forced_quorum`).

use super::committer;
use super::disk::Write;
use super::executor::DiskExecutor;
use super::handle::{Engine, StartError};
use super::message::{Answer, PeerReply, PeerRequest, decode, encode};
use super::open::OpenStore;
use super::record::{self, Name};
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

/// How long the witness may take to send its log.
const LIMIT: Duration = Duration::from_secs(30);

/// The changes of a witness from the last one on that is committed here, unsealed.
#[derive(Default)]
pub struct WitnessLog {
    snapshot: Option<StoredSnapshot<ClusterState>>,
    after: Option<LogId>,
    entries: Vec<Entry>,
}

impl WitnessLog {
    fn last(&self) -> Option<LogId> {
        self.entries.last().map(RaftEntry::log_id).or(self.after)
    }
}

/// What surviving nodes compare before one of them is forced. Sent between nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSummary {
    /// Term and index of the last entry.
    pub last_entry: Option<(u64, u64)>,
    /// The voters that the log names last: two sets during a joint change.
    pub voters: Vec<BTreeSet<NodeId>>,
}

impl<R: AsyncRuntime> Engine<R> {
    /// Summarises the log of this node.
    #[must_use]
    pub fn log_summary(&self) -> LogSummary {
        let voters = self.with_metrics(|it| it.membership_config.membership().get_joint_config().clone());
        LogSummary { last_entry: self.0.peers.logs.last().map(|id| (id.leader_id.term, id.index)), voters }
    }

    /// Fetches what a witness has beyond the changes that are committed here.
    ///
    /// # Errors
    /// Why there is no answer that can be used.
    pub async fn witness_log(&self, witness: NodeId) -> Result<WitnessLog, String> {
        let after = self.with_metrics(|metrics| metrics.last_applied);
        if let Ok(entries) = self.fetch_log(witness, after).await {
            return Ok(WitnessLog { snapshot: None, after, entries });
        }
        // Its log begins later: what comes before that is in its snapshot.
        let mut snapshot =
            self.fetch_snapshot(witness).await.ok_or("it sends neither its log nor a snapshot")?;
        let after = snapshot.meta.last_log_id;
        let opened = self.0.peers.audience.sealing.unseal_state(after, Arc::new(snapshot.state));
        snapshot.state = Arc::unwrap_or_clone(opened.map_err(|error| error.to_string())?);
        let entries = self.fetch_log(witness, after).await?;
        Ok(WitnessLog { snapshot: Some(snapshot), after, entries })
    }

    async fn fetch_log(&self, from: NodeId, after: Option<LogId>) -> Result<Vec<Entry>, String> {
        let text = |error: &dyn std::fmt::Display| error.to_string();
        let request = encode(&PeerRequest::<R>::Log { from: self.0.node, after }).map_err(|it| text(&it))?;
        let answer = self.0.peers.transport.send(from, request, LIMIT).await.map_err(|it| text(&it))?;
        let mut entries: Vec<Entry> = match decode(&answer).map_err(|it| text(&it))? {
            Answer { reply: PeerReply::<R>::Log(entries), .. } => {
                serde_json::from_str(&entries).map_err(|it| text(&it))?
            }
            Answer { reply: PeerReply::Stopped(why), .. } => return Err(why),
            _ => return Err("the answer is to another question".to_owned()),
        };
        self.0.peers.audience.sealing.unseal_entries(&mut entries).map_err(|it| text(&it))?;
        Ok(entries)
    }

    /// The log as it is stored here, from behind `after` on.
    pub(super) fn log_after(&self, after: Option<LogId>) -> PeerReply<R> {
        let none = |why: &str| PeerReply::Stopped(why.to_owned());
        if !self.0.peers.audience.is_witness {
            return none("only a witness sends its log");
        }
        let Ok(mut entries) = self.0.peers.logs.read(after.map_or(0, |after| after.index), u64::MAX) else {
            return none("the log cannot be read");
        };
        if let Some(after) = after {
            if entries.first().map(RaftEntry::log_id) != Some(after) {
                return none("the log begins later, or differs");
            }
            entries.remove(0);
        }
        serde_json::to_string(&entries).map_or_else(|error| none(&error.to_string()), PeerReply::Log)
    }
}

/// Makes the node of `store` the only voter, with everything that it or the witness has. The database is closed
/// afterwards, and can be opened as usual.
///
/// # Errors
/// [`StartError`]; the database may then be forced or not, and forcing it again completes it.
pub async fn force_quorum(
    store: OpenStore,
    witness: WitnessLog,
    executor: Arc<dyn DiskExecutor>,
) -> Result<(), StartError> {
    let OpenStore { node, disk, log, .. } = store;
    executor
        .run(Box::pin(committer::run(Arc::clone(&disk), Arc::clone(&executor))))
        .map_err(StartError::Thread)?;
    let (mut last, mut writes) = (log.last, Vec::new());
    if witness.last() > log.last {
        last = witness.last();
        if let Some(snapshot) = witness.snapshot {
            let covered = snapshot.meta.last_log_id;
            writes.push(Write::TruncateFrom(0));
            writes.push(Write::Single(Name::Snapshot, record::seal(Name::Snapshot, &snapshot)));
            writes.extend(
                covered.map(|covered| Write::Single(Name::Purged, record::seal(Name::Purged, &covered))),
            );
        } else {
            writes.push(Write::TruncateFrom(witness.after.map_or(0, |after| after.index + 1)));
        }
        let seal =
            |entry: &Entry| Write::Entry(entry.index(), record::seal(Name::Entry(entry.index()), entry));
        writes.extend(witness.entries.iter().map(seal));
    }
    // As if it had been elected once more, and had changed the voters.
    let newest =
        log.vote.map_or(0, |vote| vote.leader_id.term).max(last.map_or(0, |last| last.leader_id.term));
    let vote = Vote::new(newest + 1, node);
    let place =
        LogId::new(LeaderId::new(newest + 1, node).to_committed(), last.map_or(0, |last| last.index + 1));
    let alone = Membership::new_with_defaults(vec![BTreeSet::from([node])], [node]);
    let change = Entry::new(place, Payload::Membership(alone));
    writes.push(Write::Single(Name::Vote, record::seal(Name::Vote, &vote)));
    writes.push(Write::Entry(place.index, record::seal(Name::Entry(place.index), &change)));
    let written = disk.write(writes).await;
    disk.close().await;
    written.map_err(|error| StartError::Storage(error.to_string()))
}
