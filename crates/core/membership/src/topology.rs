//! Decides which members exchange heartbeats at which rate (docs/design/large-clusters.md).
//!
//! In a small cluster, every member sends to every other at the full rate. In a large one, two learners are *distant*:
//! a learner sends to one of its distant peers per interval, so its traffic does not grow with the cluster.

use model::NodeId;
use std::collections::BTreeSet;

/// The largest number of members that all exchange heartbeats at the full rate.
pub const FULL_MESH_MEMBERS_MAX: usize = 16;

/// The first protocol version in which members expect sparse heartbeats from distant peers.
pub const DISTANT_PEERS_PROTOCOL: u32 = 4;

/// The peers that are distant from `me`. `hubs` are the voters, the witnesses and the leader.
pub fn distant_peers(me: NodeId, members: &BTreeSet<NodeId>, hubs: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    if members.len() <= FULL_MESH_MEMBERS_MAX || hubs.contains(&me) || hubs.is_empty() {
        return BTreeSet::new();
    }
    members.difference(hubs).copied().filter(|id| *id != me).collect()
}

#[cfg(test)]
mod tests;
