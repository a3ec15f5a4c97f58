//! The leader's events about groups that are failed or partial, or whose takeover is unsafe.
//!
//! Each condition is logged once, when it begins. `status` shows it as an alarm for as long as it lasts.

use crate::node::Node;
use execution::Reports;
use model::stored::ClusterState;
use model::{GroupName, NodeId};
use planner::Takeover;
use std::collections::BTreeSet;

/// The conditions that have been logged and still hold.
#[derive(Debug, Default)]
pub(super) struct ReportedConcerns(BTreeSet<Concern>);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Concern {
    Failed(GroupName),
    UnsafeTakeover(GroupName, NodeId),
}

impl ReportedConcerns {
    /// Re-evaluates all groups, and logs an event for each new condition. `state` and `reports` are the inputs of the
    /// current plan.
    pub(super) fn report_new(&mut self, node: &Node, state: &ClusterState, reports: &Reports) {
        let mut current = BTreeSet::new();
        for (group, state, reason) in crate::status::groups::group_states(node, state, reports) {
            if state.is_failed_or_partial() {
                let concern = Concern::Failed(group.clone());
                if !self.0.contains(&concern) {
                    node.log.raise(events::GroupFailed { group, state: state.to_string(), reason });
                }
                current.insert(concern);
            }
        }
        for (group, owner, reason) in unsafe_takeovers(node, state) {
            let concern = Concern::UnsafeTakeover(group.clone(), owner);
            if !self.0.contains(&concern)
                && let Some(name) = execution::overview::node_name(state, owner)
            {
                node.log.raise(events::TakeoverNotSafe { group, node: name, reason });
            }
            current.insert(concern);
        }
        self.0 = current;
    }
}

/// The groups of lost nodes that cannot be taken over automatically, each with its owner and the reason.
pub fn unsafe_takeovers(node: &Node, state: &ClusterState) -> Vec<(GroupName, NodeId, String)> {
    let ownerships =
        state.groups.iter().flat_map(|(group, record)| record.ownerships.keys().map(move |id| (group, *id)));
    let observed = crate::planning::view::current_observations(node, state);
    let lost = ownerships
        .filter(|(_, id)| !observed.is_available(*id) && !node.leading.fences.will_fence(state, *id));
    lost.filter_map(|(group, id)| match node.leading.leases.earliest_takeover(node, state, group, id) {
        Takeover::Never(reason) => Some((group.clone(), id, reason)),
        Takeover::Now | Takeover::At(_) => None,
    })
    .collect()
}
