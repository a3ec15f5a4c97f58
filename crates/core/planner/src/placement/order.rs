//! The order in which groups are placed.
//!
//! Frozen and migrating groups come first, and then groups by descending priority. Among equal priorities, a group precedes those
//! whose placement depends on it; remaining ties are resolved by name. A cycle, which preferences can form, is broken
//! at the first name. The order does not depend on what is running, so it is stable from plan to plan.

use crate::ids::GroupIx;
use crate::problem::{Group, Problem};
use crate::sequence::{Edge, topological_order};

/// All groups, in placement order.
pub(super) fn placement_order(problem: &Problem<'_>) -> Vec<GroupIx> {
    let placeable = problem.groups.iter().filter(|(_, group)| group.is_placeable());
    let edges = placeable.flat_map(|(ix, group)| {
        // A lower-priority group that is not a dependency is placed later, even if this group refers to it.
        let first =
            referenced_groups(group).filter(|other| problem.groups[*other].priority >= group.priority);
        first.map(move |first| Edge { first, then: ix, is_mandatory: true })
    });
    topological_order(problem.groups.len(), edges.collect(), |ix| {
        let group = &problem.groups[ix];
        (group.is_placeable(), std::cmp::Reverse(group.priority))
    })
}

/// The groups whose placement affects the placement of this group.
fn referenced_groups<'a>(group: &'a Group<'_>) -> impl Iterator<Item = GroupIx> + 'a {
    let needed = group.runs_with.iter().chain(group.start_after.iter().flatten());
    let near = group.near.iter().map(|(target, ..)| target);
    let primaries = group.never_with_primary.iter().map(|(other, _)| *other);
    needed.chain(near).map(|target| target.group).chain(primaries).chain(group.reads_from)
}
