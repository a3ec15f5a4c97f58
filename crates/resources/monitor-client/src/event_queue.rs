//! The queue of unsolicited events from a monitor.
//!
//! A flapping resource or a faulty monitor can send events faster than they are read, so the queue is bounded by
//! construction. For each open resource it holds only the latest state, with the number of states that it superseded,
//! the latest address conflict and network repair, and the latest replication message of each kind. It holds the latest
//! value of each note, up to [`Notes::MAX`] notes. It holds the latest expiry of each leased group. Events about
//! resources that are not open are dropped.

use model::{GroupName, Moment};
use nonpoison::Mutex;
use resource_api::message::{DuplicateAddress, NoticedBy, PastOutage};
use resource_api::notes::NoteKey;
use resource_api::replication::ReplicationMessage;
use resource_api::{CoalescingQueue, Note, Notes, Outcome, ResourceId};
use std::sync::{Arc, MutexGuard};
use tokio::sync::Notify;

/// An unsolicited event from a monitor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MonitorEvent {
    /// The state of a watched resource has changed.
    Changed {
        /// The resource that changed.
        id: ResourceId,
        /// The new state.
        outcome: Outcome,
        /// How the change was detected.
        noticed_by: NoticedBy,
        /// The number of earlier changes that this one superseded before they were read.
        left_out: u64,
    },
    /// The monitor began to stop a group at this time, because its deadline had passed.
    Expired(GroupName, Moment),
    /// An agent has set a note. The monitor's supervisor stores the notes and sends them to its successor.
    Note(Note),
    /// Another host uses the address of a resource.
    DuplicateAddress(DuplicateAddress),
    /// The firewall rules of a container have been restored.
    NetworkRepaired(ResourceId),
    /// A service manager has restarted a resource.
    PastOutage(PastOutage),
    /// A message from an instance of a replicated group.
    Replication(ResourceId, ReplicationMessage),
}

/// The sending half of the queue, for [`Monitor::start`](crate::Monitor::start).
#[derive(Debug)]
pub struct EventSender(Arc<Shared>);

/// The receiving half of the queue.
#[derive(Debug)]
pub struct EventReceiver(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    queue: Mutex<EventQueue>,
    notify: Notify,
}

#[derive(Debug, Default)]
struct EventQueue {
    events: CoalescingQueue<EventKey, MonitorEvent>,
    notes: usize,
    ended: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum EventKey {
    State(ResourceId),
    Expiry(GroupName),
    Note(NoteKey),
    Address(ResourceId),
    Repair(ResourceId),
    Outage(ResourceId),
    Replication(ResourceId, u8),
}

/// Creates the event queue for one monitor.
pub fn event_channel() -> (EventSender, EventReceiver) {
    let shared = Arc::<Shared>::default();
    (EventSender(shared.clone()), EventReceiver(shared))
}

impl Shared {
    fn lock_queue(&self) -> MutexGuard<'_, EventQueue> {
        self.queue.lock()
    }
}

impl EventSender {
    /// Queues a state change of an open resource.
    pub(crate) fn send_change(&self, id: ResourceId, outcome: Outcome, noticed_by: NoticedBy, left_out: u64) {
        self.0.lock_queue().events.push(EventKey::State(id.clone()), |previous| {
            let previous = match previous {
                Some(MonitorEvent::Changed { left_out, .. }) => left_out.saturating_add(1),
                _ => 0,
            };
            MonitorEvent::Changed { id, outcome, noticed_by, left_out: left_out.saturating_add(previous) }
        });
        self.0.notify.notify_one();
    }

    /// Queues the expiry of a leased group.
    pub(crate) fn send_expiry(&self, group: GroupName, at: Moment) {
        self.0
            .lock_queue()
            .events
            .push(EventKey::Expiry(group.clone()), |_| MonitorEvent::Expired(group, at));
        self.0.notify.notify_one();
    }

    /// Queues a note. Notes that exceed the size or count limit are dropped.
    pub(crate) fn send_note(&self, note: Note) {
        let mut queue = self.0.lock_queue();
        if note.is_too_long() || queue.notes >= Notes::MAX {
            return;
        }
        let mut added = 1;
        queue.events.push(EventKey::Note(note.key()), |previous| {
            added -= usize::from(previous.is_some());
            MonitorEvent::Note(note)
        });
        queue.notes += added;
        self.0.notify.notify_one();
    }

    /// Queues an address conflict of an open resource.
    pub(crate) fn send_duplicate_address(&self, found: DuplicateAddress) {
        let key = EventKey::Address(found.id.clone());
        self.0.lock_queue().events.push(key, |_| MonitorEvent::DuplicateAddress(found));
        self.0.notify.notify_one();
    }

    /// Queues a network repair of an open resource.
    pub(crate) fn send_network_repair(&self, id: ResourceId) {
        self.0.lock_queue().events.push(EventKey::Repair(id.clone()), |_| MonitorEvent::NetworkRepaired(id));
        self.0.notify.notify_one();
    }

    /// Queues a past outage of an open resource.
    pub(crate) fn send_past_outage(&self, outage: PastOutage) {
        let key = EventKey::Outage(outage.id.clone());
        self.0.lock_queue().events.push(key, |_| MonitorEvent::PastOutage(outage));
        self.0.notify.notify_one();
    }

    /// Queues a replication message of an open resource.
    pub(crate) fn send_replication(&self, id: ResourceId, message: ReplicationMessage) {
        let key = EventKey::Replication(id.clone(), message.kind());
        self.0.lock_queue().events.push(key, |_| MonitorEvent::Replication(id, message));
        self.0.notify.notify_one();
    }

    /// Marks the end of the event stream.
    pub(crate) fn close(&self) {
        self.0.lock_queue().ended = true;
        self.0.notify.notify_one();
    }
}

impl EventReceiver {
    /// Waits for events and returns all that are queued. Returns none once the monitor has exited and the queue is
    /// empty.
    pub async fn next(&mut self) -> Vec<MonitorEvent> {
        loop {
            let (events, ended) = self.drain();
            if ended || !events.is_empty() {
                return events;
            }
            self.0.notify.notified().await;
        }
    }

    /// Returns the queued events without waiting, and whether the monitor has exited.
    #[must_use]
    pub fn drain(&mut self) -> (Vec<MonitorEvent>, bool) {
        let mut queue = self.0.lock_queue();
        queue.notes = 0;
        (std::iter::from_fn(|| queue.events.pop()).collect(), queue.ended)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use resource_api::frame::encode;
    use resource_api::{Checks, FromMonitor, Instance};
    use std::collections::BTreeMap;
    use tokio::io::AsyncWriteExt as _;
    use tokio::net::UnixStream;

    fn id(name: &str) -> ResourceId {
        ResourceId { group: "g".parse().unwrap(), resource: name.parse().unwrap() }
    }

    fn change_frame(name: &str, outcome: Outcome) -> Vec<u8> {
        let (id, noticed_by) = (id(name), NoticedBy::LooksAlive);
        encode(&FromMonitor::Changed { id, outcome, noticed_by, left_out: 0 }).unwrap()
    }

    fn note_frame(number: usize, value: &str) -> Vec<u8> {
        let (node, name) = ("n1".to_owned(), number.to_string());
        let note =
            Note::Attribute { node, name, value: Some(value.to_owned()), lasting: false, dampening: None };
        encode(&FromMonitor::Note { note }).unwrap()
    }

    #[test]
    fn flood_is_coalesced_to_latest_state_with_count() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let (received, ended) = runtime.block_on(async {
            let (ours, mut theirs) = UnixStream::pair().unwrap();
            let (sender, mut receiver) = event_channel();
            let monitor = crate::fuzzing::monitor(ours, sender);
            for name in ["a", "b"] {
                let (kind, parameters) = ("dummy".parse().unwrap(), BTreeMap::new());
                monitor.open(Instance {
                    id: id(name),
                    kind,
                    parameters,
                    checks: Checks::default(),
                    reserved: false,
                });
            }
            for number in 0..100_000 {
                let outcome = if number % 2 == 0 { Outcome::running() } else { Outcome::not_running() };
                theirs.write_all(&change_frame("a", outcome)).await.unwrap();
                if number % 100 == 0 {
                    // A resource that is not open, and an oversized note: both must be dropped.
                    theirs
                        .write_all(&change_frame(&format!("x{number}"), Outcome::not_running()))
                        .await
                        .unwrap();
                    theirs.write_all(&note_frame(7, &"x".repeat(Notes::TEXT_MAX_BYTES + 1))).await.unwrap();
                }
            }
            for number in 0..Notes::MAX + 100 {
                theirs.write_all(&note_frame(number, "1")).await.unwrap();
            }
            theirs.write_all(&note_frame(7, "2")).await.unwrap();
            theirs.write_all(&change_frame("b", Outcome::not_running())).await.unwrap();
            drop(theirs);
            monitor.wait_for_exit().await;
            receiver.drain()
        });
        assert!(ended);
        let states: Vec<_> = received
            .iter()
            .filter_map(|event| match event {
                MonitorEvent::Changed { id, outcome, left_out, .. } => Some((id, outcome, *left_out)),
                _ => None,
            })
            .collect();
        let down = Outcome::not_running();
        assert_eq!(states, [(&id("a"), &down, 99_999), (&id("b"), &down, 0)]);
        assert_eq!(received.len(), 2 + Notes::MAX);
    }
}
