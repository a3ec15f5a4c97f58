//! Random clusters in which most groups run with others, and many with several.
//!
//! In a debug build, the planner also compares each cached result about followers with a direct evaluation.

use crate::seed_range::seeds;
use crate::support::plan_text;
use crate::support::random::{self, ClusterShape};
use model::desired::{ClusterSpec, Target};
use planner::View;
use planner::check::{check_plan, simulate_plan};
use test_support::Rng;

/// The number of clusters in a normal test run. `cargo xtask test --long` uses further seeds.
const SEEDS: u64 = 4_000;

const SHAPE: ClusterShape = ClusterShape { nodes_max: 3, groups_max: 12, runs: true, relations: true };

fn colocated_cluster(seed: u64) -> (ClusterSpec, View) {
    let mut rng = Rng(seed);
    let mut spec = random::random_spec(&mut rng, SHAPE);
    for index in 1..spec.groups.len() {
        for _ in 0..rng.index(3) {
            let other = &spec.groups[rng.index(index)];
            let has_primary = other.policy.clones.is_some_and(|clones| clones.primaries > 0);
            let target = Target { group: other.name.clone(), primary: has_primary && rng.one_in(2) };
            let policy = &mut spec.groups[index].policy;
            if !policy.runs_with.iter().chain(&policy.never_with).any(|known| known.group == target.group) {
                policy.runs_with.push(target);
            }
        }
    }
    // With the generated capacities, hardly any set of colocated groups would fit on a node.
    let factor = 1 + rng.index(6) as u64;
    spec.nodes.iter_mut().flat_map(|node| node.capacity.values_mut()).for_each(|amount| *amount *= factor);
    let view = random::random_view(&mut rng, &spec, SHAPE);
    (spec, view)
}

#[test]
fn checker_accepts_plans_for_colocated_groups_in_all_seeds() {
    for seed in seeds(SEEDS) {
        let (spec, mut view) = colocated_cluster(seed);
        // After the first plan, the groups are on the nodes of their targets, where the caches decide.
        for _ in 0..2 {
            let plan = planner::plan(&spec, &view);
            assert_eq!(check_plan(&spec, &view, &plan), [""; 0], "seed {seed}: {}", plan_text(&plan));
            view = simulate_plan(&spec, &view, &plan);
        }
    }
}
