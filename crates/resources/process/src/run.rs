//! Runs a program to completion, with a timeout.

use crate::job::{ChildProcess, Job, SpawnError};
use crate::pid_file::PidFile;
use std::os::unix::process::ExitStatusExt as _;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How a program terminated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Termination {
    /// The program exited with this code.
    Exited(i32),
    /// The program was killed by this signal.
    Signalled(i32),
    /// The program exceeded its timeout, and was killed with its process group and all its descendants.
    TimedOut,
}

/// The result of a completed run.
#[derive(Debug, Clone)]
pub struct RunResult {
    /// How the program terminated.
    pub termination: Termination,
    /// The tail of the output.
    pub output: String,
    /// Whether earlier output was discarded.
    pub overflowed: bool,
    /// The tail of standard error. Equal to `output` if the streams are not captured separately.
    pub errors: String,
}

/// How long the pipes are still read after the program has exited. The full time elapses only if the program left
/// children behind that hold a pipe open.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(20);

/// How long after its deadline a run waits for the killed program to exit and for the rest of its output.
pub const KILL_TIMEOUT: Duration = Duration::from_millis(40);

/// Runs a program until it exits or `deadline` has elapsed. Dropping the future kills the program, its process group
/// and all its descendants.
///
/// If the job has a [PID file](Job::pid_file), an orphaned run that the file refers to is killed first.
pub async fn run(job: &Job, deadline: Duration) -> Result<RunResult, SpawnError> {
    kill_orphan(job, deadline).await?;
    start_and_wait(job, Instant::now() + deadline, KillTimeoutStart::AfterKill).await
}

/// Like [`run`], with an absolute deadline that also covers killing an orphaned run.
///
/// After a timeout, this function awaits nothing beyond `until` + [`KILL_TIMEOUT`], however long the kill takes. An
/// enclosing timeout that expires later therefore never discards the result and its output.
pub async fn run_until(job: &Job, until: Instant) -> Result<RunResult, SpawnError> {
    kill_orphan(job, until.saturating_duration_since(Instant::now())).await?;
    start_and_wait(job, until, KillTimeoutStart::AtDeadline).await
}

/// Kills the run that an earlier process has left behind under the job's [PID file](Job::pid_file), if there is one.
pub async fn kill_orphan(job: &Job, timeout: Duration) -> Result<(), SpawnError> {
    let Some(record) = job.pid_file.as_deref().map(PidFile) else { return Ok(()) };
    record.kill_orphan(timeout).await
}

/// The time from which [`KILL_TIMEOUT`] is counted. Killing a process tree scans `/proc`, which can take longer than that.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KillTimeoutStart {
    AtDeadline,
    AfterKill,
}

async fn start_and_wait(
    job: &Job,
    mut until: Instant,
    kill_start: KillTimeoutStart,
) -> Result<RunResult, SpawnError> {
    let record = job.pid_file.as_deref().map(PidFile);
    let deadline = until.saturating_duration_since(Instant::now());
    let Ok(started) = timeout_at(until, job.clone().start()).await else {
        return Ok(start_timeout_result(job, deadline));
    };
    let started = started?;
    let mut running = KillOnDrop(started, record);
    let how = match timeout_at(until, running.0.wait()).await {
        Ok(Ok(status)) => match (status.code(), status.signal()) {
            (Some(code), _) => Termination::Exited(code),
            (None, signal) => Termination::Signalled(signal.unwrap_or(0)),
        },
        Ok(Err(source)) => {
            return Err(SpawnError::Run { program: job.program.clone(), source });
        }
        Err(_) => {
            running.0.kill_tree();
            if kill_start == KillTimeoutStart::AfterKill {
                until = Instant::now();
            }
            // SIGKILL cannot be ignored, but a process in an uninterruptible system call exits only later.
            let _ = timeout_at(until + KILL_TIMEOUT / 2, running.0.wait()).await;
            Termination::TimedOut
        }
    };
    if how == Termination::TimedOut {
        let _ = timeout_at(until + KILL_TIMEOUT, running.0.drain_output(DRAIN_TIMEOUT)).await;
    } else {
        running.0.drain_output(DRAIN_TIMEOUT).await;
    }
    let (output, errors) = (running.0.output(), running.0.errors());
    Ok(RunResult {
        termination: how,
        output: output.text(),
        overflowed: output.overflowed(),
        errors: errors.text(),
    })
}

/// Reports a start that did not complete as a timeout. The output names the usual cause, unresponsive storage.
fn start_timeout_result(job: &Job, deadline: Duration) -> RunResult {
    let or_dir = job.working_dir.as_ref().map_or_else(String::new, |dir| format!(" or {}", dir.display()));
    let (program, seconds) = (job.program.display(), deadline.as_secs_f64());
    let output = format!(
        "{program} did not start within {seconds:.1} s; the storage that holds the executable{or_dir} may be \
         unresponsive"
    );
    RunResult { termination: Termination::TimedOut, output, overflowed: false, errors: String::new() }
}

struct KillOnDrop<'j>(ChildProcess, Option<PidFile<'j>>);

impl Drop for KillOnDrop<'_> {
    fn drop(&mut self) {
        self.0.kill_tree();
        if let Some(record) = self.1 {
            record.remove();
        }
    }
}
