//! The project's own tasks, as `cargo xtask TASK`.
//!
//! Only the standard library, so that a fresh machine has it in seconds. Each task asks for what it
//! needs from the system first ([`prereqs`]); what it then does is one or two cargo calls, shown
//! before they run, so that anyone can type them instead.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "talking to a person is all it does")]

mod cargo;
mod needs;
mod packages;
mod prereqs;
mod suite;

use std::process::ExitCode;

const USAGE: &str = "\
Usage: cargo xtask TASK [ARGS]

  demo [ARGS]   build the product and run `steadfast demo ARGS`
  test [ARGS]   run all tests; ARGS go to the test runner (nextest where it is installed)
  test --long   run the simulations with new seeds until Ctrl-C; print the seed that fails
  agents [WORDS]  run the whole life of installed OCF agents, all or those with a word in their names
  chaos [WORKLOAD] [--seed N] [--steps N] [--topology three-nodes|witness] [--program PATH]
                run random faults and administrator actions against a real cluster (docs/chaos.md)
  prereqs       install the packages that the tests need, where that is possible
  deb|rpm [--arch x86_64|aarch64] [DIR]
                build a package into DIR, without one into the build's own folder
  test-packages install, upgrade, remove and purge both packages on a clean root
  bench [ARGS]  build and run the benchmarks
  kernels [PACKAGES]
                test gates, addresses and disks with kernels of Debian, in QEMU
  tidy          the house rules: dependency edges, licences, sizes of files and functions
";

/// 2, as in the product: the command line was not understood.
const EXIT_USAGE: u8 = 2;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let (task, rest) = args.split_first().map_or(("", &args[..]), |(task, rest)| (*task, rest));
    let done = match (task, rest) {
        ("prereqs", []) => needs::of_tests(&[]).ensure(),
        ("test", rest) => suite::run(rest),
        ("agents", words) => suite::run_agents(words),
        ("demo", rest) => demo(rest, &args),
        ("chaos", rest) => chaos(rest),
        ("bench", rest) => bench(rest),
        ("deb" | "rpm", rest) => packages::build(task, rest),
        ("test-packages", []) => packages::test(),
        ("kernels", packages) => kernels(packages),
        ("tidy", []) => cargo::run(&["test", "--package", "xtask"]),
        ("help" | "--help" | "-h", _) => {
            print!("{USAGE}");
            return ExitCode::SUCCESS;
        }
        _ => {
            eprint!("{USAGE}");
            return ExitCode::from(EXIT_USAGE);
        }
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            if let Some(message) = failure.message {
                eprintln!("xtask: {message}");
            }
            ExitCode::from(failure.code)
        }
    }
}

/// Builds the program, with the host of native plug-ins, and runs its demo.
fn demo(rest: &[&str], args: &[&str]) -> Result<(), Failure> {
    needs::of_demo(rest).ensure()?;
    cargo::run_program("steadfast", &["steadfast", "plugin-host"], args)
}

/// Builds the chaos test and, unless `--program` names another one, the program that it tests.
fn chaos(rest: &[&str]) -> Result<(), Failure> {
    needs::of_chaos().ensure()?;
    let has_program = rest.iter().any(|arg| arg.split('=').next() == Some("--program"));
    cargo::run_program("chaos", if has_program { &["chaos"] } else { &["chaos", "steadfast"] }, rest)
}

/// Builds the benchmarks and the optimised program that they measure, and runs them.
fn bench(rest: &[&str]) -> Result<(), Failure> {
    needs::of_bench(rest).ensure()?;
    cargo::run_optimised("bench", rest)
}

/// Runs tests with other kernels than this machine's.
fn kernels(packages: &[&str]) -> Result<(), Failure> {
    let script = cargo::workspace().join("xtask/kernels/run");
    cargo::pass_through(std::process::Command::new(script).args(packages))
}

/// Why a task ended early.
struct Failure {
    /// What to say; `None` when the program that failed has said it.
    message: Option<String>,
    /// The exit code to pass on.
    code: u8,
}

impl From<String> for Failure {
    fn from(message: String) -> Self {
        Self { message: Some(message), code: 1 }
    }
}
