//! Broadcasts the changes that a monitor reports, and raises events for those that an administrator should see.

use super::slot::Slot;
use super::{Change, failures};
use monitor_client::EventReceiver;
use resource_api::ResourceId;
use resource_api::message::{DuplicateAddress, NoticedBy};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// The pause after each batch of changes; meanwhile only the latest change of each resource is kept. The delay is
/// negligible, and it limits a flapping resource to 100 wake-ups of the subscribers per second.
const BATCH_INTERVAL: Duration = Duration::from_millis(10);

/// A resource failure, and how it was detected.
#[derive(Debug, Clone)]
pub(super) struct DetectedFailure {
    outcome: resource_api::Outcome,
    detected_by: NoticedBy,
}

impl Slot {
    /// Forwards the changes that a monitor reports, until the monitor exits.
    pub(super) async fn forward_changes(self: Arc<Self>, mut receiver: EventReceiver) {
        loop {
            let due = self.failure_limiter().next_due();
            let due = async {
                match due {
                    Some(at) => sleep_until(at).await,
                    None => pending().await,
                }
            };
            tokio::select! {
                batch = receiver.next() => {
                    if batch.is_empty() {
                        break;
                    }
                    batch.into_iter().for_each(|event| self.publish_change(event.into()));
                    sleep(BATCH_INTERVAL).await;
                }
                () = due => {}
            }
            let due = self.failure_limiter().take_due(Instant::now());
            due.into_iter().for_each(|(id, failure, left_out)| self.raise_failure(&id, &failure, left_out));
        }
        // Flush the held failures: the next monitor reports its own.
        let rest = self.failure_limiter().take_all(Instant::now());
        rest.into_iter().for_each(|(id, failure, left_out)| self.raise_failure(&id, &failure, left_out));
    }

    /// Broadcasts a change to all subscribers. A failure also raises an event.
    pub(super) fn publish_change(&self, mut change: Change) {
        if let Change::Changed { id, outcome, .. } | Change::Adopted { id, outcome } = &mut change {
            self.shared().secrets.mask_outcome(outcome);
            self.record_health(id, outcome);
        }
        if let Change::Noted(note) = &change
            && note.node().is_some()
        {
            // Only notes about a node are stored here; a cluster-wide note takes effect once it is in the cluster
            // database. Notes beyond the limit are broadcast, but not stored for the next monitor.
            let _ = self.shared().store_note(note);
        }
        if let Change::DuplicateAddress(found) = &change {
            let found = DuplicateAddress { id: self.shared().configured_id(&found.id), ..found.clone() };
            (self.shared().raise)(failures::duplicate_address_event(&found));
        }
        if let Change::NetworkRepaired(id) = &change {
            let ResourceId { group, resource } = self.shared().configured_id(id);
            (self.shared().raise)(events::ContainerNetworkRepaired { group, resource }.into());
        }
        if let Change::Changed { id, outcome, noticed_by, left_out } = &change
            && !outcome.is_success()
            // A resource that was stopped at its deadline has not failed.
            && self.running().is_none_or(|monitor| monitor.expired_at(&id.group).is_none())
        {
            let noticed = DetectedFailure { outcome: outcome.clone(), detected_by: *noticed_by };
            let now = self.failure_limiter().offer(id, noticed, *left_out, Instant::now());
            if let Some((failure, left_out)) = now {
                self.raise_failure(id, &failure, left_out);
            }
        }
        self.shared().changes.publish(&change);
    }

    fn raise_failure(&self, id: &ResourceId, failure: &DetectedFailure, left_out: u64) {
        let Some(kind) = self.kind_of(id) else { return };
        let occasion = failures::describe_detection(failure.detected_by, left_out);
        if let Some(event) =
            failures::failure_event(&self.shared().configured_id(id), &kind, &occasion, &failure.outcome)
        {
            (self.shared().raise)(event);
        }
    }
}
