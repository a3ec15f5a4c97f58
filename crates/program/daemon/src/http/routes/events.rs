//! Routes that list and stream the events of all nodes.

mod filter;

pub(super) use filter::{EventFilter, parse_period};

use crate::http::caller::{Viewer, current_role};
use crate::http::event_tails::EventTails;
use crate::http::watcher::Watcher;
use crate::http::{compute, peer_endpoints};
use api::{ChangeEventKey, EventQuery, Events, Problem, UnresponsiveNode};
use api_server::body::Query;
use api_server::problem::{ApiError, ApiResult};
use axum::extract::State;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::{Extension, Json};
use filter::EVENTS_MAX;
use futures::Stream;
use model::stored::EventRecord;
use model::{NodeName, Timestamp};
use node_data::{EventLog, clock};
use node_runtime::member::LocalMember;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

/// The timeout of a request to another node.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of a request to a node that is marked down. It may respond if only its heartbeats are lost.
const DOWN_PEER_TIMEOUT: Duration = Duration::from_millis(500);
/// The interval at which a stream polls for new events.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// A cursor that every event precedes.
const END_OF_LOG: &str = "9999-12-31T23:59:59.999Z,z,0";

/// Queries this node's event log.
pub(crate) fn own_events(node: &LocalMember, query: EventQuery) -> Result<Vec<EventRecord>, Problem> {
    read_log(&node.log, &EventFilter::new(query)?)
}

/// As [`own_events`], but a query that may read the whole log runs off the heartbeat thread.
pub(super) async fn search_own_events(
    node: &LocalMember,
    query: EventQuery,
) -> Result<Vec<EventRecord>, Problem> {
    if query.after.is_some() {
        return own_events(node, query);
    }
    let (log, filter) = (node.log.clone(), EventFilter::new(query)?);
    compute::run_short(move || read_log(&log, &filter)).await?
}

fn unreadable_log(error: impl std::fmt::Display) -> Problem {
    node_runtime::problems::internal("could not read the event log", &error)
}

fn read_log(log: &EventLog, filter: &EventFilter) -> Result<Vec<EventRecord>, Problem> {
    let (after, limit) = (filter.query.after.unwrap_or(0), filter.limit());
    if filter.query.before.is_none() || filter.query.node.is_some() {
        return log.query(after, limit, |event| filter.matches(event)).map_err(unreadable_log);
    }
    // A page of merged events needs the latest by time, not by sequence number: a change that this node learned of late
    // has an earlier time than the events before it.
    let latest = RefCell::new(BTreeSet::new());
    let is_among_latest = |event: &EventRecord| {
        let (mut latest, key) = (latest.borrow_mut(), (event.time, event.seq));
        latest.insert(key);
        latest.len() <= limit || latest.pop_first() != Some(key)
    };
    let found = log.query(after, usize::MAX, |event| filter.matches(event) && is_among_latest(event));
    let mut found = found.map_err(unreadable_log)?;
    found.retain(|event| latest.borrow().contains(&(event.time, event.seq)));
    Ok(found)
}

pub async fn list(
    State(node): State<Arc<LocalMember>>,
    _: Viewer,
    Query(query): Query<EventQuery>,
) -> ApiResult<Events> {
    Ok(Json(query_all_nodes(&node, query).await?))
}

/// Queries all nodes and merges their events.
pub(super) async fn query_all_nodes(node: &LocalMember, query: EventQuery) -> Result<Events, Problem> {
    let filter = EventFilter::new(query.clone())?;
    let is_merged = query.node.is_none() && query.after.is_none();
    // Older daemons ignore these fields, so their events are filtered here.
    let has_new_fields =
        [&query.until, &query.text, &query.about, &query.before].iter().any(|field| field.is_some());
    let needs_all = has_new_fields && !node.supports_protocol(3);
    // Peers receive absolute times, because each would resolve "15m" against its own clock.
    let query = EventQuery {
        since: filter.since.map(|since| since.to_string()),
        until: filter.until.map(|until| until.to_string()),
        before: query.before.clone().or_else(|| is_merged.then(|| END_OF_LOG.to_owned())),
        limit: Some(if needs_all { EVENTS_MAX } else { filter.fetch_limit() }),
        ..query
    };
    let mut all: Vec<EventRecord> = Vec::new();
    let mut silent = Vec::new();
    if query.after.is_none() {
        let others = node.other_nodes();
        let targets =
            others.iter().filter(|other| query.node.as_ref().is_none_or(|name| other.name.as_str() == name));
        let responses = targets.map(|other| async {
            let timeout = if node.is_up(other.id) { PEER_TIMEOUT } else { DOWN_PEER_TIMEOUT };
            (other.name.clone(), node.call(other.id, peer_endpoints::EVENTS, &query, timeout).await)
        });
        for (name, response) in futures::future::join_all(responses).await {
            match response {
                // Nodes of version 0.1.0 ignore `group`.
                Ok(events) => all.extend(events.into_iter().filter(|event| filter.matches(event))),
                Err(error) => {
                    silent.push(UnresponsiveNode { node: name.to_string(), reason: error.to_string() });
                }
            }
        }
    }
    all.extend(search_own_events(node, query.clone()).await?);
    // Every node logs each cluster change, so duplicates are merged. A query for one node returns all of its events in
    // log order instead: a change that the node learned of late has an earlier time than the events before it.
    let mut merged = if query.node.is_some() {
        all.sort_by(|a, b| (&a.node, a.seq).cmp(&(&b.node, b.seq)));
        all
    } else {
        merge_events(all, &mut BTreeSet::new())
    };
    let older = filter.keep_last_page(&mut merged);
    Ok(Events { events: merged, silent, older })
}

/// Sorts by time, and keeps one event of those that several nodes raised about the same change.
pub(crate) fn merge_events(
    mut events: Vec<EventRecord>,
    seen_changes: &mut BTreeSet<ChangeEventKey>,
) -> Vec<EventRecord> {
    events.sort_by(|a, b| (a.time, &a.node, a.seq).cmp(&(b.time, &b.node, b.seq)));
    events.retain(|event| ChangeEventKey::of(event).is_none_or(|key| seen_changes.insert(key)));
    events
}

pub async fn stream(
    State(node): State<Arc<LocalMember>>,
    Extension(watcher): Extension<Arc<Watcher>>,
    Viewer(actor): Viewer,
    Query(query): Query<EventQuery>,
) -> Result<Sse<impl Stream<Item = Result<Event, Infallible>>>, ApiError> {
    let filter = EventFilter::new(query)?;
    let started_at = clock::wall();
    let mut follower = EventFollower {
        node,
        actor,
        tails: watcher.tails.clone(),
        filter,
        started_at,
        last_seq: BTreeMap::new(),
        seen_changes: BTreeSet::new(),
        ready: VecDeque::new(),
    };
    if follower.filter.since.is_none() {
        follower.skip_existing_events().await;
    }
    let stream = futures::stream::unfold(follower, |mut follower| async move {
        let record = follower.next().await?;
        let event = Event::default().json_data(&record).unwrap_or_default();
        Some((Ok(event), follower))
    });
    Ok(Sse::new(stream).keep_alive(KeepAlive::new().interval(Duration::from_secs(10))))
}

/// Follows the event logs of all nodes, each from the last sequence number seen.
struct EventFollower {
    node: Arc<LocalMember>,
    actor: model::stored::Actor,
    tails: EventTails,
    filter: EventFilter,
    /// The start of the stream. Older events of a node that is first reached later are skipped.
    started_at: Timestamp,
    last_seq: BTreeMap<NodeName, u64>,
    seen_changes: BTreeSet<ChangeEventKey>,
    ready: VecDeque<EventRecord>,
}

impl EventFollower {
    async fn skip_existing_events(&mut self) {
        let newest = EventQuery { limit: Some(1), ..EventQuery::default() };
        for (name, events) in self.query_nodes(|_| newest.clone()).await {
            self.last_seq.insert(name, events.last().map_or(0, |event| event.seq));
        }
    }

    /// Queries this node and all others that are up. Returns the events by node, empty if the request failed.
    async fn query_nodes(
        &self,
        query: impl Fn(&NodeName) -> EventQuery,
    ) -> Vec<(NodeName, Vec<EventRecord>)> {
        let name = self.node.name().clone();
        let mut responses = vec![(name.clone(), own_events(&self.node, query(&name)).unwrap_or_default())];
        let (others, tails) = (self.node.other_nodes(), self.tails.current(&self.node).await);
        let requests = others.iter().filter(|other| self.node.is_up(other.id)).map(|other| {
            let query = query(&other.name);
            let node = self.node.clone();
            let cached = tails.get(&other.id).and_then(|tail| query_tail(tail, &query));
            async move {
                if let Some(events) = cached {
                    return (other.name.clone(), events);
                }
                let response = node.call(other.id, peer_endpoints::EVENTS, &query, PEER_TIMEOUT).await;
                (other.name.clone(), response.unwrap_or_default())
            }
        });
        responses.extend(futures::future::join_all(requests).await);
        responses
    }

    /// Returns the next event, or `None` once the client's credential was revoked or has expired.
    async fn next(&mut self) -> Option<EventRecord> {
        loop {
            current_role(&self.node, &self.actor)?;
            if let Some(event) = self.ready.pop_front() {
                return Some(event);
            }
            let seen = self.last_seq.clone();
            let since = Some(self.filter.since.unwrap_or(self.started_at).to_string());
            let after = |name: &NodeName| EventQuery {
                after: Some(seen.get(name).copied().unwrap_or(0)),
                since: since.clone().filter(|_| !seen.contains_key(name)),
                limit: Some(EVENTS_MAX),
                ..EventQuery::default()
            };
            let mut fresh = Vec::new();
            for (name, events) in self.query_nodes(after).await {
                if let Some(last) = events.last() {
                    self.last_seq.insert(name, last.seq);
                }
                fresh.extend(events);
            }
            let fresh = if self.filter.query.node.is_some() {
                fresh
            } else {
                merge_events(fresh, &mut self.seen_changes)
            };
            self.ready.extend(fresh.into_iter().filter(|event| self.filter.matches(event)));
            // The oldest keys precede the last event seen from every node, so their events are not fetched again.
            while self.seen_changes.len() > EVENTS_MAX as usize {
                self.seen_changes.pop_first();
            }
            if self.ready.is_empty() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
    }
}

/// Answers a follower's query from the cached tail of a node's log, if the tail reaches back far enough.
fn query_tail(tail: &[Arc<EventRecord>], query: &EventQuery) -> Option<Vec<EventRecord>> {
    let (after, filter, oldest) = (query.after?, EventFilter::new(query.clone()).ok()?, tail.first()?);
    let is_covered = oldest.seq <= after + 1 || filter.since.is_some_and(|since| oldest.time < since);
    let matching = tail.iter().filter(|event| event.seq > after && filter.matches(event));
    is_covered.then(|| matching.map(|event| EventRecord::clone(event)).collect())
}
