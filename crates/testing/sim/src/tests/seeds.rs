//! Runs many seeds of each scenario. A failure prints the command that replays its seed.

use super::seed_range::seeds;
use crate::{SCENARIOS, Scenario, run};
use std::collections::BTreeMap;

/// The number of seeds per scenario in a full run.
const SEEDS: u64 = 90;

fn run_scenario(scenario: &Scenario) {
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    let seeds = seeds(SEEDS);
    for seed in seeds.clone() {
        let report = run(scenario, seed, None, false);
        assert!(
            report.violations.is_empty(),
            "{:#?}\nto reproduce: {}",
            report.violations,
            report.replay_command()
        );
        assert_eq!(
            crate::runtime::task_panics(),
            0,
            "a task panicked; to reproduce: {}",
            report.replay_command()
        );
        for (event, count) in report.counts {
            *counts.entry(event).or_default() += count;
        }
    }
    println!("{}: seeds {seeds:?}, {counts:?}", scenario.name);
    // A simulation in which nothing works, or in which no faults occur, could not detect any bug.
    assert!(counts["writes acknowledged"] * 2 > counts["writes"], "most writes should succeed");
    for event in scenario.required_events {
        let min_count = (seeds.end - seeds.start) / 10;
        assert!(
            counts.get(event).is_some_and(|count| *count >= min_count),
            "too few events of the kind `{event}`"
        );
    }
}

/// In the first seed, a removed leader keeps its role. In the second, the vote record is lost just after the start.
#[test]
#[ignore = "cargo xtask test"]
fn removed_leader_and_early_loss_of_the_record_are_no_violations() {
    let fewer_changes = Scenario { members: 6, steps: 26, ..SCENARIOS[5] };
    for (scenario, seed) in [(&fewer_changes, 7_200_074), (&SCENARIOS[8], 7_200_000)] {
        let report = run(scenario, seed, None, false);
        assert!(report.violations.is_empty(), "seed {seed}: {:#?}", report.violations);
    }
}

macro_rules! scenarios {
    ($($name:ident = $index:literal)*) => { $(
        #[test]
        #[ignore = "cargo xtask test"]
        fn $name() {
            run_scenario(&SCENARIOS[$index]);
        }
    )* };
}

scenarios! {
    network_faults = 0
    power_loss_during_transactions = 1
    disk_faults = 2
    membership_changes = 3
    voter_crashes_during_elections = 4
    all_faults = 5
    leases_across_leader_changes = 6
    two_nodes_and_a_witness = 7
    two_nodes_and_a_record = 8
    two_nodes_and_fence_devices = 9
    two_nodes_and_nothing_else = 10
}
