//! A damaged, truncated or foreign file is either rejected and left unchanged, or opened with its original contents.

use super::support::{NODE, RecordedNotices, form, form_cluster, proposal, start, token, write};
use crate::engine::open::{Marker, tables};
use crate::engine::record::{self, RecordName};
use crate::engine::types::{CommittedLeaderId, LogId, Vote};
use crate::engine::{IfMissing, OpenError, OpenStore, open_file};
use model::NodeId;
use model::stored::{Command, PROTOCOL, ProtocolRange};
use redb::{Database, ReadableTable};
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempDir;

/// The number of random bit flips, each in a fresh copy. This is enough to hit every kind of page many times.
const BIT_FLIP_COUNT: u64 = 600;

struct Fixture {
    dir: TempDir,
    /// The file after a graceful shutdown.
    closed: Vec<u8>,
    /// The file as a power failure would leave it.
    crashed: Vec<u8>,
    /// The contents of the file after each of the last writes, oldest first.
    contents: Vec<String>,
}

async fn build_fixture() -> Fixture {
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("cluster.db");
    let engine = form_cluster(&path, &Arc::new(RecordedNotices::default())).await;
    let mut contents = Vec::new();
    for number in 1..=130 {
        write(&engine, token(number)).await;
    }
    // Wait for the commit pointer to be written, and record every state that recovery could fall back to.
    let mut cut = Vec::new();
    for number in 200..=204 {
        write(&engine, token(number)).await;
        tokio::time::sleep(std::time::Duration::from_millis(300)).await;
        cut = std::fs::read(&path).unwrap();
        contents.push(read_contents(&write_test_file(&dir, &cut)).unwrap());
    }
    engine.shutdown().await;
    let closed = std::fs::read(&path).unwrap();
    Fixture { dir, closed, crashed: cut, contents }
}

fn write_test_file(dir: &TempDir, bytes: &[u8]) -> PathBuf {
    let path = dir.path().join("damaged.db");
    std::fs::write(&path, bytes).unwrap();
    path
}

/// Opens the file and formats all the contents that the engine would use.
fn read_contents(path: &Path) -> Result<String, OpenError> {
    let OpenStore { disk, log, snapshot, .. } = open_file(path, NODE, IfMissing::Refuse)?;
    let entries = disk.entries(0..u64::MAX, usize::MAX).unwrap();
    // The commit pointer is allowed to lag, so it is excluded from the comparison.
    Ok(format!("{:?} {:?} {:?} {snapshot:?} {entries:?}", log.last, log.purged, log.vote))
}

/// Returns whether the file was rejected. A rejected file must be unchanged, and an opened one must match `allowed`.
fn is_rejected(dir: &TempDir, bytes: &[u8], allowed: &BTreeSet<&str>, what: &str) -> bool {
    let path = write_test_file(dir, bytes);
    match read_contents(&path) {
        Ok(content) => {
            assert!(allowed.contains(content.as_str()), "{what}: opened with different contents");
            false
        }
        Err(error) => {
            assert!(std::fs::read(&path).unwrap() == bytes, "{what}: refused ({error}), but changed");
            let text = error.to_string();
            assert!(text.contains("damaged.db"), "{what}: {text}");
            true
        }
    }
}

/// Returns a fixed pseudo-random sequence, so that failures are reproducible.
fn pseudo_random_numbers() -> impl Iterator<Item = u64> {
    let mut rng = test_support::Rng(0x5eed);
    std::iter::repeat_with(move || rng.next_u64())
}

fn flip_bit(bytes: &[u8], bit: u64) -> Vec<u8> {
    let mut flipped = bytes.to_vec();
    flipped[bit as usize / 8] ^= 1 << (bit % 8);
    flipped
}

#[tokio::test]
#[ignore = "cargo xtask test --full"]
async fn bit_flip_in_closed_file_is_rejected_or_harmless() {
    let fixture = build_fixture().await;
    let allowed = BTreeSet::from([fixture.contents.last().unwrap().as_str()]);
    assert!(!is_rejected(&fixture.dir, &fixture.closed, &allowed, "undamaged"));
    let bits = fixture.closed.len() as u64 * 8;
    // Also flip bits throughout the header, which determines which of two commits is used.
    let header = (0..512 * 8).step_by(5);
    let mut refusals = 0;
    for bit in header.chain(pseudo_random_numbers().take(BIT_FLIP_COUNT as usize).map(|n| n % bits)) {
        let what = format!("bit {bit} of {bits} flipped");
        refusals += u64::from(is_rejected(&fixture.dir, &flip_bit(&fixture.closed, bit), &allowed, &what));
    }
    assert!(refusals > BIT_FLIP_COUNT / 10, "only {refusals} files were rejected; the flips missed the data");
}

#[tokio::test]
#[ignore = "cargo xtask test"]
async fn bit_flip_in_unclosed_file_loses_at_most_one_write() {
    let fixture = build_fixture().await;
    let allowed: BTreeSet<&str> = fixture.contents.iter().rev().take(2).map(String::as_str).collect();
    assert!(!is_rejected(&fixture.dir, &fixture.crashed, &allowed, "undamaged"));
    let bits = fixture.crashed.len() as u64 * 8;
    let header = (0..512 * 8).step_by(5);
    for bit in header.chain(pseudo_random_numbers().take(BIT_FLIP_COUNT as usize).map(|n| n % bits)) {
        let what = format!("bit {bit} of {bits} flipped");
        is_rejected(&fixture.dir, &flip_bit(&fixture.crashed, bit), &allowed, &what);
    }
}

#[tokio::test]
async fn truncated_file_is_rejected_at_every_length() {
    let fixture = build_fixture().await;
    let allowed = fixture.contents.iter().rev().take(2).map(String::as_str).collect();
    for (bytes, how) in [(&fixture.closed, "closed"), (&fixture.crashed, "not closed")] {
        let len = bytes.len();
        let short = (0..64).chain((0..len).step_by(len / 97)).chain(len - 64..len);
        for at in short {
            let what = format!("{how}, cut at {at} of {len}");
            let was_refused = is_rejected(&fixture.dir, &bytes[..at], &allowed, &what);
            assert!(was_refused || at > len / 2, "{what}: opened");
        }
    }
}

#[tokio::test]
async fn zeroed_sector_is_rejected_or_harmless() {
    let fixture = build_fixture().await;
    let allowed = BTreeSet::from([fixture.contents.last().unwrap().as_str()]);
    for at in (0..fixture.closed.len()).step_by(512) {
        let mut zeroed = fixture.closed.clone();
        let end = zeroed.len().min(at + 512);
        zeroed[at..end].fill(0);
        is_rejected(&fixture.dir, &zeroed, &allowed, &format!("sector at {at} zeroed"));
    }
}

#[test]
fn non_redb_file_is_rejected_as_foreign() {
    let dir = TempDir::new().unwrap();
    let nothing = BTreeSet::new();
    for foreign in [&b"SQLite format 3\0"[..], b"hello", b"r3db", &[0; 8192], b"\x7fELF\x02\x01\x01"] {
        assert!(is_rejected(&dir, foreign, &nothing, "foreign"));
        let path = write_test_file(&dir, foreign);
        assert!(matches!(read_contents(&path), Err(OpenError::Foreign { .. })), "{foreign:?}");
    }
    // An empty file counts as damaged, because a new database is renamed into place only when it is complete.
    assert!(matches!(read_contents(&write_test_file(&dir, b"")), Err(OpenError::Damaged { .. })));
    let opened = open_file(&write_test_file(&dir, b""), NODE, IfMissing::Create);
    assert!(matches!(opened, Err(OpenError::Damaged { .. })), "also when creation is allowed");
}

#[test]
fn redb_file_of_another_application_is_rejected_as_foreign() {
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("damaged.db");
    let database = Database::create(&path).unwrap();
    let transaction = database.begin_write().unwrap();
    transaction.open_table(tables::LOG).unwrap().insert(1, &b"theirs"[..]).unwrap();
    transaction.commit().unwrap();
    drop(database);
    let bytes = std::fs::read(&path).unwrap();
    assert!(matches!(read_contents(&path), Err(OpenError::Foreign { .. })));
    assert!(std::fs::read(&path).unwrap() == bytes);
}

/// Modifies the records of an intact file through redb, so that its pages stay valid. Returns the open error.
fn error_after_altering(dir: &TempDir, closed: &[u8], alter: impl FnOnce(&redb::WriteTransaction)) -> String {
    let path = write_test_file(dir, closed);
    let database = Database::open(&path).unwrap();
    let transaction = database.begin_write().unwrap();
    alter(&transaction);
    transaction.commit().unwrap();
    database.close().unwrap();
    let bytes = std::fs::read(&path).unwrap();
    let refused = read_contents(&path).unwrap_err();
    assert!(std::fs::read(&path).unwrap() == bytes, "a rejected file is unchanged");
    refused.to_string()
}

fn put_record<T: Serialize>(transaction: &redb::WriteTransaction, name: RecordName, body: &T) {
    let record = record::encode(name, body);
    transaction.open_table(tables::SINGLE).unwrap().insert(name.key(), record.as_slice()).unwrap();
}

#[tokio::test]
async fn inconsistent_records_are_reported_by_name() {
    let fixture = build_fixture().await;
    let check = |alter: &dyn Fn(&redb::WriteTransaction), expected: &str| {
        let refused = error_after_altering(&fixture.dir, &fixture.closed, alter);
        assert!(refused.contains(expected), "{refused}");
    };
    let log = |transaction: &redb::WriteTransaction| -> Vec<(u64, Vec<u8>)> {
        let table = transaction.open_table(tables::LOG).unwrap();
        table
            .iter()
            .unwrap()
            .map(|row| row.unwrap())
            .map(|(at, bytes)| (at.value(), bytes.value().to_vec()))
            .collect()
    };
    let id = |index| LogId { leader_id: CommittedLeaderId::new(1), index };

    check(
        &|t| drop(t.open_table(tables::SINGLE).unwrap().remove("marker").unwrap()),
        "the record `marker` is missing",
    );
    check(
        &|t| put_record(t, RecordName::Marker, &Marker { format: PROTOCOL.max + 1, node: NODE }),
        "written by a newer Steadfast",
    );
    check(
        &|t| put_record(t, RecordName::Marker, &Marker { format: 1, node: NodeId(7) }),
        "belongs to node number 7",
    );
    check(
        &|t| put_record(t, RecordName::Committed, &id(9_999)),
        "`committed` points past the end of the log",
    );
    check(
        &|t| put_record(t, RecordName::Vote, &Vote::new(0, NODE)),
        "`vote` is older than the newest log entry",
    );
    check(&|t| drop(t.open_table(tables::SINGLE).unwrap().remove("vote").unwrap()), "`vote` is older");
    check(&|t| drop(t.open_table(tables::SINGLE).unwrap().remove("snapshot").unwrap()), "no snapshot covers");
    check(
        &|t| {
            let (middle, _) = log(t)[5];
            t.open_table(tables::LOG).unwrap().remove(middle).unwrap();
        },
        "is missing",
    );
    check(
        &|t| {
            let entries = log(t);
            t.open_table(tables::LOG).unwrap().insert(entries[5].0, entries[6].1.as_slice()).unwrap();
        },
        "does not match its checksum",
    );
    // The log is still well formed without its last entry, but the commit pointer reveals the loss.
    check(
        &|t| {
            let (last, _) = *log(t).last().unwrap();
            t.open_table(tables::LOG).unwrap().remove(last).unwrap();
        },
        "`committed` points past the end of the log",
    );
}

#[tokio::test]
async fn founder_recovers_from_crash_between_first_entry_and_first_vote() {
    let (dir, notices) = (TempDir::new().unwrap(), Arc::new(RecordedNotices::default()));
    let path = dir.path().join("cluster.db");
    form_cluster(&path, &notices).await.shutdown().await;
    let database = Database::open(&path).unwrap();
    let transaction = database.begin_write().unwrap();
    transaction.open_table(tables::LOG).unwrap().retain(|index, _| index == 0).unwrap();
    transaction.open_table(tables::SINGLE).unwrap().retain(|name, _| name == "marker").unwrap();
    transaction.commit().unwrap();
    database.close().unwrap();

    let engine = start(&path, &notices).await;
    assert!(engine.state().cluster.is_none());
    engine.initialize().await.unwrap();
    write(&engine, form()).await;
    assert!(engine.state().cluster.is_some());
}

#[tokio::test]
async fn format_marker_follows_active_protocol_and_never_decreases() {
    let dir = TempDir::new().unwrap();
    let (path, notices) = (dir.path().join("cluster.db"), Arc::default());
    let format = || open_file(&path, NODE, IfMissing::Refuse).unwrap().format;
    let engine = form_cluster(&path, &notices).await;
    let own = engine.state().nodes[&NODE].clone();
    let upgrade = Command::UpdateNode {
        node: NODE,
        endpoints: own.endpoints,
        protocol: ProtocolRange { min: 2, ..PROTOCOL },
        software: own.software,
        incarnation: model::Incarnation([1; 8]),
    };
    write(&engine, proposal(1, upgrade)).await;
    engine.shutdown().await;
    assert_eq!(format(), 2, "software of protocol 2 must still open the file");

    // The file of a node that crashed after marking it, and before storing the commit index of the upgrade.
    let database = Database::open(&path).unwrap();
    let transaction = database.begin_write().unwrap();
    put_record(&transaction, RecordName::Marker, &Marker { format: 3, node: NODE });
    transaction.commit().unwrap();
    drop(database);
    start(&path, &notices).await.shutdown().await;
    assert_eq!(format(), 3);
}
