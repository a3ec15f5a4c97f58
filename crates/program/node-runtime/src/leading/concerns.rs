//! Groups for which the cluster does no more by itself, as the leader reports them.
//!
//! Each is reported once, when it begins; `status` shows it as an alarm for as long as it lasts.

use crate::node::Node;
use model::stored::ClusterState;
use model::{GroupName, NodeId};
use planner::Takeover;
use std::collections::BTreeSet;

/// The concerns that were reported and still hold.
#[derive(Debug, Default)]
pub(super) struct Reported(BTreeSet<Concern>);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Concern {
    Failed(GroupName),
    NotSafe(GroupName, NodeId),
}

impl Reported {
    /// Looks at everything anew, and raises events for new concerns.
    pub(super) fn report_new(&mut self, node: &Node, state: &ClusterState) {
        let mut now = BTreeSet::new();
        for (group, state, reason) in crate::status::groups::group_states(node) {
            if matches!(state, "failed" | "partial") {
                let concern = Concern::Failed(group.clone());
                if !self.0.contains(&concern) {
                    node.log.raise(events::GroupFailed { group, state: state.to_owned(), reason });
                }
                now.insert(concern);
            }
        }
        for (group, owner, reason) in not_safe(node, state) {
            let concern = Concern::NotSafe(group.clone(), owner);
            if !self.0.contains(&concern)
                && let Some(name) = execution::overview::name(state, owner)
            {
                node.log.raise(events::TakeoverNotSafe { group, node: name, reason });
            }
            now.insert(concern);
        }
        self.0 = now;
    }
}

/// Groups of lost nodes that nobody takes over by himself, and why not.
pub fn not_safe(node: &Node, state: &ClusterState) -> Vec<(GroupName, NodeId, String)> {
    let copies =
        state.groups.iter().flat_map(|(group, record)| record.copies.keys().map(move |id| (group, *id)));
    let observed = crate::planning::view::observations(node, state);
    let lost =
        copies.filter(|(_, id)| !observed.is_available(*id) && !node.leading.fences.will_fence(state, *id));
    lost.filter_map(|(group, id)| match node.leading.leases.takeover(node, state, group, id) {
        Takeover::Never(why) => Some((group.clone(), id, why)),
        Takeover::Now | Takeover::At(_) => None,
    })
    .collect()
}
