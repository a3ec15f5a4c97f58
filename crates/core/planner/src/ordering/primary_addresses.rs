//! Keeps the virtual IP of a primary on its node until the primary has been demoted.
//!
//! Replicas and clients are connected to a primary through the addresses of the groups that run with it
//! (`runs_with = ["db:primary"]`). If these addresses were removed first, the primary could neither send its last
//! changes to the replicas nor close the connections, and a database would wait for a timeout in its shutdown.
//!
//! All other resources keep their order: with `start_after`, disks and services stop before the demotion. An address
//! also stops before the demotion if another dependency requires that.

use super::draft::Draft;
use crate::ids::{GroupIx, NodeIx};
use crate::plan::Action;
use crate::problem::Problem;
use std::collections::BTreeSet;

/// The steps that stop the resources of a group on one node.
struct StopSteps {
    addresses: Vec<usize>,
    others: Vec<usize>,
}

/// The stop steps of a group on the node of `step`; `None` unless `step` demotes a primary with which the group runs,
/// and an address is stopped.
fn find_stop_steps(problem: &Problem<'_>, draft: &Draft<'_>, ix: GroupIx, step: usize) -> Option<StopSteps> {
    let (group, demotion) = (&problem.groups[ix], &draft.steps[step]);
    let runs_with_primary =
        || group.runs_with.iter().any(|target| target.primary && target.group == demotion.group);
    if demotion.action != Action::Demote || !runs_with_primary() {
        return None;
    }
    let mut stops = StopSteps { addresses: Vec::new(), others: Vec::new() };
    for index in draft.steps_of(ix).filter(|index| draft.steps[*index].node == demotion.node) {
        let other = &draft.steps[index];
        let is_address =
            || group.resources().any(|(_, spec)| Some(&spec.name) == other.resource && spec.is_address());
        match other.action {
            Action::Stop if is_address() => stops.addresses.push(index),
            Action::Stop | Action::Probe => stops.others.push(index),
            _ => {}
        }
    }
    (!stops.addresses.is_empty()).then_some(stops)
}

/// The steps of a dependent group on `node` for which the demotion `step` waits if the group's addresses outlast it.
/// `None` if `step` waits for the whole group.
pub(super) fn steps_before_demotion(
    problem: &Problem<'_>,
    draft: &Draft<'_>,
    ix: GroupIx,
    node: NodeIx,
    step: usize,
) -> Option<Vec<usize>> {
    let stops = find_stop_steps(problem, draft, ix, step).filter(|_| draft.steps[step].node == node)?;
    Some(stops.others)
}

/// Makes the stop of each address of a primary wait for its demotion. Must be called after all other edges are added.
pub(super) fn delay_address_stops(problem: &Problem<'_>, draft: &mut Draft<'_>) {
    let mut delayed: Vec<(usize, usize)> = Vec::new();
    for (ix, group) in problem.groups.iter() {
        for target in group.runs_with.iter().filter(|target| target.primary) {
            let is_dependent = group.start_after.iter().flatten().any(|needed| needed.group == target.group);
            for (_, demotion) in draft.bounds[target.group].down_first.clone() {
                let Some(stops) = find_stop_steps(problem, draft, ix, demotion) else { continue };
                // A group that depends on the address depends on the primary too, so it still stops first.
                let earlier = stops.addresses.iter().flat_map(|stop| &draft.steps[*stop].after);
                let dependents: Vec<usize> =
                    earlier.copied().filter(|step| is_dependent && draft.steps[*step].group != ix).collect();
                dependents.into_iter().for_each(|step| draft.add_edge_unless_cyclic(demotion, step));
                delayed.extend(stops.addresses.into_iter().map(|stop| (stop, demotion)));
            }
        }
    }
    let mut prerequisites = Prerequisites::default();
    for (stop, demotion) in delayed {
        prerequisites.add_transitively(draft, demotion, demotion);
        let waiting = prerequisites.demotions_after(stop);
        // The edge would form a cycle if the demotion waits for the stop.
        if !waiting.contains(&demotion) {
            draft.add_edge(stop, demotion);
            waiting.into_iter().for_each(|later| prerequisites.add_transitively(draft, later, demotion));
        }
    }
}

/// Pairs of a step and a demotion that waits for it, directly or transitively. A demotion can wait for thousands of
/// groups, so its prerequisites are searched once and not for the address of each group.
#[derive(Default)]
struct Prerequisites(BTreeSet<(usize, usize)>);

impl Prerequisites {
    /// Records that a demotion waits for `first`, and for all steps that `first` waits for.
    fn add_transitively(&mut self, draft: &Draft<'_>, demotion: usize, first: usize) {
        let mut queue = vec![first];
        while let Some(step) = queue.pop() {
            if self.0.insert((step, demotion)) {
                queue.extend(&draft.steps[step].after);
            }
        }
    }

    /// The recorded demotions that wait for a step.
    fn demotions_after(&self, step: usize) -> Vec<usize> {
        self.0.range((step, 0)..=(step, usize::MAX)).map(|(_, demotion)| *demotion).collect()
    }
}
