//! Supplies `execution::leader::view` with what this daemon observes.

use crate::node::Node;
use execution::leader::view::{Environment, Inputs, NodeAttributes, Observations};
use execution::{Clock, Reports};
use lease::Wait;
use model::stored::{ClusterState, NodeRecord};
use model::{GroupName, NodeId};
use planner::{NodeAvailability, Now, Takeover, View};
use resource_api::Note;
use std::collections::BTreeMap;

/// Builds the planner's view from everything that this node knows.
pub fn build_view(node: &Node, state: &ClusterState, reports: &Reports) -> View {
    Inputs { state, reports, observed: &current_observations(node, state), environment: node }.build_view()
}

/// The members as this node observes them now.
pub fn current_observations(node: &Node, state: &ClusterState) -> Observations {
    let me = node.id();
    let up = state.members().filter(|(id, _)| Some(*id) != me && node.is_up(*id));
    let reachable = up.map(|(id, record)| {
        (id, (0..record.endpoints.len()).filter(|network| node.is_network_up(id, *network)).collect())
    });
    let reach = node.leading.reachability().verdicts();
    let voters = node.raft_status().map(|raft_status| raft_status.voters).unwrap_or_default();
    Observations { me, has_quorum: node.quorum().has, voters, heartbeat_networks: reachable.collect(), reach }
}

impl Environment for Node {
    fn clock(&self) -> Clock {
        crate::running::now()
    }

    fn local_time(&self) -> Now {
        super::now()
    }

    fn takeover_after(&self, group: &GroupName, owner: NodeId, wait: Wait) -> Takeover {
        self.leading.leases.takeover_after(self, group, owner, wait)
    }

    fn will_fence(&self, state: &ClusterState, node: NodeId) -> bool {
        self.leading.fences.will_fence(state, node)
    }

    fn agent_attributes(&self) -> NodeAttributes {
        collect_agent_attributes(self)
    }
}

/// The attributes that agents set, by node.
pub fn collect_agent_attributes(node: &Node) -> BTreeMap<String, BTreeMap<String, String>> {
    let mut all: BTreeMap<String, BTreeMap<String, String>> = BTreeMap::new();
    for note in node.monitors.notes() {
        if let Note::Attribute { node, name, value: Some(value), .. } = note {
            all.entry(node).or_default().insert(name, value);
        }
    }
    node.running.dampened.restore_previous_values(std::time::Instant::now(), &mut all);
    all
}

/// The nodes in the order of joining, each with its availability.
pub fn node_availabilities<'s>(
    node: &Node,
    state: &'s ClusterState,
) -> impl Iterator<Item = (NodeId, &'s NodeRecord, NodeAvailability)> {
    let (observed, reports) = (current_observations(node, state), node.leading.reports(state));
    state
        .nodes
        .iter()
        .map(move |(id, record)| (*id, record, observed.node_availability(state, &reports, *id, record)))
}

/// The availability of one node.
pub fn node_availability(
    node: &Node,
    state: &ClusterState,
    has_quorum: bool,
    id: NodeId,
    record: &NodeRecord,
) -> NodeAvailability {
    let observed = Observations { has_quorum, ..current_observations(node, state) };
    observed.node_availability(state, &node.leading.runtime_reports().0, id, record)
}
