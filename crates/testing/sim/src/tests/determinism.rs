//! The same seed gives the same trace, in this process and in any other.

use crate::{SCENARIOS, run};
use std::process::Command;

/// Set for the child process, which prints its traces instead of comparing them.
const CHILD_VARIABLE: &str = "STEADFAST_SIM_PRINT_TRACES";

fn traces() -> Vec<String> {
    let trace = |(index, scenario)| run(scenario, 1_000 + index as u64, None, false).trace;
    SCENARIOS.iter().enumerate().map(trace).collect()
}

#[test]
#[ignore = "cargo xtask test"]
fn same_seed_gives_same_trace_in_every_process() {
    let here = traces();
    if std::env::var_os(CHILD_VARIABLE).is_some() {
        println!("traces: {}", here.join(" "));
        return;
    }
    assert_eq!(here, traces(), "the traces differ within one process");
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
