//! Resources that an edit has added to a running group and its node cannot run, or has changed to something that
//! another group still holds. They wait, and the group is not stopped for them.

use super::{Group, Problem};
use crate::ids::{NodeIx, ResourceIx};
use crate::view::{Degree, NotReady};
use std::collections::BTreeSet;

/// The readiness problem that blocks such a resource on a node. `None` if there is none, or if the rest of the group
/// is not running there either.
pub(crate) fn blocking_problem<'a>(
    problem: &Problem<'a>,
    group: &Group<'_>,
    resource: ResourceIx,
    node: NodeIx,
) -> Option<&'a NotReady> {
    let (instance, spec) = (group.instance_on(node)?, group.resource(resource));
    let is_added = group.view.added.get(problem.nodes[node].name).is_some_and(|added| {
        let mut earlier = group.resources().filter(|(_, other)| !added.contains(&other.name));
        added.contains(&spec.name)
            && earlier.all(|(ix, _)| super::is_acceptable(problem, group, ix, node, instance.states[ix]))
    });
    // The same edit may restart other resources of the group.
    let is_occupied =
        group.view.occupied.contains(&spec.name) && instance.states.values().any(|state| state.is_serving());
    if !(is_added || is_occupied) || instance.states[resource].is_serving() {
        return None;
    }
    let mut reasons = problem.nodes[node].not_ready.iter();
    reasons.find(|reason| reason.degree == Degree::Unable && reason.applies_to(group.name(), spec))
}

/// The resources that are not started on a node: those with a [`blocking_problem`], and their dependents that are
/// stopped or will be.
pub(crate) fn waiting_resources(
    problem: &Problem<'_>,
    group: &Group<'_>,
    node: NodeIx,
    keeps_running: impl Fn(ResourceIx) -> bool,
) -> BTreeSet<ResourceIx> {
    let resources = group.resources().map(|(ix, _)| ix);
    let mut waiting: BTreeSet<_> =
        resources.filter(|ix| blocking_problem(problem, group, *ix, node).is_some()).collect();
    if waiting.is_empty() {
        return waiting;
    }
    let needs = group.dependencies();
    loop {
        let is_unmet = |any_of: &Vec<ResourceIx>| {
            !any_of.is_empty() && any_of.iter().all(|other| waiting.contains(other))
        };
        let mut stopped = needs.iter().filter(|(ix, _)| !waiting.contains(ix) && !keeps_running(*ix));
        let Some((next, _)) = stopped.find(|(_, needs)| needs.iter().any(is_unmet)) else { return waiting };
        waiting.insert(next);
    }
}
