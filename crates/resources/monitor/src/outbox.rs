//! The queue of messages that have not yet been written to the daemon.
//!
//! A stalled daemon reads nothing while resources keep changing. To bound the queue, it keeps only the latest change of
//! each resource, with the number of changes superseded, and the latest note or replication message of each kind.
//! The number of other messages is bounded by the daemon's own requests.

use nonpoison::Mutex;
use resource_api::notes::NoteKey;
use resource_api::{CoalescingQueue, FromMonitor, ResourceId};
use std::sync::MutexGuard;
use tokio::sync::Notify;

/// The messages that wait to be written.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    state: Mutex<OutboxState>,
    wakeup: Notify,
}

#[derive(Debug, Default)]
struct OutboxState {
    messages: CoalescingQueue<CoalescingKey, FromMonitor>,
    closed: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum CoalescingKey {
    State(ResourceId),
    Note(NoteKey),
    Replication(ResourceId, u8),
}

impl Outbox {
    fn lock_state(&self) -> MutexGuard<'_, OutboxState> {
        self.state.lock()
    }

    pub(crate) fn push(&self, message: FromMonitor) {
        let messages = &mut self.lock_state().messages;
        match message {
            FromMonitor::Changed { id, outcome, noticed_by, left_out } => {
                messages.push(CoalescingKey::State(id.clone()), |before| {
                    let before = match before {
                        Some(FromMonitor::Changed { left_out, .. }) => left_out + 1,
                        _ => 0,
                    };
                    FromMonitor::Changed { id, outcome, noticed_by, left_out: left_out + before }
                });
            }
            FromMonitor::Note { note } => {
                messages.push(CoalescingKey::Note(note.key()), |_| FromMonitor::Note { note });
            }
            FromMonitor::Replication { id, message } => {
                let key = CoalescingKey::Replication(id.clone(), message.kind());
                messages.push(key, |_| FromMonitor::Replication { id, message });
            }
            message => messages.push_unkeyed(message),
        }
        self.wakeup.notify_one();
    }

    /// Marks the end of the messages.
    pub(crate) fn close(&self) {
        self.lock_state().closed = true;
        self.wakeup.notify_one();
    }

    /// Waits for the next message; `None` once the outbox is closed and empty. Supports a single reader.
    pub(crate) async fn next(&self) -> Option<FromMonitor> {
        loop {
            {
                let mut waiting = self.lock_state();
                match waiting.messages.pop() {
                    Some(message) => return Some(message),
                    None if waiting.closed => return None,
                    None => {}
                }
            }
            self.wakeup.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use resource_api::Outcome;
    use resource_api::message::NoticedBy;

    #[test]
    fn unread_changes_coalesce_to_latest_with_count() {
        let outbox = Outbox::default();
        for number in 0..100_000 {
            let id = ResourceId { group: "g".parse().unwrap(), resource: "r".parse().unwrap() };
            let outcome = if number % 2 == 0 { Outcome::not_running() } else { Outcome::running() };
            outbox.push(FromMonitor::Changed { id, outcome, noticed_by: NoticedBy::Event, left_out: 0 });
            if number == 0 {
                outbox.push(FromMonitor::Pong { nonce: 1 });
            }
        }
        outbox.close();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let messages = runtime.block_on(async {
            let mut messages = Vec::new();
            while let Some(message) = outbox.next().await {
                messages.push(message);
            }
            messages
        });
        let [FromMonitor::Pong { .. }, FromMonitor::Changed { outcome, left_out: 99_999, .. }] =
            &messages[..]
        else {
            panic!("{messages:?}")
        };
        assert_eq!(*outcome, Outcome::running());
    }
}
