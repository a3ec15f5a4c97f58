//! Planner performance at the supported cluster sizes.
//!
//! The planner is called in this process as a plain function, as in the daemon. Times are wall-clock times over
//! many runs. Memory is measured in a separate process (`memory`). If `crm_simulate` is installed, it plans
//! the same unconstrained cluster for comparison (`pacemaker`).

mod cib;
mod cluster;
pub(crate) mod memory;
mod pacemaker;

use crate::problem::BenchError;
use crate::report::{Figure, Target};
use crate::sample::Sample;
use cluster::{Cluster, OF_GROUP, Shape};
use model::desired::ClusterSpec;
use planner::hypothesis::Hypothesis;
use planner::{State, View};
use rustix::time::{ClockId, clock_gettime};
use std::time::{Duration, Instant};

/// Nodes and groups of the cluster to which most targets refer.
const USUAL: (usize, usize) = (32, 1_000);
/// The largest supported cluster.
const LARGE: (usize, usize) = (200, 5_000);
/// Targets for one plan, in milliseconds.
const USUAL_MS: f64 = 20.0;
const LARGE_MS: f64 = 200.0;
/// Memory target for [`USUAL`], including the input, in MiB.
const MEMORY_MIB: f64 = 100.0;
/// Target after one resource failure, in milliseconds.
const FAILURE_MS: f64 = 5.0;
/// Target for simulating the failure of every node in turn, in milliseconds.
const WHAT_IF_MS: f64 = 1_000.0;
/// Nodes and groups of the clusters in which `runs_with` connects all groups.
const COLOCATED: (usize, usize) = (32, 2_000);
/// Target for one plan of [`COLOCATED`], in milliseconds.
const COLOCATED_MS: f64 = 300.0;
/// Number of runs for each figure.
const RUNS: usize = 25;

/// Runs the benchmark.
pub(crate) fn measure() -> Result<Vec<Figure>, BenchError> {
    let usual = Cluster::placed(USUAL.0, USUAL.1, true);
    let large = Cluster::placed(LARGE.0, LARGE.1, true);
    let lost = usual.after(&cluster::lost(0));
    let mut figures = vec![
        time("a node lost", USUAL, &usual.spec, &lost).against(Target::AtMost(USUAL_MS)),
        time("a node lost", LARGE, &large.spec, &large.after(&cluster::lost(0)))
            .against(Target::AtMost(LARGE_MS)),
    ];
    let cold = Cluster::cold(USUAL.0, USUAL.1, true);
    figures.push(time("cold start", USUAL, &cold.spec, &cold.view).against(Target::AtMost(USUAL_MS)));
    let tight = Cluster::too_small(USUAL.0, USUAL.1);
    figures.push(
        time("cold start, too small for all", USUAL, &tight.spec, &tight.view)
            .against(Target::AtMost(USUAL_MS)),
    );
    figures.extend(growth(&usual.spec, &lost));
    figures.extend([true, false].map(growth_of_one_group));
    figures.extend(Shape::ALL.into_iter().flat_map(time_colocated));
    figures.extend(failures(&usual));
    figures.push(what_if(&usual));
    figures.extend(memory::figures(USUAL, MEMORY_MIB)?);
    figures.extend(pacemaker::figures()?);
    Ok(figures)
}

/// Times repeated plans from the same input.
fn sample(spec: &ClusterSpec, view: &View) -> Sample {
    let once = |_| {
        let begun = Instant::now();
        let plan = planner::plan(spec, view);
        let took = begun.elapsed();
        drop(plan);
        took
    };
    Sample::from((0..RUNS).map(once).collect::<Vec<Duration>>())
}

/// Returns the mean CPU time of a plan in seconds, after one warm-up run. Unlike wall-clock time, it excludes
/// other activity on the machine.
fn cpu_seconds(spec: &ClusterSpec, view: &View) -> f64 {
    drop(planner::plan(spec, view));
    let before = cpu();
    for _ in 0..RUNS {
        drop(planner::plan(spec, view));
    }
    (cpu() - before).as_secs_f64() / RUNS as f64
}

/// Returns the CPU time of this thread.
fn cpu() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    let seconds = u64::try_from(time.tv_sec).unwrap_or_default();
    Duration::new(seconds, u32::try_from(time.tv_nsec).unwrap_or_default())
}

fn time(what: &str, size: (usize, usize), spec: &ClusterSpec, view: &View) -> Figure {
    let times = sample(spec, view);
    let steps = planner::plan(spec, view).steps.len();
    let name = format!("plan, {what}: {} x {}", size.0, size.1 * OF_GROUP);
    let most = crate::report::in_ms(times.maximum());
    Figure::time(name, times.median())
        .note(format!("median of {}; max {most:.1} ms; {steps} steps", times.count()))
}

/// Measures the cost of four times the resources, on the same number of nodes and on four times as many.
/// Up to about 8,000 resources, the cost is N log N. Beyond that, name lookups (`problem::build`) grow
/// faster: the configuration and view of 16,000 resources take about 15 MiB in small allocations, which
/// exceeds the CPU caches.
fn growth(spec: &ClusterSpec, view: &View) -> [Figure; 2] {
    let few = (USUAL.1 * OF_GROUP) as f64;
    let limit = Target::AtMost(4.0 * (4.0 * few).ln() / few.ln());
    let base = cpu_seconds(spec, view);
    let ratio = |nodes: usize| {
        let more = Cluster::placed(nodes, USUAL.1 * 4, true);
        let much = more.after(&cluster::lost(0));
        cpu_seconds(&more.spec, &much) / base
    };
    [
        Figure::number("plan: 4 x the resources cost", ratio(USUAL.0), "times")
            .against(limit)
            .note("N log N; CPU time, same number of nodes"),
        Figure::number("plan: 4 x the resources and nodes cost", ratio(USUAL.0 * 4), "times")
            .against(limit)
            .note("N log N; CPU time, one node lost as before"),
    ]
}

/// Measures the cost of starting ten times the resources in one group.
fn growth_of_one_group(is_chain: bool) -> Figure {
    let [few, many] = [400, 4_000].map(|resources| {
        let cluster = Cluster::one_group(resources, is_chain);
        cpu_seconds(&cluster.spec, &cluster.view)
    });
    let shape = if is_chain { "chained" } else { "independent" };
    Figure::number(format!("plan: 10 x the {shape} resources of a group cost"), many / few, "times")
        .against(Target::AtMost(15.0))
        .note(format!("CPU time; {:.1} ms for 4,000", many * 1_000.0))
}

/// Times the plans for groups that `runs_with` connects: the first one, a steady one, and one after their node is lost.
fn time_colocated(shape: Shape) -> [Figure; 3] {
    let cluster = Cluster::colocated(COLOCATED.0, COLOCATED.1, shape);
    let cold = cluster.view.clone();
    let cluster = cluster.with_groups_online(|_| 0);
    let lost = cluster.after(&cluster::lost(0));
    [("cold start", &cold), ("steady", &cluster.view), ("a node lost", &lost)].map(|(state, view)| {
        time(&format!("{}, {state}", shape.as_str()), COLOCATED, &cluster.spec, view)
            .against(Target::AtMost(COLOCATED_MS))
    })
}

/// Times the plan after one resource failure: a local restart, and a failover of the group.
fn failures(cluster: &Cluster) -> [Figure; 2] {
    let group = &cluster.spec.groups[USUAL.1 / 2];
    let resource = &group.resources[1].name;
    let mut once = cluster.view.clone();
    for copy in once.groups.get_mut(&group.name).into_iter().flat_map(|known| &mut known.instances) {
        copy.resources.insert(resource.clone(), State::Failed);
    }
    let often = cluster.after(&Hypothesis::Resource(Some(group.name.clone()), resource.clone()));
    let limit = Target::AtMost(FAILURE_MS);
    [
        time("a resource failed", USUAL, &cluster.spec, &once).against(limit),
        time("restart limit reached", USUAL, &cluster.spec, &often).against(limit),
    ]
}

/// Times applying the hypothesis and planning, for the failure of every node in turn.
fn what_if(cluster: &Cluster) -> Figure {
    let all = |_| {
        let begun = Instant::now();
        for number in 0..USUAL.0 {
            let view = cluster.after(&cluster::lost(number));
            drop(planner::plan(&cluster.spec, &view));
        }
        begun.elapsed()
    };
    let times = Sample::from((0..5).map(all).collect::<Vec<_>>());
    let most = crate::report::in_ms(times.maximum());
    Figure::time(format!("what if, each of {} nodes in turn", USUAL.0), times.median())
        .against(Target::AtMost(WHAT_IF_MS))
        .note(format!("median of {}; max {most:.0} ms", times.count()))
}
