//! The resources that wait for a withdrawal.

use crate::overview::node_name;
use model::desired::{ClusterSpec, QuorumNeed, ResourceSpec};
use model::stored::{ClusterState, Withdrawal};
use model::{GroupName, NodeId, TypeName};
use planner::{Degree, NotReady};
use resource_api::ResourceId;
use std::collections::BTreeMap;

/// A resource, its type, and the reason why it must not start.
type Withheld = (ResourceId, TypeName, String);

pub(crate) fn list_withheld(state: &ClusterState) -> impl Iterator<Item = NotReady> {
    find_withheld(state, &state.withdrawals).into_iter().map(|(id, kind, reason)| NotReady {
        kind,
        resource: Some(id.to_string()),
        reason,
        degree: Degree::Unable,
    })
}

/// The resources that will wait for an absent node after an edit. `next` has the new configuration, and `before` is the
/// previous one under the new names.
pub fn predict_withheld(
    next: &ClusterState,
    before: &ClusterSpec,
    is_absent: impl Fn(&NodeId) -> bool,
) -> Vec<Withheld> {
    let mut withdrawals = next.withdrawals.clone();
    for group in before.groups_without_quorum() {
        let withdrawal =
            withdrawals.entry(next.runtime_names.runtime_group(&group.name).clone()).or_default();
        withdrawal.nodes.extend(next.possible_owners(group));
        withdrawal.resources.extend(group.resources.iter().cloned());
    }
    withdrawals.retain(|_, withdrawal| {
        withdrawal.nodes.retain(&is_absent);
        !withdrawal.nodes.is_empty()
    });
    find_withheld(next, &withdrawals)
}

/// The resources that must not start while a node may run a withdrawn configuration: those that it may run in another
/// group, and those that would give the same group data.
fn find_withheld(state: &ClusterState, withdrawals: &BTreeMap<GroupName, Withdrawal>) -> Vec<Withheld> {
    let mut withheld = Vec::new();
    for (former, withdrawal) in withdrawals {
        let nodes: Vec<String> =
            withdrawal.nodes.iter().filter_map(|id| node_name(state, *id)).map(Into::into).collect();
        let reason = format!(
            "{} may still run the earlier configuration of group {} without quorum; see `steadfast node confirm-down`",
            nodes.join(" and "),
            state.runtime_names.configured_group(former)
        );
        for group in &state.spec.groups {
            let runtime_name = state.runtime_names.runtime_group(&group.name);
            let is_same_group = runtime_name == former;
            // A rollback must end the outage of a group that tolerates two instances.
            let own = withdrawals.get(runtime_name).filter(|_| group.runs_without_quorum());
            let conflicting = group.resources.iter().filter(|resource| match is_same_group {
                true => {
                    let is_new = !withdrawal.resources.iter().any(|it| it.runs_like(resource));
                    is_new && QuorumNeed::of_resource(group, resource).is_some()
                }
                false => covers(withdrawal, resource) && !own.is_some_and(|own| covers(own, resource)),
            });
            withheld.extend(conflicting.map(|resource| {
                let id = ResourceId { group: group.name.clone(), resource: resource.name.clone() };
                (id, resource.kind.clone(), reason.clone())
            }));
        }
    }
    withheld
}

fn covers(withdrawal: &Withdrawal, resource: &ResourceSpec) -> bool {
    withdrawal.resources.iter().any(|it| continuity::control_the_same(it, resource))
}
