//! Pauses a node after repeated watchdog resets, so that it is not given another group that it cannot stop.

use crate::member::LocalMember;
use events::{DaemonStopped, NodePausedAfterRestarts, UncleanStop, WatchdogUnfed};
use model::stored::{Actor, Command, EventRecord, NodeIntent};
use node_data::clock;
use std::time::Duration;

/// The window in which resets are counted, in milliseconds.
const WINDOW_MS: u64 = 3_600_000;

/// The number of resets at which the node is paused.
const PAUSE_THRESHOLD: usize = 2;

/// The maximum number of events to read.
const EVENTS_MAX: usize = 1_000;

/// A marker file next to the socket. It does not survive a reboot, so the check runs once per boot.
const MARKER_FILE: &str = "restarts-counted";

/// The delay before a failed database write is retried.
const WRITE_RETRY_DELAY: Duration = Duration::from_secs(1);

/// At the first start after a boot, pauses this node if the watchdog has reset it repeatedly within the last hour.
pub(super) async fn pause_after_restarts(node: &LocalMember) {
    let marker = node.config.socket.with_file_name(MARKER_FILE);
    if marker.exists() || std::fs::write(&marker, "").is_err() {
        return;
    }
    let since = clock::wall().unix_ms().saturating_sub(WINDOW_MS);
    let ids = [WatchdogUnfed::ENTRY.id, UncleanStop::ENTRY.id, DaemonStopped::ENTRY.id];
    let is_relevant = |event: &EventRecord| ids.contains(&event.id) && event.time.unix_ms() >= since;
    let restarts = count_watchdog_resets(&node.log.query(0, EVENTS_MAX, is_relevant).unwrap_or_default());
    if restarts < PAUSE_THRESHOLD {
        return;
    }
    let pause = Command::SetNodeIntent { node: node.name().clone(), intent: NodeIntent::Paused };
    while node.write(Actor::Node(node.name().clone()), pause.clone()).await.is_err() {
        clock::next_tick(WRITE_RETRY_DELAY).await;
    }
    node.log.raise(NodePausedAfterRestarts { node: node.name().clone(), restarts });
}

/// Counts the times that watchdog feeding stopped and the daemon did not shut down gracefully afterwards.
fn count_watchdog_resets(events: &[EventRecord]) -> usize {
    let (mut count, mut is_unfed) = (0, false);
    for event in events {
        if event.id == UncleanStop::ENTRY.id && is_unfed {
            count += 1;
        }
        is_unfed = event.id == WatchdogUnfed::ENTRY.id;
    }
    count
}
