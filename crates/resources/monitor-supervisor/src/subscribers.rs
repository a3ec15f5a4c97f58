//! The queues of changes that subscribers have not read yet.
//!
//! A queue keeps the latest change of each kind for each resource, group or note. Its size is therefore bounded by the
//! configuration, and a slow subscriber misses only changes that a later one has superseded.

use super::Change;
use model::GroupName;
use nonpoison::Mutex;
use resource_api::notes::NoteKey;
use resource_api::{CoalescingQueue, ResourceId};
use std::sync::{Arc, Weak};
use tokio::sync::Notify;

/// All subscriptions.
#[derive(Debug, Default)]
pub(super) struct Subscribers(Mutex<Vec<Weak<Queue>>>);

/// A subscription to the changes that the monitors report.
#[derive(Debug)]
pub struct Subscription(Arc<Queue>);

#[derive(Debug, Default)]
struct Queue {
    changes: Mutex<CoalescingQueue<ChangeKey, Change>>,
    wakeup: Notify,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum ChangeKey {
    State(ResourceId),
    Adoption(ResourceId),
    Expiry(GroupName),
    Note(NoteKey),
    Address(ResourceId),
    Repair(ResourceId),
    Outage(ResourceId),
    Replication(ResourceId, u8),
}

impl ChangeKey {
    fn of(change: &Change) -> Self {
        match change {
            Change::Changed { id, .. } => Self::State(id.clone()),
            Change::Adopted { id, .. } => Self::Adoption(id.clone()),
            Change::Expired(group, _) => Self::Expiry(group.clone()),
            Change::Noted(note) => Self::Note(note.key()),
            Change::DuplicateAddress(found) => Self::Address(found.id.clone()),
            Change::NetworkRepaired(id) => Self::Repair(id.clone()),
            Change::PastOutage(outage) => Self::Outage(outage.id.clone()),
            Change::Replication(id, message) => Self::Replication(id.clone(), message.kind()),
        }
    }
}

impl Subscribers {
    pub(super) fn subscribe(&self) -> Subscription {
        let queue = Arc::<Queue>::default();
        self.0.lock().push(Arc::downgrade(&queue));
        Subscription(queue)
    }

    /// Queues a change for every subscriber, and forgets the subscriptions that were dropped.
    pub(super) fn publish(&self, change: &Change) {
        let mut queues = self.0.lock();
        queues.retain(|queue| queue.upgrade().map(|queue| queue.push(change.clone())).is_some());
    }
}

impl Queue {
    fn push(&self, mut change: Change) {
        let mut changes = self.changes.lock();
        changes.push(ChangeKey::of(&change), |superseded| {
            if let (Change::Changed { left_out, .. }, Some(Change::Changed { left_out: before, .. })) =
                (&mut change, superseded)
            {
                *left_out = left_out.saturating_add(before).saturating_add(1);
            }
            change
        });
        self.wakeup.notify_one();
    }
}

impl Subscription {
    /// Whether no change is queued.
    pub fn is_empty(&self) -> bool {
        self.0.changes.lock().is_empty()
    }

    /// Waits for the oldest change that has not been superseded.
    pub async fn next_change(&mut self) -> Change {
        // Let other tasks run during a long backlog.
        tokio::task::coop::consume_budget().await;
        loop {
            if let Some(change) = self.0.changes.lock().pop() {
                return change;
            }
            self.0.wakeup.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use resource_api::Outcome;
    use resource_api::message::NoticedBy;

    fn changed(group: &str, outcome: Outcome, left_out: u64) -> Change {
        let id = ResourceId { group: group.parse().unwrap(), resource: "r".parse().unwrap() };
        Change::Changed { id, outcome, noticed_by: NoticedBy::Event, left_out }
    }

    #[test]
    fn slow_subscriber_gets_the_latest_change_of_every_resource() {
        let subscribers = Subscribers::default();
        let mut subscription = subscribers.subscribe();
        let groups = || (0..10_000).map(|number| format!("g{number}"));
        for outcome in [Outcome::running(), Outcome::not_running()] {
            groups().for_each(|group| subscribers.publish(&changed(&group, outcome.clone(), 0)));
        }
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        for group in groups() {
            assert_eq!(
                runtime.block_on(subscription.next_change()),
                changed(&group, Outcome::not_running(), 1)
            );
        }
    }
}
