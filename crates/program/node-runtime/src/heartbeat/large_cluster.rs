//! Limits the heartbeats of a large cluster, and tells its learners about lost nodes (docs/design/large-clusters.md).

use crate::member::LocalMember;
use crate::peer_endpoints;
use membership::topology::{FULL_MESH_MEMBERS_MAX, distant_peers};
use model::NodeId;
use model::desired::GroupSpec;
use node_data::clock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A learner that does not respond delays the next report to the others by this time.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the peers that are not sent the heartbeat with this sequence number.
pub(super) fn take_skipped_peers(node: &LocalMember, sequence: u64) -> BTreeSet<NodeId> {
    let (timers, now) = (node.heartbeat_timers(), clock::moment());
    // While the engine restarts, the peers keep their rates.
    let Some(engine) = node.engine() else { return node.peers(|peers| peers.take_skipped_peers(sequence)) };
    if !node.is_in_large_cluster() {
        node.peers(|peers| peers.set_distant(now, &BTreeSet::new(), timers.heartbeat));
        return BTreeSet::new();
    }
    let (raft, state) = (engine.raft_status(), engine.state());
    let members: BTreeSet<NodeId> = state.members().map(|(id, _)| id).collect();
    let hubs: BTreeSet<NodeId> =
        raft.voters.iter().chain(state.witnesses.keys()).copied().chain(raft.leader).collect();
    let distant = distant_peers(raft.node, &members, &hubs);
    let mut skipped = node.peers(|peers| {
        peers.set_distant(now, &distant, timers.heartbeat);
        peers.take_skipped_peers(sequence)
    });
    if sequence.is_multiple_of(2) && timers.allows_sparse_heartbeats() && raft.leader != Some(raft.node) {
        skipped.extend(members.difference(&distant).filter(|id| Some(**id) != raft.leader));
    }
    skipped
}

/// On the leader: reports the lost nodes to the learners, which would notice a lost learner only after several turns.
pub(crate) async fn report_lost_nodes(node: Arc<LocalMember>) {
    let mut reported: BTreeMap<NodeId, BTreeSet<NodeId>> = BTreeMap::new();
    loop {
        node.idle.next_poll(POLL_INTERVAL).await;
        if !node.is_in_large_cluster() || !node.is_leader() {
            reported.clear();
            continue;
        }
        let (Ok(state), Some(raft)) = (node.state(), node.raft_status()) else { continue };
        let voters = raft.voters;
        let is_learner =
            |id: &NodeId| state.nodes.get(id).is_some_and(|record| record.confirmed) && !voters.contains(id);
        let (lost, mut learners): (BTreeSet<_>, Vec<_>) = node.peers(|peers| {
            (peers.down_nodes().filter(is_learner).collect(), peers.up_nodes().filter(is_learner).collect())
        });
        reported.values_mut().for_each(|known| known.retain(|id| lost.contains(id)));
        learners.retain(|id| *reported.entry(*id).or_default() != lost);
        let responses = node.call_all(learners, peer_endpoints::LOST_NODES, &lost, REQUEST_TIMEOUT).await;
        reported.extend(
            responses.into_iter().filter(|(_, response)| response.is_ok()).map(|(id, _)| (id, lost.clone())),
        );
    }
}

/// Whether to exchange notes with a node that has come up. A large cluster saves these connections if nothing in its
/// configuration sets notes. A node that has just joined gets them from the others.
pub(super) fn needs_note_exchange(node: &LocalMember) -> bool {
    let is_large =
        node.peers(|peers| peers.up_nodes().chain(peers.down_nodes()).count()) >= FULL_MESH_MEMBERS_MAX;
    let Some(state) = node.engine().filter(|_| is_large).map(|engine| engine.state()) else { return true };
    let sets_notes = |group: &GroupSpec| {
        group.policy.clones.is_some() || group.resources.iter().any(|resource| resource.kind.is_agent())
    };
    !state.spec.checks.is_empty() || state.spec.groups.iter().any(sets_notes)
}

/// The time without heartbeats after which a peer was marked down.
pub(super) fn silence_of(node: &LocalMember, id: NodeId) -> Duration {
    let is_distant = node.peers(|peers| peers.distant_peers().any(|distant| distant == id));
    node.last_seen(id).filter(|_| is_distant).unwrap_or(node.heartbeat_timers().silence)
}
