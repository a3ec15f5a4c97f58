//! Free space on the disk of a data directory.

use std::path::Path;
use std::time::Duration;

/// The disk counts as nearly full below this many free bytes. A snapshot, its predecessor and the log of a large
/// cluster fit into this space several times, which leaves time to react.
pub const NEARLY_FULL_BYTES: u64 = 64 << 20;

/// A database that stopped because the disk was full is reopened above this many free bytes. That is enough for redb to
/// grow its file and for a few thousand changes, so the database does not stop again immediately.
const FREE_BYTES_MIN: u64 = 8 << 20;

/// The interval between checks while waiting for free space.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Free space for this process, in bytes.
pub fn free_bytes(path: &Path) -> Option<u64> {
    let stat = rustix::fs::statvfs(path).ok()?;
    Some(stat.f_bavail.saturating_mul(stat.f_frsize))
}

/// Whether the next database write may fail. The database itself does not detect this until its file has to grow.
pub fn is_full(path: &Path) -> bool {
    free_bytes(path).is_some_and(|free| free < FREE_BYTES_MIN)
}

/// Waits until the disk is no longer full.
pub async fn wait_for_space(path: &Path) {
    while is_full(path) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
