//! The write queue of the database file.
//!
//! Every write (entries, votes, truncations, purges, snapshots) is a [`Job`] in this queue, so writes reach the disk
//! in the order in which openraft issued them. openraft's correctness depends on that order. The committer writes all
//! queued jobs in one transaction, so under load many entries share one fsync (group commit).
//!
//! The queue consists of a mutex and a waker, and is independent of the async runtime.

use super::failure::{DiskError, catch_redb_panic};
use super::open::FileLock;
use super::open::tables::{LOG, SINGLE};
use super::record::RecordName;
use futures::channel::oneshot;
use nonpoison::{Mutex, RwLock};
use redb::{Database, Durability, ReadableDatabase, ReadableTable};
use std::mem;
use std::ops::Range;
use std::sync::MutexGuard;
use std::task::{Poll, Waker};

/// One modification of the database file.
#[derive(Debug)]
pub(crate) enum Write {
    /// Stores a singleton record.
    Single(RecordName, Vec<u8>),
    /// Stores a log entry.
    Entry(u64, Vec<u8>),
    /// Removes the entry at this index and all later entries.
    TruncateFrom(u64),
    /// Removes the entry at this index and all earlier entries.
    PurgeTo(u64),
}

/// The callback that receives the result of a job after the fsync has succeeded or failed.
pub(crate) type CompletionCallback = Box<dyn FnOnce(Result<(), DiskError>) + Send>;

/// Writes that are applied atomically, in one transaction.
pub(crate) struct Job {
    pub(crate) writes: Vec<Write>,
    pub(crate) done: CompletionCallback,
}

/// An open database file and its write queue.
pub(crate) struct Disk {
    queue: Mutex<Queue>,
    /// `None` once the file is closed. Later reads return an error.
    file: RwLock<Option<Database>>,
    /// Released after the file has been closed. `None` for a backend that is not a file.
    lock: Mutex<Option<FileLock>>,
}

#[derive(Default)]
struct Queue {
    jobs: Vec<Job>,
    /// The latest commit pointer, if it has not been written yet. See [`Disk::queue_commit_pointer`].
    committed: Option<Vec<u8>>,
    committed_is_due: bool,
    closing: bool,
    released: bool,
    waiting_for_release: Vec<oneshot::Sender<()>>,
    failure: Option<DiskError>,
    committer: Option<Waker>,
}

/// The jobs that the committer writes in one transaction.
pub(super) struct Batch {
    pub(super) jobs: Vec<Job>,
    pub(super) committed: Option<Vec<u8>>,
}

impl Disk {
    pub(super) fn new(file: Database, lock: Option<FileLock>) -> Self {
        Self { queue: Mutex::default(), file: RwLock::new(Some(file)), lock: Mutex::new(lock) }
    }

    /// Queues writes. `done` is called once they are durable or have failed.
    pub(crate) fn submit(&self, writes: Vec<Write>, done: CompletionCallback) {
        let mut queue = self.queue();
        if let Some(failure) = queue.failure.clone().or_else(|| queue.closing.then(closed_error)) {
            drop(queue);
            done(Err(failure));
            return;
        }
        queue.jobs.push(Job { writes, done });
        queue.wake();
    }

    /// Queues writes immediately, and returns a future that completes once they are durable or have failed.
    pub(crate) fn write(&self, writes: Vec<Write>) -> impl Future<Output = Result<(), DiskError>> + use<> {
        let (sender, outcome) = oneshot::channel();
        // The receiver is gone if the caller was cancelled. The write is performed regardless.
        self.submit(writes, Box::new(|result| drop(sender.send(result))));
        async { outcome.await.unwrap_or_else(|_| Err(closed_error())) }
    }

    /// Queues the commit pointer. It is written at the end of the next batch, or by [`Disk::flush_committed`] if no
    /// batch follows. Returns `true` if no pointer was pending, in which case the caller must schedule that flush.
    ///
    /// Safety does not depend on the pointer: every committed entry is already durable on a majority, and is applied
    /// again after a restart as soon as a leader reports it as committed. The pointer therefore does not need an fsync
    /// per write. It is queued after the entries that it covers, so it can never point past them.
    pub(crate) fn queue_commit_pointer(&self, record: Vec<u8>) -> bool {
        self.queue().committed.replace(record).is_none()
    }

    /// Triggers the write of the pending commit pointer, unless a batch has already included it.
    pub(crate) fn flush_committed(&self) {
        let mut queue = self.queue();
        queue.committed_is_due = queue.committed.is_some();
        queue.wake();
    }

    /// Returns the first write error, if any.
    pub(crate) fn failure(&self) -> Option<DiskError> {
        self.queue().failure.clone()
    }

    /// Stops accepting writes, and tells the committer to drain the queue, close the file and exit. The returned future
    /// completes when the file has been released.
    pub(crate) fn close(&self) -> impl Future<Output = ()> + use<> {
        let (waiting, released) = oneshot::channel::<()>();
        let mut queue = self.queue();
        queue.closing = true;
        queue.committed_is_due = queue.committed.is_some();
        if !queue.released {
            queue.waiting_for_release.push(waiting);
        }
        queue.wake();
        // No value is ever sent: the sender is dropped when the file is released.
        async {
            let _ = released.await;
        }
    }

    /// Returns the stored records of the entries in `range`, in index order.
    /// It stops after the first record that brings their size to `bytes_max`.
    pub(crate) fn entries(
        &self,
        range: Range<u64>,
        bytes_max: usize,
    ) -> Result<Vec<(u64, Vec<u8>)>, DiskError> {
        catch_redb_panic("reading the log", || self.read_entries(range, bytes_max))
    }

    fn read_entries(&self, range: Range<u64>, bytes_max: usize) -> Result<Vec<(u64, Vec<u8>)>, DiskError> {
        let operation = "reading the log";
        let file = self.file.read();
        let transaction =
            file.as_ref().ok_or_else(closed_error)?.begin_read().map_err(|e| DiskError::new(operation, e))?;
        let log = transaction.open_table(LOG).map_err(|e| DiskError::new(operation, e))?;
        let (mut records, mut bytes) = (Vec::new(), 0);
        for row in log.range(range).map_err(|e| DiskError::new(operation, e))? {
            let (index, record) = row.map_err(|e| DiskError::new(operation, e))?;
            records.push((index.value(), record.value().to_vec()));
            bytes += record.value().len();
            if bytes >= bytes_max {
                break;
            }
        }
        Ok(records)
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        // No code panics while holding this lock.
        self.queue.lock()
    }
}

/// Operations that only the committer uses.
impl Disk {
    /// Waits for queued work and takes all of it. Returns `None` once the disk is closing and the queue is empty.
    pub(super) async fn next_batch(&self) -> Option<Batch> {
        std::future::poll_fn(|context| {
            let mut queue = self.queue();
            if queue.jobs.is_empty() && !queue.committed_is_due {
                if queue.closing {
                    return Poll::Ready(None);
                }
                queue.committer = Some(context.waker().clone());
                return Poll::Pending;
            }
            queue.committed_is_due = false;
            Poll::Ready(Some(Batch { jobs: mem::take(&mut queue.jobs), committed: queue.committed.take() }))
        })
        .await
    }

    /// Writes `batch` in one transaction with one fsync.
    pub(super) fn commit(&self, batch: &Batch) -> Result<(), DiskError> {
        if let Some(failure) = self.failure() {
            return Err(failure);
        }
        let operation = "writing the database";
        let file = self.file.read();
        let file = file.as_ref().ok_or_else(closed_error)?;
        let mut transaction = file.begin_write().map_err(|e| DiskError::new(operation, e))?;
        transaction.set_durability(Durability::Immediate).map_err(|e| DiskError::new(operation, e))?;
        {
            let mut log = transaction.open_table(LOG).map_err(|e| DiskError::new(operation, e))?;
            let mut single = transaction.open_table(SINGLE).map_err(|e| DiskError::new(operation, e))?;
            let mut put = |name: RecordName, record: &[u8]| single.insert(name.key(), record).map(drop);
            for write in batch.jobs.iter().flat_map(|job| &job.writes) {
                match write {
                    Write::Single(name, record) => put(*name, record),
                    Write::Entry(index, record) => log.insert(index, record.as_slice()).map(drop),
                    Write::TruncateFrom(index) => log.retain_in(*index.., |_, _| false),
                    Write::PurgeTo(index) => log.retain_in(..=*index, |_, _| false),
                }
                .map_err(|e| DiskError::new(operation, e))?;
            }
            if let Some(record) = &batch.committed {
                put(RecordName::Committed, record).map_err(|e| DiskError::new(operation, e))?;
            }
        }
        transaction.commit().map_err(|e| DiskError::new(operation, e))
    }

    /// Records a write error. All later writes fail with the first recorded error.
    pub(super) fn fail(&self, failure: DiskError) {
        let mut queue = self.queue();
        queue.failure.get_or_insert(failure);
    }

    /// Closes the file. The file lock has been released when this returns.
    pub(super) fn release(&self) {
        let file = self.file.write().take();
        if let Some(Err(error)) = file.map(Database::close)
            && self.failure().is_none()
        {
            tracing::warn!(%error, "could not close the database file cleanly; it will be recovered when opened");
        }
        *self.lock.lock() = None;
        let mut queue = self.queue();
        queue.released = true;
        queue.waiting_for_release.clear();
    }
}

impl Queue {
    fn wake(&mut self) {
        if let Some(committer) = self.committer.take() {
            committer.wake();
        }
    }
}

fn closed_error() -> DiskError {
    DiskError::other("using the database", "the database is closed")
}
