//! Runs parts one after another as child processes, and records the result of each as soon as it is known.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use super::counts::TestCounts;
use super::record::{Outcome, Record};
use super::requirements::{CANNOT_RUN_PREFIX, EXIT_CANNOT_RUN};
use super::results::{ResultsDir, RunLock, io_error};
use super::source::Source;
use super::table::{format_duration, short_path};
use crate::suite::SKIPPED_LOG;

/// Makes the test runners print what [`TestCounts`] reads, whatever the user has configured.
const OUTPUT_VARIABLES: [(&str, &str); 2] = [("CARGO_TERM_COLOR", "never"), ("NEXTEST_STATUS_LEVEL", "pass")];

/// A part, and the process that does its work.
pub(super) struct Job {
    pub(super) name: &'static str,
    pub(super) command: Command,
}

/// Whether a part that has passed on the current source runs again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rerun {
    Always,
    UnlessPassed,
}

/// Runs the jobs, and continues after one that fails. An error means that the results could not be kept.
pub(super) fn run_jobs(
    results: &ResultsDir,
    work_tree: &Path,
    mut jobs: Vec<Job>,
    rerun: Rerun,
    progress: &mut impl Write,
) -> Result<(), String> {
    let lock = results.lock_for_run()?;
    results.mark_interrupted(&lock)?;
    // The terminal may be closed during a run of many hours. The run continues, because the records have the results.
    let mut print = |line: String| drop(writeln!(progress, "{line}"));
    if rerun == Rerun::UnlessPassed {
        let (source, total) = (Source::read(work_tree)?, jobs.len());
        let record = |job: &Job| results.read_record(job.name).ok().flatten();
        jobs.retain(|job| !record(job).is_some_and(|record| record.has_passed_on(&source)));
        // Known failures come last. Otherwise a series of interrupted runs would repeat them and never get further.
        jobs.sort_by_cached_key(|job| {
            record(job)
                .is_some_and(|record| record.source == source && matches!(record.outcome, Outcome::Failed(_)))
        });
        print(format!("{} of {total} parts have already passed on {source}.", total - jobs.len()));
    }
    let total = jobs.len();
    for (number, job) in (1..).zip(jobs) {
        let name = job.name;
        if let Err(error) = results.read_record(name) {
            print(format!("Replacing a damaged record: {error}"));
        }
        print(format!(
            "[{number}/{total}] {name}: running; output in {}",
            short_path(&results.log_path(name))
        ));
        let Record { outcome, duration, .. } = run_job(results, work_tree, job, &lock)?;
        print(format!(
            "[{number}/{total}] {name}: {} after {}",
            outcome.as_word(),
            format_duration(duration)
        ));
    }
    Ok(())
}

fn run_job(results: &ResultsDir, work_tree: &Path, job: Job, lock: &RunLock) -> Result<Record, String> {
    let Job { name, mut command } = job;
    let source = Source::read(work_tree)?;
    let mut record =
        Record { source, duration: Duration::ZERO, tests: TestCounts::default(), outcome: Outcome::Running };
    results.write_record(name, &record, lock)?;

    let (log, skipped_log) = (results.create_logs(name)?, results.skipped_log_path(name));
    command.current_dir(work_tree).envs(OUTPUT_VARIABLES).env(SKIPPED_LOG, &skipped_log);
    let start = Instant::now();
    let run = || command.stdin(lock.share_with_child()?).stdout(log.try_clone()?).stderr(log).status();
    let status = run();
    record.duration = start.elapsed();

    let output = read_lossy(&results.log_path(name))?;
    record.tests = TestCounts::from_output(&output, &read_lossy(&skipped_log)?);
    record.outcome = match status {
        Ok(status) => evaluate_exit(status, &output, &record.tests),
        Err(error) => Outcome::Failed(format!("could not start the part: {error}")),
    };
    if record.outcome == Outcome::Passed && Source::read(work_tree)? != record.source {
        record.outcome = Outcome::Invalidated;
    }
    results.write_record(name, &record, lock)?;
    Ok(record)
}

fn evaluate_exit(status: ExitStatus, output: &str, tests: &TestCounts) -> Outcome {
    let last_line = output.lines().map(str::trim).rfind(|line| !line.is_empty()).unwrap_or_default();
    if status.code() == Some(EXIT_CANNOT_RUN.into())
        && let Some((_, reason)) = last_line.split_once(CANNOT_RUN_PREFIX)
    {
        return Outcome::Skipped(reason.to_owned());
    }
    if !status.success() {
        let explains = tests.failed.is_empty() && !last_line.is_empty();
        return Outcome::Failed(if explains {
            format!("{status}; last line: {last_line}")
        } else {
            status.to_string()
        });
    }
    if tests.passed == 0 && !tests.skipped.is_empty() {
        return Outcome::Skipped("all of its tests were skipped".to_owned());
    }
    Outcome::Passed
}

/// The output of a guest's console or of a killed process need not be UTF-8.
fn read_lossy(path: &Path) -> Result<String, String> {
    Ok(String::from_utf8_lossy(&fs::read(path).map_err(io_error("read", path))?).into_owned())
}
