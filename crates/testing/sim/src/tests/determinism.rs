//! The same seed gives the same trace, in this process and in any other.

use crate::{SCENARIOS, run};
use std::process::Command;

/// Set for the child process, which prints its traces instead of comparing them.
const CHILD_VARIABLE: &str = "STEADFAST_SIM_PRINT_TRACES";

fn trace_of(scenario: usize) -> String {
    run(&SCENARIOS[scenario], 1_000 + scenario as u64, None, false).trace
}

#[test]
#[ignore = "cargo xtask test"]
fn same_seed_gives_same_trace_in_every_process() {
    if std::env::var_os(CHILD_VARIABLE).is_some() {
        // The reverse order shows that no run depends on an earlier one in its process.
        let mut traces: Vec<_> = (0..SCENARIOS.len()).rev().map(trace_of).collect();
        traces.reverse();
        println!("traces: {}", traces.join(" "));
        return;
    }
    let here: Vec<_> = (0..SCENARIOS.len()).map(trace_of).collect();
    // Another process has different addresses, hash seeds and threads.
    let program = std::env::current_exe().unwrap();
    let test = "tests::determinism::same_seed_gives_same_trace_in_every_process";
    let args = ["--exact", test, "--include-ignored", "--nocapture"];
    let child = Command::new(program).args(args).env(CHILD_VARIABLE, "1").output().unwrap();
    let printed = String::from_utf8_lossy(&child.stdout);
    assert!(printed.contains(&format!("traces: {}", here.join(" "))), "{here:?} and {printed}");
    // Different seeds must give different traces, or equal traces would prove nothing.
    assert_ne!(here[5], run(&SCENARIOS[5], 7, None, false).trace);
}
