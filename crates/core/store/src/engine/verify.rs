//! Verifies the complete contents of a database file before it is used.

use super::log::Log;
use super::open::{Marker, OpenError, VerifiedContents, builder, catch_open_panic, damaged_error, tables};
use super::record::{self, RecordError, RecordFault, RecordName};
use super::sealing::Sealing;
use super::types::{Entry, LogId, Payload, SnapshotData, SnapshotMeta, Vote};
use model::NodeId;
use model::stored::{ClusterState, DOCUMENT_VERSION, DocumentError, PROTOCOL};
use openraft::entry::RaftEntry;
use redb::backends::InMemoryBackend;
use redb::{Database, ReadableDatabase, ReadableTable, StorageBackend, TableError};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The magic number at the start of every redb file.
const MAGIC: [u8; 9] = *b"redb\x1a\x0a\xa9\x0d\x0a";

/// The highest file format version that this software supports.
const NEWEST_FORMAT: u32 = PROTOCOL.max;

/// The stored form of a snapshot: the state, and the metadata of the entries that it covers.
#[derive(Serialize, Deserialize)]
pub(super) struct StoredSnapshot<S> {
    pub(super) meta: SnapshotMeta,
    pub(super) state: S,
}

/// Verifies the bytes of a database file, using an in-memory copy, and returns its contents.
pub(super) fn verify(bytes: &[u8], node: NodeId, label: &str) -> Result<VerifiedContents, OpenError> {
    let head = &bytes[..bytes.len().min(MAGIC.len())];
    if head.is_empty() {
        return Err(damaged_error(label, "the file is empty"));
    }
    if !MAGIC.starts_with(head) {
        let what = "it has no redb file header".to_owned();
        return Err(OpenError::Foreign { file: label.to_owned(), what });
    }
    let database = catch_open_panic(label, || {
        let copy = InMemoryBackend::new();
        copy.set_len(bytes.len() as u64)?;
        copy.write(0, bytes)?;
        builder().set_check_integrity_on_open(true).create_with_backend(copy)
    })?;
    catch_open_panic(label, || Ok(load(&database, node, label)))?
}

fn load(database: &Database, node: NodeId, label: &str) -> Result<VerifiedContents, OpenError> {
    let redb_error = |error: redb::Error| damaged_error(label, error);
    let transaction = database.begin_read().map_err(|e| redb_error(e.into()))?;
    let single = match transaction.open_table(tables::SINGLE) {
        Ok(table) => table,
        Err(TableError::TableDoesNotExist(_)) => {
            return Err(OpenError::Foreign {
                file: label.to_owned(),
                what: "it is a redb file of another application".to_owned(),
            });
        }
        Err(error) => return Err(redb_error(error.into())),
    };
    let log = transaction.open_table(tables::LOG).map_err(|e| redb_error(e.into()))?;
    let record_error = |error| record_open_error(label, error);

    let marker: Marker = read_singleton(&single, RecordName::Marker, label)?
        .ok_or_else(|| record_error(RecordName::Marker.error(RecordFault::Missing)))?;
    if marker.format > NEWEST_FORMAT {
        let (file, found) = (label.to_owned(), marker.format);
        return Err(OpenError::TooNew { file, found, supported: NEWEST_FORMAT });
    }
    if marker.node != node {
        return Err(OpenError::OtherNode { file: label.to_owned(), found: marker.node, expected: node });
    }

    let purged: Option<LogId> = read_singleton(&single, RecordName::Purged, label)?;
    let sealing = Sealing::default();
    let (last, voters) = read_log(&log, purged, &sealing, label)?;
    let vote: Option<Vote> = read_singleton(&single, RecordName::Vote, label)?;
    let committed: Option<LogId> = read_singleton(&single, RecordName::Committed, label)?;
    let snapshot: Option<StoredSnapshot<ClusterState>> =
        read_singleton(&single, RecordName::Snapshot, label)?;
    let snapshot: Option<(SnapshotMeta, SnapshotData)> = snapshot.map(|s| (s.meta, Arc::new(s.state)));

    if let Some((_, state)) = &snapshot {
        sealing.derive_keys_from_state(state);
    }
    let covered = snapshot.as_ref().and_then(|(meta, _)| meta.last_log_id);
    check_record_consistency(last, purged, vote, committed, covered).map_err(record_error)?;
    let snapshot_voters = || snapshot.iter().flat_map(|(meta, _)| meta.last_membership.voter_ids()).collect();
    let voters = voters.unwrap_or_else(snapshot_voters);
    let log = Log { last, purged, vote, committed, ..Log::default() };
    Ok(VerifiedContents { format: marker.format, log, snapshot, sealing, voters })
}

/// Verifies every log entry. Returns the ID of the last entry, and the voters of the last membership entry, if any.
fn read_log(
    log: &impl ReadableTable<u64, &'static [u8]>,
    purged: Option<LogId>,
    sealing: &Sealing,
    label: &str,
) -> Result<(Option<LogId>, Option<BTreeSet<NodeId>>), OpenError> {
    let (mut last, mut voters) = (purged, None);
    for row in log.iter().map_err(|error| damaged_error(label, error))? {
        let (index, bytes) = row.map_err(|error| damaged_error(label, error))?;
        let name = RecordName::Entry(index.value());
        let entry: Entry =
            record::decode(name, bytes.value()).map_err(|error| record_open_error(label, error))?;
        check_entry_sequence(last, &entry, name).map_err(|error| record_open_error(label, error))?;
        sealing.derive_keys_from_entry(&entry);
        if let Payload::Membership(membership) = &entry.payload {
            voters = Some(membership.voter_ids().collect());
        }
        last = Some(entry.log_id());
    }
    Ok((last, voters))
}

fn read_singleton<T: DeserializeOwned>(
    table: &impl ReadableTable<&'static str, &'static [u8]>,
    name: RecordName,
    label: &str,
) -> Result<Option<T>, OpenError> {
    let record = table.get(name.key()).map_err(|error| damaged_error(label, error))?;
    record
        .map(|bytes| record::decode(name, bytes.value()))
        .transpose()
        .map_err(|error| record_open_error(label, error))
}

/// Verifies that `entry` directly follows `before`: the log has no gaps, and terms never decrease.
fn check_entry_sequence(before: Option<LogId>, entry: &Entry, name: RecordName) -> Result<(), RecordError> {
    let expected = before.map_or(0, |before| before.index + 1);
    let id = entry.log_id();
    if name != RecordName::Entry(id.index) {
        return Err(name.error(RecordFault::Contradiction(format!("contains the index {}", id.index))));
    }
    if id.index != expected {
        return Err(RecordName::Entry(expected).error(RecordFault::Missing));
    }
    if before.is_some_and(|before| before.leader_id > id.leader_id) {
        return Err(
            name.error(RecordFault::Contradiction("has a lower term than the previous entry".to_owned()))
        );
    }
    Ok(())
}

/// Verifies that the singleton records are consistent with the log and with each other.
fn check_record_consistency(
    last: Option<LogId>,
    purged: Option<LogId>,
    vote: Option<Vote>,
    committed: Option<LogId>,
    covered: Option<LogId>,
) -> Result<(), RecordError> {
    if purged > covered {
        let why = "refers to purged entries that no snapshot covers";
        return Err(RecordName::Purged.error(RecordFault::Contradiction(why.to_owned())));
    }
    if committed > last.max(covered) {
        let why = "points past the end of the log";
        return Err(RecordName::Committed.error(RecordFault::Contradiction(why.to_owned())));
    }
    // The node that forms the cluster writes its first entry, in term 0, before its first vote.
    if last.map_or(0, |last| last.leader_id.term) > vote.map_or(0, |vote| vote.leader_id.term) {
        let why = "is older than the newest log entry";
        return Err(RecordName::Vote.error(RecordFault::Contradiction(why.to_owned())));
    }
    Ok(())
}

fn record_open_error(label: &str, error: RecordError) -> OpenError {
    match &error.why {
        RecordFault::Unreadable(DocumentError::TooNew { found }) => {
            OpenError::TooNew { file: label.to_owned(), found: *found, supported: DOCUMENT_VERSION }
        }
        _ => damaged_error(label, error),
    }
}

#[cfg(test)]
crate::golden::formats!("verify": StoredSnapshot<model::stored::ClusterState>);
