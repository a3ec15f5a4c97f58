//! Watches the cluster for all open pages and streams of this node, so that a hundred cost the leader as much as one.
//!
//! Nothing runs while nobody listens.

mod snapshot;

use super::event_tails::EventTails;
use super::routes::status::with_baseline;
use api::{NodeState, Problem, Status};
use axum::response::sse::{Event, Sse};
use console::Snapshot;
use futures::Stream;
use node_runtime::Node;
use node_runtime::status::groups::{cluster_groups, groups_here};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;

/// Between two looks at the cluster.
const LOOK: Duration = Duration::from_millis(100);

/// A listener hears at least so often that this node is there.
const HERE: Duration = Duration::from_secs(1);

/// No older snapshot is shown, even if nothing has changed: pages say when they were made.
const SNAPSHOT_AGE_MAX: Duration = Duration::from_secs(2);

/// The shared view of the cluster.
pub struct Watcher {
    node: Arc<Node>,
    components: component_manager::Node,
    pub(crate) tails: EventTails,
    /// When the latest change was noticed.
    changed: watch::Sender<Instant>,
    /// Held by the task that looks.
    looking: Mutex<()>,
    /// The latest snapshot, and when it was begun.
    latest: Mutex<Option<(Instant, Arc<Snapshot>)>>,
}

impl Watcher {
    pub(crate) fn new(node: Arc<Node>, components: component_manager::Node) -> Self {
        let (tails, changed) = (EventTails::default(), watch::Sender::new(Instant::now()));
        Self { node, components, tails, changed, looking: Mutex::default(), latest: Mutex::default() }
    }

    /// A snapshot that is not older than the latest change.
    pub(crate) async fn snapshot(&self) -> Result<Arc<Snapshot>, Problem> {
        let not_before =
            if self.changed.receiver_count() > 0 { *self.changed.borrow() } else { Instant::now() };
        let requested = self.node.state().requested.0;
        let mut latest = self.latest.lock().await;
        if let Some((begun, snapshot)) = &*latest
            && *begun >= not_before
            && begun.elapsed() < SNAPSHOT_AGE_MAX
            && snapshot.status.revision >= requested
        {
            return Ok(snapshot.clone());
        }
        let begun = Instant::now();
        let snapshot = Arc::new(snapshot::take(self).await?);
        *latest = Some((begun, snapshot.clone()));
        Ok(snapshot)
    }

    /// Sends `changed` at once and after each change, `here` every second between them, and `refused` as its last word
    /// once `is_allowed` says no.
    pub(crate) fn stream<A: Fn() -> bool + Send + 'static>(
        self: Arc<Self>,
        is_allowed: A,
    ) -> Sse<impl Stream<Item = Result<Event, Infallible>>> {
        let mut changes = self.changed.subscribe();
        // Something may have changed between the page and its stream.
        changes.mark_changed();
        if self.changed.receiver_count() == 1 || self.looking.try_lock().is_ok() {
            tokio::spawn(self.look_for_changes());
        }
        Sse::new(futures::stream::unfold(Some((changes, is_allowed)), |open| async move {
            let (mut changes, is_allowed) = open?;
            let has_changed = tokio::time::timeout(HERE, changes.changed()).await.is_ok();
            let (word, open) = match is_allowed() {
                true => (if has_changed { "changed" } else { "here" }, Some((changes, is_allowed))),
                false => ("refused", None),
            };
            Some((Ok(Event::default().data(word)), open))
        }))
    }

    async fn look_for_changes(self: Arc<Self>) {
        let _alone = self.looking.lock().await;
        let mut before = None;
        while self.changed.receiver_count() > 0 {
            let begun = Instant::now();
            let (status, tails) = tokio::join!(self.status(), self.tails.current(&self.node));
            let newest: Vec<_> = tails.values().map(|tail| tail.last().map(|event| event.seq)).collect();
            let now = Some((without_clocks(status), newest));
            if now != before {
                before = now;
                self.changed.send_replace(Instant::now());
            }
            // In a large cluster, looking takes no more than a quarter of the time.
            tokio::time::sleep_until(begun + (begun.elapsed() * 4).clamp(LOOK, HERE)).await;
        }
    }

    async fn status(&self) -> Status {
        let groups = match unless_leader_is_silent(&self.node, cluster_groups(&self.node)).await {
            Some(groups) => groups,
            None => groups_here(&self.node).await,
        };
        with_baseline(node_runtime::status::status_with_groups(&self.node, groups), &self.components)
    }
}

/// The answer to a question to the leader; none as soon as that has missed its heartbeats. A page waits for no lost leader.
async fn unless_leader_is_silent<T>(node: &Node, question: impl Future<Output = T>) -> Option<T> {
    let timers = node.timers();
    let silence = async {
        while node.standing().and_then(|it| it.leader_age).is_none_or(|age| age < timers.election_max) {
            tokio::time::sleep(timers.heartbeat / 4).await;
        }
    };
    tokio::select! { answer = question => Some(answer), () = silence => None }
}

/// The status without the fields that change by themselves.
fn without_clocks(mut status: Status) -> Status {
    let counts_down = status.nodes.iter().any(|node| node.state == NodeState::Down)
        && status.groups.iter().any(|group| group.state == "pending");
    // The time left of a takeover is renewed every second.
    status.as_of.truncate(if counts_down { "2026-01-01T00:00:00".len() } else { 0 });
    status.database.free_bytes = None;
    for node in &mut status.nodes {
        (node.last_seen_ms, node.lease_remaining_ms) = (None, None);
    }
    // Alarms say for how long they have lasted.
    for alarm in &mut status.alarms {
        alarm.text.retain(|char| !char.is_ascii_digit());
    }
    status
}
