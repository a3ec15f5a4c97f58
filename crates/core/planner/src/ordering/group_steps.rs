//! The steps of one group: stops on the nodes that it leaves, starts on new nodes, and restarts where it stays.

use super::continuity::{Continuity, RetainedInstance};
use super::draft::{Draft, StepCause};
use super::migration_steps::{add_migration_steps, find_migration};
use crate::ids::{GroupIx, IndexVec, NodeIx, ResourceIx};
use crate::placement::{ChosenNode, Placement, is_available};
use crate::plan::Action;
use crate::problem::{Group, Instance, Problem, restart_limit_reached};
use crate::view::{State, Takeover};
use model::desired::OnFail;

/// Adds the steps of a group.
pub(super) fn add_group_steps<'a>(
    problem: &Problem<'a>,
    placement: &Placement,
    continuity: &Continuity,
    ix: GroupIx,
    draft: &mut Draft<'a>,
) {
    let group = &problem.groups[ix];
    if group.frozen.is_some() {
        return;
    }
    let places = &placement.choices[ix].places;
    if let Some(nodes) = find_migration(problem, placement, ix).filter(|_| !draft.cold[ix]) {
        add_migration_steps(problem, ix, nodes, draft);
        return;
    }
    if places.len() == group.instances.len()
        && places.iter().all(|at| needs_no_steps(group, continuity, ix, *at))
    {
        return;
    }
    for instance in group.instances.iter().filter(|instance| instance.is_present()) {
        let stays = places.iter().any(|at| at.node == instance.node);
        if is_available(problem.nodes[instance.node].availability) {
            add_stop_steps(problem, continuity, ix, instance, places, stays, draft);
        }
    }
    // A group must be down on every other node before it starts. The instances of a clone are independent.
    let gone: Vec<usize> = match group.is_clone() {
        true => Vec::new(),
        false => draft.bounds[ix].down_last.iter().map(|(_, step)| *step).collect(),
    };
    for at in places {
        add_start_steps(problem, continuity, ix, *at, &gone, draft);
    }
}

/// Whether an instance needs no steps: it is owned, has the right role, has no orphaned resources and keeps running.
fn needs_no_steps(group: &Group<'_>, continuity: &Continuity, ix: GroupIx, at: ChosenNode) -> bool {
    let is_converged = |instance: &&Instance<'_>| {
        let (is, may_be) = (instance.view.primary, instance.view.may_be_primary());
        instance.view.owned && is == at.primary && may_be == at.primary && instance.orphans.is_empty()
    };
    continuity.retained_on(ix, at.node).is_some_and(|retained| retained.keeps_running)
        && group.instance_on(at.node).filter(is_converged).is_some()
}

/// Adds the demote, stop and release steps of an instance.
fn add_stop_steps<'a>(
    problem: &Problem<'a>,
    continuity: &Continuity,
    ix: GroupIx,
    instance: &Instance<'a>,
    places: &[ChosenNode],
    stays: bool,
    draft: &mut Draft<'a>,
) {
    let (group, node) = (&problem.groups[ix], instance.node);
    let retained = continuity.retained_on(ix, node).filter(|_| stays);
    let cause = |resource: ResourceIx| match retained {
        Some(retained) => retained.stop_cause(resource),
        None => instance.states[resource].may_run().then_some(StepCause::Placement),
    };
    let mut stops = IndexVec::<ResourceIx, Option<usize>>::filled(group.spec.resources.len(), None);
    let mut steps: Vec<usize> = Vec::new();
    for name in &instance.orphans {
        steps.push(draft.add_step(Action::Stop, ix, *name, node, StepCause::Orphaned));
    }
    for (resource, spec) in group.resources().rev() {
        if let Some(cause) = cause(resource) {
            // A resource in an unknown state is probed, not stopped: on a node that never ran it there may be nothing
            // to stop, and its agent could take a long time to discover that.
            let step = match instance.states[resource] {
                State::Unknown => draft.add_step(Action::Probe, ix, &spec.name, node, StepCause::Unknown),
                _ => draft.add_step(Action::Stop, ix, &spec.name, node, cause),
            };
            stops[resource] = Some(step);
            steps.push(step);
        }
    }
    let stopped = if steps.len() > 1 { group.dependencies() } else { IndexVec::new(Vec::new()) };
    let addresses_before = group.addresses_before();
    for (resource, needs) in stopped.iter() {
        let Some(first) = stops[resource] else { continue };
        for before in needs.iter().flatten().copied().chain(addresses_before(resource)) {
            if let Some(then) = stops[before] {
                draft.add_edge(then, first);
            }
        }
    }
    let stays_primary = places.iter().any(|at| at.node == node && at.primary);
    // A promotion in progress counts too: it must be undone before another instance is promoted.
    let has_role = instance.view.primary || instance.view.chosen && !stays_primary;
    let demoted = has_role && (!stays_primary || !steps.is_empty());
    if demoted {
        let stopped = retained.and_then(|retained| retained.first_stop_cause());
        let cause = stopped.filter(|_| stays_primary).unwrap_or(StepCause::Placement);
        let step = draft.add_group_step(Action::Demote, ix, node, cause);
        for stop in &steps {
            draft.add_edge(*stop, step);
        }
        steps.push(step);
    }
    if !stays && instance.view.owned {
        let release = draft.add_group_step(Action::Release, ix, node, StepCause::Placement);
        for step in step_bounds(draft, &steps).1 {
            draft.add_edge(release, step);
        }
        steps.push(release);
    }
    let (first, last) = step_bounds(draft, &steps);
    draft.bounds[ix].down_first.extend(first.into_iter().map(|step| (node, step)));
    draft.bounds[ix].down_last.extend(last.into_iter().map(|step| (node, step)));
}

/// Promotes the instance on a node, after its other steps and after every demotion in the group.
fn add_promote_step<'a>(
    problem: &Problem<'a>,
    ix: GroupIx,
    node: NodeIx,
    steps: &[usize],
    draft: &mut Draft<'a>,
) -> usize {
    let promote = draft.add_group_step(Action::Promote, ix, node, StepCause::Placement);
    draft.steps[promote].not_before_ms = promotion_time_ms(problem, &problem.groups[ix], node);
    for step in step_bounds(draft, steps).1 {
        draft.add_edge(promote, step);
    }
    let demoted = |step: &&(NodeIx, usize)| draft.steps[step.1].action == Action::Demote;
    let demotions: Vec<usize> =
        draft.bounds[ix].down_first.iter().filter(demoted).map(|(_, step)| *step).collect();
    for step in demotions {
        draft.add_edge(promote, step);
    }
    promote
}

/// Adds the acquire, probe, start and promote steps on a chosen node.
fn add_start_steps<'a>(
    problem: &Problem<'a>,
    continuity: &Continuity,
    ix: GroupIx,
    at: ChosenNode,
    gone: &[usize],
    draft: &mut Draft<'a>,
) {
    let (group, node) = (&problem.groups[ix], at.node);
    let instance = group.instance_on(node);
    let retained = continuity.retained_on(ix, node);
    let mut steps: Vec<usize> = Vec::new();
    if instance.is_none_or(|instance| !instance.view.owned) {
        let acquire = draft.add_group_step(Action::Acquire, ix, node, StepCause::Placement);
        draft.steps[acquire].not_before_ms = takeover_time_ms(problem, group, node);
        steps.push(acquire);
    }
    if let Some(unknown) =
        instance.filter(|instance| instance.states.values().any(|state| *state == State::Unknown))
    {
        let is_probed = |resource| retained.is_some_and(|retained| retained.stop_cause(resource).is_some());
        let all = unknown.states.iter().filter(|(_, state)| **state == State::Unknown);
        for (resource, _) in all.filter(|(resource, _)| !is_probed(*resource)) {
            draft.add_step(Action::Probe, ix, &group.resource(resource).name, node, StepCause::Unknown);
        }
        // A probe changes nothing and need not wait. A change of ownership must wait for the other nodes' stops.
        for (step, before) in steps.iter().flat_map(|step| gone.iter().map(move |before| (*step, *before))) {
            draft.add_edge(step, before);
        }
        return;
    }
    let starts = start_resources(problem, group, ix, node, instance, retained, draft);
    let (acquires, addresses_before) = (steps.clone(), group.addresses_before());
    let needs =
        if starts.values().any(Option::is_some) { group.dependencies() } else { IndexVec::new(Vec::new()) };
    for (resource, step) in starts.iter().filter_map(|(resource, step)| Some((resource, (*step)?))) {
        for any in &needs[resource] {
            // If an alternative is already running, do not wait. Otherwise wait for the first one that is started.
            let runs = |other: &ResourceIx| starts[*other].is_none() && is_up(instance, retained, *other);
            let starting = any.iter().find_map(|other| starts[*other]);
            if let Some(first) = starting.filter(|_| !any.iter().any(runs)) {
                draft.add_edge(step, first);
            }
        }
        for first in addresses_before(resource).into_iter().filter_map(|address| starts[address]) {
            draft.add_edge(step, first);
        }
        if draft.steps[step].after.is_empty() {
            draft.steps[step].after.extend(&acquires);
        }
        steps.push(step);
    }
    if at.primary && (instance.is_none_or(|instance| !instance.view.primary) || !steps.is_empty()) {
        let promote = add_promote_step(problem, ix, node, &steps, draft);
        steps.push(promote);
    }
    let (first, last) = step_bounds(draft, &steps);
    let here = draft.bounds[ix].down_last.iter().filter(|(on, _)| *on == node).map(|(_, step)| *step);
    let before: Vec<usize> = here.chain(gone.iter().copied()).collect();
    for step in &first {
        for other in &before {
            draft.add_edge(*step, *other);
        }
    }
    draft.bounds[ix].up_first.extend(first.into_iter().map(|step| (node, step)));
    draft.bounds[ix].up_last.extend(last.into_iter().map(|step| (node, step)));
}

/// Adds a start step for each resource that is not running and can be started.
fn start_resources<'a>(
    problem: &Problem<'a>,
    group: &Group<'a>,
    ix: GroupIx,
    node: NodeIx,
    instance: Option<&Instance<'_>>,
    retained: Option<&RetainedInstance>,
    draft: &mut Draft<'a>,
) -> IndexVec<ResourceIx, Option<usize>> {
    let mut starts = IndexVec::filled(group.spec.resources.len(), None);
    let keeps_running = |resource| is_up(instance, retained, resource);
    let waiting = crate::problem::added_resources::waiting_resources(problem, group, node, keeps_running);
    for (resource, spec) in group.resources().filter(|(resource, _)| !waiting.contains(resource)) {
        let ignored = spec.policy.on_fail == OnFail::Ignore
            && instance.is_some_and(|instance| instance.states[resource] == State::Failed)
            && retained.is_some_and(|retained| retained.stop_cause(resource).is_none());
        let given_up =
            spec.policy.optional && restart_limit_reached(problem, group, resource, node).is_some();
        if keeps_running(resource) || ignored || given_up || spec.policy.unmanaged {
            continue;
        }
        let cause = match (retained.and_then(|retained| retained.stop_cause(resource)), instance) {
            (Some(cause), _) => cause,
            (None, Some(instance)) if instance.view.owned => StepCause::NotRunning,
            _ => StepCause::Placement,
        };
        starts[resource] = Some(draft.add_step(Action::Start, ix, &spec.name, node, cause));
    }
    starts
}

/// Whether a resource is running on a node and will not be stopped.
fn is_up(instance: Option<&Instance<'_>>, retained: Option<&RetainedInstance>, resource: ResourceIx) -> bool {
    instance.is_some_and(|instance| instance.states[resource].is_serving())
        && retained.is_some_and(|retained| retained.stop_cause(resource).is_none())
}

/// Returns the sources and the sinks among these steps, considering only the edges between them.
fn step_bounds(draft: &Draft<'_>, steps: &[usize]) -> (Vec<usize>, Vec<usize>) {
    debug_assert!(steps.is_sorted(), "steps are listed in the order of their creation");
    let mut awaited: Vec<usize> = steps.iter().flat_map(|step| &draft.steps[*step].after).copied().collect();
    awaited.sort_unstable();
    let waits =
        |step: &usize| draft.steps[*step].after.iter().any(|first| steps.binary_search(first).is_ok());
    let is_waited_for = |step: &usize| awaited.binary_search(step).is_ok();
    let first = steps.iter().copied().filter(|step| !waits(step)).collect();
    (first, steps.iter().copied().filter(|step| !is_waited_for(step)).collect())
}

/// For a group that is not a clone: the time by which every lost node has certainly stopped it, in Unix milliseconds.
fn takeover_time_ms(problem: &Problem<'_>, group: &Group<'_>, to: NodeIx) -> Option<u64> {
    let others = group
        .instances
        .iter()
        .filter(|instance| !group.is_clone() && instance.node != to && instance.is_present());
    others.filter_map(|instance| lease_expiry_ms(problem, instance)).max()
}

/// The time by which every lost primary has certainly given up that role, in Unix milliseconds.
fn promotion_time_ms(problem: &Problem<'_>, group: &Group<'_>, to: NodeIx) -> Option<u64> {
    let others =
        group.instances.iter().filter(|instance| instance.node != to && instance.view.may_be_primary());
    others.filter_map(|instance| lease_expiry_ms(problem, instance)).max()
}

fn lease_expiry_ms(problem: &Problem<'_>, instance: &Instance<'_>) -> Option<u64> {
    match instance.view.takeover {
        _ if is_available(problem.nodes[instance.node].availability) => None,
        Takeover::At(at_ms) => Some(at_ms).filter(|at_ms| *at_ms > problem.now.unix_ms),
        Takeover::Now | Takeover::Never(_) => None,
    }
}
