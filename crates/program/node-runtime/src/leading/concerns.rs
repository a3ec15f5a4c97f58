//! The leader's events about groups that are failed or partial, or whose takeover is unsafe.
//!
//! Each condition is logged once, when it begins. `status` shows it as an alarm for as long as it lasts.

use super::PlanExecution;
use crate::planning::group_states::group_states;
use crate::planning::unsafe_takeovers;
use execution::Reports;
use model::stored::ClusterState;
use model::{GroupName, NodeId};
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
    pub(super) fn report_new(&mut self, executor: &PlanExecution, state: &ClusterState, reports: &Reports) {
        let mut current = BTreeSet::new();
        for (group, state, reason) in group_states(&executor.planning, state, reports) {
            if state.is_failed_or_partial() {
                let concern = Concern::Failed(group.clone());
                if !self.0.contains(&concern) {
                    executor.node.log.raise(events::GroupFailed { group, state: state.to_string(), reason });
                }
                current.insert(concern);
            }
        }
        for (group, owner, reason) in unsafe_takeovers(&executor.planning, state) {
            let concern = Concern::UnsafeTakeover(group.clone(), owner);
            if !self.0.contains(&concern)
                && let Some(name) = execution::overview::node_name(state, owner)
            {
                executor.node.log.raise(events::TakeoverNotSafe { group, node: name, reason });
            }
            current.insert(concern);
        }
        self.0 = current;
    }
}
