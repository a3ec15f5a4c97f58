//! Hard constraints: they exclude a node for a group, regardless of its score.

use super::room::Room;
use crate::ids::{GroupIx, NodeIx, ResourceIx};
use crate::problem::{Aim, Problem, Unfit, Worn, worn_resource};
use crate::view::{Degree, Standing};

/// The constraint that excludes a node for a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bar {
    /// The node's availability does not permit the group.
    Standing(Standing),
    /// The node is drained because this group failed there with `on_fail = "drain"`.
    Emptied(GroupIx),
    /// The cluster configuration excludes the node.
    Unfit(Unfit),
    /// The group's data is on another node's local disk.
    DataElsewhere,
    /// The node is not ready for this resource. The second field indexes the node's `not_ready` list.
    NotReady(ResourceIx, usize),
    /// A resource has exceeded its restart limit on the node.
    Worn(Worn),
    /// This `never_with` group is on the node, or in its failure domain.
    Apart(GroupIx),
    /// This `runs_with` target, or interleaved dependency, is not on the node.
    Elsewhere(Aim),
    /// Another instance of the group is in the same failure domain.
    SameDomain,
    /// Insufficient capacity: the index of the measure, the amount required, and the amount free.
    Room(usize, u64, u64),
}

/// Whether a node in this state is a full member with quorum, so that it can execute steps.
pub(crate) fn is_there(standing: Standing) -> bool {
    !matches!(standing, Standing::Down | Standing::Joining | Standing::Isolated)
}

/// The constraint that excludes a node regardless of the placement of other groups.
pub(super) fn fixed(problem: &Problem<'_>, ix: GroupIx, node: NodeIx, is_here: bool) -> Option<Bar> {
    let (group, member) = (&problem.groups[ix], &problem.nodes[node]);
    match member.standing {
        Standing::Up => {}
        Standing::Paused if is_here => {}
        standing => return Some(Bar::Standing(standing)),
    }
    if let Some(unfit) = problem.unfit(group, node) {
        return Some(Bar::Unfit(unfit));
    }
    let is_home = group.view.data_on.as_ref().is_none_or(|home| home == member.name);
    if !is_home && group.asked != Some(node) {
        return Some(Bar::DataElsewhere);
    }
    if let Some(by) = member.emptied_by {
        return Some(Bar::Emptied(by));
    }
    if let Some(exclusion) = not_ready(problem, ix, node, is_here) {
        return Some(exclusion);
    }
    crate::problem::worn(problem, ix, node).map(Bar::Worn)
}

/// The readiness problem that excludes a node, if there is one.
fn not_ready(problem: &Problem<'_>, ix: GroupIx, node: NodeIx, is_here: bool) -> Option<Bar> {
    // If no node is ready, an unvalidated node is better than none. A node that cannot run the resource never is.
    let least = if problem.groups[ix].none_ready { Degree::Unable } else { Degree::NotReady };
    reason(problem, ix, node, is_here).filter(|(degree, _)| *degree >= least).map(|(_, exclusion)| exclusion)
}

/// The severity of a node's worst readiness problem for a group, if it has any.
pub(super) fn degree(problem: &Problem<'_>, ix: GroupIx, node: NodeIx, is_here: bool) -> Option<Degree> {
    reason(problem, ix, node, is_here).map(|(degree, _)| degree)
}

/// The worst readiness problem for starting a group on a node. Resources that already run there are not affected.
fn reason(problem: &Problem<'_>, ix: GroupIx, node: NodeIx, is_here: bool) -> Option<(Degree, Bar)> {
    let (group, reasons) = (&problem.groups[ix], problem.nodes[node].not_ready);
    if reasons.is_empty() {
        return None;
    }
    let mut worst: Option<(Degree, Bar)> = None;
    let instance = group.on(node).filter(|_| is_here);
    for (resource, spec) in group.resources() {
        let runs = instance.is_some_and(|instance| instance.states[resource].serves());
        // An optional resource that has exceeded its restart limit on this node will not be started here.
        let given_up = || spec.policy.optional && worn_resource(problem, group, resource, node).is_some();
        let waits = || is_here && crate::problem::added::obstacle(problem, group, resource, node).is_some();
        if runs || spec.policy.unmanaged || given_up() || waits() {
            continue;
        }
        for (index, reason) in
            reasons.iter().enumerate().filter(|(_, reason)| reason.concerns(group.name(), spec))
        {
            if worst.is_none_or(|(degree, _)| reason.degree > degree) {
                worst = Some((reason.degree, Bar::NotReady(resource, index)));
            }
        }
    }
    worst
}

/// Checks the constraints that depend on other groups: those already placed, and those that stay on their nodes.
pub(super) fn taken(pass: &Room<'_>, ix: GroupIx, node: NodeIx) -> Result<MakesRoom, Bar> {
    let group = &pass.problem.groups[ix];
    if let Some(target) = group.runs_with.iter().find(|target| !pass.has(**target, node)) {
        return Err(Bar::Elsewhere(*target));
    }
    let mut displaces = MakesRoom(false);
    for (other, place) in &group.apart {
        match pass.shares(*other, node, *place) {
            Presence::Nowhere => {}
            Presence::Fixed => return Err(Bar::Apart(*other)),
            Presence::Yields if pass.problem.groups[*other].priority < group.priority => {
                displaces = MakesRoom(true);
            }
            Presence::Yields => return Err(Bar::Apart(*other)),
        }
    }
    for (other, place) in &group.apart_from_primary {
        if pass.shares_with_primary(*other, node, *place) {
            return Err(Bar::Apart(*other));
        }
    }
    for (measure, needed) in &group.uses {
        let Some(capacity) = pass.problem.nodes[node].capacity[*measure] else { continue };
        let (fixed, displaceable) = pass.used(node, *measure, group.priority);
        let free = capacity.saturating_sub(fixed);
        if *needed > free {
            return Err(Bar::Room(*measure, *needed, free));
        }
        displaces.0 |= *needed > free.saturating_sub(displaceable);
    }
    Ok(displaces)
}

/// Whether a lower-priority group would have to leave the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct MakesRoom(pub(super) bool);

/// The presence of another group on a node or in a failure domain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Presence {
    /// The group is not there.
    Nowhere,
    /// The group has been placed there in this pass.
    Fixed,
    /// The group is currently there, but has not been placed yet in this pass.
    Yields,
}
