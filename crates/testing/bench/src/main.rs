//! Runs the Steadfast benchmarks and prints each result with its target.
//!
//! The real binary runs as three daemons on two loopback networks, with real fsync on the disk of the build
//! directory. This needs no root and leaves nothing behind, however this program exits. Failover
//! benchmarks need lab hosts (`hosts`) and therefore root; without them, they are skipped with the reason.
//! A missed target is a result, not an error: the exit code is 0 unless a benchmark fails to run.
//!
//! The machine also runs the daemons, their clients and possibly a compiler, so each figure is a median or a
//! percentile of many samples and is printed with the load average. Tests make no timing assertions;
//! performance is measured only here.
//!
//! Read next: `cluster` for the test setup, then any module of `figures`.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "printing figures is all it does")]

mod args;
mod binary;
mod cluster;
mod daemon;
mod figures;
mod hosts;
mod load;
mod machine;
mod monitor;
mod problem;
mod report;
mod sample;
mod steal;
mod writer;

use args::{Args, FigureGroup};
use clap::Parser as _;
use figures::failover::{
    self, cold, daemon as back, failed, fenced, lost, moved, owners, peers, repaired, services, stall,
    stored, switch, tickle,
};
use figures::{
    busy, commit, components, console, guard, idle, import, leader_loss, many_groups, pacemaker, planner,
    postgresql, resources, sizes, start, status, writers,
};
use problem::BenchError;
use report::{Figure, Report};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

fn main() -> ExitCode {
    let args = Args::parse();
    if let Some(sizes) = &args.memory_of_a_plan {
        return match planner::memory::child(sizes) {
            Ok(numbers) => {
                print!("{numbers}");
                ExitCode::SUCCESS
            }
            Err(problem) => failed(&problem),
        };
    }
    // One thread: clients must not take more of the machine from the daemons than they have to.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let measured = match runtime {
        Ok(runtime) => runtime.block_on(measure(&args)),
        Err(error) => Err(BenchError::Io { doing: "start".to_owned(), source: error }),
    };
    match measured {
        Ok(report) => {
            print!("{}", if args.json { report.json() } else { report.summary() });
            if report.not_measured.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(problem) => failed(&problem),
    }
}

fn failed(problem: &BenchError) -> ExitCode {
    eprintln!("bench: {problem}");
    ExitCode::FAILURE
}

/// Runs the selected benchmarks. Each has its own daemons, so it inherits no memory or backlog, and a
/// failure does not affect the others.
async fn measure(args: &Args) -> Result<Report, BenchError> {
    let needs_binary = args.selected().into_iter().any(FigureGroup::needs_binary);
    let binary = if needs_binary { binary::find(args)? } else { PathBuf::new() };
    let place = cluster::BenchSettings {
        binary,
        dir: binary::data_dir(args),
        rounds: usize::from(args.rounds),
        watch: Duration::from_secs(args.watch),
        only: args.only.clone(),
    };
    let mut report = Report::begin(&place, args.json);
    let no_hosts =
        args.selected().into_iter().any(FigureGroup::needs_hosts).then(failover::no_hosts).flatten();
    for wanted in args.selected() {
        if !args.json {
            println!("\n{}{}", wanted.title(), machine::load_note());
        }
        if let Some(reason) = skip_reason(wanted, no_hosts.as_ref()) {
            eprintln!("  SKIPPED {wanted}: {reason}");
            continue;
        }
        if let Err(problem) = run_benchmark(wanted, &place, &mut report).await {
            eprintln!("bench: {wanted} was not measured: {problem}");
            report.not_measured.push((wanted, problem.to_string()));
        }
    }
    Ok(report)
}

/// Returns the reason why a benchmark cannot run on this machine, if any.
fn skip_reason(wanted: FigureGroup, no_hosts: Option<&String>) -> Option<String> {
    let no_hosts = no_hosts.filter(|_| wanted.needs_hosts()).cloned();
    let no_peer = || match wanted {
        FigureGroup::PacemakerComponents => pacemaker::missing(),
        FigureGroup::Container => failover::container::missing(),
        FigureGroup::Pair => failover::pair::missing(),
        FigureGroup::Switch => switch::missing(),
        FigureGroup::Routed => failover::routed::missing(),
        FigureGroup::Reservation => failover::reserved::missing(),
        FigureGroup::Volume => failover::volume::missing(),
        FigureGroup::Postgresql => postgresql::missing(),
        FigureGroup::PostgresqlThroughput => postgresql::throughput::missing(),
        FigureGroup::Verify => components::verify_missing(),
        _ => None,
    };
    no_hosts.or_else(no_peer)
}

async fn run_benchmark(
    wanted: FigureGroup,
    place: &cluster::BenchSettings,
    report: &mut Report,
) -> Result<(), BenchError> {
    let figures = match wanted {
        // These take minutes, and report each figure as it is known.
        FigureGroup::Sizes => return sizes::measure(place, report).await,
        FigureGroup::Busy => return busy::measure(place, report).await,
        FigureGroup::NodeLost => return lost::measure(place, report).await,
        FigureGroup::Peers => return peers::measure(place, report).await,
        _ => collect_figures(wanted, place).await?,
    };
    figures.into_iter().for_each(|figure| report.add(figure));
    Ok(())
}

async fn collect_figures(
    wanted: FigureGroup,
    place: &cluster::BenchSettings,
) -> Result<Vec<Figure>, BenchError> {
    match wanted {
        FigureGroup::Sizes | FigureGroup::Busy | FigureGroup::NodeLost | FigureGroup::Peers => Ok(Vec::new()),
        FigureGroup::Commit => commit::measure(place).await,
        FigureGroup::Writers => writers::measure(place).await,
        FigureGroup::LeaderLoss => leader_loss::measure(place).await,
        FigureGroup::ManyGroups => many_groups::measure(place).await,
        FigureGroup::Console => console::measure(place).await,
        FigureGroup::Import => import::measure(),
        FigureGroup::Idle => idle::measure(place).await,
        FigureGroup::Resources => resources::measure(place).await,
        FigureGroup::Planner => planner::measure(),
        FigureGroup::Start => start::measure(place).await,
        FigureGroup::Status => status::measure(place).await,
        FigureGroup::History => figures::failover::history::measure(place).await,
        FigureGroup::Services => services::measure(place).await,
        FigureGroup::Publish => figures::failover::publish::measure(place).await,
        FigureGroup::Drill => figures::failover::drill::measure(place).await,
        FigureGroup::Observation => figures::failover::observation::measure(place).await,
        FigureGroup::Container => failover::container::measure(place).await,
        FigureGroup::SharedStorage => stored::measure(place).await,
        FigureGroup::Reservation => failover::reserved::measure(place).await,
        FigureGroup::Volume => failover::volume::measure(place).await,
        FigureGroup::Fence => fenced::measure(place).await,
        FigureGroup::TwoOwners => owners::measure(place).await,
        FigureGroup::AllOnline => cold::measure(place).await,
        FigureGroup::Move => moved::measure(place).await,
        FigureGroup::Pair => failover::pair::measure(place),
        FigureGroup::Tickle => tickle::measure(place).await,
        FigureGroup::Routed => failover::routed::measure(place).await,
        FigureGroup::Restart => failed::measure(place).await,
        FigureGroup::DaemonBack => back::measure(place).await,
        FigureGroup::Stall => stall::measure(place).await,
        FigureGroup::LargeEdit => failover::large_edit::measure(place).await,
        FigureGroup::Repair => repaired::measure(place).await,
        FigureGroup::Components => components::detection(place).await,
        FigureGroup::Noise => components::noise(place).await,
        FigureGroup::Closure => components::closure(place),
        FigureGroup::Verify => components::verify(place),
        FigureGroup::Switch => switch::measure(place).await,
        FigureGroup::Postgresql => postgresql::measure(place).await,
        FigureGroup::PostgresqlThroughput => postgresql::throughput::measure(place).await,
        FigureGroup::Guard => guard::measure(place),
        FigureGroup::PacemakerComponents => pacemaker::measure(place),
    }
}
