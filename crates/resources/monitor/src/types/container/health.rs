//! Runs `health_command` in a container.
//!
//! The command is a child of conmon, so it outlives a `podman exec` that is killed. A variable in its environment
//! identifies it and its children, and also shows whether Podman has started it at all.

use super::podman::Podman;
use crate::types::health_check::check_command;
use crate::types::process::Program;
use nonpoison::Mutex;
use process::ProcessIdentity;
use resource_api::Outcome;
use rustix::process::Signal;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The time after a successful check during which a stalled Podman is not a failure of the container, which could not be
/// restarted anyway. The stall may also be a dead disk, which only a failover repairs.
const STALL_TOLERANCE: Duration = Duration::from_secs(120);

/// The time in which a Podman that is not stalled responds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The health check of one container.
pub(super) struct HealthCommand {
    podman: Podman,
    program: Arc<Program>,
    command: Vec<String>,
    /// The PID of the container and the time of the last check that ran, if that one succeeded.
    last_success: Mutex<Option<(Option<i32>, Instant)>>,
}

impl HealthCommand {
    pub(super) fn new(podman: Podman, program: Arc<Program>, command: Vec<String>) -> Self {
        Self { podman, program, command, last_success: Mutex::default() }
    }

    pub(super) async fn check(self: Arc<Self>, time_limit: Duration) -> Result<(), Outcome> {
        static SEQUENCE: AtomicU64 = AtomicU64::new(0);
        let number = SEQUENCE.fetch_add(1, Ordering::Relaxed);
        let variable = format!("STEADFAST_HEALTH_CHECK={}.{number}", std::process::id());
        // The command inherits the cgroup of `podman exec`, which must therefore be the gated one.
        let job = self.program.attach_job(self.podman.exec_job(&variable, &self.command)?)?;
        let mut processes = CheckProcesses { program: &self.program, variable, has_finished: false };
        let began = Instant::now();
        let result = check_command(&job, time_limit).await;
        processes.has_finished = result.is_ok() || began.elapsed() < time_limit;
        let was_not_started = !processes.has_finished && processes.find().is_empty();
        drop(processes);
        if was_not_started
            && self.is_recently_healthy()
            && timeout(RESPONSE_TIMEOUT, self.podman.ping()).await.is_err()
        {
            tracing::warn!("skipped the health check of a container, because Podman does not respond");
            return Ok(());
        }
        *self.last_success.lock() = result.is_ok().then(|| (self.podman.container_pid(), Instant::now()));
        // `podman exec` passes on the command's exit code, so Podman's path would mislead.
        let podman = job.program.display().to_string();
        result.map_err(|why| match why.text.strip_prefix(&podman) {
            Some(rest) => Outcome { text: rest.trim_start_matches([':', ' ']).to_owned(), ..why.clone() },
            None => why,
        })
    }

    fn is_recently_healthy(&self) -> bool {
        let last_success = *self.last_success.lock();
        last_success
            .is_some_and(|(pid, at)| pid == self.podman.container_pid() && at.elapsed() < STALL_TOLERANCE)
    }
}

/// The processes of one check. They are killed unless it finishes in time.
struct CheckProcesses<'a> {
    program: &'a Program,
    /// `NAME=value`, unique to the check.
    variable: String,
    has_finished: bool,
}

impl CheckProcesses<'_> {
    fn find(&self) -> Vec<ProcessIdentity> {
        let has_variable = |process: &ProcessIdentity| {
            let environment = std::fs::read(format!("/proc/{}/environ", process.pid)).unwrap_or_default();
            environment.split(|byte| *byte == 0).any(|variable| variable == self.variable.as_bytes())
        };
        self.program
            .members()
            .into_iter()
            .filter_map(ProcessIdentity::from_pid)
            .filter(has_variable)
            .collect()
    }
}

impl Drop for CheckProcesses<'_> {
    fn drop(&mut self) {
        if self.has_finished {
            return;
        }
        for process in self.find() {
            // It may have exited in the meantime.
            let _ = process.signal(Signal::KILL);
        }
    }
}
