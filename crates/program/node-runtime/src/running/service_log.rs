//! Queues the state changes of this node's services for the outage history.

use super::LocalResources;
use execution::Runner;
use resource_api::message::PastOutage;

/// Passes the changes of the runner to the tracker. Called with the runner locked.
pub(crate) fn track_instances(running: &LocalResources, runner: &Runner) {
    // Without a state, the changes stay unseen until there is one.
    let Ok(state) = running.node.last_known_runtime_state() else { return };
    let (tracker, seen) = &mut *running.service_log.tracker.lock();
    let since = std::mem::replace(seen, runner.report_number());
    if since != *seen {
        let now = crate::running::now();
        runner
            .service_changes(now, since)
            .for_each(|status| tracker.observe_status(now.wall, &state, status));
    }
}

/// Passes an outage that a monitor has reported after its end to the tracker.
pub(super) fn track_past_outage(running: &LocalResources, outage: &PastOutage) {
    running.service_log.tracker.lock().0.observe_past_outage(crate::running::now(), outage);
}

/// The changes that the outage history has yet to read from the runner.
#[derive(Default)]
pub(crate) struct ServiceLog {
    /// The tracker, and the number of the last report that it has seen. Only real-time threads take this lock.
    pub(crate) tracker: nonpoison::Mutex<(history::Tracker, u64)>,
    /// Whether the previous daemon left resources running.
    pub(crate) left_resources: std::sync::OnceLock<bool>,
}
