//! Replays one seed of one scenario and prints its event log. A failing run prints the complete command:
//!
//! ```text
//! STEADFAST_SEED=7 STEADFAST_SCENARIO='all faults' cargo test -p sim replay_store_seed -- --ignored --nocapture
//! ```

use crate::{SCENARIOS, run};

#[test]
#[ignore = "replays the seed in STEADFAST_SEED"]
fn replay_store_seed() {
    let seed = std::env::var("STEADFAST_SEED").ok().and_then(|seed| seed.parse().ok());
    let seed = seed.expect("set STEADFAST_SEED to the number of the seed to replay");
    let name = std::env::var("STEADFAST_SCENARIO").unwrap_or_default();
    let Some(scenario) = SCENARIOS.iter().find(|scenario| scenario.name == name) else {
        panic!("set STEADFAST_SCENARIO to one of {:#?}", SCENARIOS.map(|scenario| scenario.name));
    };
    let report = run(scenario, seed, None, true);
    for line in &report.log {
        println!("{line}");
    }
    println!("{}, seed {seed}: trace {}", report.scenario, report.trace);
    assert!(report.violations.is_empty(), "{:#?}", report.violations);
}
