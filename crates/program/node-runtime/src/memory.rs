//! Releases the memory that a large edit or takeover has left behind, once the database has stopped changing.

use crate::member::LocalMember;
use node_data::clock;
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(4);

/// The growth of the resident set that is worth a release.
const GROWTH_KIB_MIN: u64 = 32 << 10;

/// A release can block allocations for tens of milliseconds, which a shorter lease has no room for.
const LEASE_MIN: Duration = Duration::from_secs(1);

pub(crate) async fn release_unused(node: Arc<LocalMember>) {
    let (mut revision, mut floor_kib) = (node.last_revision(), 0);
    loop {
        clock::next_tick(POLL_INTERVAL).await;
        let is_quiet = std::mem::replace(&mut revision, node.last_revision()) == revision;
        if !is_quiet {
            // The removal of groups frees memory without any growth.
            floor_kib = 0;
        } else if node.timers().lease >= LEASE_MIN && resident_heap_kib() > floor_kib + GROWTH_KIB_MIN {
            let _ = scheduling::spawn_blocking(scheduling::release_free_memory).await;
            // A computation in progress inflates the result, so a high floor is approached in steps.
            floor_kib = resident_heap_kib().min(floor_kib + GROWTH_KIB_MIN);
        }
    }
}

/// Returns zero if the size is unknown.
fn resident_heap_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let size = status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.split_whitespace().next());
    size.and_then(|size| size.parse().ok()).unwrap_or(0)
}
