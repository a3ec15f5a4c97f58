//! The periodic probe of a location that stores a vote: whether this node could write the record now, and how fast.
//!
//! Reads still succeed on a full or read-only file system, without write permission, and on a disk that another host
//! has reserved, so the probe writes. It never changes the record or its version, which the other node may have cached:
//! it writes a temporary file, a scratch object, or the record's block with its current content.

use crate::storage::Backend;
use crate::{StorageError, VoteStorage};
use std::time::Duration;
use tokio::time::Instant;

/// The latency of a vote at a location.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Latency {
    /// A read and a write, on an open connection.
    pub warm: Duration,
    /// A request on a new connection. Zero for a directory or disk, whose connection the kernel maintains.
    pub cold: Duration,
}

/// The result of a successful probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Probe {
    /// The measured times.
    pub latency: Latency,
    /// Whether the location is one of several partitions of a disk. No partition of such a disk can be reserved.
    pub shares_disk: bool,
}

impl VoteStorage {
    /// Tests that this node can write to the location and that the storage enforces the condition of a write, and
    /// measures the latency. Storage that passes does not modify the record.
    pub async fn probe(&self, deadline: Instant) -> Result<Probe, StorageError> {
        let probe = async {
            if let Backend::Object(store) = &self.backend {
                // First, because it finds the form of `If-Match` that the store expects.
                let warm = store.probe_object().time_rewrite().await?;
                let begun = Instant::now();
                self.verify_condition(deadline).await?;
                return Ok(Probe { latency: Latency { warm, cold: begun.elapsed() }, shares_disk: false });
            }
            // First, because the probe of a disk that ignores the comparison could undo a vote.
            self.verify_condition(deadline).await?;
            let (begun, mut shares_disk) = (Instant::now(), false);
            match &self.backend {
                Backend::Directory(directory) => directory.probe(self.acquire_permit().await?).await?,
                Backend::Disk(disk) => shares_disk = disk.probe(self.acquire_permit().await?).await?,
                Backend::Object(_) => {}
            }
            Ok(Probe { latency: Latency { warm: begun.elapsed(), cold: Duration::ZERO }, shares_disk })
        };
        self.with_deadline(deadline, probe).await
    }
}
