//! Property tests on thousands of random clusters: the checker accepts every plan, and planning again after its
//! execution produces no steps.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use crate::seed_range::seeds;
use crate::support::plan_text;
use crate::support::random::{self, ClusterShape};
use model::desired::ClusterSpec;
use planner::check::{check_plan, simulate_plan};
use planner::{Action, View};
use test_support::Rng;

/// The number of clusters in a normal test run. `cargo xtask test --long` uses further seeds.
const SEEDS: u64 = 15_000;

fn random_cluster(seed: u64, kind: ClusterShape) -> (Rng, ClusterSpec, View) {
    let mut rng = Rng(seed);
    let spec = random::random_spec(&mut rng, kind);
    let view = random::random_view(&mut rng, &spec, kind);
    (rng, spec, view)
}

#[test]
fn checker_accepts_every_plan_in_all_seeds() {
    let kind = ClusterShape { nodes_max: 6, groups_max: 10, runs: true, relations: true };
    for seed in seeds(SEEDS) {
        let (_, spec, view) = random_cluster(seed, kind);
        let plan = planner::plan(&spec, &view);
        let violations = check_plan(&spec, &view, &plan);
        assert!(
            violations.is_empty(),
            "seed {seed}: {}\n{}\n{spec:#?}\n{view:#?}",
            violations.join("\n"),
            plan_text(&plan)
        );
    }
}

/// The leader checks its plans in debug builds, so the checker must also accept those for transient states.
#[test]
fn checker_accepts_plans_for_transient_states_in_all_seeds() {
    let kind = ClusterShape { nodes_max: 4, groups_max: 5, runs: true, relations: true };
    for seed in seeds(SEEDS) {
        let (mut rng, mut spec, mut view) = random_cluster(seed, kind);
        random::add_transient_states(&mut rng, &mut spec, &mut view);
        let plan = planner::plan(&spec, &view);
        let violations = check_plan(&spec, &view, &plan);
        assert!(
            violations.is_empty(),
            "seed {seed}: {}\n{}\n{}\n{}",
            violations.join("\n"),
            plan_text(&plan),
            serde_json::to_string(&spec).unwrap(),
            serde_json::to_string(&view).unwrap()
        );
    }
}

#[test]
fn replanning_after_execution_changes_nothing_in_all_seeds() {
    let kind = ClusterShape { nodes_max: 6, groups_max: 10, runs: true, relations: true };
    for seed in seeds(SEEDS) {
        let (_, spec, view) = random_cluster(seed, kind);
        let plan = planner::plan(&spec, &view);
        let mut executed = simulate_plan(&spec, &view, &plan);
        let mut replanned = planner::plan(&spec, &executed);
        // A started instance is promoted by the next plan, and the primary's dependents can start only after that.
        let primaries =
            spec.groups.iter().filter(|group| group.policy.clones.is_some_and(|clones| clones.primaries > 0));
        for _ in 0..2 * primaries.count() {
            executed = simulate_plan(&spec, &executed, &replanned);
            replanned = planner::plan(&spec, &executed);
        }
        assert!(
            replanned.steps.is_empty(),
            "seed {seed}:\n{}\nand again:\n{}\n{spec:#?}\n{view:#?}",
            plan_text(&plan),
            plan_text(&replanned)
        );
    }
}

#[test]
fn configuration_order_does_not_affect_plan() {
    let kind = ClusterShape { nodes_max: 5, groups_max: 8, runs: true, relations: true };
    for seed in 0..SEEDS / 4 {
        let (mut rng, spec, view) = random_cluster(seed, kind);
        let mut other = spec.clone();
        for place in (1..other.groups.len()).rev() {
            let with = rng.index(place + 1);
            other.groups.swap(place, with);
        }
        other.nodes.reverse();
        let plan = planner::plan(&spec, &view);
        assert_eq!(plan_text(&plan), plan_text(&planner::plan(&other, &view)), "seed {seed}");
    }
}

#[test]
fn node_names_do_not_affect_placement() {
    let kind = ClusterShape { nodes_max: 5, groups_max: 8, runs: true, relations: true };
    for seed in 0..SEEDS / 4 {
        let (_, spec, view) = random_cluster(seed, kind);
        // The new names have the same length but sort differently. The join order is unchanged.
        let rename = |text: String| {
            text.replace("\"n1\"", "\"z1\"").replace("\"n2\"", "\"m2\"").replace("\"n3\"", "\"a3\"")
        };
        let renamed = |text: String| serde_json::from_str(&rename(text)).unwrap();
        let other: ClusterSpec = renamed(serde_json::to_string(&spec).unwrap());
        let other_view = serde_json::from_str(&rename(serde_json::to_string(&view).unwrap())).unwrap();
        let plan = rename(serde_json::to_string(&placement_by_group(&planner::plan(&spec, &view))).unwrap());
        let replanned =
            serde_json::to_string(&placement_by_group(&planner::plan(&other, &other_view))).unwrap();
        assert_eq!(plan, replanned, "seed {seed}");
    }
}

fn placement_by_group(plan: &planner::Plan) -> Vec<(String, Vec<String>)> {
    let of = |report: &planner::GroupReport| {
        (report.group.to_string(), report.places.iter().map(|at| at.node.to_string()).collect())
    };
    plan.report.groups.iter().map(of).collect()
}

/// A healthy group is not affected by the failure of an unrelated group, unless a higher-priority group needs its node.
#[test]
fn failure_of_one_group_moves_no_other() {
    let kind = ClusterShape { nodes_max: 5, groups_max: 8, runs: false, relations: false };
    for seed in 0..SEEDS / 2 {
        let (mut rng, mut spec, view) = random_cluster(seed, kind);
        for group in &mut spec.groups {
            group.policy.priority = 0;
        }
        let settled = simulate_plan(&spec, &view, &planner::plan(&spec, &view));
        let failing = rng.pick(&spec.groups).clone();
        let mut executed = settled;
        let Some(known) = executed.groups.get_mut(&failing.name) else { continue };
        for instance in &mut known.instances {
            for (name, state) in &mut instance.resources {
                *state = planner::State::Failed;
                let failure = planner::Failure {
                    resource: name.clone(),
                    node: instance.node.clone(),
                    at_ms: executed.now.unix_ms,
                    at_start: false,
                };
                known.failures.extend(std::iter::repeat_n(failure, 5));
            }
        }
        let drains =
            failing.resources.iter().any(|resource| resource.policy.on_fail == model::desired::OnFail::Drain);
        let plan = planner::plan(&spec, &executed);
        for step in plan.steps.iter().filter(|step| step.group != failing.name && !drains) {
            // An unplaced group may gain a node, but no placed group may lose its node.
            let known = executed.groups.get(&step.group).cloned().unwrap_or_default();
            let was_on = known.instances.iter().any(|instance| instance.owned);
            let mobile = spec
                .group(&step.group)
                .is_some_and(|group| group.failback != model::desired::Failback::Never);
            assert!(!was_on || mobile, "seed {seed}: {step:?}\n{spec:#?}\n{executed:#?}");
        }
    }
}

/// The checker must detect planted faults: a start without its prerequisites, a duplicate placement, and a placement on
/// a node that is down.
#[test]
fn checker_detects_planted_faults() {
    let kind = ClusterShape { nodes_max: 4, groups_max: 6, runs: true, relations: true };
    let mut detected = [0_usize; 3];
    for seed in 0..SEEDS / 4 {
        let (_, spec, view) = random_cluster(seed, kind);
        let plan = planner::plan(&spec, &view);
        let is_rejected = |plan: &planner::Plan| !check_plan(&spec, &view, plan).is_empty();
        let mut unordered = plan.clone();
        if let Some(step) =
            unordered.steps.iter_mut().find(|step| step.action == Action::Start && !step.after.is_empty())
        {
            step.after.clear();
            detected[0] += usize::from(is_rejected(&unordered));
        }
        let mut doubled = plan.clone();
        let place = doubled.report.groups.iter_mut().find(|report| {
            spec.group(&report.group).is_some_and(|group| group.policy.clones.is_none())
                && report.places.len() == 1
        });
        if let Some(report) = place {
            let twice = report.places[0].clone();
            report.places.push(twice);
            detected[1] += usize::from(is_rejected(&doubled));
        }
        let mut misplaced = plan;
        let gone = view.nodes.iter().find(|node| node.availability == planner::NodeAvailability::Down);
        let place = misplaced
            .report
            .groups
            .iter_mut()
            .find(|report| report.places.len() == 1 && report.outcome != planner::Outcome::Frozen);
        if let (Some(report), Some(gone)) = (place, gone) {
            report.places[0].node = gone.name.clone();
            detected[2] += usize::from(is_rejected(&misplaced));
        }
    }
    assert!(detected.iter().all(|times| *times > 50), "{detected:?}");
}
