//! Resources that were added to a running group, and that its node cannot run. They wait; the group is not stopped for them.

use super::{Group, Problem};
use crate::ids::{NodeIx, ResourceIx};
use crate::view::{Degree, NotReady};
use std::collections::BTreeSet;

/// Why an added resource waits on a node. `None` if it does not, or if the rest of the group does not run there either.
pub(crate) fn obstacle<'a>(
    problem: &Problem<'a>,
    group: &Group<'_>,
    resource: ResourceIx,
    node: NodeIx,
) -> Option<&'a NotReady> {
    let (added, copy) = (group.view.added.get(problem.nodes[node].name)?, group.on(node)?);
    let spec = group.resource(resource);
    let mut earlier = group.resources().filter(|(_, other)| !added.contains(&other.name));
    let is_running = earlier.all(|(ix, _)| super::is_well(problem, group, ix, node, copy.states[ix]));
    if !is_running || !added.contains(&spec.name) || copy.states[resource].serves() {
        return None;
    }
    let mut reasons = problem.nodes[node].not_ready.iter();
    reasons.find(|reason| reason.degree == Degree::Unable && reason.concerns(group.name(), spec))
}

/// The resources that are not started on a node: those with an [`obstacle`], and the stopped ones that need them.
pub(crate) fn waiting(problem: &Problem<'_>, group: &Group<'_>, node: NodeIx) -> BTreeSet<ResourceIx> {
    let resources = group.resources().map(|(ix, _)| ix);
    let mut waiting: BTreeSet<_> =
        resources.filter(|ix| obstacle(problem, group, *ix, node).is_some()).collect();
    let Some(copy) = group.on(node).filter(|_| !waiting.is_empty()) else { return waiting };
    let needs = group.needs();
    loop {
        let is_unmet =
            |any: &Vec<ResourceIx>| !any.is_empty() && any.iter().all(|other| waiting.contains(other));
        let mut stopped = needs.iter().filter(|(ix, _)| !waiting.contains(ix) && !copy.states[*ix].serves());
        let Some((next, _)) = stopped.find(|(_, needs)| needs.iter().any(is_unmet)) else { return waiting };
        waiting.insert(next);
    }
}
