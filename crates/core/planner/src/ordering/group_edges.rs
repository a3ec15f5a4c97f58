//! Dependencies between the steps of different groups.

use super::continuity::{Continuity, is_interleaved};
use super::draft::{Draft, StepBounds};
use super::primary_addresses::steps_before_demotion;
use crate::ids::{GroupIx, IndexVec, NodeIx};
use crate::placement::Placement;
use crate::plan::Action;
use crate::problem::{Group, GroupTarget, Problem};
use crate::sequence::{Edge, topological_order};
use crate::view::State;
use model::desired::SeparationScope;

/// Adds all dependency edges between groups.
pub(super) fn add_group_edges(
    problem: &Problem<'_>,
    placement: &Placement,
    continuity: &Continuity,
    draft: &mut Draft<'_>,
) {
    let rank = rank_groups(problem);
    let late = find_lease_delayed(problem, &rank, draft);
    for (ix, group) in problem.groups.iter() {
        add_dependency_edges(problem, continuity, ix, group, draft);
        serialize_instances(group, ix, draft);
        for other in &group.prefer_after {
            // A preference is ignored if it contradicts a dependency, or if this group is already starting.
            if rank[*other] < rank[ix] && !is_starting(problem, continuity, ix, draft) {
                if late[ix] || !late[*other] {
                    add_flow_edges(draft, |flow| &flow.up_first, ix, |flow| &flow.up_last, *other);
                }
                add_flow_edges(draft, |flow| &flow.down_first, *other, |flow| &flow.down_last, ix);
            }
        }
    }
    for together in &problem.one_at_a_time {
        let mut starting: Vec<GroupIx> =
            together.iter().copied().filter(|ix| !draft.bounds[*ix].up_last.is_empty()).collect();
        // A group that is already starting goes first: its dependencies are up, so it waits for none of the others. A
        // group that waits for a lease to expire goes last, so that it does not delay the others.
        starting.sort_by_key(|ix| (!is_starting(problem, continuity, *ix, draft), late[*ix], rank[*ix]));
        for pair in starting.windows(2) {
            add_flow_edges(draft, |flow| &flow.up_first, pair[1], |flow| &flow.up_last, pair[0]);
        }
    }
    add_departure_edges(problem, placement, draft);
}

/// Ranks the groups so that each follows its `start_after` dependencies and, where possible, its `prefer_after` groups.
/// A dependency cycle, which a valid configuration cannot contain, is broken by name.
fn rank_groups(problem: &Problem<'_>) -> IndexVec<GroupIx, usize> {
    let needs = problem.groups.iter().flat_map(|(then, group)| {
        let needed = group.start_after.iter().flatten();
        needed.map(move |target| Edge { first: target.group, then, is_mandatory: true })
    });
    let preferences = problem.groups.iter().flat_map(|(then, group)| {
        group.prefer_after.iter().map(move |first| Edge { first: *first, then, is_mandatory: false })
    });
    let mut rank = IndexVec::filled(problem.groups.len(), 0);
    for (position, ix) in topological_order(problem.groups.len(), needs.chain(preferences).collect(), |_| ())
        .into_iter()
        .enumerate()
    {
        rank[ix] = position;
    }
    rank
}

/// Marks the groups that cannot start until a lease expires: that of their previous owner, or of a dependency's.
fn find_lease_delayed(
    problem: &Problem<'_>,
    rank: &IndexVec<GroupIx, usize>,
    draft: &Draft<'_>,
) -> IndexVec<GroupIx, bool> {
    let mut late = IndexVec::filled(problem.groups.len(), false);
    let mut in_order: Vec<GroupIx> = problem.groups.iter().map(|(ix, _)| ix).collect();
    in_order.sort_by_key(|ix| rank[*ix]);
    for ix in in_order {
        let mut first = draft.bounds[ix].up_first.iter();
        let waits = first.any(|(_, step)| draft.steps[*step].not_before_ms.is_some());
        let mut needed = problem.groups[ix].start_after.iter().flatten();
        late[ix] = waits || needed.any(|target| late[target.group]);
    }
    late
}

/// Whether a group is already starting on every node where it has something to start, has nothing to stop first, and
/// has all its dependencies up.
fn is_starting(problem: &Problem<'_>, continuity: &Continuity, ix: GroupIx, draft: &Draft<'_>) -> bool {
    let (group, flow) = (&problem.groups[ix], &draft.bounds[ix]);
    let has_needs = |node| {
        group
            .start_after
            .iter()
            .all(|any_of| any_of.is_empty() || continuity.dependency_keeps_running(problem, ix, any_of, node))
    };
    let starting = |instance: &crate::problem::Instance<'_>| {
        instance.view.owned && instance.states.values().any(|state| *state == State::Starting)
    };
    flow.down_first.is_empty()
        && flow
            .up_first
            .iter()
            .all(|(node, _)| group.instance_on(*node).is_some_and(starting) && has_needs(*node))
}

/// Makes every step in `list` of the group `ix` wait for every step in `first` of the group `other`.
fn add_flow_edges(
    draft: &mut Draft<'_>,
    list: impl Fn(&StepBounds) -> &Vec<(NodeIx, usize)>,
    ix: GroupIx,
    first: impl Fn(&StepBounds) -> &Vec<(NodeIx, usize)>,
    other: GroupIx,
) {
    let (then, first) = (list(&draft.bounds[ix]).clone(), first(&draft.bounds[other]).clone());
    for (_, step) in &then {
        for (_, before) in &first {
            draft.add_edge(*step, *before);
        }
    }
}

/// Orders a group relative to its `start_after` dependencies: it starts after them and stops before them.
fn add_dependency_edges(
    problem: &Problem<'_>,
    continuity: &Continuity,
    ix: GroupIx,
    group: &Group<'_>,
    draft: &mut Draft<'_>,
) {
    for any_of in group.start_after.iter().filter(|any_of| !any_of.is_empty()) {
        for (node, step) in draft.bounds[ix].up_first.clone() {
            let arrives = |target: &GroupTarget| {
                draft.bounds[target.group].migration.is_some_and(|steps| steps.to == node)
            };
            if continuity.dependency_keeps_running(problem, ix, any_of, node) && !any_of.iter().any(arrives) {
                continue;
            }
            let counts =
                |target: &GroupTarget, on: NodeIx| !is_interleaved(problem, ix, *target) || on == node;
            let first = any_of.iter().find_map(|target| {
                let up = &draft.bounds[target.group].up_last;
                let up: Vec<usize> =
                    up.iter().filter(|(on, _)| counts(target, *on)).map(|(_, step)| *step).collect();
                (!up.is_empty()).then_some(up)
            });
            for before in first.into_iter().flatten() {
                draft.add_edge(step, before);
            }
        }
        let migrated = draft.bounds[ix].migration.map(|steps| (steps.from, steps.release));
        for (node, step) in draft.bounds[ix].down_last.clone().into_iter().chain(migrated) {
            for target in any_of {
                for (on, later) in draft.bounds[target.group].down_first.clone() {
                    let serves_other_nodes = !is_interleaved(problem, ix, *target)
                        && !is_unowned_replica(&problem.groups[target.group], on);
                    if serves_other_nodes || on == node {
                        let before = steps_before_demotion(problem, draft, ix, node, later);
                        before
                            .unwrap_or_else(|| vec![step])
                            .iter()
                            .for_each(|first| draft.add_edge(later, *first));
                    }
                }
            }
        }
    }
}

/// Whether the instance of a clone on `node` is neither owned nor a primary. Its gate is closed, so no group on another
/// node can use it, and status would show it as online for as long as its stop waits.
fn is_unowned_replica(group: &Group<'_>, node: NodeIx) -> bool {
    group.clones.is_some() && group.instance_on(node).is_some_and(|it| !it.view.owned && !it.view.primary)
}

/// Serializes the starts, and the stops, of the instances of a clone with `one_by_one`.
fn serialize_instances(group: &Group<'_>, ix: GroupIx, draft: &mut Draft<'_>) {
    if !group.clones.is_some_and(|clones| clones.one_by_one) {
        return;
    }
    let flow = draft.bounds[ix].clone();
    chain_nodes(&flow.up_first, &flow.up_last, draft);
    chain_nodes(&flow.down_first, &flow.down_last, draft);
}

fn chain_nodes(first: &[(NodeIx, usize)], last: &[(NodeIx, usize)], draft: &mut Draft<'_>) {
    let mut nodes: Vec<NodeIx> = first.iter().map(|(node, _)| *node).collect();
    nodes.dedup();
    for pair in nodes.windows(2) {
        for (_, step) in first.iter().filter(|(node, _)| *node == pair[1]) {
            for (_, before) in last.iter().filter(|(node, _)| *node == pair[0]) {
                draft.add_edge(*step, *before);
            }
        }
    }
}

/// A step by which a group vacates a node, and for which an arriving group may have to wait.
struct Departure {
    group: GroupIx,
    node: NodeIx,
    step: usize,
    /// Only the primary role is given up; the instance stays as a replica.
    primary_only: bool,
}

/// Makes a group that arrives on a node wait for departing groups that use the same limited capacity or conflict with
/// it through `never_with`.
fn add_departure_edges(problem: &Problem<'_>, placement: &Placement, draft: &mut Draft<'_>) {
    let departures = collect_departures(problem, placement, draft);
    if departures.is_empty() {
        return;
    }
    let mut by_node = IndexVec::<NodeIx, _>::filled(problem.nodes.len(), Vec::new());
    let mut by_group = IndexVec::<GroupIx, _>::filled(problem.groups.len(), Vec::new());
    for departure in &departures {
        by_node[departure.node].push(departure);
        by_group[departure.group].push(departure);
    }
    let departures_of = |(other, _): &(GroupIx, SeparationScope)| &by_group[*other];
    for (ix, group) in problem.groups.iter() {
        for (node, step) in draft.bounds[ix].up_first.clone() {
            let conflicting =
                group.never_with.iter().chain(&group.never_with_primary).flat_map(departures_of);
            let competing = if group.uses.is_empty() { &[] } else { by_node[node].as_slice() };
            for departure in conflicting.chain(competing) {
                if departure.group != ix && blocks_arrival(problem, group, node, departure) {
                    draft.add_edge(step, departure.step);
                }
            }
        }
        // A promotion can happen on an instance that is already running, so it needs its own edges.
        for departure in group.primary_never_with.iter().flat_map(departures_of) {
            for step in draft.steps_of(ix) {
                if draft.steps[step].action == Action::Promote
                    && departure.group != ix
                    && !departure.primary_only
                    && violates_never_with(
                        problem,
                        &group.primary_never_with,
                        draft.steps[step].node,
                        departure,
                    )
                {
                    draft.add_edge(step, departure.step);
                }
            }
        }
    }
}

/// Collects the steps by which a group leaves a node or a primary becomes a replica.
fn collect_departures(problem: &Problem<'_>, placement: &Placement, draft: &Draft<'_>) -> Vec<Departure> {
    let mut departures = Vec::new();
    for (group, _) in problem.groups.iter() {
        let flow = &draft.bounds[group];
        let stays = |node: NodeIx| placement.choices[group].places.iter().find(|place| place.node == node);
        let gone = flow.down_last.iter().filter(|(node, _)| stays(*node).is_none());
        departures.extend(gone.map(|(node, step)| Departure {
            group,
            node: *node,
            step: *step,
            primary_only: false,
        }));
        // A live-migrated group vacates its node with the migration step.
        departures.extend(flow.migration.map(|steps| Departure {
            group,
            node: steps.from,
            step: steps.migrate,
            primary_only: false,
        }));
        let demoted = flow.down_first.iter().filter(|(node, step)| {
            draft.steps[*step].action == Action::Demote && stays(*node).is_some_and(|place| !place.primary)
        });
        departures.extend(demoted.map(|(node, step)| Departure {
            group,
            node: *node,
            step: *step,
            primary_only: true,
        }));
    }
    departures
}

fn blocks_arrival(problem: &Problem<'_>, group: &Group<'_>, node: NodeIx, departure: &Departure) -> bool {
    let uses = |measure: usize| problem.groups[departure.group].uses.iter().any(|(of, _)| *of == measure);
    let limited = |measure: usize| problem.nodes[node].capacity[measure].is_some();
    let shares = |(of, _): &(usize, u64)| limited(*of) && uses(*of);
    violates_never_with(problem, &group.never_with_primary, node, departure)
        || (!departure.primary_only && violates_never_with(problem, &group.never_with, node, departure))
        || (!departure.primary_only && node == departure.node && group.uses.iter().any(shares))
}

/// Whether the departing group is in `never` and conflicts on this node, or in its failure domain.
fn violates_never_with(
    problem: &Problem<'_>,
    never: &[(GroupIx, SeparationScope)],
    node: NodeIx,
    departure: &Departure,
) -> bool {
    let same_domain = problem.nodes[node].domain == problem.nodes[departure.node].domain;
    never.iter().any(|(other, place)| {
        *other == departure.group
            && (node == departure.node || (*place == SeparationScope::FailureDomain && same_domain))
    })
}
