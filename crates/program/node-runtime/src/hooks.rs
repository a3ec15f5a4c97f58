//! Programs that the daemon runs beside the resources. Nothing in the cluster waits for one.

pub(crate) mod checks;
pub mod delivery;
pub(crate) mod notifications;

use process::{Job, RunEnd};
use std::time::Duration;

/// The job for a program and its arguments.
fn job(command: &[String]) -> Job {
    let mut job =
        Job::new(command.first().map_or("", String::as_str)).env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    job.args = command.iter().skip(1).map(Into::into).collect();
    job
}

/// Runs a job. The error says how it ended, with its last line.
///
/// # Errors
/// It has not ended with 0 in time.
pub async fn run_to_success(job: &Job, limit: Duration) -> Result<(), String> {
    let ended = process::run(job, limit).await.map_err(|error| error.to_string())?;
    let how = match ended.how {
        RunEnd::Exited(0) => return Ok(()),
        RunEnd::Exited(code) => format!("ended with {code}"),
        RunEnd::Signalled(signal) => format!("was ended by signal {signal}"),
        RunEnd::TimedOut => format!("did not end within {limit:?}"),
    };
    let last_line =
        ended.output.trim().lines().next_back().map(|line| format!(": {line}")).unwrap_or_default();
    Err(format!("{} {how}{last_line}", job.program.display()))
}
