//! Polls the cluster once for all open pages and streams on this node, so that the leader's load does not grow with
//! the number of clients.
//!
//! Polling runs only while there are subscribers.

mod snapshot;

use super::event_tails::EventTails;
use super::routes::status::with_baseline;
use crate::http::state::WatchedState;
use api::{GroupState, NodeState, Problem, Status};
use axum::response::sse::{Event, Sse};
use console::Snapshot;
use futures::Stream;
use node_runtime::member::LocalMember;
use node_runtime::status::groups::{cluster_groups, local_groups};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;

/// The minimum interval between two polls of the cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The maximum interval between two messages to a subscriber, and between two polls.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum age of a cached snapshot. It applies even if nothing has changed, because pages show a timestamp.
const SNAPSHOT_AGE_MAX: Duration = Duration::from_secs(2);

/// The shared view of the cluster.
pub struct Watcher {
    api: WatchedState,
    components: component_manager::Node,
    pub(crate) tails: EventTails,
    /// The time at which the latest change was detected.
    changed: watch::Sender<Instant>,
    /// Held by the polling task.
    poll_lock: Mutex<()>,
    /// The latest snapshot, and the time at which its collection started.
    latest: Mutex<Option<(Instant, Arc<Snapshot>)>>,
}

impl Watcher {
    pub(crate) fn new(api: WatchedState, components: component_manager::Node) -> Self {
        let (tails, changed) = (EventTails::default(), watch::Sender::new(Instant::now()));
        Self { api, components, tails, changed, poll_lock: Mutex::default(), latest: Mutex::default() }
    }

    /// Returns a snapshot that is not older than the latest change.
    pub(crate) async fn snapshot(&self) -> Result<Arc<Snapshot>, Problem> {
        let not_before =
            if self.changed.receiver_count() > 0 { *self.changed.borrow() } else { Instant::now() };
        let requested = self.api.node.state()?.requested.0;
        let mut latest = self.latest.lock().await;
        if let Some((started_at, snapshot)) = &*latest
            && *started_at >= not_before
            && started_at.elapsed() < SNAPSHOT_AGE_MAX
            && snapshot.status.revision >= requested
        {
            return Ok(snapshot.clone());
        }
        let started_at = Instant::now();
        let snapshot = Arc::new(snapshot::collect(self).await?);
        *latest = Some((started_at, snapshot.clone()));
        Ok(snapshot)
    }

    /// Streams `changed` immediately and after each change, and `here` every second in between. Once `is_allowed`
    /// returns false, sends `refused` and closes the stream.
    pub(crate) fn stream<A: Fn() -> bool + Send + 'static>(
        self: Arc<Self>,
        is_allowed: A,
    ) -> Sse<impl Stream<Item = Result<Event, Infallible>>> {
        let mut changes = self.changed.subscribe();
        // The cluster may have changed between rendering the page and opening its stream.
        changes.mark_changed();
        if self.changed.receiver_count() == 1 || self.poll_lock.try_lock().is_ok() {
            scheduling::spawn(self.poll_for_changes());
        }
        Sse::new(futures::stream::unfold(Some((changes, is_allowed)), |open| async move {
            let (mut changes, is_allowed) = open?;
            let has_changed = tokio::time::timeout(KEEPALIVE_INTERVAL, changes.changed()).await.is_ok();
            let (word, open) = match is_allowed() {
                true => (if has_changed { "changed" } else { "here" }, Some((changes, is_allowed))),
                false => ("refused", None),
            };
            Some((Ok(Event::default().data(word)), open))
        }))
    }

    async fn poll_for_changes(self: Arc<Self>) {
        let _guard = self.poll_lock.lock().await;
        let mut before = None;
        while self.changed.receiver_count() > 0 {
            let started_at = Instant::now();
            let (status, tails) = tokio::join!(self.status(), self.tails.current(&self.api.node));
            let newest: Vec<_> = tails.values().map(|tail| tail.last().map(|event| event.seq)).collect();
            let now = Some((without_volatile_fields(status), newest, self.api.outages.change_count()));
            if now != before {
                before = now;
                self.changed.send_replace(Instant::now());
            }
            // In a large cluster, back off so that polling takes at most a quarter of the time.
            tokio::time::sleep_until(
                started_at + (started_at.elapsed() * 4).clamp(POLL_INTERVAL, KEEPALIVE_INTERVAL),
            )
            .await;
        }
    }

    async fn status(&self) -> Status {
        let groups = match unless_leader_is_silent(&self.api.node, cluster_groups(&self.api.overview)).await {
            Some(groups) => groups,
            None => local_groups(&self.api.overview).await,
        };
        with_baseline(node_runtime::status::status_with_groups(&self.api.overview, groups), &self.components)
    }
}

/// Awaits a request to the leader. Returns `None` as soon as the leader misses its heartbeats, so that a page does not
/// wait for a lost leader.
async fn unless_leader_is_silent<T>(node: &LocalMember, request: impl Future<Output = T>) -> Option<T> {
    let timers = node.timers();
    let silence = async {
        while node
            .raft_status()
            .and_then(|status| status.leader_age)
            .is_none_or(|age| age < timers.election_max)
        {
            tokio::time::sleep(timers.heartbeat / 4).await;
        }
    };
    tokio::select! { answer = request => Some(answer), () = silence => None }
}

/// Removes the fields that change with time alone, so that two statuses can be compared.
fn without_volatile_fields(mut status: Status) -> Status {
    let counts_down = status.nodes.iter().any(|node| node.state == NodeState::Down)
        && status.groups.iter().any(|group| group.state == GroupState::Pending);
    // The countdown to a takeover must be refreshed every second, so keep the timestamp to the second.
    status.as_of.truncate(if counts_down { "2026-01-01T00:00:00".len() } else { 0 });
    status.database.free_bytes = None;
    for node in &mut status.nodes {
        (node.last_seen_ms, node.lease_remaining_ms) = (None, None);
    }
    // Pages show the position only of a disconnected replica. The others advance with every write.
    let replicas = status.groups.iter_mut().flat_map(|group| group.replication.iter_mut().flatten());
    for replica in replicas.filter(|replica| replica.state != api::ReplicaState::Disconnected) {
        replica.position = None;
    }
    // Alarm texts contain their duration.
    for alarm in &mut status.alarms {
        alarm.text.retain(|char| !char.is_ascii_digit());
    }
    status
}
