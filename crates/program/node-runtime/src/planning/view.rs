//! Supplies `execution::leader::view` with what this daemon observes.

use super::Planning;
use crate::running::notes::collect_agent_attributes;
use execution::leader::view::{Environment, Inputs, NodeAttributes, Observations};
use execution::{Clock, Reports};
use lease::Wait;
use model::stored::{ClusterState, NodeRecord};
use model::{GroupName, NodeId};
use planner::{NodeAvailability, Now, Takeover, View};

/// Builds the planner's view from everything that this node knows.
pub fn build_view(planning: &Planning, state: &ClusterState, reports: &Reports) -> View {
    Inputs { state, reports, observed: &current_observations(planning, state), environment: planning }
        .build_view()
}

/// Adds the report of this node, which otherwise only a leader has.
pub(crate) fn add_own_report(planning: &Planning, reports: &mut Reports) {
    if let Some(report) = planning.running.report(0) {
        reports.merge(report);
    }
}

/// The members as this node observes them now.
pub fn current_observations(planning: &Planning, state: &ClusterState) -> Observations {
    let node = &planning.node;
    let me = node.id();
    let up = state.members().filter(|(id, _)| Some(*id) != me && node.is_up(*id));
    let reachable = up.map(|(id, record)| {
        (id, (0..record.endpoints.len()).filter(|network| node.is_network_up(id, *network)).collect())
    });
    let reach = planning.leading.reachability().verdicts();
    let voters = node.raft_status().map(|raft_status| raft_status.voters).unwrap_or_default();
    Observations {
        me,
        has_quorum: node.quorum().has,
        voters,
        heartbeat_networks: reachable.collect(),
        reach,
        endangered: planning.fences.endangered(state),
        awaited_boots: planning.fences.awaited_boots(),
    }
}

impl Environment for Planning {
    fn clock(&self) -> Clock {
        crate::running::now()
    }

    fn local_time(&self) -> Now {
        super::now()
    }

    fn takeover_after(&self, group: &GroupName, owner: NodeId, wait: Wait) -> Takeover {
        self.leases.takeover_after(group, owner, wait)
    }

    fn will_fence(&self, state: &ClusterState, node: NodeId) -> bool {
        self.fences.will_fence(state, node)
    }

    fn agent_attributes(&self) -> NodeAttributes {
        collect_agent_attributes(&self.running)
    }
}

/// The nodes in the order of joining, each with its availability.
pub fn node_availabilities<'s>(
    planning: &Planning,
    state: &'s ClusterState,
) -> impl Iterator<Item = (NodeId, &'s NodeRecord, NodeAvailability)> {
    let (observed, reports) = (current_observations(planning, state), planning.leading.reports(state));
    state
        .nodes
        .iter()
        .map(move |(id, record)| (*id, record, observed.node_availability(state, &reports, *id, record)))
}
