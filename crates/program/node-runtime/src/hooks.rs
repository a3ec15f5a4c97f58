//! External programs that the daemon runs for checks and notifications. No cluster operation waits for them.

pub(crate) mod checks;
pub mod delivery;
pub(crate) mod notifications;

use process::{Job, Termination};
use std::time::Duration;

/// The job for a program and its arguments.
fn job(command: &[String]) -> Job {
    let mut job =
        Job::new(command.first().map_or("", String::as_str)).env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    job.args = command.iter().skip(1).map(Into::into).collect();
    job
}

/// Runs a job to completion.
///
/// # Errors
/// Fails unless the program exits with status 0 in time. The error has the exit status and the last line of output.
pub async fn run_to_success(job: &Job, timeout: Duration) -> Result<(), String> {
    let finished = process::run(job, timeout).await.map_err(|error| error.to_string())?;
    let status = match finished.termination {
        Termination::Exited(0) => return Ok(()),
        Termination::Exited(code) => format!("exited with status {code}"),
        Termination::Signalled(signal) => format!("was killed by signal {signal}"),
        Termination::TimedOut => format!("timed out after {}", model::HumanDuration(timeout)),
    };
    let last_line =
        finished.output.trim().lines().next_back().map(|line| format!(": {line}")).unwrap_or_default();
    Err(format!("{} {status}{last_line}", job.program.display()))
}
