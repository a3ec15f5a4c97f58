//! Groups for which no other node is ready: after one more failure they would run where they were never validated, or
//! not at all. They are reported before that failure.

use crate::Node;
use events::NobodyElseReady;
use model::desired::{GroupSpec, WhenNoneReady};
use model::stored::{ClusterState, NodeRecord, ReadinessDegree};
use std::collections::BTreeSet;

/// A group without a spare node, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupWithoutSpare {
    /// Its name.
    pub group: String,
    /// Where it is.
    pub owners: String,
    /// The other nodes that may own it, and are not ready.
    pub others: String,
    /// The outcome for the group if its owner is lost.
    pub outcome: &'static str,
}

/// All groups without a spare node.
#[must_use]
pub fn groups_without_spare(state: &ClusterState) -> Vec<GroupWithoutSpare> {
    state.spec.groups.iter().filter_map(|group| without_spare(state, group)).collect()
}

fn without_spare(state: &ClusterState, group: &GroupSpec) -> Option<GroupWithoutSpare> {
    let record = state.groups.get(&group.name);
    if record.is_some_and(|record| record.wanted_offline) {
        return None;
    }
    let may_own =
        |node: &NodeRecord| group.possible_owners.is_empty() || group.possible_owners.contains(&node.name);
    let holds = |id| record.is_some_and(|record| record.copies.contains_key(id));
    let (owners, others): (Vec<_>, Vec<_>) =
        state.nodes.iter().filter(|(_, node)| may_own(node)).partition(|(id, _)| holds(*id));
    // Missing files of plug-ins have events of their own; this one is about the baseline.
    let differs = others.iter().any(|(_, node)| lacks(group, node));
    let ready = |node: &NodeRecord| !lacks(group, node) && !cannot(group, node);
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
            WhenNoneReady::BestEffort => "it is tried where least is wrong",
            WhenNoneReady::Stay => "it stays offline (`when_none_ready`)",
        },
    })
}

/// Whether what a node has of it is not what was validated.
fn lacks(group: &GroupSpec, node: &NodeRecord) -> bool {
    let verdict = |path: String| node.readiness.resources.get(&path);
    let mut paths = group.resources.iter().map(|it| format!("{}/{}", group.name, it.name));
    node.readiness.maintenance
        || paths.any(|path| verdict(path).is_some_and(|it| it.degree > ReadinessDegree::Lowered))
}

/// Whether a type that it needs cannot be used on a node.
fn cannot(group: &GroupSpec, node: &NodeRecord) -> bool {
    group.resources.iter().any(|resource| matches!(node.types.get(&resource.kind), Some(Some(_))))
}

/// Raises an event for each new one. Only the leader does; the next leader does so once more, since nobody knows whether
/// the one before came to it.
pub(super) fn report(node: &Node, state: &ClusterState, reported: &mut BTreeSet<String>) {
    if !node.leads() {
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
    *reported = now.into_iter().map(|it| it.group).collect();
}
