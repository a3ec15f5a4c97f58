//! The queue of unsolicited events from a monitor.
//!
//! A flapping resource or a faulty monitor can send events faster than they are read, so the queue is bounded by
//! construction. For each open resource it holds only the latest state, with the number of states that it superseded,
//! and the latest address conflict. It holds the latest value of each note, up to [`Notes::MAX`] notes. Events about
//! resources that are not open are dropped.

use resource_api::message::{DuplicateAddress, NoticedBy};
use resource_api::notes::NoteAbout;
use resource_api::{Latest, Note, Notes, Outcome, ResourceId};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// An unsolicited event from a monitor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum News {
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
    /// An agent has set a note. The monitor's supervisor stores the notes and sends them to its successor.
    Noted(Note),
    /// Another host uses the address of a resource.
    DuplicateAddress(DuplicateAddress),
}

/// The sending half of the queue, for [`Monitor::start`](crate::Monitor::start).
#[derive(Debug)]
pub struct Telling(Arc<Shared>);

/// The receiving half of the queue.
#[derive(Debug)]
pub struct Hearing(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    waiting: Mutex<Waiting>,
    more: Notify,
}

#[derive(Debug, Default)]
struct Waiting {
    news: Latest<About, News>,
    notes: usize,
    ended: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum About {
    State(ResourceId),
    Note(NoteAbout),
    Address(ResourceId),
}

/// Creates the event queue for one monitor.
#[must_use]
pub fn news() -> (Telling, Hearing) {
    let shared = Arc::<Shared>::default();
    (Telling(shared.clone()), Hearing(shared))
}

impl Shared {
    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Telling {
    /// Queues a state change of an open resource.
    pub(crate) fn changed(&self, id: ResourceId, outcome: Outcome, noticed_by: NoticedBy, left_out: u64) {
        self.0.waiting().news.push(About::State(id.clone()), |previous| {
            let previous = match previous {
                Some(News::Changed { left_out, .. }) => left_out.saturating_add(1),
                _ => 0,
            };
            News::Changed { id, outcome, noticed_by, left_out: left_out.saturating_add(previous) }
        });
        self.0.more.notify_one();
    }

    /// Queues a note. Notes that exceed the size or count limit are dropped.
    pub(crate) fn noted(&self, note: Note) {
        let mut queue = self.0.waiting();
        if note.is_too_long() || queue.notes >= Notes::MAX {
            return;
        }
        let mut added = 1;
        queue.news.push(About::Note(note.about()), |previous| {
            added -= usize::from(previous.is_some());
            News::Noted(note)
        });
        queue.notes += added;
        self.0.more.notify_one();
    }

    /// Queues an address conflict of an open resource.
    pub(crate) fn found_duplicate(&self, found: DuplicateAddress) {
        let key = About::Address(found.id.clone());
        self.0.waiting().news.push(key, |_| News::DuplicateAddress(found));
        self.0.more.notify_one();
    }

    /// Marks the end of the event stream.
    pub(crate) fn end(&self) {
        self.0.waiting().ended = true;
        self.0.more.notify_one();
    }
}

impl Hearing {
    /// Waits for events and returns all that are queued. Returns none once the monitor has exited and the queue is
    /// empty.
    pub async fn next(&mut self) -> Vec<News> {
        loop {
            let (events, ended) = self.now();
            if ended || !events.is_empty() {
                return events;
            }
            self.0.more.notified().await;
        }
    }

    /// Returns the queued events without waiting, and whether the monitor has exited.
    #[must_use]
    pub fn now(&mut self) -> (Vec<News>, bool) {
        let mut queue = self.0.waiting();
        queue.notes = 0;
        (std::iter::from_fn(|| queue.news.pop()).collect(), queue.ended)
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

    fn changed(name: &str, outcome: Outcome) -> Vec<u8> {
        let (id, noticed_by) = (id(name), NoticedBy::LooksAlive);
        encode(&FromMonitor::Changed { id, outcome, noticed_by, left_out: 0 }).unwrap()
    }

    fn noted(number: usize, value: &str) -> Vec<u8> {
        let (node, name) = ("n1".to_owned(), number.to_string());
        let note = Note::Attribute { node, name, value: Some(value.to_owned()), lasting: false };
        encode(&FromMonitor::Note { note }).unwrap()
    }

    #[test]
    fn of_a_flood_the_last_state_of_each_resource_waits_and_is_heard_with_the_count_of_the_rest() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let (news, ended) = runtime.block_on(async {
            let (ours, mut theirs) = UnixStream::pair().unwrap();
            let (sender, mut receiver) = news();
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
                theirs.write_all(&changed("a", outcome)).await.unwrap();
                if number % 100 == 0 {
                    // A resource that is not open, and an oversized note: both must be dropped.
                    theirs.write_all(&changed(&format!("x{number}"), Outcome::not_running())).await.unwrap();
                    theirs.write_all(&noted(7, &"x".repeat(Notes::TEXT_MAX_BYTES + 1))).await.unwrap();
                }
            }
            for number in 0..Notes::MAX + 100 {
                theirs.write_all(&noted(number, "1")).await.unwrap();
            }
            theirs.write_all(&noted(7, "2")).await.unwrap();
            theirs.write_all(&changed("b", Outcome::not_running())).await.unwrap();
            drop(theirs);
            monitor.ended().await;
            receiver.now()
        });
        assert!(ended);
        let states: Vec<_> = news
            .iter()
            .filter_map(|event| match event {
                News::Changed { id, outcome, left_out, .. } => Some((id, outcome, *left_out)),
                News::Noted(_) | News::DuplicateAddress(_) => None,
            })
            .collect();
        let down = Outcome::not_running();
        assert_eq!(states, [(&id("a"), &down, 99_999), (&id("b"), &down, 0)]);
        assert_eq!(news.len(), 2 + Notes::MAX);
    }
}
