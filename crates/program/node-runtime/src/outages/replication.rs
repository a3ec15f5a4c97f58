//! Sends each node the observations that it lacks.
//!
//! A follower sends to the leader, and the leader to all nodes, over the connections that exist anyway. Without a
//! leader, every node sends to all nodes that are up, except in a large cluster.

use super::{OutageHistory, with_history};
use crate::member::LocalMember;
use crate::peer_endpoints;
use api::{Problem, ProblemKind};
use bytes::Bytes;
use history::{BATCH_LEN_MAX, Batch, BatchAck, clock_offset_ms};
use model::{Moment, NodeId};
use node_data::clock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// The minimum interval between two batches to one node. It limits the rate at which a new node is filled.
const SEND_INTERVAL: Duration = Duration::from_millis(100);

/// The same interval for a batch that [can wait](can_wait). The first is sent this long after an election.
const LARGE_CLUSTER_SEND_INTERVAL: Duration = Duration::from_secs(3);

/// The timeout of a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The age at which a node's response is requested again before it is used, because the clocks may have changed.
const ACK_AGE_MAX: Duration = Duration::from_secs(5);

/// The knowledge about one other node.
#[derive(Default)]
struct PeerCursor {
    /// Its latest response, when that arrived, and how far its clock is ahead in milliseconds.
    ack: Option<(Arc<BatchAck>, Moment, i64)>,
    /// The change count of the local history at which the node lacked nothing.
    complete_at: Option<u64>,
    /// In a large cluster, the earliest time for the next batch.
    next_batch_at: Option<Moment>,
}

impl PeerCursor {
    /// Whether a batch is due in a large cluster. The first delay depends on the node, which spreads the requests.
    fn take_turn(&mut self, now: Moment, id: NodeId) -> bool {
        let offset = SEND_INTERVAL * u32::try_from(id.0 % 30).unwrap_or(0);
        let at = self.next_batch_at.get_or_insert(now.plus(LARGE_CLUSTER_SEND_INTERVAL + offset));
        let is_due = *at <= now;
        if is_due {
            *at = now.plus(LARGE_CLUSTER_SEND_INTERVAL);
        }
        is_due
    }
}

/// Sends until the daemon exits.
pub(crate) async fn run(outages: Arc<OutageHistory>) {
    let mut cursors: BTreeMap<NodeId, Arc<Mutex<PeerCursor>>> = BTreeMap::new();
    loop {
        outages.node.idle.next_poll(SEND_INTERVAL).await;
        let targets = select_targets(&outages.node);
        cursors.retain(|id, _| targets.contains(id));
        for id in targets {
            // The cursor is locked while a request is in flight.
            let Ok(mut cursor) = cursors.entry(id).or_default().clone().try_lock_owned() else { continue };
            let incarnation = outages.node.incarnations(|table| table.current(id));
            let has_restarted =
                cursor.ack.as_ref().is_some_and(|(ack, ..)| incarnation != Some(ack.incarnation));
            if has_restarted {
                *cursor = PeerCursor::default();
            }
            if cursor.complete_at != Some(outages.change_count())
                && (!can_wait(&outages, id) || cursor.take_turn(clock::moment(), id))
            {
                let outages = outages.clone();
                scheduling::spawn(async move { send_next_batch(&outages, id, &mut cursor).await });
            }
        }
    }
}

/// Whether a batch may be delayed in a large cluster. The observations of an owner must outlast that node and the leader,
/// so they reach the leader and the voters at once.
fn can_wait(outages: &OutageHistory, to: NodeId) -> bool {
    let node = &outages.node;
    let is_voter = || node.raft_status().is_some_and(|raft| raft.voters.contains(&to));
    node.is_in_large_cluster()
        && if node.leader() == node.id() { !is_voter() } else { outages.running.owns_nothing() }
}

fn select_targets(node: &LocalMember) -> Vec<NodeId> {
    if !node.supports_protocol(3) {
        return Vec::new();
    }
    if let Some(hub) = hub_of_large_cluster(node).filter(|hub| Some(*hub) != node.id()) {
        return vec![hub];
    }
    let up = node.other_nodes().into_iter().map(|other| other.id).filter(|id| node.is_up(*id));
    let (up, leader): (Vec<NodeId>, _) = (up.collect(), node.quorum().leader);
    leader.filter(|leader| up.contains(leader)).map_or(up, |leader| vec![leader])
}

/// Sends one batch to each target.
pub(super) async fn send_to_all(outages: &Arc<OutageHistory>) {
    let sends = select_targets(&outages.node)
        .into_iter()
        .map(|id| async move { send_next_batch(outages, id, &mut PeerCursor::default()).await });
    futures::future::join_all(sends).await;
}

/// Sends the next batch that a node lacks. Returns `None` if a request failed.
async fn send_next_batch(outages: &Arc<OutageHistory>, id: NodeId, cursor: &mut PeerCursor) -> Option<()> {
    if cursor.ack.as_ref().is_none_or(|(_, received, _)| clock::moment().since(*received) > ACK_AGE_MAX) {
        exchange_batch(&outages.node, id, cursor, serde_json::to_vec(&Batch::default()).ok()?).await?;
    }
    let (ack, _, offset_ms) = cursor.ack.clone()?;
    let (changes, count, body) = with_history(outages, move |loaded| {
        let observations = loaded.store.missing_from(&ack.versions, offset_ms);
        let batch = Batch { receiver: Some(ack.incarnation), observations };
        (loaded.store.addition_count(), batch.observations.len(), serde_json::to_vec(&batch))
    })
    .await?;
    if count > 0 {
        return exchange_batch(&outages.node, id, cursor, body.ok()?).await;
    }
    cursor.complete_at = Some(changes);
    Some(())
}

async fn exchange_batch(
    node: &LocalMember,
    id: NodeId,
    cursor: &mut PeerCursor,
    body: Vec<u8>,
) -> Option<()> {
    let sent = clock::wall();
    let response = node.call(id, peer_endpoints::HISTORY, &Bytes::from(body), REQUEST_TIMEOUT).await;
    let ack = response.inspect_err(|error| tracing::debug!(%error, "could not send the history")).ok()?;
    let offset_ms = clock_offset_ms(sent, ack.clock, clock::wall());
    cursor.ack = Some((Arc::new(ack), clock::moment(), offset_ms));
    Some(())
}

/// Adds the observations in the body of a request from another node.
pub async fn receive_batch(outages: &Arc<OutageHistory>, body: Bytes) -> Result<BatchAck, Problem> {
    let incarnation = outages.node.incarnation();
    let merged = with_history(outages, move |loaded| {
        let batch: Batch = serde_json::from_slice(&body).map_err(|error| error.to_string())?;
        if batch.observations.len() > BATCH_LEN_MAX {
            return Err(format!("it has more than {BATCH_LEN_MAX} observations"));
        }
        if batch.receiver == Some(incarnation) {
            loaded.store.merge_batch(batch.observations, clock::wall());
        }
        Ok(BatchAck { incarnation, clock: clock::wall(), versions: loaded.store.version_vector().clone() })
    });
    let merged = merged.await.unwrap_or_else(|| Err("this node is not a member of a cluster".to_owned()));
    merged.map_err(|why| {
        Problem::new(ProblemKind::BadRequest, format!("could not add the history batch: {why}"))
    })
}

/// The node that relays the history of a large cluster: the last known leader, or else the oldest node that is up.
/// Connections between all nodes would take the CPU time that the election needs.
fn hub_of_large_cluster(node: &LocalMember) -> Option<NodeId> {
    let state = node.is_in_large_cluster().then(|| node.state())?.ok()?;
    let leader = node.leader().filter(|leader| state.nodes.contains_key(leader));
    leader.into_iter().chain(state.nodes.keys().copied()).find(|id| node.is_up(*id))
}
