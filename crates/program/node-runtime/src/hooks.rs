//! External programs that the daemon runs for checks, group hooks and notifications. No cluster operation waits for them.

mod builtin_checks;
pub(crate) mod checks;
pub mod delivery;
pub mod incidents;
pub(crate) mod notifications;
pub(crate) mod transitions;
mod webhook;

use crate::member::LocalMember;
use incidents::Severity;
use model::desired::NotifySpec;
use process::{Job, SpawnError, Termination};
use std::path::PathBuf;
use std::time::Duration;

const SEARCH_PATH: &str = "/usr/sbin:/usr/bin:/sbin:/bin:/usr/local/sbin:/usr/local/bin";

/// The failure of an external program.
#[derive(Debug, thiserror::Error)]
pub enum HookError {
    /// The program could not be started.
    #[error(transparent)]
    Spawn(#[from] SpawnError),
    /// The user that the program should run as does not exist.
    #[error(transparent)]
    User(#[from] process::UnknownUser),
    /// The program did not exit with status 0 in time.
    #[error("{} {}{}", .program.display(), describe_termination(.termination, *.timeout), last_line(.output))]
    Failed {
        program: PathBuf,
        /// The way in which the program ended.
        termination: Termination,
        /// The time that the program was allowed.
        timeout: Duration,
        /// The masked output of the program.
        output: String,
    },
    /// A webhook responded with a status other than 2xx.
    #[error("the webhook responded with HTTP status {0}{hint}", hint = redirect_hint(.0))]
    Status(String),
    /// A webhook has limited the request rate.
    #[error("the webhook responded with HTTP status {status}; wait {} before the next request", model::HumanDuration(*.pause))]
    RateLimited {
        /// The HTTP status.
        status: String,
        /// The time that the response asks for, or a default.
        pause: Duration,
    },
    /// The value of a secret cannot be used for a setting of a webhook.
    #[error("the secret in `{key}` must result in {expected}; change it with `steadfast secret set`")]
    InvalidSecret {
        /// The key of the setting.
        key: String,
        /// A description of the valid values.
        expected: &'static str,
    },
    /// The recipient was changed to one that receives single events.
    #[error("the recipient no longer receives incidents")]
    NoIncidents,
}

fn redirect_hint(status: &str) -> &'static str {
    if status.starts_with('3') { " (redirects are not followed; configure the final URL)" } else { "" }
}

/// Whether a recipient's `level` and `events` select an event.
fn selects_event(recipient: &NotifySpec, id: u32, severity: Severity) -> bool {
    let is_selected = recipient.events.contains(&id)
        || recipient.level.as_ref().is_some_and(|minimum| severity >= Severity::from_level(minimum));
    // Two failing recipients would otherwise notify each other endlessly.
    is_selected && id != events::NotificationFailed::ENTRY.id
}

/// Whether a recipient's `groups` select an event about `group`.
fn selects_group(recipient: &NotifySpec, group: Option<&str>) -> bool {
    recipient.groups.is_empty() || recipient.groups.iter().any(|name| group == Some(name.as_str()))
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
    let mut job = Job::new(command.first().map_or("", String::as_str)).env("PATH", SEARCH_PATH);
    job.args = command.iter().skip(1).map(Into::into).collect();
    job
}

/// The job for a program that runs as `user`, or as the daemon's user.
async fn build_job_as(command: &[String], user: Option<&str>) -> Result<Job, HookError> {
    let job = build_job(command);
    let Some(user) = user else { return Ok(job) };
    let account = process::lookup_account(user).await?;
    let mut job = job.env("HOME", account.home).env("USER", user).env("LOGNAME", user);
    job.user = Some(account.ids);
    Ok(job)
}

/// Runs a job to completion.
///
/// Fails unless the program exits with status 0 in time. The error has the exit status and the last line of output.
pub async fn run_to_success(node: &LocalMember, job: &Job, timeout: Duration) -> Result<(), HookError> {
    run_for_output(node, job, timeout).await.map(drop)
}

/// The output in an error is masked. That of a success is not, and must not be shown.
async fn run_for_output(node: &LocalMember, job: &Job, timeout: Duration) -> Result<String, HookError> {
    let finished = process::run(job, timeout).await?;
    match finished.termination {
        Termination::Exited(0) => Ok(finished.output),
        termination => Err(HookError::Failed {
            program: job.program.clone(),
            termination,
            timeout,
            output: node.secret_mask().apply(&finished.errors),
        }),
    }
}
