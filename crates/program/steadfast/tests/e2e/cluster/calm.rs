//! Asserts that an action did not disturb the cluster: no election, no lost node and no loss of quorum.

use super::{Cluster, Node};
use events::{LeaderChanged, NodeDown, QuorumLost};
use model::stored::EventRecord;

/// The leader and the disruption events of a cluster at one moment.
pub(crate) struct StabilitySnapshot<'c> {
    members: Vec<Node<'c>>,
    leader: Option<String>,
    known_events: Vec<(String, u64)>,
}

impl Cluster {
    /// Records the current leader and the disruption events so far.
    pub(crate) fn stability_snapshot(&self) -> StabilitySnapshot<'_> {
        let names: Vec<String> = self.node(1).status().nodes.into_iter().map(|node| node.name).collect();
        let members: Vec<_> =
            self.nodes().filter(|node| names.iter().any(|name| name == node.name())).collect();
        let leader = members[0].status().leader;
        let told = disruption_events(&members)
            .into_iter()
            .map(|event| (event.node.to_string(), event.seq))
            .collect();
        StabilitySnapshot { members, leader, known_events: told }
    }
}

impl StabilitySnapshot<'_> {
    /// Asserts that the leader and its term are unchanged, and that no node was reported down since the snapshot.
    #[track_caller]
    pub(crate) fn assert_undisturbed(&self) {
        let new_events: Vec<_> = disruption_events(&self.members)
            .into_iter()
            .filter(|event| !self.known_events.contains(&(event.node.to_string(), event.seq)))
            .map(|event| format!("{} {} {}: {}", event.node, event.seq, event.id, event.text))
            .collect();
        assert!(new_events.is_empty(), "the cluster was disturbed: {new_events:#?}");
        for member in &self.members {
            assert_eq!(member.status().leader, self.leader, "according to {}", member.name());
        }
    }
}

/// Returns each member's own events about leader changes, lost nodes and lost quorum. A leader logs every new term.
fn disruption_events(members: &[Node<'_>]) -> Vec<EventRecord> {
    let ids = [LeaderChanged::ENTRY, NodeDown::ENTRY, QuorumLost::ENTRY].map(|entry| entry.id);
    let own = |member: &Node<'_>| member.events(&format!("--node {}", member.name()));
    members.iter().flat_map(own).filter(|event| ids.contains(&event.id)).collect()
}
