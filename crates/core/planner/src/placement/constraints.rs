//! Hard constraints: they exclude a node for a group, regardless of its score.

use super::pass::PlacementPass;
use super::readers::find_read_source;
use crate::ids::{GroupIx, NodeIx, ResourceIx};
use crate::problem::{ConfigExclusion, GroupTarget, Problem, RestartLimitReached, restart_limit_reached};
use crate::view::{Degree, NodeAvailability};

/// The constraint that excludes a node for a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Exclusion {
    /// The node's availability does not permit the group.
    Availability(NodeAvailability),
    /// The node is drained because this group failed there with `on_fail = "drain"`.
    DrainedByFailure(GroupIx),
    /// The cluster configuration excludes the node.
    Config(ConfigExclusion),
    /// A check that the group's rules test has no result on the node yet.
    PendingCheck,
    /// The group's data is on another node's local disk.
    DataElsewhere,
    /// The node is not ready for this resource. The second field indexes the node's `not_ready` list.
    NotReady(ResourceIx, usize),
    /// A resource has exceeded its restart limit on the node.
    RestartLimit(RestartLimitReached),
    /// This `never_with` group is on the node, or in its failure domain.
    NeverWith(GroupIx),
    /// This `runs_with` target, or interleaved dependency, is not on the node.
    RunsWith(GroupTarget),
    /// The node has no instance of this database that may serve reads.
    ReadsFrom(GroupIx),
    /// Another instance of the group is in the same failure domain.
    SameDomain,
    /// Insufficient capacity: the index of the measure, the amount required, and the amount free.
    Capacity(usize, u64, u64),
}

/// Whether a node in this state is a full member with quorum, so that it can execute steps.
pub(crate) fn is_available(availability: NodeAvailability) -> bool {
    !matches!(availability, NodeAvailability::Down | NodeAvailability::Joining | NodeAvailability::Isolated)
}

/// The constraint that excludes a node regardless of the placement of other groups.
pub(crate) fn static_exclusion(
    problem: &Problem<'_>,
    ix: GroupIx,
    node: NodeIx,
    is_here: bool,
) -> Option<Exclusion> {
    let (group, member) = (&problem.groups[ix], &problem.nodes[node]);
    if group.held_on == Some(node) {
        return None;
    }
    match member.availability {
        NodeAvailability::Up => {}
        NodeAvailability::Paused if is_here => {}
        NodeAvailability::Draining | NodeAvailability::Paused if group.pinned_on.contains(&node) => {}
        availability => return Some(Exclusion::Availability(availability)),
    }
    if let Some(unfit) = problem.config_exclusion(group, node) {
        return Some(Exclusion::Config(unfit));
    }
    if !is_here && problem.pending_check(group, node, false).is_some() {
        return Some(Exclusion::PendingCheck);
    }
    let has_data = group.view.data_on.as_ref().is_none_or(|data_node| data_node == member.name);
    if !has_data && group.move_target != Some(node) {
        return Some(Exclusion::DataElsewhere);
    }
    if let Some(by) = member.drained_by {
        return Some(Exclusion::DrainedByFailure(by));
    }
    if let Some(exclusion) = readiness_exclusion(problem, ix, node, is_here) {
        return Some(exclusion);
    }
    crate::problem::group_restart_limit_reached(problem, ix, node).map(Exclusion::RestartLimit)
}

/// The readiness problem that excludes a node, if there is one.
fn readiness_exclusion(problem: &Problem<'_>, ix: GroupIx, node: NodeIx, is_here: bool) -> Option<Exclusion> {
    // If no node is ready, an unvalidated node is better than none. A node that cannot run the resource never is.
    let least = if problem.groups[ix].none_ready { Degree::Unable } else { Degree::NotReady };
    worst_readiness_problem(problem, ix, node, is_here)
        .filter(|(degree, _)| *degree >= least)
        .map(|(_, exclusion)| exclusion)
}

/// The severity of a node's worst readiness problem for a group, if it has any.
pub(super) fn readiness_degree(
    problem: &Problem<'_>,
    ix: GroupIx,
    node: NodeIx,
    is_here: bool,
) -> Option<Degree> {
    worst_readiness_problem(problem, ix, node, is_here).map(|(degree, _)| degree)
}

/// The worst readiness problem for starting a group on a node. Resources that already run there are not affected.
fn worst_readiness_problem(
    problem: &Problem<'_>,
    ix: GroupIx,
    node: NodeIx,
    is_here: bool,
) -> Option<(Degree, Exclusion)> {
    let (group, reasons) = (&problem.groups[ix], problem.nodes[node].not_ready);
    if reasons.is_empty() {
        return None;
    }
    let mut worst: Option<(Degree, Exclusion)> = None;
    let instance = group.instance_on(node).filter(|_| is_here);
    for (resource, spec) in group.resources() {
        let runs = instance.is_some_and(|instance| instance.states[resource].is_serving());
        // An optional resource that has exceeded its restart limit on this node will not be started here.
        let given_up =
            || spec.policy.optional && restart_limit_reached(problem, group, resource, node).is_some();
        let waits = || {
            is_here
                && crate::problem::added_resources::blocking_problem(problem, group, resource, node).is_some()
        };
        if runs || spec.policy.unmanaged || given_up() || waits() {
            continue;
        }
        for (index, reason) in
            reasons.iter().enumerate().filter(|(_, reason)| reason.applies_to(group.name(), spec))
        {
            if worst.is_none_or(|(degree, _)| reason.degree > degree) {
                worst = Some((reason.degree, Exclusion::NotReady(resource, index)));
            }
        }
    }
    worst
}

/// Checks the constraints that depend on other groups: those already placed, and those that stay on their nodes.
pub(super) fn check_against_other_groups(
    pass: &PlacementPass<'_>,
    ix: GroupIx,
    node: NodeIx,
) -> Result<Displaces, Exclusion> {
    let group = &pass.problem.groups[ix];
    if let Some(target) = group.runs_with.iter().find(|target| !pass.is_target_on(**target, node)) {
        return Err(Exclusion::RunsWith(*target));
    }
    if let Some(database) = group.reads_from
        && find_read_source(pass, ix, database, node).is_none()
    {
        return Err(Exclusion::ReadsFrom(database));
    }
    let mut displaces = Displaces(false);
    for (other, place) in &group.never_with {
        match pass.presence_of(*other, node, *place) {
            Presence::Absent => {}
            Presence::Placed => return Err(Exclusion::NeverWith(*other)),
            Presence::Pending if pass.problem.groups[*other].priority < group.priority => {
                displaces = Displaces(true);
            }
            Presence::Pending => return Err(Exclusion::NeverWith(*other)),
        }
    }
    for (other, place) in &group.never_with_primary {
        if pass.has_primary_at(*other, node, *place) {
            return Err(Exclusion::NeverWith(*other));
        }
    }
    for (measure, needed) in &group.uses {
        let Some(capacity) = pass.problem.nodes[node].capacity[*measure] else { continue };
        let (fixed, displaceable) = pass.capacity_used(node, *measure, group.priority);
        let free = capacity.saturating_sub(fixed);
        if *needed > free {
            return Err(Exclusion::Capacity(*measure, *needed, free));
        }
        displaces.0 |= *needed > free.saturating_sub(displaceable);
    }
    Ok(displaces)
}

/// Whether a lower-priority group would have to leave the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Displaces(pub(super) bool);

/// The presence of another group on a node or in a failure domain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Presence {
    /// The group is not there.
    Absent,
    /// The group has been placed there in this pass.
    Placed,
    /// The group is currently there, but has not been placed yet in this pass.
    Pending,
}
