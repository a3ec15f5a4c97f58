//! All tests, and simulations with new seeds.
//!
//! Nextest where it is installed, because it runs tests of different binaries beside each other; cargo's own runner
//! elsewhere. Tests that a machine cannot run name themselves in a file, which is printed at the end.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::cargo::{self, target_dir};
use crate::{Failure, needs};

/// Optimises the crates that simulations and searches run on.
const BUILD: &str = ".config/tests.toml";

/// Read by `lab::skip`.
const SKIPPED_LOG: &str = "STEADFAST_SKIPPED_LOG";

/// Names the object store for the tests of `vote-storage`.
const S3_SERVER: &str = "STEADFAST_S3_SERVER";

/// The crates whose tests draw from seeds, and the word in the names of those tests.
const SEEDED: [&str; 7] = ["--package", "sim", "--package", "lease", "--package", "planner", "seeds"];

/// Seeds in one round of `test --long`: some minutes on two processors.
const ROUND: u64 = 200;

pub(crate) fn run(args: &[&str]) -> Result<(), Failure> {
    if let ["--long", rest @ ..] = args {
        return run_new_seeds(rest);
    }
    needs::of_tests(args).ensure()?;
    let skipped = target_dir().join("skipped-tests.log");
    fs::write(&skipped, "").map_err(|error| format!("could not write {}: {error}", skipped.display()))?;
    let mut all = runner();
    if !args.iter().any(|arg| ["-p", "--package"].contains(arg)) {
        all.push("--workspace");
    }
    all.extend(args);
    let is_small = std::thread::available_parallelism().is_ok_and(|count| count.get() == 2);
    if is_small && args.is_empty() && all.contains(&"nextest") {
        all.extend(["--profile", "two-processors"]);
    }
    let object_store = args.is_empty().then(object_store).flatten();
    let mut variables = vec![(SKIPPED_LOG, skipped.as_os_str())];
    variables.extend(object_store.as_ref().map(|program| (S3_SERVER, program.as_os_str())));
    let axe = args.is_empty().then(accessibility_checker).flatten();
    variables.extend(axe.as_ref().map(|script| ("STEADFAST_AXE", script.as_os_str())));
    let tested = cargo::run_with(&all, &variables);
    print!("{}", fs::read_to_string(&skipped).unwrap_or_default());
    tested
}

/// SeaweedFS from conda-forge, installed below `target` where there is `micromamba`: Debian has no object store with
/// conditional writes.
fn object_store() -> Option<PathBuf> {
    if std::env::var_os(S3_SERVER).is_some() {
        return None;
    }
    let prefix = target_dir().join("seaweedfs");
    let program = prefix.join("bin/weed");
    if !program.is_file() {
        let create = ["create", "--yes", "--quiet", "--channel", "conda-forge", "seaweedfs", "--prefix"];
        Command::new("micromamba").args(create).arg(&prefix).status().ok()?;
    }
    program.is_file().then_some(program)
}

/// The script of axe-core, installed below `target` where there is `npm`.
fn accessibility_checker() -> Option<PathBuf> {
    let prefix = target_dir().join("axe");
    let script = prefix.join("node_modules/axe-core/axe.min.js");
    if !script.is_file() {
        let install =
            ["install", "--silent", "--ignore-scripts", "--no-audit", "axe-core@4.11.0", "--prefix"];
        Command::new("npm").args(install).arg(&prefix).status().ok()?;
    }
    script.is_file().then_some(script)
}

/// Runs the whole life of OCF agents, those with one of these words in their names or all. What is not installed is
/// skipped by name.
pub(crate) fn run_agents(words: &[&str]) -> Result<(), Failure> {
    // With "agents" in their names.
    let test = "agents";
    let args =
        ["test", "--config", BUILD, "--package", "steadfast", "--test", "all", test, "--", "--ignored"];
    needs::of_tests(&["-p", "steadfast", "agents"]).ensure()?;
    cargo::run_with(&args, &[("STEADFAST_AGENTS", words.join(" ").as_ref())])
}

/// Runs the simulations with seeds that no run has had, until one fails or Ctrl-C ends it.
fn run_new_seeds(args: &[&str]) -> Result<(), Failure> {
    let first = match args {
        [] => SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs() * ROUND),
        [first] => first
            .parse()
            .map_err(|_| format!("`{first}` is no seed; --long takes the first one, or nothing"))?,
        _ => return Err("--long takes the first seed, or nothing".to_owned().into()),
    };
    let mut tests = runner();
    tests.extend(SEEDED);
    for from in (first..).step_by(usize::try_from(ROUND).unwrap_or(usize::MAX)) {
        let seeds = format!("{from}..{}", from.saturating_add(ROUND));
        eprintln!("seeds {seeds}; Ctrl-C ends this");
        cargo::run_with(&tests, &[("STEADFAST_SEEDS", seeds.as_ref())])?;
    }
    Ok(())
}

fn runner() -> Vec<&'static str> {
    let mut runner = if cargo::has("nextest") {
        vec!["nextest", "run", "--no-fail-fast"]
    } else {
        vec!["test", "--lib", "--bins", "--tests", "--no-fail-fast"]
    };
    runner.extend(["--config", BUILD]);
    runner
}
