//! The project's tasks: `cargo xtask TASK`.
//!
//! Uses only the standard library, so that it builds in seconds on a fresh machine. Each task first installs the system
//! packages that it needs ([`prereqs`]), and prints every Cargo command before it runs it.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command-line tool")]

mod book;
mod cargo;
mod distributions;
mod full;
mod needs;
mod packages;
mod prereqs;
mod release;
mod releases;
mod suite;
mod tiers;

use std::process::ExitCode;

use distributions::Distribution;
use tiers::Tier;

const USAGE: &str = "\
Usage: cargo xtask TASK [ARGS]

  demo [ARGS]     build Steadfast and run `steadfast demo ARGS`
  test [ARGS]     run the unit tests, simulations and end-to-end tests; ARGS go to the test runner
  test --full     also run third-party agents and servers, all seeds, packages, chaos runs, distributions, kernels
                  and SELinux, in parts; continues with the parts that have not passed on this source
  test --full --list-parts | --part NAME... | --report | --reset
                  list the parts; run the named ones; print the table of results; delete the results
  test --full ARGS
                  run the selected tests of all tiers
  test --long [FIRST_SEED]
                  run the simulations with new seeds until Ctrl-C; print the seed that fails
  agents [WORDS]  run the lifecycle of the installed OCF agents, or of those whose names contain a word
  chaos [WORKLOAD] [--seed N] [--steps N] [--topology three-nodes|witness] [--own-kernels] [--program PATH]
        [--gate ebpf|nftables] [--postgresql DIR] [--dry-run]
                  run random faults and administrator actions against a real cluster (docs/chaos.md)
  prereqs [--full]
                  install the packages that the tests need
  book            build the manual as a site, and print the path of its start page
  deb|rpm|image [--arch x86_64|aarch64] [DIR]
                  build a package or the container image into DIR (default: under target/)
  release --key KEY --maintainer 'NAME <ADDRESS>' (--first | --previous DIR) OUT
                  build and sign everything that a maintainer uploads, for both architectures (docs/releasing.md)
  test-packages   lint both packages; test them and `cargo install --git` on a clean root file system
  test-release    build a release with a throwaway key; install and upgrade it from its repositories on clean hosts
  test-arm64      build and lint the ARM64 packages, and run a mixed cluster under qemu-user
  bench [ARGS]    build and run the benchmarks
  kernels [PACKAGES]
                  test gates, addresses and disks on Debian's kernels in QEMU
  selinux         run the quick start, drills and group files in QEMU guests with SELinux enforcing
  fuzz [SECONDS [TARGETS]]
                  run the fuzz targets under AFL++, 120 s each by default
  tidy            check the project's rules: crate dependencies, licences, sizes, vocabulary

With `--distribution debian-13|sid`, the tasks test, chaos, test-packages and test-release use hosts of that distribution.
";

/// Exit code for an invalid command line, as in the product.
const EXIT_USAGE: u8 = 2;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let (task, rest) = args.split_first().map_or(("", &args[..]), |(task, rest)| (*task, rest));
    let result = match (task, rest) {
        ("prereqs", []) => needs::for_tests(Tier::Standard, &[]).ensure(),
        ("prereqs", ["--full"]) => needs::for_tests(Tier::Full, &[]).ensure(),
        ("test", ["--long", rest @ ..]) => suite::run_new_seeds(rest),
        ("test", ["--full", rest @ ..]) if full::accepts_args(rest) => full::run_command(rest),
        (full::PART_TASK, [name]) => full::execute_part(name),
        ("test", rest) => test(rest),
        ("agents", words) => suite::run_agents(words),
        ("demo", _) => demo(&args),
        ("chaos", rest) => chaos(rest),
        ("bench", rest) => bench(rest),
        ("book", []) => book::build_site().map(|site| println!("{}", site.join("index.html").display())),
        ("deb" | "rpm" | "image", rest) => packages::build(task, rest),
        ("release", rest) => release::build(rest),
        ("test-packages", rest) => parse_distribution(task, rest).and_then(packages::test),
        ("test-release", rest) => parse_distribution(task, rest).and_then(release::test),
        ("test-arm64", []) => packages::test_arm64(),
        ("kernels", packages) => kernels(packages),
        ("selinux", []) => packages::test_selinux(),
        ("fuzz", rest) => fuzz(rest),
        ("tidy", []) => tidy(),
        ("help" | "--help" | "-h", _) => {
            print!("{USAGE}");
            return ExitCode::SUCCESS;
        }
        _ => {
            eprint!("{USAGE}");
            return ExitCode::from(EXIT_USAGE);
        }
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            if let Some(message) = failure.message {
                eprintln!("xtask: {message}");
            }
            ExitCode::from(failure.code)
        }
    }
}

/// Runs the selected tests, of all tiers if `args` contain `--full`.
fn test(args: &[&str]) -> Result<(), Failure> {
    let (distribution, args) = Distribution::take_option(args)?;
    let (tier, args) = match &args[..] {
        ["--full", rest @ ..] => (Tier::Full, rest),
        rest => (Tier::Standard, rest),
    };
    match distribution {
        Some(distribution) => suite::run_on(distribution, tier, args),
        None => suite::run(tier, args),
    }
}

/// Checks the project's rules. The licence check reads the dependencies' manifests, and does not download them.
fn tidy() -> Result<(), Failure> {
    cargo::run(&["fetch", "--quiet", "--locked"])?;
    cargo::run(&["test", "--package", "xtask"])
}

/// Parses the arguments of a task whose only option is `--distribution`.
fn parse_distribution(task: &str, args: &[&str]) -> Result<Option<&'static Distribution>, Failure> {
    let (distribution, rest) = Distribution::take_option(args)?;
    if !rest.is_empty() {
        return Err(format!("usage: cargo xtask {task} [--distribution debian-13|sid]").into());
    }
    Ok(distribution)
}

/// Builds the program and the plug-in host, and runs the demo.
fn demo(args: &[&str]) -> Result<(), Failure> {
    needs::for_demo().ensure()?;
    cargo::run_program("steadfast", &["--bin", "steadfast-plugin-host"], args)
}

/// Builds the chaos test and, unless `--program` names another one, the program that it tests.
fn chaos(rest: &[&str]) -> Result<(), Failure> {
    needs::for_chaos(rest).ensure()?;
    let has = |option: &str| rest.iter().any(|arg| arg.split('=').next() == Some(option));
    let tested: &[&str] =
        if has("--program") { &[] } else { &["--bin", "steadfast", "--bin", "steadfast-plugin-host"] };
    if let (Some(distribution), _) = Distribution::take_option(rest)?
        && !has("--dry-run")
    {
        distribution.build()?;
    }
    // Only the newest PostgreSQL has the slots that a logical subscriber needs to survive a failover.
    let wants_newest = has("postgresql")
        && !["--postgresql", "--program", "--own-kernels", "--distribution", "--dry-run"]
            .into_iter()
            .any(has);
    let newest = wants_newest
        .then(suite::newest_postgresql)
        .flatten()
        .map(|dir| format!("--postgresql={}", dir.display()));
    let args: Vec<&str> = rest.iter().copied().chain(newest.as_deref()).collect();
    // `--lib` is for the example plug-in. No program uses the library of `sim`, which takes long to build.
    let helpers = ["--bin", "lab-agent", "--lib", "--exclude", "sim"];
    cargo::run_program("chaos", &[&helpers, tested].concat(), &args)
}

/// Builds the benchmarks and the optimised program that they measure, and runs them.
fn bench(rest: &[&str]) -> Result<(), Failure> {
    needs::for_bench(rest).ensure()?;
    if rest.contains(&"reservation") {
        cargo::run(&["build", "--release", "--package", "lab"])?;
    }
    cargo::run_optimised("bench", rest)
}

/// Runs tests on other kernels, in QEMU.
fn kernels(packages: &[&str]) -> Result<(), Failure> {
    let script = cargo::workspace().join("xtask/kernels/run");
    cargo::pass_through(cargo::build_command(script).args(packages))
}

/// Runs the fuzz targets under a coverage-guided fuzzer.
fn fuzz(args: &[&str]) -> Result<(), Failure> {
    needs::for_fuzzing().ensure()?;
    let script = cargo::workspace().join("xtask/fuzz/run");
    cargo::pass_through(cargo::build_command(script).args(args))
}

/// The reason why a task failed.
#[derive(Debug)]
struct Failure {
    /// `None` if the failed program has printed its own error.
    message: Option<String>,
    /// The exit code to pass on.
    code: u8,
}

impl From<String> for Failure {
    fn from(message: String) -> Self {
        Self { message: Some(message), code: 1 }
    }
}
