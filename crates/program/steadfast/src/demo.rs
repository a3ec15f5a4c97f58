//! `steadfast demo`: runs a three-node cluster on this machine and demonstrates failures on it.
//!
//! For root, the nodes are hosts made of namespaces. For other users, they are daemons on loopback
//! addresses (`demo/machines.rs`). A scenario runs real commands through a shell and prints their output. It verifies
//! every outcome that it reports, and the demo exits with 0 only if all checks passed.
//!
//! Everything that the demo creates is removed by `Drop`. Ctrl-C therefore only sets a flag (`demo/interrupt.rs`).
//!
//! Read next: `demo/tour.rs`, the default scenario.

mod disk;
mod error;
mod failover;
mod form;
mod forward;
mod interrupt;
mod keep;
mod leader_loss;
mod machines;
mod narrator;
mod network_cut;
mod q218922;
mod runner;
mod tour;
mod vendor;
mod web;

use error::DemoError;
use interrupt::Interrupt;
use runner::Demo;
use std::io::Write as _;
use std::process::ExitCode;

/// A detailed scenario. It starts from the cluster that [`form::form_cluster`] creates.
struct Scenario {
    name: &'static str,
    /// Whether the scenario needs separate networks and disks, which loopback daemons do not have.
    needs_hosts: bool,
    run: fn(&mut Demo) -> Result<(), DemoError>,
}

static SCENARIOS: [Scenario; 4] = [
    Scenario { name: "leader-loss", needs_hosts: false, run: leader_loss::run },
    Scenario { name: "network-cut", needs_hosts: true, run: network_cut::run },
    Scenario { name: "failover", needs_hosts: true, run: failover::run },
    Scenario { name: "q218922", needs_hosts: true, run: q218922::run },
];

/// The name of the default scenario.
const TOUR: &str = "tour";

/// The name that selects every scenario.
const ALL: &str = "all";

/// The exit code for a usage error, as in the other commands.
const EXIT_USAGE: u8 = 2;

/// The exit code that a shell reports for a program terminated by SIGINT.
const EXIT_INTERRUPTED: u8 = 130;

/// Runs the requested scenario, by default the tour.
pub(crate) fn run(args: &cli::DemoArgs) -> ExitCode {
    let (with_tour, scenarios) = match args.scenario.as_deref().unwrap_or(TOUR) {
        TOUR => (true, &[][..]),
        ALL => (true, &SCENARIOS[..]),
        name => match SCENARIOS.iter().find(|scenario| scenario.name == name) {
            Some(scenario) => (false, std::slice::from_ref(scenario)),
            None => {
                print_error(&format!(
                    "unknown scenario `{name}`; expected one of: {TOUR}, {}",
                    other_names()
                ));
                return EXIT_USAGE.into();
            }
        },
    };
    match run_selection(with_tour, scenarios, args.keep) {
        Ok(()) => ExitCode::SUCCESS,
        Err(DemoError::Interrupted) => EXIT_INTERRUPTED.into(),
        Err(error) => {
            print_error(&error.to_string());
            ExitCode::FAILURE
        }
    }
}

/// The values of `--scenario` other than the default, separated by commas.
fn other_names() -> String {
    SCENARIOS.iter().map(|scenario| scenario.name).chain([ALL]).collect::<Vec<_>>().join(", ")
}

/// Runs the tour on one cluster, then the detailed scenarios on another. Only the last cluster can be kept.
fn run_selection(with_tour: bool, scenarios: &[Scenario], keep: bool) -> Result<(), DemoError> {
    let interrupt = Interrupt::install()?;
    if scenarios.is_empty() {
        return Demo::with_machines(&interrupt, |demo| {
            tour::run(demo)?;
            demo.narrator.paragraph(&format!("Other values of --scenario: {}.", other_names()))?;
            keep::keep_or_offer(demo, keep)
        });
    }
    if with_tour {
        Demo::with_machines(&interrupt, tour::run)?;
    }
    Demo::with_machines(&interrupt, |demo| {
        form::form_cluster(demo)?;
        for Scenario { name, needs_hosts, run } in scenarios {
            if *needs_hosts && demo.machines.lab().is_none() {
                demo.narrator.paragraph(&format!("SKIPPED {name}: requires network namespaces (root)."))?;
            } else {
                run(demo)?;
            }
        }
        keep::keep_or_offer(demo, keep)
    })
}

/// If standard error is closed, the exit code still reports the failure.
fn print_error(text: &str) {
    let _ = writeln!(std::io::stderr(), "error: {text}");
}
