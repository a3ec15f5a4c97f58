//! Tests a location before it becomes the tiebreaker: whether compare-and-swap works there, and how long it takes.

use crate::limiter::AccessLimiter;
use crate::record::random_tag;
use crate::storage::Backend;
use crate::{ReplaceOutcome, StorageError, Version, VoteStorage};
use std::time::Duration;
use tokio::time::Instant;

/// The number of times that each test is repeated.
const ROUNDS: usize = 5;

/// The measured latency of a vote: a read and the update that follows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Trial {
    /// The slowest of 5, in milliseconds, rounded up.
    pub slowest_ms: u64,
    /// The median of 5, in milliseconds, rounded up.
    pub median_ms: u64,
    /// The median of 5 reads on a new connection, in milliseconds, rounded up. 0 for a directory or disk.
    pub cold_ms: u64,
}

impl VoteStorage {
    /// Verifies five times, on a scratch record, that exactly one of two updates of the same version succeeds, that an
    /// update of a stale version is rejected, and that a read returns the newest record. The scratch record is removed
    /// unless the deadline expires first. In that case a file is removed after a day, and an object (`KEY.trial-…`)
    /// remains.
    ///
    /// Returns [`StorageError::Unsuitable`] with the reason if a test fails. Other errors are the same as for a read.
    pub async fn run_trial(&self, deadline: Instant) -> Result<Trial, StorageError> {
        self.with_deadline(deadline, self.prepare_trial()).await?;
        let scratch = self.scratch(self.new_scratch_id()?);
        // Concurrently, because slow connections already bring the rounds close to the deadline.
        let (tried, cold_times) = tokio::join!(
            scratch.run_timed_rounds(deadline),
            self.with_deadline(deadline, self.sorted_cold_times())
        );
        let removed = self.with_deadline(deadline, scratch.remove()).await;
        let mut times = tried?;
        removed?;
        times.sort_unstable();
        let in_ms = |time: Duration| u64::try_from(time.as_micros().div_ceil(1000)).unwrap_or(u64::MAX);
        let slowest_ms = times.last().copied().map_or(0, in_ms);
        let median_ms = |sorted: &[Duration]| sorted.get(sorted.len() / 2).copied().map_or(0, in_ms);
        Ok(Trial { slowest_ms, median_ms: median_ms(&times), cold_ms: median_ms(&cold_times?) })
    }

    /// Refuses a disk that is shared with other data, and finds the form of `If-Match` that a store expects.
    pub(crate) async fn prepare_trial(&self) -> Result<(), StorageError> {
        match &self.backend {
            Backend::Directory(_) => Ok(()),
            Backend::Disk(disk) => match disk.probe(self.acquire_permit().await?).await? {
                true => Err(self.unsuitable_error(
                    "the disk has other partitions; a SCSI reservation covers a whole disk, so the disk witness \
                     requires a dedicated disk",
                )),
                false => Ok(()),
            },
            Backend::Object(store) => {
                let scratch = store.scratch(self.new_scratch_id()?);
                let rewritten = scratch.time_rewrite().await;
                let removed = scratch.remove().await;
                match rewritten {
                    // The rounds of the trial report the violated requirement more precisely.
                    Ok(_) | Err(StorageError::Unsuitable { .. }) => removed,
                    Err(error) => Err(error),
                }
            }
        }
    }

    async fn sorted_cold_times(&self) -> Result<Vec<Duration>, StorageError> {
        let mut times = Vec::new();
        if let Backend::Object(store) = &self.backend {
            for _ in 0..ROUNDS {
                times.push(store.time_cold_read().await?);
            }
        }
        times.sort_unstable();
        Ok(times)
    }

    /// A random ID for a scratch record.
    pub(crate) fn new_scratch_id(&self) -> Result<u64, StorageError> {
        let tag = random_tag().map_err(|error| self.getrandom_error(&error))?;
        Ok(tag.iter().fold(0, |id, byte| id << 8 | u64::from(*byte)))
    }

    /// The scratch record `id` next to this one. A disk has only one.
    pub(crate) fn scratch(&self, id: u64) -> VoteStorage {
        let (limiter, backend) = match &self.backend {
            Backend::Directory(directory) => {
                (self.limiter.shared_with_scratch(), Backend::Directory(directory.scratch(id)))
            }
            Backend::Disk(disk) => (self.limiter.shared_with_scratch(), Backend::Disk(disk.scratch())),
            Backend::Object(store) => {
                (AccessLimiter::two_at_a_time(), Backend::Object(Box::new(store.scratch(id))))
            }
        };
        VoteStorage::new(self.location.clone(), limiter, backend)
    }

    pub(crate) async fn remove(&self) -> Result<(), StorageError> {
        let permit = self.acquire_permit().await?;
        match &self.backend {
            Backend::Directory(directory) => directory.remove(permit).await,
            Backend::Object(store) => store.remove().await,
            Backend::Disk(disk) => disk.remove(permit).await,
        }
    }

    async fn run_timed_rounds(&self, deadline: Instant) -> Result<Vec<Duration>, StorageError> {
        let mut times = Vec::with_capacity(ROUNDS);
        for _ in 0..ROUNDS {
            let begun = Instant::now();
            let old = self.read(deadline).await?.version;
            let ReplaceOutcome::Replaced(current) = self.replace(&old, b"first", deadline).await? else {
                return Err(
                    self.unsuitable_error("an update was rejected although there was no other writer")
                );
            };
            times.push(begun.elapsed());
            self.check_old_version(&old, deadline).await?;
            self.check_simultaneous_changes(&current, deadline).await?;
        }
        Ok(times)
    }

    async fn check_old_version(&self, old: &Version, deadline: Instant) -> Result<(), StorageError> {
        if self.replace(old, b"late", deadline).await? == ReplaceOutcome::Conflict {
            return Ok(());
        }
        Err(self.ignored_condition_error())
    }

    /// Makes two concurrent updates of `current`, and verifies that a read returns the one that succeeded.
    async fn check_simultaneous_changes(
        &self,
        current: &Version,
        deadline: Instant,
    ) -> Result<(), StorageError> {
        let (first, second) =
            tokio::join!(self.replace(current, b"one", deadline), self.replace(current, b"other", deadline));
        let (version, record) = match (first?, second?) {
            (ReplaceOutcome::Replaced(version), ReplaceOutcome::Conflict) => (version, b"one".as_slice()),
            (ReplaceOutcome::Conflict, ReplaceOutcome::Replaced(version)) => (version, b"other".as_slice()),
            (ReplaceOutcome::Conflict, ReplaceOutcome::Conflict) => {
                return Err(self.unsuitable_error("two concurrent updates were both rejected"));
            }
            _ => return Err(self.unsuitable_error("two concurrent updates were both accepted")),
        };
        let found = self.read(deadline).await?;
        if found.version != version || found.record.as_deref() != Some(record) {
            return Err(self.unsuitable_error("a read after an update returned a stale record"));
        }
        Ok(())
    }

    pub(crate) fn unsuitable_error(&self, problem: &str) -> StorageError {
        StorageError::Unsuitable { location: self.location.clone(), problem: problem.to_owned() }
    }
}
