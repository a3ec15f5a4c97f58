//! Ties the reservation records to ownerships and to the cluster configuration.

use super::ownership::{is_held_in, select_ownerships};
use super::{Accepted, CommandResult, reservation_rules as rules};
use events::{Draft, FormerDiskOwnerStopped, TakeoverByPreemption};
use model::desired::{ClusterSpec, ResourceSpec};
use model::stored::{ClusterState, FormerDiskOwner, Rejection, ReservationChange};
use model::{Generation, GroupName, NodeId, NodeName, ResourceName};
use std::collections::BTreeSet;

/// The configuration of a resource that can have a record. A clone has several owners, and a record only one.
fn tracked_resource<'s>(
    spec: &'s ClusterSpec,
    group: &GroupName,
    resource: &ResourceName,
) -> Option<&'s ResourceSpec> {
    let group = spec.group(group).filter(|group| group.policy.clones.is_none())?;
    group.resources.iter().find(|spec| spec.name == *resource)
}

fn node_name(state: &ClusterState, node: NodeId) -> Option<NodeName> {
    let member = state.nodes.get(&node).map(|member| member.name.clone());
    member.or_else(|| state.evicted.get(&node).map(|evicted| evicted.name.clone()))
}

/// Applies an owner's change. After a revocation none is accepted, because the takeover wait depends on the record.
pub(super) fn apply_change(
    state: &mut ClusterState,
    (group, resource): (&GroupName, &ResourceName),
    (node, generation): (NodeId, Generation),
    change: &ReservationChange,
) -> CommandResult {
    let refused = |why: String| Rejection::NotOwnable { group: group.clone(), why };
    if tracked_resource(&state.spec, group, resource).is_none() {
        return Err(refused(format!("it is a clone, or has no resource {resource}")));
    }
    let instance = state.groups.get(group).and_then(|record| record.ownerships.get(&node));
    if !instance.is_some_and(|own| is_held_in(own, generation)) {
        return Err(refused(format!("node number {node} does not own it in generation {generation}")));
    }
    let revision = state.revision.next();
    let changed =
        rules::apply_change(&mut state.reservations, revision, (group, resource), (node, generation), change);
    Ok(Accepted { changed, ..Accepted::unchanged() })
}

/// Deletes the records of the resources that a configuration change has removed or redefined.
pub(super) fn follow_configuration(state: &mut ClusterState, before: &ClusterSpec) {
    let after = &state.spec;
    rules::remove_records(&mut state.reservations, state.revision.next(), |group, resource| {
        let specs = tracked_resource(before, group, resource).zip(tracked_resource(after, group, resource));
        !specs.is_some_and(|(old, new)| old.runs_like(new))
    });
}

/// Deletes all records, because the latest withdrawals may be missing. Owners that are up create them again.
pub(super) fn distrust_records(state: &mut ClusterState) -> bool {
    rules::remove_records(&mut state.reservations, state.revision.next(), |_, _| true)
}

/// Returns an event for each former owner that the group's new owner has to preempt.
pub(super) fn preemption_events(state: &ClusterState, group: &GroupName, node: NodeId) -> Vec<Draft> {
    let former = state.reservations.former_owners.iter().filter(|former| former.group == *group);
    let former: BTreeSet<NodeId> =
        former.map(|former| former.node).filter(|former| *former != node).collect();
    let event = |former| {
        let (node, former) = (node_name(state, node)?, node_name(state, former)?);
        Some(TakeoverByPreemption { group: group.clone(), node, former }.into())
    };
    former.into_iter().filter_map(event).collect()
}

/// Records that nothing runs on a node under these revoked ownerships.
pub(super) fn confirm_stopped(
    state: &mut ClusterState,
    node: NodeId,
    ownerships: &[(GroupName, Generation)],
) -> Accepted {
    let is_selected = select_ownerships(state, ownerships);
    let has_stopped =
        |former: &FormerDiskOwner| former.node == node && is_selected(&former.group, former.generation);
    let stopped = state.reservations.former_owners.iter().filter(|former| has_stopped(former));
    let groups: BTreeSet<GroupName> = stopped.map(|former| former.group.clone()).collect();
    let changed = rules::remove_former_owners(&mut state.reservations, state.revision.next(), has_stopped);
    let event = |group| Some(FormerDiskOwnerStopped { group, node: node_name(state, node)? }.into());
    Accepted { changed, notices: groups.into_iter().filter_map(event).collect(), ..Accepted::unchanged() }
}
