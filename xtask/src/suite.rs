//! Runs the test tiers, and simulations with new seeds.
//!
//! Uses nextest where it is installed, because it runs the tests of different binaries in parallel, and Cargo's own
//! runner elsewhere. A test that the machine cannot run appends its name to a file, which is printed at the end.

use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::cargo::{self, BUILD_CONFIG, target_dir};
use crate::distributions::{DEBIAN_13, Distribution};
use crate::full::Selection;
use crate::releases::RELEASES;
use crate::tiers::{Tier, module_filter};
use crate::{Failure, needs};

/// Read by `lab::skip`.
pub(crate) const SKIPPED_LOG: &str = "STEADFAST_SKIPPED_LOG";

/// Makes simulations, property tests and fuzz targets run their full number of cases.
const FULL_RUN: &str = "STEADFAST_FULL_TESTS";

/// Names the object store for the tests of `vote-storage`.
const S3_SERVER: &str = "STEADFAST_S3_SERVER";

/// Lists the `bin` directories of the PostgreSQL versions that are tested besides Debian's.
const POSTGRESQL_BINS: &str = "STEADFAST_POSTGRESQL_BINS";

/// Names the root file system of all test hosts.
const LAB_ROOT: &str = "STEADFAST_LAB_ROOT";

/// Names the root file system for the cluster of mixed distributions.
const DEBIAN_13_ROOT: &str = "STEADFAST_DEBIAN_13";

/// The end-to-end tests that read [`DEBIAN_13_ROOT`].
const MIXED_DISTRIBUTIONS_MODULE: &str = "mixed_distributions";

/// The word in the names of seeded tests. Selecting their crates would change the features, and cause another build.
const SEEDED_TESTS: &str = "seeds";

/// Seeds in one round of `test --long`: a few minutes on two CPUs.
const SEEDS_PER_ROUND: u64 = 200;

/// Environment variables for the tests.
type Variables = Vec<(&'static str, OsString)>;

/// Runs the tests of a tier. `args` go to the test runner.
pub(crate) fn run(tier: Tier, args: &[&str]) -> Result<(), Failure> {
    needs::for_tests(tier, args).ensure()?;
    run_tests(tier, args, prepare_tools(tier))
}

/// Builds what the tests of all tiers need, without running them.
pub(crate) fn build_all() -> Result<(), Failure> {
    prepare_full_run()?;
    cargo::run(&["test", "--no-run", "--config", BUILD_CONFIG, "--workspace"])
}

/// Runs a share of the tests of all tiers. Unlike [`run`], it first builds what they would otherwise be skipped without.
pub(crate) fn run_selection(selection: &Selection) -> Result<(), Failure> {
    if selection.selects_test(&module_filter(MIXED_DISTRIBUTIONS_MODULE)) {
        DEBIAN_13.build()?;
    }
    run_tests(Tier::Full, &selection.runner_args(), prepare_full_run()?)
}

fn prepare_full_run() -> Result<Variables, Failure> {
    needs::for_tests(Tier::Full, &[]).ensure()?;
    RELEASES.iter().try_for_each(|release| release.find_or_build().map(drop))?;
    Ok(prepare_tools(Tier::Full))
}

/// Installs the tools that Debian lacks. Returns the variables that name them, and whatever earlier runs have built.
fn prepare_tools(tier: Tier) -> Variables {
    let mut variables = release_programs();
    variables.extend(accessibility_checker().map(|script| ("STEADFAST_AXE", script.into())));
    if tier == Tier::Full {
        variables.push((FULL_RUN, "1".into()));
        variables.extend(object_store().map(|program| (S3_SERVER, program.into())));
        variables.extend(openapi_validator().map(|program| (OPENAPI_VALIDATOR, program.into())));
        variables.extend(postgresql_versions().map(|dirs| (POSTGRESQL_BINS, dirs)));
        variables.extend(DEBIAN_13.built_dir().map(|dir| (DEBIAN_13_ROOT, dir.into())));
    }
    variables
}

/// Runs the tests of a tier on hosts with another distribution: those that `args` select, or else the distribution's.
pub(crate) fn run_on(distribution: &Distribution, tier: Tier, args: &[&str]) -> Result<(), Failure> {
    needs::for_tests(tier, &["-p", "steadfast"]).ensure()?;
    let mut variables = release_programs();
    variables.push((LAB_ROOT, distribution.build()?.into()));
    let filters = if args.is_empty() { distribution.test_filters() } else { Vec::new() };
    let filters = filters.iter().map(String::as_str);
    let args: Vec<&str> =
        args.iter().copied().chain(args.is_empty().then_some("--")).chain(filters).collect();
    run_tests(tier, &args, variables)
}

/// Runs the lifecycle of the installed OCF agents whose names contain one of `words`, or of all.
pub(crate) fn run_agents(words: &[&str]) -> Result<(), Failure> {
    needs::for_tests(Tier::Full, &["-p", "steadfast"]).ensure()?;
    run_tests(Tier::Full, &["agents"], vec![("STEADFAST_AGENTS", words.join(" ").into())])
}

/// Runs the simulations with seeds that no earlier run used, until one fails or Ctrl-C is pressed.
pub(crate) fn run_new_seeds(args: &[&str]) -> Result<(), Failure> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let first = match args {
        [] => now.as_secs() * SEEDS_PER_ROUND,
        [first] => first.parse().map_err(|_| format!("invalid first seed `{first}`: expected a number"))?,
        _ => return Err("usage: cargo xtask test --long [FIRST_SEED]".to_owned().into()),
    };
    for from in (first..).step_by(usize::try_from(SEEDS_PER_ROUND).unwrap_or(usize::MAX)) {
        let seeds = format!("{from}..{}", from.saturating_add(SEEDS_PER_ROUND));
        eprintln!("seeds {seeds}; press Ctrl-C to stop");
        run_tests(Tier::Full, &[SEEDED_TESTS], vec![("STEADFAST_SEEDS", seeds.into())])?;
    }
    Ok(())
}

fn run_tests(tier: Tier, args: &[&str], mut variables: Variables) -> Result<(), Failure> {
    // Each part of the third tier has its own file.
    let skipped =
        std::env::var_os(SKIPPED_LOG).map_or_else(|| target_dir().join("skipped-tests.log"), PathBuf::from);
    fs::write(&skipped, "").map_err(|error| format!("could not write {}: {error}", skipped.display()))?;
    variables.push((SKIPPED_LOG, skipped.clone().into()));
    let (cargo_args, filters) = args.split_at(args.iter().position(|arg| *arg == "--").unwrap_or(args.len()));
    let mut command = runner(tier);
    if !cargo_args.iter().any(|arg| ["-p", "--package"].contains(arg)) {
        command.push("--workspace");
    }
    command.extend(cargo_args);
    command.extend(["--", "--include-ignored"]);
    command.extend(filters.iter().skip(1));
    let excluded = tier.excluded_tests();
    let skips: Vec<_> = excluded.iter().flat_map(|name| ["--skip", name]).collect();
    eprintln!("$ cargo {} --skip ... ({} tests of other tiers and tasks)", command.join(" "), excluded.len());
    let result = cargo::pass_through(cargo::command().args(command).args(skips).envs(variables));
    print!("{}", fs::read_to_string(&skipped).unwrap_or_default());
    result
}

fn runner(tier: Tier) -> Vec<&'static str> {
    if !cargo::has_subcommand("nextest") {
        return vec!["test", "--no-fail-fast", "--config", BUILD_CONFIG];
    }
    let mut runner = vec!["nextest", "run", "--no-fail-fast", "--config", BUILD_CONFIG];
    if std::thread::available_parallelism().is_ok_and(|count| count.get() == 2) {
        runner.extend(["--profile", if tier == Tier::Full { "two-cpus-full" } else { "two-cpus" }]);
    }
    runner
}

/// The released programs that have been built, unless the environment names others.
fn release_programs() -> Variables {
    let unnamed = RELEASES.iter().filter(|release| std::env::var_os(release.variable).is_none());
    unnamed.filter_map(|release| Some((release.variable, release.built_dir()?.into()))).collect()
}

/// SeaweedFS from conda-forge. Debian has no object store with conditional writes.
fn object_store() -> Option<PathBuf> {
    if std::env::var_os(S3_SERVER).is_some() {
        return None;
    }
    Some(install_conda_package("seaweedfs", "weed")?.join("weed"))
}

/// The variable that names the program `openapi-spec-validator`.
const OPENAPI_VALIDATOR: &str = "STEADFAST_OPENAPI_VALIDATOR";

/// `openapi-spec-validator` from conda-forge. Debian 12 has no validator for OpenAPI 3.1.
fn openapi_validator() -> Option<PathBuf> {
    const PROGRAM: &str = "openapi-spec-validator";
    if std::env::var_os(OPENAPI_VALIDATOR).is_some() {
        return None;
    }
    Some(install_conda_package(PROGRAM, PROGRAM)?.join(PROGRAM))
}

/// The oldest supported and the newest version of PostgreSQL, from conda-forge.
fn postgresql_versions() -> Option<OsString> {
    if std::env::var_os(POSTGRESQL_BINS).is_some() {
        return None;
    }
    std::env::join_paths([install_conda_package("postgresql=14", "postgres")?, newest_postgresql()?]).ok()
}

/// The `bin` directory of the newest PostgreSQL, from conda-forge.
pub(crate) fn newest_postgresql() -> Option<PathBuf> {
    install_conda_package("postgresql=18", "postgres")
}

/// Installs a package under `target` if `micromamba` is available, and returns the directory of `program`.
pub(crate) fn install_conda_package(package: &str, program: &str) -> Option<PathBuf> {
    let prefix = target_dir().join(package.replace('=', "-"));
    let bin_dir = prefix.join("bin");
    if !bin_dir.join(program).is_file() {
        let create = ["create", "--yes", "--quiet", "--channel", "conda-forge", package, "--prefix"];
        Command::new("micromamba").args(create).arg(&prefix).status().ok()?;
        // Tests copy PostgreSQL to each host, and these directories have two thirds of its files. They may not exist.
        for unused in ["share/terminfo", "share/man"] {
            let _ = fs::remove_dir_all(prefix.join(unused));
        }
    }
    bin_dir.join(program).is_file().then_some(bin_dir)
}

/// The axe-core script, installed under `target` if `npm` is available.
fn accessibility_checker() -> Option<PathBuf> {
    let prefix = target_dir().join("axe");
    let script = prefix.join("node_modules/axe-core/axe.min.js");
    if !script.is_file() {
        let install =
            ["install", "--silent", "--ignore-scripts", "--no-audit", "axe-core@4.14.2", "--prefix"];
        Command::new("npm").args(install).arg(&prefix).status().ok()?;
    }
    script.is_file().then_some(script)
}
