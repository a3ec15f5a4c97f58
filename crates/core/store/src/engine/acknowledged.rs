//! Records the latest vote and log entry that this node has acknowledged, outside the database file.
//!
//! Other parties rely on a node's acknowledgements: a leader on its vote, and a client on an entry that a majority has
//! stored. A file can lose acknowledged data if it is restored from a backup, or if its disk reports a write as durable
//! too early. The node could then vote twice in one term, or elect a leader that lacks committed entries. To prevent
//! this, both values are also written to a second location ([`PositionNote`]) and compared with the file at startup:
//!
//! * A vote that is missing from the file is restored.
//! * Until the log reaches the recorded entry, this node votes only for candidates that have that entry, and does not
//!   campaign itself. An intact log would restrict its votes in the same way. The leader resends the entries.
//!
//! The second location is not required to survive a reboot. If it is lost too, this module detects nothing, but a
//! leader still detects the loss on its followers (`network.rs`).

use super::raft_status::LostEntries;
use super::record::{self, RecordName};
use super::types::{LogId, Vote};
use model::NodeId;
use nonpoison::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The reason for which a node that has lost entries refuses to request or grant a vote.
pub(crate) const LOST_ENTRIES_REASON: &str =
    "this node has lost acknowledged log entries and votes only for a candidate that has them";

/// Stores one short record outside the database file.
pub trait PositionNote: Send + Sync + 'static {
    /// Returns the most recently written record, if it still exists.
    fn read(&self) -> Option<Vec<u8>>;

    /// Replaces the record. The record must survive the exit of this process, but need not be durable. This is called
    /// for every change, so it must not wait for a disk.
    fn write(&self, record: &[u8]);
}

/// The latest vote and log entry that a node has acknowledged.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) vote: Option<Vote>,
    pub(crate) last: Option<LogId>,
}

/// Tracks this node's acknowledged position, mirrors it to the [`PositionNote`], and tracks the positions of peers.
pub(crate) struct AckTracker {
    note: Option<Arc<dyn PositionNote>>,
    position: Mutex<Position>,
    peers: Mutex<BTreeMap<NodeId, PeerPosition>>,
}

/// The acknowledgements that this node, as leader, has received from one peer.
#[derive(Debug, Clone, Copy, Default)]
struct PeerPosition {
    /// The leader's term, and the latest entry that the peer acknowledged in that term.
    acknowledged: Option<(u64, LogId)>,
    /// The most recently detected loss of entries on the peer.
    lost: Option<LostEntries>,
}

impl AckTracker {
    /// Initializes the vote and the last entry, each from the note or from the database file, whichever is newer.
    pub(crate) fn new(note: Option<Arc<dyn PositionNote>>, in_file: Position) -> Self {
        let noted = note.as_ref().and_then(|note| note.read()).and_then(|record| {
            let noted = record::decode::<Position>(RecordName::Acknowledged, &record);
            noted
                .inspect_err(|error| tracing::warn!(%error, "could not read the last acknowledged position"))
                .ok()
        });
        let noted = noted.unwrap_or_default();
        let recency = |vote: &Option<Vote>| vote.map(|vote| (vote.leader_id.term, vote.committed));
        let vote = if recency(&noted.vote) > recency(&in_file.vote) { noted.vote } else { in_file.vote };
        let tracker = Self { note, position: Mutex::default(), peers: Mutex::default() };
        tracker.update(|position| *position = Position { vote, last: noted.last.max(in_file.last) });
        tracker
    }

    pub(crate) fn position(&self) -> Position {
        *self.position.lock()
    }

    /// Records that `vote` is durable.
    pub(crate) fn record_vote(&self, vote: Vote) {
        self.update(|position| position.vote = Some(vote));
    }

    /// Records that the log is durable up to and including `last`.
    pub(crate) fn record_append(&self, last: LogId) {
        self.update(|position| position.last = position.last.max(Some(last)));
    }

    /// Records that the log is about to be truncated from `before` to `last` at a leader's request. If acknowledged
    /// entries are already missing from the log, the position does not change.
    pub(crate) fn record_truncation(&self, before: Option<LogId>, last: Option<LogId>) {
        self.update(|position| {
            if position.last <= before {
                position.last = position.last.min(last);
            }
        });
    }

    /// Returns the latest entry that `peer` has acknowledged to this node as the leader of `term`.
    pub(crate) fn peer_last_entry(&self, peer: NodeId, term: u64) -> Option<LogId> {
        let acknowledged = self.with_peer(peer, |position| position.acknowledged);
        acknowledged.filter(|(acknowledged_term, _)| *acknowledged_term == term).map(|(_, last)| last)
    }

    /// Records that `peer` has acknowledged the entry `last` to this node as the leader of `term`.
    pub(crate) fn record_peer_append(&self, peer: NodeId, term: u64, last: LogId) {
        let last = self.peer_last_entry(peer, term).map_or(last, |before| before.max(last));
        self.with_peer(peer, |position| position.acknowledged = Some((term, last)));
    }

    /// Records that `peer` no longer has an entry that it acknowledged.
    pub(crate) fn record_peer_loss(&self, peer: NodeId, acknowledged: LogId) {
        self.with_peer(peer, |position| {
            *position = PeerPosition {
                acknowledged: None,
                lost: Some(LostEntries { acknowledged: acknowledged.index }),
            };
        });
    }

    /// Returns the most recently detected loss of entries on `peer`.
    pub(crate) fn peer_lost_entries(&self, peer: NodeId) -> Option<LostEntries> {
        self.with_peer(peer, |position| position.lost)
    }

    fn with_peer<T>(&self, peer: NodeId, access: impl FnOnce(&mut PeerPosition) -> T) -> T {
        access(self.peers.lock().entry(peer).or_default())
    }

    fn update(&self, change: impl FnOnce(&mut Position)) {
        let mut position = self.position.lock();
        let before = *position;
        change(&mut position);
        if let Some(note) = self.note.as_ref().filter(|_| *position != before) {
            note.write(&record::encode(RecordName::Acknowledged, &*position));
        }
    }
}

#[cfg(test)]
crate::golden::formats!("acknowledged": Position);
