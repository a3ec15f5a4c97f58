//! The latest events of every node, fetched once for all pages and streams of this one.

use super::routes::events::own_events;
use api::EventQuery;
use model::stored::EventRecord;
use model::{Incarnation, NodeId};
use node_runtime::Node;
use peer_network::paths;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// A node is asked at most so often, however many listen.
const FRESH: Duration = Duration::from_millis(90);

/// How long another node may take.
const LIMIT: Duration = Duration::from_secs(2);

/// How long a reader waits for answers. Later ones are kept for the next reader.
const PATIENCE: Duration = Duration::from_millis(40);

/// Events that are kept of each node.
pub(crate) const TAIL: u32 = 1_000;

#[derive(Default)]
struct Tail {
    /// Oldest first, without a gap. Shared, so that no lock is held while they are read.
    events: Arc<Vec<Arc<EventRecord>>>,
    /// A new life may have a new log.
    incarnation: Option<Incarnation>,
    asked: Option<Instant>,
    is_pending: bool,
}

/// The tails of the event logs.
#[derive(Default, Clone)]
pub(crate) struct EventTails(Arc<Mutex<BTreeMap<NodeId, Tail>>>);

impl EventTails {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Tail>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The tail of each node, as fresh as it can be had at once.
    pub(crate) async fn current(&self, node: &Arc<Node>) -> BTreeMap<NodeId, Arc<Vec<Arc<EventRecord>>>> {
        let state = node.state();
        let mut fetches = Vec::new();
        for (id, record) in state.nodes.iter().filter(|(id, _)| node.is_up(**id)) {
            let mut tails = self.lock();
            let tail = tails.entry(*id).or_default();
            if tail.is_pending || tail.asked.is_some_and(|asked| asked.elapsed() < FRESH) {
                continue;
            }
            if tail.incarnation != record.incarnation {
                *tail = Tail { incarnation: record.incarnation, ..Tail::default() };
            }
            (tail.is_pending, tail.asked) = (true, Some(Instant::now()));
            let after = tail.events.last().map_or(0, |event| event.seq);
            fetches.push(tokio::spawn(self.clone().fetch(node.clone(), *id, after)));
        }
        let _ = tokio::time::timeout(PATIENCE, futures::future::join_all(fetches)).await;
        let mut tails = self.lock();
        tails.retain(|id, _| state.nodes.contains_key(id));
        tails.iter().map(|(id, tail)| (*id, tail.events.clone())).collect()
    }

    async fn fetch(self, node: Arc<Node>, id: NodeId, after: u64) {
        let query = EventQuery { after: Some(after), limit: Some(TAIL), ..EventQuery::default() };
        let fresh: Vec<EventRecord> = match node.id() == Some(id) {
            true => own_events(&node, query).unwrap_or_default(),
            false => node.call_json(id, paths::EVENTS, &query, LIMIT).await.unwrap_or_default(),
        };
        let mut tails = self.lock();
        let tail = tails.entry(id).or_default();
        tail.is_pending = false;
        if !fresh.is_empty() {
            let events = Arc::make_mut(&mut tail.events);
            events.extend(fresh.into_iter().map(Arc::new));
            events.drain(..events.len().saturating_sub(TAIL as usize));
        }
    }
}
