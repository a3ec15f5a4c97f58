//! Finds groups that no other node is ready to take over. After one more failure, such a group would run on a node that
//! does not match the baseline, or not at all, so it is reported in advance.

use crate::Node;
use events::NobodyElseReady;
use model::desired::{GroupSpec, WhenNoneReady};
use model::stored::{ClusterState, NodeRecord, ReadinessDegree};
use std::collections::BTreeSet;

/// A group that has no spare node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupWithoutSpare {
    /// The group name.
    pub group: String,
    /// The current owners, separated by commas.
    pub owners: String,
    /// The other possible owners, none of which is ready.
    pub others: String,
    /// The outcome for the group if its owner is lost.
    pub outcome: &'static str,
}

/// All groups without a spare node.
pub fn groups_without_spare(state: &ClusterState) -> Vec<GroupWithoutSpare> {
    if state.nodes.values().all(|node| !node.readiness.maintenance && node.readiness.resources.is_empty()) {
        return Vec::new();
    }
    state.spec.groups.iter().filter_map(|group| check_group(state, group)).collect()
}

fn check_group(state: &ClusterState, group: &GroupSpec) -> Option<GroupWithoutSpare> {
    let record = state.groups.get(&group.name);
    if state.is_wanted_offline(&group.name) {
        return None;
    }
    let may_own =
        |node: &NodeRecord| group.possible_owners.is_empty() || group.possible_owners.contains(&node.name);
    let holds = |id| record.is_some_and(|record| record.ownerships.contains_key(id));
    let (owners, others): (Vec<_>, Vec<_>) =
        state.nodes.iter().filter(|(_, node)| may_own(node)).partition(|(id, _)| holds(*id));
    // Missing plug-in files have their own events. This event concerns only the baseline.
    let differs = others.iter().any(|(_, node)| differs_from_baseline(group, node));
    let ready = |node: &NodeRecord| !differs_from_baseline(group, node) && !has_unusable_type(group, node);
    if !differs || others.iter().any(|(_, node)| ready(node)) {
        return None;
    }
    let names = |all: &[(_, &NodeRecord)]| {
        all.iter().map(|(_, node)| node.name.to_string()).collect::<Vec<_>>().join(", ")
    };
    Some(GroupWithoutSpare {
        group: group.name.to_string(),
        owners: if owners.is_empty() { "no node".to_owned() } else { names(&owners) },
        others: names(&others),
        outcome: match state.spec.when_none_ready {
            WhenNoneReady::BestEffort => "the group is started on the node with the least severe differences",
            WhenNoneReady::Stay => "the group stays offline (`when_none_ready`)",
        },
    })
}

/// Whether the node is in maintenance, or a component of the group differs enough to make the node not ready.
fn differs_from_baseline(group: &GroupSpec, node: &NodeRecord) -> bool {
    let verdict = |path: String| node.readiness.resources.get(&path);
    let mut paths = group.resources.iter().map(|resource| format!("{}/{}", group.name, resource.name));
    node.readiness.maintenance
        || paths.any(|path| verdict(path).is_some_and(|found| found.degree > ReadinessDegree::Lowered))
}

/// Whether a resource type of the group is unusable on the node.
fn has_unusable_type(group: &GroupSpec, node: &NodeRecord) -> bool {
    group.resources.iter().any(|resource| matches!(node.types.get(&resource.kind), Some(Some(_))))
}

/// Raises an event for each group that has newly lost its spare. Only the leader reports. A new leader reports again,
/// because it cannot know whether its predecessor did.
pub(super) fn report_new(node: &Node, state: &ClusterState, reported: &mut BTreeSet<String>) {
    if !node.is_leader() {
        reported.clear();
        return;
    }
    let now = groups_without_spare(state);
    for GroupWithoutSpare { group, owners, others, outcome } in &now {
        if !reported.contains(group) {
            node.log.raise(NobodyElseReady {
                group: group.clone(),
                owners: owners.clone(),
                others: others.clone(),
                outcome: (*outcome).to_owned(),
            });
        }
    }
    *reported = now.into_iter().map(|entry| entry.group).collect();
}
