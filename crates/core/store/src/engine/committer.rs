//! The committer: the only task that writes to the database file.

use super::disk::Disk;
use super::executor::DiskExecutor;
use super::failure::catch_redb_panic;
use std::sync::Arc;

/// Writes all queued jobs in one transaction and reports the result to each job, until the disk is closed. Jobs that
/// are submitted during a transaction form the next batch.
pub(super) async fn run(disk: Arc<Disk>, executor: Arc<dyn DiskExecutor>) {
    while let Some(batch) = disk.next_batch().await {
        executor.latency().await;
        let outcome = catch_redb_panic("writing the database", || disk.commit(&batch));
        if let Err(failure) = &outcome {
            disk.fail(failure.clone());
        }
        for job in batch.jobs {
            (job.done)(outcome.clone());
        }
    }
    disk.release();
}
