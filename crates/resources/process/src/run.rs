//! Runs a program to completion, with a timeout.

use crate::job::{Job, SpawnError, Started};
use crate::record::Record;
use std::os::unix::process::ExitStatusExt as _;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How a program terminated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RunEnd {
    /// The program exited with this code.
    Exited(i32),
    /// The program was killed by this signal.
    Signalled(i32),
    /// The program exceeded its timeout, and was killed with its process group and all its descendants.
    TimedOut,
}

/// The result of a completed run.
#[derive(Debug, Clone)]
pub struct Ended {
    /// How the program terminated.
    pub how: RunEnd,
    /// The tail of the output.
    pub output: String,
    /// Whether earlier output was discarded.
    pub overflowed: bool,
    /// The tail of standard error. Equal to `output` if the streams are not captured separately.
    pub errors: String,
}

/// How long the pipes are still read after the program has exited. The full time elapses only if the program left
/// children behind that hold a pipe open.
const DRAIN: Duration = Duration::from_millis(20);

/// Runs a program until it exits or `deadline` has elapsed. Dropping the future kills the program, its process group
/// and all its descendants.
///
/// If the job has a [PID file](Job::pid_file), an orphaned run that the file refers to is killed first.
///
/// # Errors
/// Fails if the program cannot be started.
pub async fn run(job: &Job, deadline: Duration) -> Result<Ended, SpawnError> {
    let record = job.record.as_deref().map(Record);
    if let Some(record) = record {
        record.end_former(deadline).await.map_err(|pid| SpawnError::FormerRuns { pid })?;
    }
    let until = Instant::now() + deadline;
    let Ok(started) = timeout_at(until, job.clone().start()).await else {
        return Ok(never_ran(job, deadline));
    };
    let started = started?;
    let mut running = EndedIfDropped(started, record);
    let how = match timeout_at(until, running.0.ended()).await {
        Ok(Ok(status)) => match (status.code(), status.signal()) {
            (Some(code), _) => RunEnd::Exited(code),
            (None, signal) => RunEnd::Signalled(signal.unwrap_or(0)),
        },
        Ok(Err(source)) => {
            return Err(SpawnError::Run { program: job.program.clone(), source });
        }
        Err(_) => {
            running.0.kill_whole();
            // SIGKILL cannot be ignored, but a process in an uninterruptible system call exits only later.
            let _ = tokio::time::timeout(DRAIN, running.0.ended()).await;
            RunEnd::TimedOut
        }
    };
    running.0.drained(DRAIN).await;
    let (output, errors) = (running.0.output(), running.0.errors());
    Ok(Ended { how, output: output.text(), overflowed: output.overflowed(), errors: errors.text() })
}

/// Reports a start that did not complete as a timeout. The output names the usual cause, unresponsive storage.
fn never_ran(job: &Job, deadline: Duration) -> Ended {
    let or_dir = job.folder.as_ref().map_or_else(String::new, |dir| format!(" or {}", dir.display()));
    let (program, seconds) = (job.program.display(), deadline.as_secs_f64());
    let output = format!(
        "{program} did not start within {seconds:.1} s; the storage that holds the executable{or_dir} may be \
         unresponsive"
    );
    Ended { how: RunEnd::TimedOut, output, overflowed: false, errors: String::new() }
}

struct EndedIfDropped<'j>(Started, Option<Record<'j>>);

impl Drop for EndedIfDropped<'_> {
    fn drop(&mut self) {
        self.0.kill_whole();
        if let Some(record) = self.1 {
            record.remove();
        }
    }
}
