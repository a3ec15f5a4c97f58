//! Cluster states for unit tests.

use model::stored::{ClusterState, NodeRecord, PROTOCOL, ProtocolRange, VotePlace};
use model::{NodeId, Timestamp};
use std::collections::BTreeSet;

pub(crate) const WITNESS: NodeId = NodeId(9);

pub(crate) fn node_ids(ids: &[u64]) -> BTreeSet<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

fn member_record(name: &str) -> NodeRecord {
    let protocol = ProtocolRange { min: PROTOCOL.max, ..PROTOCOL };
    let record = serde_json::json!({"name": name, "endpoints": [], "certificate": "", "protocol": protocol,
        "software": "", "joined": Timestamp::default(), "confirmed": true});
    serde_json::from_value(record).expect("the record has all required fields")
}

/// A cluster of the confirmed nodes `n1`, `n2` and so on, with the latest protocol.
pub(crate) fn cluster_of(nodes: u64) -> ClusterState {
    let mut state = ClusterState::default();
    state.nodes.extend((1..=nodes).map(|id| (NodeId(id), member_record(&format!("n{id}")))));
    state
}

/// As [`cluster_of`], with the tiebreaker `w1`. Without a location, it is a witness process.
pub(crate) fn cluster_with_tiebreaker(nodes: u64, location: Option<&str>) -> ClusterState {
    let place = location.map(|at| VotePlace {
        at: at.to_owned(),
        credentials: None,
        record: String::new(),
        number: 1,
    });
    let mut state = cluster_of(nodes);
    state.witnesses.insert(WITNESS, NodeRecord { place, ..member_record("w1") });
    state
}
