//! Keeps a primary that has refused its demotion on its node, so that the groups that were stopped for it start again.
//!
//! The primary still leaves if those groups cannot run there. Its node then treats the demotion like any other, and is
//! fenced if it fails. A group that is set offline is frozen instead, and the groups that were stopped for it stay offline.

use crate::ids::NodeIx;
use crate::problem::{FreezeReason, Group, Instance, Problem};

/// Marks the held primaries, and exempts them and their related groups from a drain.
pub(crate) fn hold_primaries(problem: &mut Problem<'_>) {
    let held = problem.groups.iter().filter_map(|(ix, group)| Some((ix, find_held_node(problem, group)?)));
    for (ix, node) in held.collect::<Vec<_>>() {
        crate::migration::pin_with_related_groups(problem, ix, node);
        (problem.groups[ix].held_on, problem.groups[ix].move_target) = (Some(node), None);
        if problem.is_wanted_offline(ix) {
            problem.groups[ix].frozen.get_or_insert(FreezeReason::HeldPrimary);
        }
    }
}

fn find_held_node(problem: &Problem<'_>, group: &Group<'_>) -> Option<NodeIx> {
    let facts = &group.view.replication;
    let is_held = |instance: &&Instance<'_>| {
        facts.demotion_obstacles.contains_key(&instance.view.node)
            && !facts.vetoes.contains_key(&instance.view.node)
            && instance.view.primary
            && instance.states.values().all(|state| state.is_serving())
            && problem.nodes[instance.node].availability.is_available()
    };
    group.instances.iter().find(is_held).map(|instance| instance.node)
}
