//! `cargo xtask test --full`: the third tier, in named parts that can be run one at a time.
//!
//! [`parts`] lists them. [`runner`] starts each as a child process, and keeps its [`record`] and its log in the
//! [`results`] directory. A record counts only for the [`source`] that it was made with. [`table`] prints the records.

mod counts;
mod parts;
mod record;
mod requirements;
mod results;
mod runner;
mod selection;
mod source;
mod table;
#[cfg(test)]
mod tests;

use std::io;
use std::process::Command;

use crate::{EXIT_USAGE, Failure, cargo};
use parts::{PARTS, Part};
use results::ResultsDir;
use runner::{Job, Rerun};
use source::Source;

pub(crate) use selection::Selection;

/// The task that does the work of one part. Only the runner starts it.
pub(crate) const PART_TASK: &str = "run-part";

/// The options that are not passed to the test runner.
const OPTIONS: [&str; 4] = ["--list-parts", "--part", "--report", "--reset"];

const USAGE: &str = "usage: cargo xtask test --full [--list-parts | --part NAME... | --report | --reset]";

/// Whether the arguments after `--full` are for [`run_command`], and not a selection of tests.
pub(crate) fn accepts_args(args: &[&str]) -> bool {
    args.is_empty()
        || args.iter().any(|arg| OPTIONS.iter().any(|option| arg.split('=').next() == Some(option)))
}

/// Runs `cargo xtask test --full ARGS`.
pub(crate) fn run_command(args: &[&str]) -> Result<(), Failure> {
    let results = ResultsDir::new(cargo::target_dir().join("full-test"));
    let all: Vec<_> = PARTS.iter().collect();
    match args {
        [] => run_parts(&results, &all, Rerun::UnlessPassed),
        ["--part", patterns @ ..] if !patterns.is_empty() => {
            run_parts(&results, &find_parts(patterns)?, Rerun::Always)
        }
        ["--list-parts"] => {
            let rows: Vec<_> = all.iter().map(|part| [part.name.to_owned(), part.description()]).collect();
            print!("{}", table::align_columns(["Part", "Runs"], &rows));
            println!("\nA test that matches several parts for the same distribution belongs to the first.");
            Ok(())
        }
        ["--report"] => print_report(&results, &all),
        ["--reset"] => {
            results.remove_all()?;
            println!("Removed the results and logs of all parts.");
            Ok(())
        }
        _ => Err(usage_error(USAGE.to_owned())),
    }
}

/// Does the work of a part in this process.
pub(crate) fn execute_part(name: &str) -> Result<(), Failure> {
    find_parts(&[name])?.into_iter().try_for_each(Part::execute)
}

/// The parts that match one of the patterns, in the order of [`PARTS`]. A final `*` matches any rest of a name.
fn find_parts(patterns: &[&str]) -> Result<Vec<&'static Part>, Failure> {
    let matches = |pattern: &str, part: &Part| match pattern.strip_suffix('*') {
        Some(prefix) => part.name.starts_with(prefix),
        None => part.name == pattern,
    };
    let patterns: Vec<_> = patterns.iter().filter(|pattern| **pattern != "--part").collect();
    if patterns.is_empty() || patterns.iter().any(|pattern| pattern.starts_with('-')) {
        return Err(usage_error(USAGE.to_owned()));
    }
    if let Some(unknown) = patterns.iter().find(|pattern| !PARTS.iter().any(|part| matches(pattern, part))) {
        let advice = "`cargo xtask test --full --list-parts` lists the parts";
        return Err(usage_error(format!("unknown part `{unknown}`; {advice}")));
    }
    Ok(PARTS.iter().filter(|part| patterns.iter().any(|pattern| matches(pattern, part))).collect())
}

fn usage_error(message: String) -> Failure {
    Failure { message: Some(message), code: EXIT_USAGE }
}

fn run_parts(results: &ResultsDir, parts: &[&Part], rerun: Rerun) -> Result<(), Failure> {
    // Read once: a part may link this program again, and the kernel then reports a deleted file.
    let program = std::env::current_exe().map_err(|error| format!("could not find this program: {error}"))?;
    let jobs = parts.iter().map(|part| {
        let mut command = Command::new(&program);
        command.args([PART_TASK, part.name]);
        Job { name: part.name, command }
    });
    runner::run_jobs(results, &cargo::workspace(), jobs.collect(), rerun, &mut io::stderr())?;
    print_report(results, parts)
}

fn print_report(results: &ResultsDir, parts: &[&Part]) -> Result<(), Failure> {
    let names: Vec<_> = parts.iter().map(|part| part.name).collect();
    let report = table::Report::read(results, &names, Source::read(&cargo::workspace())?);
    print!("{report}");
    if report.all_passed() { Ok(()) } else { Err(Failure { message: None, code: 1 }) }
}
