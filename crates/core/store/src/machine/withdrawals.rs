//! Records which nodes may still run an earlier configuration of a group without quorum.

use super::Accepted;
use events::{Draft, WithdrawalPending};
use model::desired::{ClusterSpec, GroupSpec, ResourceSpec};
use model::stored::{ClusterState, RuntimeNames};
use model::{GroupName, NodeId, Revision};
use std::collections::BTreeSet;

/// Call it after an edit. `before` and `names` are the configuration and the runtime names before that edit.
pub(super) fn follow_configuration(
    state: &mut ClusterState,
    before: &ClusterSpec,
    names: &RuntimeNames,
) -> Vec<Draft> {
    let after = state.spec.clone();
    let mut notices = Vec::new();
    for old in before.groups_without_quorum() {
        let runtime_name = names.runtime_group(&old.name);
        let nodes: BTreeSet<NodeId> = state.possible_owners(old).collect();
        let covers_old = |new: &GroupSpec| {
            let is_same_group = state.runtime_names.runtime_group(&new.name) == runtime_name;
            let is_kept = |resource: &ResourceSpec| new.resources.iter().any(|it| it.runs_like(resource));
            let keeps_owners = nodes.is_subset(&state.possible_owners(new).collect());
            is_same_group && old.resources.iter().all(is_kept) && keeps_owners
        };
        if !nodes.is_empty() && !after.groups_without_quorum().any(covers_old) {
            notices.push(record_withdrawal(state, runtime_name.clone(), old, nodes));
        }
    }
    notices
}

/// Call it before `node` is evicted.
pub(super) fn follow_eviction(state: &mut ClusterState, node: NodeId) -> Vec<Draft> {
    let (spec, mut notices) = (state.spec.clone(), Vec::new());
    for group in spec.groups_without_quorum() {
        if state.possible_owners(group).any(|owner| owner == node) {
            let runtime_name = state.runtime_names.runtime_group(&group.name).clone();
            notices.push(record_withdrawal(state, runtime_name, group, [node].into()));
        }
    }
    notices
}

fn record_withdrawal(
    state: &mut ClusterState,
    runtime_name: GroupName,
    old: &GroupSpec,
    nodes: BTreeSet<NodeId>,
) -> Draft {
    let names: Vec<&str> = nodes.iter().filter_map(|id| Some(state.nodes.get(id)?.name.as_str())).collect();
    let withdrawal = state.withdrawals.entry(runtime_name).or_default();
    withdrawal.as_of = state.revision.next();
    withdrawal.nodes.extend(nodes);
    withdrawal.resources.retain(|known| {
        !old.resources.iter().any(|it| it.exclusive == known.exclusive && it.runs_like(known))
    });
    withdrawal.resources.extend(old.resources.iter().cloned());
    WithdrawalPending { group: old.name.clone(), nodes: names.join(", ") }.into()
}

pub(super) fn confirm(state: &mut ClusterState, node: NodeId, as_of: Revision) -> Accepted {
    let mut changed = false;
    for withdrawal in state.withdrawals.values_mut().filter(|withdrawal| withdrawal.as_of <= as_of) {
        changed |= withdrawal.nodes.remove(&node);
    }
    state.withdrawals.retain(|_, withdrawal| !withdrawal.nodes.is_empty());
    if changed { Accepted::without_event() } else { Accepted::unchanged() }
}
