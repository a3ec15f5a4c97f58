//! Caches the latest events of every node, so that all pages and streams on this node share one fetch.

use super::routes::events::own_events;
use crate::http::peer_endpoints;
use api::EventQuery;
use model::stored::EventRecord;
use model::{Incarnation, NodeId};
use node_runtime::member::LocalMember;
use nonpoison::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::{Duration, Instant};

/// The minimum interval between two fetches from a node, regardless of the number of readers.
const REFRESH_INTERVAL: Duration = Duration::from_millis(90);

/// The timeout of a request to another node.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a reader waits for responses. Later responses are cached for the next reader.
const READER_WAIT_MAX: Duration = Duration::from_millis(40);

/// The number of events that are cached for each node.
pub(crate) const TAIL_LEN: u32 = 1_000;

#[derive(Default)]
struct Tail {
    /// Consecutive events, oldest first. Shared, so that readers do not hold the lock.
    events: Arc<Vec<Arc<EventRecord>>>,
    /// The incarnation that the events were fetched from. A new incarnation may have a new event log.
    incarnation: Option<Incarnation>,
    fetched_at: Option<Instant>,
    is_pending: bool,
}

/// The tails of the event logs.
#[derive(Default, Clone)]
pub(crate) struct EventTails(Arc<Mutex<BTreeMap<NodeId, Tail>>>);

impl EventTails {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Tail>> {
        self.0.lock()
    }

    /// Refreshes stale tails, waits at most `READER_WAIT_MAX` for the responses, and returns each node's tail.
    pub(crate) async fn current(
        &self,
        node: &Arc<LocalMember>,
    ) -> BTreeMap<NodeId, Arc<Vec<Arc<EventRecord>>>> {
        let Ok(state) = node.state() else { return BTreeMap::new() };
        let mut fetches = Vec::new();
        for (id, record) in state.nodes.iter().filter(|(id, _)| node.is_up(**id)) {
            let mut tails = self.lock();
            let tail = tails.entry(*id).or_default();
            if tail.is_pending
                || tail.fetched_at.is_some_and(|fetched_at| fetched_at.elapsed() < REFRESH_INTERVAL)
            {
                continue;
            }
            if tail.incarnation != record.incarnation {
                *tail = Tail { incarnation: record.incarnation, ..Tail::default() };
            }
            (tail.is_pending, tail.fetched_at) = (true, Some(Instant::now()));
            let after = tail.events.last().map_or(0, |event| event.seq);
            fetches.push(scheduling::spawn(self.clone().fetch(node.clone(), *id, after)));
        }
        let _ = tokio::time::timeout(READER_WAIT_MAX, futures::future::join_all(fetches)).await;
        let mut tails = self.lock();
        tails.retain(|id, _| state.nodes.contains_key(id));
        tails.iter().map(|(id, tail)| (*id, tail.events.clone())).collect()
    }

    async fn fetch(self, node: Arc<LocalMember>, id: NodeId, after: u64) {
        let query = EventQuery { after: Some(after), limit: Some(TAIL_LEN), ..EventQuery::default() };
        let fresh: Vec<EventRecord> = match node.id() == Some(id) {
            true => own_events(&node, query).unwrap_or_default(),
            false => node.call(id, peer_endpoints::EVENTS, &query, PEER_TIMEOUT).await.unwrap_or_default(),
        };
        let mut tails = self.lock();
        let tail = tails.entry(id).or_default();
        tail.is_pending = false;
        if !fresh.is_empty() {
            let events = Arc::make_mut(&mut tail.events);
            events.extend(fresh.into_iter().map(Arc::new));
            events.drain(..events.len().saturating_sub(TAIL_LEN as usize));
        }
    }
}
