//! openraft's log storage: the log and the vote.
//!
//! `append` returns as soon as the entries are *readable*. They stay in an in-memory overlay until the committer has
//! made them durable, and only then is openraft notified that they are flushed. Replication to the peers therefore
//! runs in parallel with the local fsync.

use super::acknowledged::AckTracker;
use super::disk::{Disk, Write};
use super::failure::DiskError;
use super::raft_status::LostEntries;
use super::record::{self, RecordName};
use super::sealing::Sealing;
use super::types::{Entry, LogId, Types, Vote};
use nonpoison::Mutex;
use openraft::async_runtime::AsyncRuntime;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

/// How long the write of a commit pointer is deferred, so that it can join another batch. This is long enough to add
/// no fsync under a steady write load. It is also short enough that a `kill -9` after a brief idle period does not lose
/// the pointer; otherwise the restarted node would show an older revision than before until a leader is elected.
const COMMIT_POINTER_FLUSH_DELAY: Duration = Duration::from_millis(100);

/// An entry of this size takes milliseconds to decode.
const LARGE_ENTRY_BYTES: usize = 128 << 10;

/// A large entry stays in memory until this many further entries are committed. By then it has been sent and applied.
const LARGE_ENTRY_AGE_MAX: u64 = 4;

/// The log of one node. Clones read and write the same log.
#[derive(Clone)]
pub(crate) struct LogStore {
    disk: Arc<Disk>,
    log: Arc<Mutex<Log>>,
    pub(crate) acknowledged: Arc<AckTracker>,
    sealing: Sealing,
}

/// The in-memory state of the log.
#[derive(Default)]
pub(crate) struct Log {
    /// Entries whose fsync has not completed yet.
    pub(crate) overlay: BTreeMap<u64, Entry>,
    /// The latest large entry, and its record. It is used only in place of an identical record.
    pub(crate) large_entry: Option<Arc<(Entry, Vec<u8>)>>,
    pub(crate) last: Option<LogId>,
    pub(crate) purged: Option<LogId>,
    pub(crate) vote: Option<Vote>,
    pub(crate) committed: Option<LogId>,
    /// The number of truncations. A write that was queued before a truncation may contain entries that were removed.
    pub(crate) truncations: u64,
    /// Whether a leader was found to have a different entry at an index that is committed on this node.
    pub(crate) diverged: bool,
}

impl LogStore {
    pub(crate) fn new(disk: Arc<Disk>, log: Log, acknowledged: AckTracker, sealing: Sealing) -> Self {
        Self { disk, log: Arc::new(Mutex::new(log)), acknowledged: Arc::new(acknowledged), sealing }
    }

    /// Returns the entries that this node has acknowledged but no longer has, if any.
    pub(crate) fn lost_entries(&self) -> Option<LostEntries> {
        let log = self.lock_log();
        let acknowledged = self.acknowledged.position().last?;
        let present = log.last.max(log.purged);
        (Some(acknowledged) > present).then_some(LostEntries { acknowledged: acknowledged.index })
    }

    /// Compares the log IDs from a leader with the last committed entry of this log, and returns whether the two logs
    /// have ever been found to differ there. Divergence means that a majority has lost acknowledged entries. openraft
    /// assumes that committed entries are identical on all nodes, and would continue with two different states.
    pub(crate) fn detect_divergence(
        &self,
        leader: &Vote,
        mut leader_log_ids: impl Iterator<Item = LogId>,
    ) -> bool {
        let mut log = self.lock_log();
        // A replaced leader can legitimately have different entries. It is rejected because of its older term.
        let is_current_leader = log.vote.is_none_or(|own| own.leader_id.term <= leader.leader_id.term);
        if let Some(committed) = log.committed.max(log.purged).filter(|_| is_current_leader) {
            // Terms never decrease along a log, so a later term at an earlier index is a difference too.
            let differs = |id: LogId| match id.index.cmp(&committed.index) {
                Ordering::Less => id > committed,
                Ordering::Equal => id != committed,
                Ordering::Greater => false,
            };
            log.diverged |= leader_log_ids.any(differs);
        }
        log.diverged
    }

    pub(crate) fn has_diverged(&self) -> bool {
        self.lock_log().diverged
    }

    /// Returns whether a candidate whose log ends at `candidates_last` lacks entries that this node has acknowledged
    /// and lost. openraft performs the equivalent check for the entries that are still in the log.
    pub(crate) fn candidate_lacks_lost_entries(&self, candidates_last: Option<LogId>) -> bool {
        self.lost_entries().is_some() && candidates_last < self.acknowledged.position().last
    }

    /// Returns the ID of the last entry, even if that entry has been purged.
    pub(crate) fn last_log_id(&self) -> Option<LogId> {
        let log = self.lock_log();
        log.last.max(log.purged)
    }

    /// Returns the durable vote.
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.lock_log().vote
    }

    fn lock_log(&self) -> MutexGuard<'_, Log> {
        // No code panics while holding this lock.
        self.log.lock()
    }

    /// Reads the entries in `first..end` from the file and the overlay.
    ///
    /// The overlay is read first: an entry that leaves the overlay between the two reads is in the file by then.
    pub(crate) fn read(&self, first: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read_up_to(first, end, usize::MAX)
    }

    /// As [`Self::read`], but stops once it has read `bytes_max` from the file.
    fn read_up_to(&self, first: u64, end: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        if first >= end {
            return Ok(Vec::new());
        }
        let mut pending: Vec<Entry> =
            self.lock_log().overlay.range(first..end).map(|(_, e)| e.clone()).collect();
        let end_on_disk = pending.first().map_or(end, Entry::index);
        let mut entries = Vec::new();
        if first < end_on_disk {
            let large = self.lock_log().large_entry.clone();
            let records = self.disk.entries(first..end_on_disk, bytes_max)?;
            if records.iter().map(|(_, bytes)| bytes.len()).sum::<usize>() >= bytes_max {
                pending.clear();
            }
            for (index, bytes) in records {
                if let Some((entry, _)) =
                    large.as_deref().filter(|(entry, record)| entry.index() == index && *record == bytes)
                {
                    entries.push(entry.clone());
                    continue;
                }
                let entry = record::decode(RecordName::Entry(index), &bytes)
                    .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error.to_string()))?;
                entries.push(entry);
            }
        }
        entries.extend(pending);
        Ok(entries)
    }
}

impl<R: AsyncRuntime> RaftLogReader<Types<R>> for LogStore {
    async fn try_get_log_entries<B>(&mut self, range: B) -> io::Result<Vec<Entry>>
    where
        B: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let first = match range.start_bound() {
            Bound::Included(first) => *first,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        let entries = self.read(first, end)?;
        // Entries whose write failed are neither in the overlay nor in the file, although a majority may have committed
        // them. openraft would skip them without noticing, and apply the later entries to an outdated state.
        match self.disk.failure() {
            Some(failure) if (entries.len() as u64) < end.saturating_sub(first) => Err(failure.into()),
            _ => Ok(entries),
        }
    }

    /// Reads the entries for one message to a peer. All 300 that openraft asks for may be large configurations, and
    /// decoding them would delay heartbeats for seconds.
    async fn limited_get_log_entries(&mut self, first: u64, end: u64) -> io::Result<Vec<Entry>> {
        let entries = self.read_up_to(first, end, LARGE_ENTRY_BYTES)?;
        match self.disk.failure() {
            Some(_) => <Self as RaftLogReader<Types<R>>>::try_get_log_entries(self, first..end).await,
            None => Ok(entries),
        }
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.lock_log().vote)
    }
}

impl<R: AsyncRuntime> RaftLogStorage<Types<R>> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types<R>>> {
        let log = self.lock_log();
        Ok(LogState { last_purged_log_id: log.purged, last_log_id: log.last.or(log.purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.disk
            .write(vec![Write::Single(RecordName::Vote, record::encode(RecordName::Vote, vote))])
            .await?;
        self.lock_log().vote = Some(*vote);
        self.acknowledged.record_vote(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let Some(committed) = committed else { return Ok(()) };
        self.lock_log().committed = Some(committed);
        self.lock_log().large_entry.take_if(|large| large.0.index() + LARGE_ENTRY_AGE_MAX <= committed.index);
        if self.disk.queue_commit_pointer(record::encode(RecordName::Committed, &committed)) {
            // A weak reference, so that the timer does not keep the file open.
            let disk = Arc::downgrade(&self.disk);
            let _flush_timer = R::spawn(async move {
                R::sleep(COMMIT_POINTER_FLUSH_DELAY).await;
                if let Some(disk) = disk.upgrade() {
                    disk.flush_committed();
                }
            });
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.lock_log().committed)
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<Types<R>>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut writes = Vec::new();
        let mut indexes = Vec::new();
        let (last, truncations) = {
            let mut log = self.lock_log();
            for entry in entries {
                self.sealing.derive_keys_from_entry(&entry);
                let index = entry.index();
                let bytes = record::encode(RecordName::Entry(index), &entry);
                if bytes.len() >= LARGE_ENTRY_BYTES {
                    log.large_entry = Some(Arc::new((entry.clone(), bytes.clone())));
                }
                writes.push(Write::Entry(index, bytes));
                indexes.push(index);
                log.last = Some(entry.log_id());
                log.overlay.insert(index, entry);
            }
            (log.last, log.truncations)
        };
        let (log, acknowledged) = (Arc::clone(&self.log), Arc::clone(&self.acknowledged));
        let done = move |outcome: Result<(), DiskError>| {
            let mut log = log.lock();
            // These indexes cannot have been reused: openraft appends at a truncated index only after the truncation
            // has completed, and the truncation is queued after this job.
            for index in indexes {
                log.overlay.remove(&index);
            }
            if let Some(last) = last.filter(|_| outcome.is_ok() && log.truncations == truncations) {
                acknowledged.record_append(last);
            }
            drop(log);
            flushed.io_completed(outcome.map_err(io::Error::from));
        };
        self.disk.submit(writes, Box::new(done));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let first = last.map_or(0, |last| last.index + 1);
        {
            let mut log = self.lock_log();
            // This node may have committed the entries after `detect_divergence` saw the request. Without them, the file
            // could never be opened again.
            if log.committed.is_some_and(|committed| committed.index >= first) {
                log.diverged = true;
                return Err(io::Error::other("another leader has different entries at a committed index"));
            }
            log.overlay.split_off(&first);
            self.acknowledged.record_truncation(log.last, last);
            log.last = log.last.min(last);
            log.truncations += 1;
        }
        Ok(self.disk.write(vec![Write::TruncateFrom(first)]).await?)
    }

    /// Queues the purge in order with all other writes, but does not wait for it. A durable snapshot covers the
    /// entries, so the time of their removal does not matter, and openraft would respond to no request while waiting.
    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        {
            let mut log = self.lock_log();
            log.overlay = log.overlay.split_off(&(upto.index + 1));
            log.purged = Some(upto);
            log.last = log.last.max(Some(upto));
            self.acknowledged.record_append(upto);
        }
        let purged = Write::Single(RecordName::Purged, record::encode(RecordName::Purged, &upto));
        // The result can be ignored: if this write fails, all later writes fail too.
        self.disk.submit(vec![Write::PurgeTo(upto.index), purged], Box::new(|_| ()));
        Ok(())
    }
}
