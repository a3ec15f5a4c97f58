//! Writes new observations to the history file, and records that the daemon is running.

use super::{OutageHistory, with_history};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// The interval between two writes. After a crash of all nodes, it is the uncertainty of the start of the outage.
const SAVE_INTERVAL: Duration = Duration::from_millis(200);

/// The same interval while the cluster is idle and the file is synchronized.
const QUIET_SAVE_INTERVAL: Duration = Duration::from_millis(500);

/// The file is synchronized once the history has not changed for this many intervals, so not during a failover.
const QUIET_INTERVALS: u32 = 10;

/// The delay after a failed write.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Saves until the daemon exits.
pub(crate) async fn run(outages: Arc<OutageHistory>) {
    let node = &outages.node;
    let (mut saved_changes, mut quiet_intervals) = (0, 0_u32);
    loop {
        let is_synchronized = quiet_intervals >= QUIET_INTERVALS;
        node.idle
            .next_poll_or(SAVE_INTERVAL, if is_synchronized { QUIET_SAVE_INTERVAL } else { SAVE_INTERVAL })
            .await;
        let changes = outages.change_count();
        let is_quiet = std::mem::replace(&mut saved_changes, changes) == changes;
        quiet_intervals = if is_quiet { quiet_intervals.saturating_add(1) } else { 0 };
        if quiet_intervals > QUIET_INTERVALS && !node.state().is_ok_and(|state| !state.spec.groups.is_empty())
        {
            continue;
        }
        if let Some(Err(error)) = save_once(&outages, quiet_intervals == QUIET_INTERVALS).await {
            let file = node.dir.outage_history();
            tracing::warn!(file = %file.display(), %error, "could not write the outage history; retrying");
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

/// Writes the new observations, and synchronizes the file if `sync` is set. `None` if this node is not a member.
pub(super) async fn save_once(outages: &Arc<OutageHistory>, sync: bool) -> Option<io::Result<()>> {
    // Lines must be appended in the order in which they are taken from the store.
    let _turn = outages.save_turn.lock().await;
    let (file, observations, is_rewrite) = with_history(outages, |loaded| {
        let unsaved = loaded.store.take_unsaved();
        // The file's lock is free, because this is the only writer.
        let is_rewrite = loaded.file.lock().needs_rewrite();
        let observations =
            if is_rewrite { loaded.store.all_observations().cloned().collect() } else { unsaved };
        (loaded.file.clone(), observations, is_rewrite)
    })
    .await?;
    let written = scheduling::run_at_normal_priority(move || {
        let mut file = file.lock();
        let marked = file.mark_alive();
        if is_rewrite {
            file.rewrite_all(&observations)?;
        } else if !observations.is_empty() {
            file.append_lines(&observations)?;
        }
        if sync {
            file.sync_lines()?;
        }
        marked
    });
    written.await.ok()
}
