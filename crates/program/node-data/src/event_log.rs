//! This node's event log: durable, bounded, and numbered without gaps.
//!
//! Raising an event never blocks. Events are queued, and one thread writes each batch in one transaction. Sequence
//! numbers are assigned inside that transaction, so every number that a reader has seen is on disk, and `kill -9` never
//! leaves a gap.
//!
//! Every node that applies a change of the cluster database raises its events. They are written in one transaction,
//! together with a watermark, so a change that is applied again after a restart is not recorded twice.
//!
//! Output is masked where it enters the daemon. The log masks events again when it writes and reads them, which covers
//! the events of earlier versions, and values that became secrets later.
//!
//! While the log cannot be written (full disk), up to `PENDING_EVENTS_MAX` events are buffered in memory. Further
//! events are dropped, counted, and reported by event 20004. An unreadable log is renamed and replaced with a new one,
//! because the event log must never prevent a node from starting.

mod disk;
mod journal;
mod watermark;

use crate::NodeMask;
use disk::{Disk, PendingEvents};
use events::Draft;
use model::stored::EventRecord;
use model::{NodeName, Revision, Timestamp};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::time::Duration;
use tokio::sync::{broadcast, oneshot};

/// The number of events that a node retains. At a few hundred bytes each, that is about 10 MB, and covers years in a
/// typical cluster.
pub(crate) const RETAINED_EVENTS_MAX: u64 = 20_000;

/// The number of events that are buffered while the disk cannot be written. The events of one change may exceed it.
pub(crate) const PENDING_EVENTS_MAX: usize = 16_384;

/// The delay before a failed write is retried.
const WRITE_RETRY_DELAY: Duration = Duration::from_millis(500);

enum Message {
    Events(PendingEvents),
    Flush(oneshot::Sender<bool>),
    Stop,
}

/// A handle to the event log. Clones share the same log.
#[derive(Clone)]
pub struct EventLog {
    /// The mask of this node.
    pub mask: NodeMask,
    queue: SyncSender<Message>,
    lost: Arc<AtomicU64>,
    disk: Arc<Disk>,
    live: broadcast::Sender<EventRecord>,
}

impl std::fmt::Debug for EventLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("EventLog")
    }
}

impl EventLog {
    /// Opens or creates the log.
    pub fn open(path: &Path, node: NodeName) -> Result<Self, redb::Error> {
        Self::open_with(path, node, journal::send)
    }

    /// Like [`Self::open`], but copies the events to `tracing` instead of the machine's journal.
    pub fn open_without_journal(path: &Path, node: NodeName) -> Result<Self, redb::Error> {
        Self::open_with(path, node, |event| {
            tracing::info!(target: "event", "{}: {} {}", event.node, event.id, event.text);
        })
    }

    fn open_with(path: &Path, node: NodeName, forward: fn(&EventRecord)) -> Result<Self, redb::Error> {
        let (disk, opening_events) = disk::open(path)?;
        let disk = Arc::new(disk);
        let (queue, messages) = sync_channel(PENDING_EVENTS_MAX);
        let (live, _) = broadcast::channel(1_024);
        let log = Self { mask: NodeMask::unknown(), queue, lost: Arc::default(), disk, live };
        let mut writer = Writer { node, log: log.clone(), forward, logged_error: None };
        std::thread::Builder::new()
            .name("event-log".to_owned())
            .spawn(move || {
                // Database snapshots wait for this thread, but the events of a large edit must not delay heartbeats. The
                // daemon reports it if the kernel denies the priority.
                let _ = scheduling::make_low_real_time();
                writer.run(&messages);
            })
            .map_err(redb::Error::Io)?;
        for draft in opening_events {
            log.raise(draft);
        }
        Ok(log)
    }

    /// Records a local event with the current time.
    pub fn raise(&self, event: impl Into<Draft>) {
        self.enqueue(PendingEvents::local(event.into()));
    }

    /// Records the events of a change of the cluster database, once even if the change is applied repeatedly.
    pub fn raise_applied(&self, revision: Revision, at: Timestamp, drafts: Vec<Draft>) {
        let drafts = drafts.into_iter().map(|draft| draft.at_revision(revision)).collect();
        self.enqueue(PendingEvents { drafts, time: at, revision: Some(revision) });
    }

    fn enqueue(&self, events: PendingEvents) {
        let count = events.drafts.len();
        if let Err(TrySendError::Full(_)) = self.queue.try_send(Message::Events(events)) {
            self.count_lost(count);
        }
    }

    fn count_lost(&self, count: usize) {
        self.lost.fetch_add(count as u64, Ordering::Relaxed);
    }

    /// Waits for one attempt to write all events raised so far. Returns whether they are on disk.
    pub async fn flush(&self) -> bool {
        let (done, wait) = oneshot::channel();
        let queue = self.queue.clone();
        // Sending to a full queue blocks, which must not happen on a runtime thread.
        let sent = scheduling::spawn_blocking(move || queue.send(Message::Flush(done))).await;
        matches!(sent, Ok(Ok(()))) && wait.await.unwrap_or(false)
    }

    /// Stops the writer thread, so that the file is closed with the last handle. Events that were not flushed may be lost.
    pub fn stop_writer(&self) {
        // Fails only if the writer has already stopped.
        let _ = self.queue.send(Message::Stop);
    }

    /// Returns the latest `limit` events that are numbered above `after` and pass `filter`, oldest first.
    pub fn query(
        &self,
        after: u64,
        limit: usize,
        filter: impl Fn(&EventRecord) -> bool,
    ) -> Result<Vec<EventRecord>, redb::Error> {
        let reader = self.disk.reader();
        let mask = self.mask.current();
        // Masking comes first, so that a search cannot confirm a guessed secret.
        disk::query(&reader, after, limit, |event| {
            if mask.is_known() {
                mask.apply_to_event(event);
            }
            filter(event)
        })
    }

    /// Closes the file, so that the next write fails and reopens it.
    #[cfg(test)]
    pub(crate) fn close_file(&self) {
        self.disk.close();
    }

    /// Subscribes to events as they are written. A receiver that lags is told how many events it missed.
    pub fn subscribe(&self) -> broadcast::Receiver<EventRecord> {
        self.live.subscribe()
    }
}

struct Writer {
    node: NodeName,
    log: EventLog,
    /// Receives each event after it has been written.
    forward: fn(&EventRecord),
    /// Why the last write failed. Retries that fail in the same way are not logged.
    logged_error: Option<String>,
}

impl Writer {
    /// Runs until [`EventLog::stop_writer`] is called or the process exits.
    fn run(&mut self, messages: &Receiver<Message>) {
        let mut waiting: Vec<PendingEvents> = Vec::new();
        let mut flushes = Vec::new();
        loop {
            let first = if waiting.is_empty() {
                messages.recv().map_err(|_| RecvTimeoutError::Disconnected)
            } else {
                messages.recv_timeout(WRITE_RETRY_DELAY)
            };
            if matches!(first, Err(RecvTimeoutError::Disconnected)) {
                return;
            }
            let mut waiting_count: usize = waiting.iter().map(|events| events.drafts.len()).sum();
            for message in first.ok().into_iter().chain(std::iter::from_fn(|| messages.try_recv().ok())) {
                match message {
                    Message::Events(events) if waiting_count < PENDING_EVENTS_MAX => {
                        waiting_count += events.drafts.len();
                        waiting.push(events);
                    }
                    Message::Events(events) => self.log.count_lost(events.drafts.len()),
                    Message::Flush(done) => flushes.push(done),
                    Message::Stop => return,
                }
                if waiting_count >= PENDING_EVENTS_MAX {
                    break;
                }
            }
            self.write(&mut waiting);
            for done in flushes.drain(..) {
                let done: oneshot::Sender<bool> = done;
                let _ = done.send(waiting.is_empty());
            }
        }
    }

    fn write(&mut self, waiting: &mut Vec<PendingEvents>) {
        let lost = self.log.lost.swap(0, Ordering::Relaxed);
        if lost > 0 {
            let reason = "the event log could not be written fast enough".to_owned();
            waiting.push(PendingEvents::local(events::EventsLost { count: lost, reason }.into()));
        }
        // Without the database, events must still explain why it is closed. Their sources withhold output then.
        let mask = self.log.mask.current();
        for draft in waiting.iter_mut().flat_map(|events| &mut events.drafts).filter(|_| mask.is_known()) {
            mask.apply_to_event_fields(&mut draft.fields);
        }
        let disk = &self.log.disk;
        match disk.append(&self.node, waiting) {
            Ok(records) => {
                waiting.clear();
                if self.logged_error.take().is_some() {
                    tracing::info!("the event log can be written again");
                }
                for record in records {
                    (self.forward)(&record);
                    let _ = self.log.live.send(record);
                }
            }
            Err(error) => {
                let error = match disk.reopen() {
                    Ok(()) => error.to_string(),
                    Err(reopening) => format!("{error}; could not reopen it: {reopening}"),
                };
                if self.logged_error.as_ref() != Some(&error) {
                    tracing::warn!(%error, "could not write the event log; retrying");
                    self.logged_error = Some(error);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn started() -> events::DaemonStarted {
        events::DaemonStarted {
            software: model::stored::SoftwareVersion::current(),
            incarnation: model::Incarnation([1; 8]),
        }
    }

    fn node() -> NodeName {
        NodeName::new("n1").unwrap()
    }

    #[tokio::test]
    async fn query_does_not_wait_for_a_stalled_write() {
        let dir = tempfile::tempdir().unwrap();
        let log = EventLog::open(&dir.path().join("events.redb"), node()).unwrap();
        log.raise(started());
        assert!(log.flush().await);
        let database = log.disk.reader().unwrap();
        let (blocker, handles) = (database.begin_write().unwrap(), Arc::strong_count(&database));
        log.raise(started());
        let (reader, (sender, results)) = (log.clone(), sync_channel(1));
        std::thread::spawn(move || {
            // The writer takes its own handle, and then waits for the open transaction.
            while Arc::strong_count(&database) == handles {
                std::thread::sleep(Duration::from_millis(1));
            }
            sender.send(reader.query(0, 9, |_| true).unwrap().len())
        });
        assert_eq!(results.recv_timeout(Duration::from_secs(60)), Ok(1));
        drop(blocker);
    }

    #[tokio::test]
    async fn sequence_numbers_have_no_gaps_across_restarts() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("events.redb");
        for round in 0..3_u64 {
            let log = EventLog::open(&path, node()).unwrap();
            for _ in 0..10 {
                log.raise(started());
            }
            log.flush().await;
            let seqs: Vec<u64> = log.query(0, 1_000, |_| true).unwrap().iter().map(|e| e.seq).collect();
            // Every open after the first also reports that the previous incarnation did not shut down gracefully.
            assert_eq!(seqs, (1..=(round + 1) * 10 + round).collect::<Vec<_>>());
            log.close_file();
        }
    }

    #[tokio::test]
    async fn events_are_masked_when_written_and_when_read_but_keep_their_names() {
        let dir = tempfile::tempdir().unwrap();
        let log = EventLog::open(&dir.path().join("events.redb"), node()).unwrap();
        let failure = || events::GroupHookFailed {
            group: "sesame".parse().unwrap(),
            state: "active".to_owned(),
            problem: "wrong password sesame".to_owned(),
        };
        log.raise(failure());
        log.flush().await;
        let samples = include_str!("../../../core/model/tests/golden/cluster-record.v1.json");
        let state = serde_json::json!({
            "cluster": serde_json::from_str::<serde_json::Value>(samples).unwrap()[0]["body"],
            "spec": { "initial_attributes": [{ "name": "password", "value": "sesame" }] },
        });
        log.mask.follow_state(&serde_json::from_value(state).unwrap());
        let mut live = log.subscribe();
        log.raise(failure());
        let (written, read) = (live.recv().await.unwrap(), log.query(0, 9, |_| true).unwrap().remove(0));
        for event in [written, read] {
            assert!(event.text.contains("wrong password (secret)"), "{}", event.text);
            assert_eq!(event.group(), Some("sesame"));
        }
        assert_eq!(log.query(0, 9, |event| event.text.contains("password sesame")).unwrap(), []);
    }

    #[tokio::test]
    async fn reapplied_change_is_recorded_once() {
        let dir = tempfile::tempdir().unwrap();
        let log = EventLog::open(&dir.path().join("events.redb"), node()).unwrap();
        for revision in [1, 2, 2, 1, 3] {
            log.raise_applied(Revision(revision), Timestamp::from_unix_ms(5), vec![started().into()]);
            log.flush().await;
        }
        let revisions: Vec<_> =
            log.query(0, 100, |_| true).unwrap().iter().map(|e| e.revision.unwrap().0).collect();
        assert_eq!(revisions, [1, 2, 3]);
    }

    #[tokio::test]
    async fn every_event_of_a_change_is_recorded() {
        let dir = tempfile::tempdir().unwrap();
        let log = EventLog::open(&dir.path().join("events.redb"), node()).unwrap();
        // The writer is idle before each change, and may wake up at any point while the change is raised.
        for revision in 1..=20 {
            log.raise_applied(Revision(revision), Timestamp::from_unix_ms(5), vec![started().into(); 50]);
            log.flush().await;
        }
        assert_eq!(log.query(0, usize::MAX, |_| true).unwrap().len(), 20 * 50);
    }

    /// Opens the log, applies changes given as revision and time in milliseconds, and returns all recorded changes.
    async fn apply_after_restart(path: &Path, changes: &[(u64, u64)]) -> Vec<(u64, u64)> {
        let log = EventLog::open(path, node()).unwrap();
        for &(revision, time) in changes {
            log.raise_applied(Revision(revision), Timestamp::from_unix_ms(time), vec![started().into()]);
        }
        assert!(log.flush().await);
        let events = log.query(0, 100, |_| true).unwrap();
        log.close_file();
        events.iter().filter_map(|event| Some((event.revision?.0, event.time.unix_ms()))).collect()
    }

    #[tokio::test]
    async fn changes_of_another_cluster_are_recorded_once() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("events.redb");
        // The clocks of the proposing nodes differ, so the times of a cluster's changes do not always increase.
        let later = crate::clock::wall().unix_ms() + 3_600_000;
        let first = [(1, later + 30), (2, later + 10), (9, later + 20)];
        let second = [(1, later + 50), (2, later + 25), (3, later + 40)];
        for _ in 0..2 {
            assert_eq!(apply_after_restart(&path, &first).await, first);
        }
        for _ in 0..2 {
            assert_eq!(apply_after_restart(&path, &second).await, [first, second].concat());
        }
    }

    #[tokio::test]
    async fn log_of_an_earlier_release_gets_no_duplicates() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("events.redb");
        let changes = [(1, 10), (2, 20)];
        apply_after_restart(&path, &changes).await;
        watermark::remove_time(&path);
        assert_eq!(apply_after_restart(&path, &changes).await, changes);
    }

    #[tokio::test]
    async fn flush_reports_whether_events_are_on_disk() {
        let dir = tempfile::tempdir().unwrap();
        let (disk, away) = (dir.path().join("disk"), dir.path().join("away"));
        std::fs::create_dir(&disk).unwrap();
        let log = EventLog::open(&disk.join("events.redb"), node()).unwrap();
        assert!(log.flush().await);
        log.close_file();
        std::fs::rename(&disk, &away).unwrap();
        log.raise(started());
        assert!(!log.flush().await);
        std::fs::rename(&away, &disk).unwrap();
        // The next failed write reopens the file.
        while !log.flush().await {}
        assert_eq!(log.query(0, 100, |event| event.name == "DAEMON_STARTED").unwrap().len(), 1);
    }

    #[tokio::test]
    async fn damaged_log_is_renamed_and_reported() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("events.redb");
        std::fs::write(&path, vec![7; 10_000]).unwrap();
        let log = EventLog::open(&path, node()).unwrap();
        log.flush().await;
        let logged = log.query(0, 100, |_| true).unwrap();
        assert_eq!(logged[0].name, "EVENT_LOG_DAMAGED");
        let retained = std::fs::read_dir(dir.path())
            .unwrap()
            .flatten()
            .find(|entry| entry.file_name().to_string_lossy().contains("damaged"));
        assert_eq!(std::fs::read(retained.unwrap().path()).unwrap(), vec![7; 10_000]);
    }
}
