//! Compares the plans for small clusters with an exhaustive search.
//!
//! Nothing is running yet, so every group can be placed freely. Code that shares nothing with the planner enumerates
//! the valid arrangements (at most 5^6) and verifies two properties:
//!
//! * A group that the plan leaves without a node has one in another arrangement only at the expense of a group that is
//!   placed before it.
//! * No group has an eligible node that ranks higher by the criteria, unless the report marks a node as `yields`.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use crate::seed_range::seeds;
use crate::support::plan_text;
use crate::support::random::{self, ClusterShape};
use model::desired::{ClusterSpec, Effect, GroupSpec, SeparationScope, WhenNoneReady};
use planner::{Degree, NodeAvailability, NodeView, NotReady, Plan, View};
use test_support::Rng;

/// The number of random clusters; they take a few seconds.
const SEEDS: u64 = 5_000;

/// For each group: the index of its node in the view, or `None` if it is unplaced.
type Arrangement = Vec<Option<usize>>;

#[test]
fn placeable_groups_are_placed_in_all_seeds() {
    let mut unplaced = 0;
    for seed in seeds(SEEDS) {
        let (spec, view) = random_cluster(seed);
        let plan = planner::plan(&spec, &view);
        let order = placement_order(&spec);
        let planned = planned_arrangement(&spec, &view, &plan);
        unplaced += usize::from(planned.iter().any(Option::is_none));
        let placed = |arrangement: &Arrangement| -> Vec<bool> {
            order.iter().map(|group| arrangement[*group].is_some()).collect()
        };
        let best = valid_arrangements(&spec, &view).map(|arrangement| placed(&arrangement)).max();
        assert_eq!(Some(placed(&planned)), best, "seed {seed}:\n{}\n{spec:#?}\n{view:#?}", plan_text(&plan));
    }
    let clusters = seeds(SEEDS).count();
    assert!(unplaced > clusters / 20, "only {unplaced} clusters were too small");
}

#[test]
fn no_group_has_better_node_in_all_seeds() {
    let mut compared = 0;
    for seed in seeds(SEEDS) {
        let (spec, view) = random_cluster(seed);
        let plan = planner::plan(&spec, &view);
        let planned = planned_arrangement(&spec, &view, &plan);
        for (group, at) in planned.iter().enumerate() {
            let Some(at) = at else { continue };
            let name = &spec.groups[group].name;
            let report = planner::explain(&spec, &view, name).unwrap();
            if report.considered.iter().any(|node| node.code == "yields") {
                continue;
            }
            for other in 0..view.nodes.len() {
                let mut moved = planned.clone();
                moved[group] = Some(other);
                if other != *at && is_allowed(&spec, &view, &moved) {
                    compared += 1;
                    let rank = |node: usize| {
                        let unready = readiness_penalty(&spec.groups[group], &view.nodes[node]);
                        (-unready, score(&spec, &view, group, node))
                    };
                    let (here, there) = (rank(*at), rank(other));
                    assert!(
                        here >= there,
                        "seed {seed}: {name}: {here:?} < {there:?}\n{}\n{spec:#?}",
                        plan_text(&plan)
                    );
                }
            }
        }
    }
    assert!(compared > seeds(SEEDS).count(), "only {compared} placements were compared");
}

fn random_cluster(seed: u64) -> (ClusterSpec, View) {
    let kind = ClusterShape { nodes_max: 4, groups_max: 6, runs: false, relations: false };
    let mut rng = Rng(seed);
    let spec = random::random_spec(&mut rng, kind);
    let view = random::random_view(&mut rng, &spec, kind);
    (spec, view)
}

/// The placement order: by descending priority, then by name.
fn placement_order(spec: &ClusterSpec) -> Vec<usize> {
    let mut order: Vec<usize> = (0..spec.groups.len()).collect();
    order.sort_by_key(|ix| (-spec.groups[*ix].policy.priority, spec.groups[*ix].name.clone()));
    order
}

fn planned_arrangement(spec: &ClusterSpec, view: &View, plan: &Plan) -> Arrangement {
    let place = |group: &GroupSpec| {
        let at = plan.report.group(&group.name).unwrap().places.first()?;
        view.nodes.iter().position(|node| node.name == at.node)
    };
    spec.groups.iter().map(place).collect()
}

/// Every arrangement that satisfies all hard constraints.
fn valid_arrangements<'a>(spec: &'a ClusterSpec, view: &'a View) -> impl Iterator<Item = Arrangement> + 'a {
    let choices = view.nodes.len() + 1;
    let count = choices.pow(spec.groups.len() as u32);
    let arrangement = move |mut number: usize| -> Arrangement {
        let digit = |_| {
            let digit = number % choices;
            number /= choices;
            digit.checked_sub(1)
        };
        spec.groups.iter().map(digit).collect()
    };
    (0..count).map(arrangement).filter(|arrangement| is_allowed(spec, view, arrangement))
}

fn is_allowed(spec: &ClusterSpec, view: &View, arrangement: &Arrangement) -> bool {
    let domain = |node: usize| {
        let name = &view.nodes[node].name;
        spec.failure_domain(name).map_or(format!("node {name}"), |domain| format!("domain {domain}"))
    };
    for (group, at) in spec.groups.iter().zip(arrangement) {
        let Some(at) = at else { continue };
        let node = &view.nodes[*at];
        let possible = group.possible_owners.is_empty() || group.possible_owners.contains(&node.name);
        let ready = match readiness_penalty(group, node) {
            0 | 1 => true,
            2 => spec.when_none_ready == WhenNoneReady::BestEffort && none_ready(view, group),
            _ => false,
        };
        if node.availability != NodeAvailability::Up || !possible || !ready {
            return false;
        }
        for never in &group.policy.never_with {
            let other = spec.groups.iter().position(|other| other.name == never.group).unwrap();
            let together = arrangement[other].is_some_and(|other| match group.policy.apart_by {
                SeparationScope::Node => other == *at,
                SeparationScope::FailureDomain => domain(other) == domain(*at),
            });
            if together {
                return false;
            }
        }
    }
    spec.nodes.iter().enumerate().all(|(place, node)| {
        let users = spec.groups.iter().zip(arrangement).filter(|(_, at)| **at == Some(place));
        let used: u64 = users.filter_map(|(group, _)| group.policy.uses.get("memory")).sum();
        node.capacity.get("memory").is_none_or(|capacity| used <= *capacity)
    })
}

/// The readiness penalty of a node for a group: 0 if it is ready, 1 if other nodes are preferred, 2 if it differs from
/// the baseline, 3 if it cannot run the group.
fn readiness_penalty(group: &GroupSpec, node: &NodeView) -> i64 {
    let started = group.resources.iter().filter(|resource| !resource.policy.unmanaged);
    let of = |problem: &NotReady| match problem.degree {
        Degree::Lowered | Degree::Doubtful => 1,
        Degree::NotReady => 2,
        Degree::Unable => 3,
    };
    let reasons =
        started.flat_map(|resource| node.not_ready.iter().filter(|problem| problem.kind == resource.kind));
    reasons.map(of).max().unwrap_or(0)
}

fn none_ready(view: &View, group: &GroupSpec) -> bool {
    !view.nodes.iter().any(|node| {
        let possible = group.possible_owners.is_empty() || group.possible_owners.contains(&node.name);
        possible && node.availability == NodeAvailability::Up && readiness_penalty(group, node) < 2
    })
}

/// The score of a node for a group, as documented in docs/placement.md.
fn score(spec: &ClusterSpec, view: &View, group: usize, node: usize) -> i64 {
    let (group, name) = (&spec.groups[group], &view.nodes[node].name);
    let preferred = group.preferred_owners.iter().rev().position(|owner| owner == name);
    let rules = group.policy.rules.iter().map(|rule| match rule.then {
        Effect::Score(score) => i64::from(score),
        _ => 0,
    });
    preferred.map_or(0, |place| 10_000 * (place as i64 + 1))
        + i64::from(group.policy.scores.get(name).copied().unwrap_or(0))
        + rules.sum::<i64>()
}
