//! Free space on the disk of a data directory.

use std::path::Path;
use std::time::Duration;

/// Below this many bytes the disk counts as nearly full. A snapshot, its predecessor and the log of a large cluster
/// fit into it several times, so there is time to act.
pub const NEARLY_FULL: u64 = 64 << 20;

/// A database that stopped for want of space is opened again above this: enough for redb to grow
/// its file and for some thousand changes, so that it does not stop again at once.
const ENOUGH: u64 = 8 << 20;

/// Between two looks while space is waited for.
const LOOK: Duration = Duration::from_millis(500);

/// Free space for this process, in bytes.
#[must_use]
pub fn free_bytes(path: &Path) -> Option<u64> {
    let stat = rustix::fs::statvfs(path).ok()?;
    Some(stat.f_bavail.saturating_mul(stat.f_frsize))
}

/// Whether the next write of a database may fail. Until its file has to grow, the database itself notices nothing.
#[must_use]
pub fn is_full(path: &Path) -> bool {
    free_bytes(path).is_some_and(|free| free < ENOUGH)
}

/// Returns once there is space again.
pub async fn wait_for_space(path: &Path) {
    while is_full(path) {
        tokio::time::sleep(LOOK).await;
    }
}
