//! The planner, with arbitrary cluster configurations and cluster states.
//!
//! The input bytes drive generators for the configuration and the view (`draw`, `file`, `view`). They are not
//! parsed as text, because a text with a syntax error would never reach the planner.

mod draw;
mod file;
mod view;

use super::{Target, ensure};
use draw::Draw;
use model::desired::ClusterSpec;
use planner::check::{check_plan, simulate_plan};
use planner::{State, Step, View};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

/// The number of seeds and the length of each. A small cluster consumes a few hundred bytes.
const SEED_COUNT: u64 = 256;
const SEED_LEN: usize = 600;

/// Plans must pass the checker, be deterministic, and converge.
pub(super) const PLANNER: Target = Target {
    name: "planner",
    description: "a generated cluster configuration and cluster state",
    run: |bytes| {
        let mut draw = Draw::from(bytes);
        let allow_cycles = draw.one_in(8);
        let spec = file::generate_spec(&mut draw, allow_cycles);
        let view = view::generate_view(&mut draw, &spec);
        match allow_cycles {
            // A configuration that `apply` would reject need not get a valid plan, but planning must terminate.
            true => plan_until_converged(&spec, &view).map(drop),
            false => check_invariants(&spec, &view),
        }
    },
    seeds: || {
        let seed = |number| {
            let mut rng = SmallRng::seed_from_u64(number);
            (0..SEED_LEN).map(|_| rng.random()).collect()
        };
        (0..SEED_COUNT).map(seed).collect()
    },
    dictionary: &[],
};

/// Alternates planning and simulated execution until the plan is empty. Returns the number of rounds, or `None`
/// if the plan is still not empty after `max_rounds`.
fn plan_until_converged(spec: &ClusterSpec, view: &View) -> Result<Option<usize>, String> {
    let mut simulated = view.clone();
    for round in 0..=max_rounds(spec) {
        let plan = planner::plan(spec, &simulated);
        if plan.steps.is_empty() {
            return Ok(Some(round));
        }
        simulated = simulate_plan(spec, &simulated, &plan);
    }
    Ok(None)
}

/// One round, plus two for each group that has primaries: one to promote a started instance, and one to start
/// the groups that depend on the primary.
fn max_rounds(spec: &ClusterSpec) -> usize {
    let has_primaries =
        |group: &&model::desired::GroupSpec| group.policy.clones.is_some_and(|clones| clones.primaries > 0);
    1 + 2 * spec.groups.iter().filter(has_primaries).count()
}

fn check_invariants(spec: &ClusterSpec, view: &View) -> Result<(), String> {
    let plan = planner::plan(spec, view);
    let faults = check_plan(spec, view, &plan);
    ensure(
        faults.is_empty(),
        &format!("the checker rejects the plan: {}\n{}", faults.join("\n"), describe_case(spec, view)),
    )?;
    ensure(plan == planner::plan(spec, view), "planning is not deterministic")?;
    let states =
        || view.groups.values().flat_map(|group| &group.instances).flat_map(|copy| copy.resources.values());
    // A resource in an unknown state must be probed before planning can converge.
    if states().any(|state| *state == State::Unknown) {
        return Ok(());
    }
    match plan_until_converged(spec, view)? {
        Some(_) => Ok(()),
        None => Err(format!("planning does not converge\n{}", describe_case(spec, view))),
    }
}

/// Formats the configuration, the view, and the plan of each round.
fn describe_case(spec: &ClusterSpec, view: &View) -> String {
    let mut out = format!("{spec:#?}\n{view:#?}\n");
    let mut simulated = view.clone();
    for round in 0..=max_rounds(spec) {
        let plan = planner::plan(spec, &simulated);
        out.push_str(&format!("round {round}:\n"));
        for group in &plan.report.groups {
            let places: Vec<&str> = group.places.iter().map(|at| at.node.as_str()).collect();
            out.push_str(&format!("  {} {:?}: {}\n", group.group, places, group.reason));
        }
        for step in &plan.steps {
            let resource = step.resource.as_ref().map_or("", |name| name.as_str());
            let Step { id, action, group, node, after, .. } = step;
            out.push_str(&format!("  {id} {action} {group}/{resource} on {node} after {after:?}\n"));
        }
        simulated = simulate_plan(spec, &simulated, &plan);
    }
    out
}
