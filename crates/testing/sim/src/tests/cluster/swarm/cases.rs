//! Runs the seeds, and reports failures and statistics.

use super::statistics::Statistics;
use super::{Report, run};
use crate::tests::seed_range::seeds;

/// The number of seeds in a full run.
const SEEDS: u64 = 640;

/// Every kind of fault, action and edit must occur in a run of at least this many seeds. The rarest situations need a full
/// run.
const COVERAGE_SEEDS: u64 = SEEDS / 8;

/// The number of lines at the end of the timeline that a failure prints.
const TIMELINE_LINES: usize = 80;

fn describe_failure(seed: u64, report: &Report, lines: usize) -> String {
    let Report { features, timeline, violation, .. } = report;
    format!(
        "seed {seed}: {features}\n{}\nseed {seed}: {}\nto reproduce: \
         STEADFAST_SEED={seed} cargo test -p sim replay_swarm_seed -- --ignored --nocapture",
        timeline[timeline.len().saturating_sub(lines)..].join("\n"),
        violation.as_deref().unwrap_or("no violation"),
    )
}

#[test]
#[ignore = "cargo xtask test"]
fn edits_actions_and_faults_violate_no_oracle_in_all_seeds() {
    let (range, mut total, mut failures) = (seeds(SEEDS), Statistics::default(), Vec::new());
    for seed in range.clone() {
        let report = run(seed);
        total.add(&report.statistics);
        if let Some(violation) = &report.violation {
            eprintln!("seed {seed}: {violation}");
            failures.push((seed, report));
        }
    }
    eprintln!("events in seeds {range:?}:{total}");
    if let Some((seed, report)) = failures.first() {
        panic!(
            "{} seeds failed; the first:\n{}",
            failures.len(),
            describe_failure(*seed, report, TIMELINE_LINES)
        );
    }
    let count = range.end - range.start;
    let missing = total.missing(count >= SEEDS);
    assert!(missing.is_empty() || count < COVERAGE_SEEDS, "these never occurred: {missing:?}");
}

/// In these seeds, an edit removes a group at about the time when its owner is lost, and that node returns. In
/// the last one, its report of the revocation contains no change.
#[test]
#[ignore = "cargo xtask test"]
fn removed_group_loses_its_revoked_owner() {
    for seed in [238, 319, 11_400_072] {
        assert_eq!(run(seed).violation, None, "seed {seed}");
    }
}

/// An edit moves a unit out of a group and removes that group, and the owner's daemon is killed before it has stopped it.
#[test]
#[ignore = "cargo xtask test"]
fn orphaned_monitor_does_not_stop_a_resource_in_its_new_group() {
    let Report { violation, timeline, .. } = run(231);
    assert_eq!(violation, None);
    assert!(timeline.iter().any(|line| line.ends_with("the monitor's deadline of e has passed")));
}

#[test]
#[ignore = "cargo xtask test"]
fn run_is_determined_by_seed() {
    for seed in 0..4 {
        assert_eq!(run(seed), run(seed), "seed {seed}");
    }
}

#[test]
#[ignore = "replays the seed in STEADFAST_SEED"]
fn replay_swarm_seed() {
    let seed = std::env::var("STEADFAST_SEED").ok().and_then(|seed| seed.parse().ok());
    let seed = seed.expect("set STEADFAST_SEED to the number of the seed to replay");
    let report = run(seed);
    eprintln!("{}", describe_failure(seed, &report, usize::MAX));
    assert_eq!(report.violation, None);
}
