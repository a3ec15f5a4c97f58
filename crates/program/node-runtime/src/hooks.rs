//! External programs that the daemon runs for checks and notifications. No cluster operation waits for them.

pub(crate) mod checks;
pub mod delivery;
pub(crate) mod notifications;

use process::{Job, SpawnError, Termination};
use std::path::PathBuf;
use std::time::Duration;

/// The failure of an external program.
#[derive(Debug, thiserror::Error)]
pub enum HookError {
    /// The program could not be started.
    #[error(transparent)]
    Spawn(#[from] SpawnError),
    /// The program did not exit with status 0 in time.
    #[error("{} {}{}", .program.display(), describe_termination(.termination, *.timeout), last_line(.output))]
    Failed {
        /// The program.
        program: PathBuf,
        /// The way in which the program ended.
        termination: Termination,
        /// The time that the program was allowed.
        timeout: Duration,
        /// The output of the program.
        output: String,
    },
}

fn describe_termination(termination: &Termination, timeout: Duration) -> String {
    match termination {
        Termination::Exited(code) => format!("exited with status {code}"),
        Termination::Signalled(signal) => format!("was killed by signal {signal}"),
        Termination::TimedOut => format!("timed out after {}", model::HumanDuration(timeout)),
    }
}

/// The last line of `output` as the suffix of a message; empty if there is no output.
fn last_line(output: &str) -> String {
    output.trim().lines().next_back().map(|line| format!(": {line}")).unwrap_or_default()
}

/// The job for a program and its arguments.
fn build_job(command: &[String]) -> Job {
    let mut job =
        Job::new(command.first().map_or("", String::as_str)).env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    job.args = command.iter().skip(1).map(Into::into).collect();
    job
}

/// Runs a job to completion.
///
/// # Errors
/// Fails unless the program exits with status 0 in time. The error has the exit status and the last line of output.
pub async fn run_to_success(job: &Job, timeout: Duration) -> Result<(), HookError> {
    let finished = process::run(job, timeout).await?;
    match finished.termination {
        Termination::Exited(0) => Ok(()),
        termination => Err(HookError::Failed {
            program: job.program.clone(),
            termination,
            timeout,
            output: finished.output,
        }),
    }
}
