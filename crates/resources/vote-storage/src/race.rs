//! Tests compare-and-swap between two nodes. Some stores serialize conditional writes only within one gateway, and so
//! pass a trial from one node.
//!
//! Both nodes increment a counter in one scratch record as fast as they can, which needs no synchronized clocks. If both
//! have written the same value, the storage has accepted two updates of one version.

use crate::{ReplaceOutcome, StorageError, Version, VoteStorage};
use std::time::Duration;
use tokio::time::Instant;

/// A node stops after this time or after this many updates. At the latency limit of the default profile, the time
/// permits 11 attempts.
const RACE_DURATION: Duration = Duration::from_secs(1);
const UPDATES_MAX: usize = 50;

/// The interval at which the first node checks whether the second has started.
const START_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// One node's handle on the scratch record of a race.
#[derive(Debug)]
pub struct Race {
    id: u64,
    scratch: VoteStorage,
}

impl VoteStorage {
    /// Creates the scratch record of a race. Call [`Self::run_trial`] first, and [`Race::remove`] afterwards.
    pub async fn begin_race(&self, deadline: Instant) -> Result<Race, StorageError> {
        let id = self.new_scratch_id()?;
        let race = Race { id, scratch: self.scratch(id) };
        match race.write(&race.scratch.read(deadline).await?.version, 0, deadline).await? {
            true => Ok(race),
            false => Err(self.unsuitable_error("an update was rejected although there was no other writer")),
        }
    }

    /// Takes part in the race `id` that another node has begun. Returns the values that this node has written.
    pub async fn join_race(&self, id: u64, deadline: Instant) -> Result<Vec<u64>, StorageError> {
        self.with_deadline(deadline, self.prepare_trial()).await?;
        Race { id, scratch: self.scratch(id) }.increment(deadline).await
    }
}

impl Race {
    /// The argument of [`VoteStorage::join_race`].
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Waits for the first update by the other node, and competes with it. Returns the values that this node has written.
    pub async fn run(&self, deadline: Instant) -> Result<Vec<u64>, StorageError> {
        while self.read(deadline).await?.1 == 0 {
            tokio::time::sleep(START_POLL_INTERVAL).await;
        }
        self.increment(deadline).await
    }

    /// Compares the values that the two nodes have written.
    ///
    /// # Errors
    /// [`StorageError::Unsuitable`] if a value was written twice.
    pub fn evaluate(&self, own: &[u64], other: &[u64]) -> Result<(), StorageError> {
        let mut values = [own, other].concat();
        values.sort_unstable();
        values.dedup();
        match values.len() == own.len() + other.len() {
            true => Ok(()),
            false => {
                Err(self.scratch.unsuitable_error("concurrent updates from two nodes were both accepted"))
            }
        }
    }

    /// Removes the scratch record.
    pub async fn remove(self, deadline: Instant) -> Result<(), StorageError> {
        self.scratch.with_deadline(deadline, self.scratch.remove()).await
    }

    async fn increment(&self, deadline: Instant) -> Result<Vec<u64>, StorageError> {
        let (begun, mut written) = (Instant::now(), Vec::new());
        loop {
            let (version, value) = self.read(deadline).await?;
            let next = value.saturating_add(1);
            if self.write(&version, next, deadline).await? {
                written.push(next);
            }
            if written.len() == UPDATES_MAX || begun.elapsed() > RACE_DURATION {
                return Ok(written);
            }
        }
    }

    async fn read(&self, deadline: Instant) -> Result<(Version, u64), StorageError> {
        let found = self.scratch.read(deadline).await?;
        let counter = found.record.as_deref().and_then(|record| record.strip_prefix(&self.id.to_be_bytes()));
        match counter.and_then(|counter| counter.try_into().ok()) {
            Some(counter) => Ok((found.version, u64::from_be_bytes(counter))),
            None => Err(self.scratch.unsuitable_error(
                "the location refers to different storage: the record written by the first node is missing",
            )),
        }
    }

    async fn write(&self, version: &Version, value: u64, deadline: Instant) -> Result<bool, StorageError> {
        let record = [self.id.to_be_bytes(), value.to_be_bytes()].concat();
        Ok(self.scratch.replace(version, &record, deadline).await? != ReplaceOutcome::Conflict)
    }
}
