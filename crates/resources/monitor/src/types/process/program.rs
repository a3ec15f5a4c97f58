//! Supervises a foreground program: starts it, adopts it after a monitor restart, and stops it with all its children.
//!
//! The `process` type and all types that run a server (`server.rs`) build on this, and supply the job to run.
//!
//! * **The program outlives the monitor.** It writes its output to a file, and another file records its identity. A
//!   later monitor uses that to find the process and watches it like its own child.
//! * **All its processes are stopped.** Its children are in its cgroup or carry its mark, and a stop completes only
//!   when none of them remains.
//! * **Its exit is detected immediately** through a pidfd, whichever monitor started it. Only the parent gets the exit
//!   status, so it is unknown for an adopted process.
//!
//! This module never restarts a program; the planner decides that.

use super::identity::IdentityFile;
use super::log::Log;
use super::process_set::ProcessSet;
use crate::kind::MonitorContext;
use nonpoison::Mutex;
use process::{Job, ProcessIdentity, SpawnError, WatchedProcess};
use resource_api::message::MonitorEnvironment;
use resource_api::{Failure, Outcome, ResourceId};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::future::pending;
use std::io;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// A program that cannot read its configuration or bind its port exits within milliseconds. This is long enough to
/// report that in the outcome of `online`, and too short to slow a failover. A later exit is an ordinary failure.
const EARLY_EXIT_TIMEOUT: Duration = Duration::from_millis(50);

/// Time for all processes to exit after SIGKILL. Only a process in an uninterruptible system call takes longer.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

/// Part of the deadline that is reserved for SIGKILL and for reporting the outcome.
const DEADLINE_MARGIN: Duration = Duration::from_secs(1);

/// Interval between checks for remaining processes after the main process has exited.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The delay before another attempt to watch the main process, for example after a lack of file descriptors.
const WATCH_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Receives a description of the exit status of a program that is a child of this monitor.
type ExitReceiver = watch::Receiver<Option<String>>;

/// The child processes of this monitor, by resource. Shared by all resources of a type, because a process remains a
/// child of the monitor when its resource is opened again.
#[derive(Debug, Clone, Default)]
pub(in crate::types) struct Children(Arc<Mutex<BTreeMap<ResourceId, (ProcessIdentity, ExitReceiver)>>>);

impl Children {
    fn exit_receiver(&self, id: &ResourceId, identity: ProcessIdentity) -> Option<ExitReceiver> {
        let children = self.0.lock();
        children.get(id).filter(|(known, _)| *known == identity).map(|(_, ending)| ending.clone())
    }

    fn set(&self, id: &ResourceId, child: Option<(ProcessIdentity, ExitReceiver)>) {
        let mut children = self.0.lock();
        match child {
            Some(child) => children.insert(id.clone(), child),
            None => children.remove(id),
        };
    }
}

/// A resource's program.
#[derive(Debug)]
pub(in crate::types) struct Program {
    id: ResourceId,
    identity: IdentityFile,
    log: Log,
    processes: ProcessSet,
    children: Children,
    stop_timeout: Duration,
}

impl Program {
    /// Creates the handle for a resource's program, without any I/O.
    pub(in crate::types) fn new(
        id: &ResourceId,
        kind: &str,
        context: &MonitorContext,
        children: &Children,
        stop_timeout: Duration,
    ) -> Self {
        let place = &context.place;
        Self {
            id: id.clone(),
            identity: IdentityFile::new(place.run_dir.join(kind).join(id.file_name())),
            log: Log::new(id.log_file(&place.run_dir)),
            processes: ProcessSet::new(id, place),
            children: children.clone(),
            stop_timeout,
        }
    }

    /// Uses the directory of cgroups in `place` instead of the monitor's.
    pub(in crate::types) fn with_cgroup_of(self, place: &MonitorEnvironment) -> Self {
        Self { processes: ProcessSet::new(&self.id, place), ..self }
    }

    /// Checks whether the program is running, and if not, whether any of its processes remain.
    pub(in crate::types) fn probe(&self) -> Outcome {
        match self.check_running() {
            running if running.is_success() => running,
            other => match self.try_members() {
                Ok(none) if none.is_empty() => other,
                Ok(left) => failed(format!("{}; {} that it started are still running", other, Pids(&left))),
                Err(error) => unknown_state(&error),
            },
        }
    }

    /// Checks whether the main process is running. Cheap: reads two small files.
    pub(in crate::types) fn check_running(&self) -> Outcome {
        self.log.enforce_size_limit();
        let check = || -> io::Result<Outcome> {
            Ok(match self.identity.read()? {
                None => Outcome::not_running(),
                Some(identity) if identity.is_running()? => Outcome::running(),
                Some(identity) => self.exit_outcome(identity),
            })
        };
        check().unwrap_or_else(|error| unknown_state(&error))
    }

    /// Starts the program unless it is running. Dropping the future before it completes kills the program.
    pub(in crate::types) async fn start(&self, job: Job) -> Outcome {
        if self.check_running().is_success() {
            return Outcome::done();
        }
        // Processes from a previous run could still hold the port or files.
        if let Err(why) = self.kill_all(KILL_TIMEOUT).await {
            return why;
        }
        if let Err(error) = self.log.rotate() {
            return failed(format!("cannot create the log {}: {error}", self.log.path().display()));
        }
        let kill_guard = self.kill_on_drop();
        let identity = match self.spawn(job).await {
            Ok(identity) => identity,
            Err(why) => return why,
        };
        if let Some(mut ending) = self.children.exit_receiver(&self.id, identity)
            && timeout(EARLY_EXIT_TIMEOUT, ending.wait_for(Option::is_some)).await.is_ok()
        {
            let why = self.exit_outcome(identity);
            let left = self.members();
            let mut text = format!("the program exited immediately: {}", why.text);
            if !left.is_empty() {
                text += &format!(" and left {} behind, which were killed", Pids(&left));
            }
            // A program that daemonizes exits with code 0. Any other status is an error of the program.
            if *ending.borrow() == Some(describe_exit(ExitStatus::default())) {
                text += "; the program must stay in the foreground (many programs have an option for that)";
            }
            return match self.kill_all(KILL_TIMEOUT).await {
                Ok(()) => failed(text).with_output(&why.output),
                Err(other) => other,
            };
        }
        kill_guard.disarm();
        Outcome::done()
    }

    /// Stops the program with SIGTERM, followed by SIGKILL after the timeout.
    pub(in crate::types) async fn stop(&self, deadline: Duration) -> Outcome {
        let until = Instant::now()
            + deadline.saturating_sub(DEADLINE_MARGIN.min(deadline / 2)).min(self.stop_timeout);
        if let Some(watched) = self.main_process() {
            self.signal(Signal::TERM);
            // The main process is not in the process set if it was started before the set existed.
            let _ = watched.signal(Signal::TERM);
            let _ = tokio::time::timeout_at(until, watched.wait_for_exit()).await;
        } else {
            self.signal(Signal::TERM);
        }
        while Instant::now() < until && !matches!(self.is_stopped(), Ok(true)) {
            sleep(EXIT_POLL_INTERVAL).await;
        }
        self.kill().await
    }

    /// Kills all processes of the program with SIGKILL.
    pub(in crate::types) async fn kill(&self) -> Outcome {
        let killed = self.kill_leftovers().await.inspect(|()| self.processes.remove_cgroup());
        killed.err().unwrap_or_else(Outcome::done)
    }

    /// Kills all processes before a start. The cgroup stays, because a new one would not be behind the lease gate until
    /// the next renewal.
    pub(in crate::types) async fn kill_leftovers(&self) -> Result<(), Outcome> {
        self.kill_all(KILL_TIMEOUT).await
    }

    /// Makes a job one of the program's processes, so that it is gated and stopped with them.
    pub(in crate::types) fn attach_job(&self, job: Job) -> Result<Job, Outcome> {
        self.processes.attach_job(job).map_err(|error| failed(error.to_string()))
    }

    /// Waits until the main process exits, and limits the size of its log in the meantime.
    pub(in crate::types) async fn changed(&self) -> Outcome {
        let identity = loop {
            match self.wait_for_main_exit().await {
                Ok(Some(identity)) => break identity,
                // An unknown state is not an exit. The health check reports it.
                Ok(None) | Err(_) => sleep(WATCH_RETRY_DELAY).await,
            }
        };
        if let Some(mut ending) = self.children.exit_receiver(&self.id, identity) {
            // The exit status arrives shortly after the event that ended the wait above.
            let _ = timeout(EARLY_EXIT_TIMEOUT, ending.wait_for(Option::is_some)).await;
        }
        self.exit_outcome(identity)
    }

    /// Returns the main process once it has exited, or `None` if it cannot be watched.
    async fn wait_for_main_exit(&self) -> io::Result<Option<ProcessIdentity>> {
        let Some(identity) = self.identity.read()? else {
            // A program that has not been started cannot change state by itself.
            return pending().await;
        };
        let Some(watched) = WatchedProcess::from_identity(identity) else {
            return Ok((!identity.is_running()?).then_some(identity));
        };
        let mut ended = std::pin::pin!(watched.wait_for_exit());
        while timeout(self.log.enforce_size_limit(), &mut ended).await.is_err() {}
        Ok(Some(identity))
    }

    /// Returns a pidfd for the main process, if it is running and can be watched.
    pub(in crate::types) fn main_process(&self) -> Option<WatchedProcess> {
        WatchedProcess::from_identity(self.identity.read().ok()??)
    }

    /// Returns a guard that kills the program when dropped, for a start with more steps than [`Program::start`].
    pub(in crate::types) fn kill_on_drop(&self) -> KillGuard<'_> {
        KillGuard(Some(self))
    }

    /// Returns the tail of the program's output.
    pub(in crate::types) fn log_tail(&self) -> String {
        self.log.tail()
    }

    /// Returns more of the log than its tail: the last `count` bytes.
    pub(in crate::types) fn log_end(&self, count: u64) -> String {
        self.log.read_end(count)
    }

    async fn spawn(&self, job: Job) -> Result<ProcessIdentity, Outcome> {
        let job = Job { output_file: Some(self.log.path().to_owned()), ..job };
        let job = self.attach_job(job)?;
        let mut started = job.start().await.map_err(|error| spawn_failure(&error))?;
        let pid = started.pid().as_raw_nonzero().get();
        let (exit_sender, ending) = watch::channel(None);
        // A process that has already exited has no start time. Its PID cannot be reused before it is reaped, which
        // happens below.
        let identity = ProcessIdentity::try_from_pid(pid).map_err(|error| unknown_state(&error))?;
        let identity = identity.unwrap_or(ProcessIdentity { pid, start_ticks: 0 });
        self.children.set(&self.id, Some((identity, ending)));
        scheduling::spawn(async move {
            let exit_text = started.wait().await.map_or_else(|error| error.to_string(), describe_exit);
            exit_sender.send_replace(Some(exit_text));
        });
        self.identity
            .write(identity)
            .map_err(|error| failed(format!("cannot write the PID file: {error}")))?;
        Ok(identity)
    }

    /// Returns the size of the program's log in bytes.
    pub(in crate::types) fn log_length(&self) -> u64 {
        self.log.length()
    }

    /// Returns the program's output after log offset `length`.
    pub(in crate::types) fn log_since(&self, length: u64) -> String {
        self.log.tail_since(length)
    }

    /// Returns the PIDs of the program and of all its running descendants.
    pub(in crate::types) fn try_members(&self) -> io::Result<Vec<i32>> {
        self.processes.members(self.identity.read()?)
    }

    /// Like [`Self::try_members`], but an empty list does not prove that the program has stopped.
    pub(in crate::types) fn members(&self) -> Vec<i32> {
        self.try_members().unwrap_or_default()
    }

    /// Whether the main process and all other processes have exited.
    fn is_stopped(&self) -> io::Result<bool> {
        let main = self.identity.read()?;
        Ok(!main.map_or(Ok(false), ProcessIdentity::is_running)? && self.processes.is_empty(main)?)
    }

    fn signal(&self, signal: Signal) {
        self.processes.signal(self.identity.read().unwrap_or_default(), signal);
    }

    /// Kills all processes, waits for them to exit, and removes the identity file.
    async fn kill_all(&self, time_limit: Duration) -> Result<(), Outcome> {
        let until = Instant::now() + time_limit;
        if let Some(watched) = self.main_process() {
            let _ = watched.signal(Signal::KILL);
            self.signal(Signal::KILL);
            let _ = tokio::time::timeout_at(until, watched.wait_for_exit()).await;
        }
        loop {
            let is_stopped = self.is_stopped();
            if matches!(is_stopped, Ok(true)) {
                break;
            }
            if Instant::now() >= until {
                is_stopped.map_err(|error| unknown_state(&error))?;
                let left = self.members();
                let left = if left.is_empty() {
                    "the remaining threads".to_owned()
                } else {
                    Pids(&left).to_string()
                };
                let text = format!(
                    "{left} did not exit after SIGKILL and are probably blocked on disk I/O; run \
                     `cat /proc/PID/stack` to see where"
                );
                return Err(failed(text));
            }
            self.signal(Signal::KILL);
            sleep(Duration::from_millis(2)).await;
        }
        self.children.set(&self.id, None);
        let forget = |error: io::Error| failed(format!("cannot remove the PID file: {error}"));
        self.identity.remove().map_err(forget)
    }

    /// Builds the outcome for a main process that has exited.
    fn exit_outcome(&self, identity: ProcessIdentity) -> Outcome {
        let exit_text =
            self.children.exit_receiver(&self.id, identity).and_then(|ending| ending.borrow().clone());
        let exit_text = exit_text.unwrap_or_else(|| "exited (the exit status is unknown)".to_owned());
        let text = format!("process {} {exit_text}", identity.pid);
        Outcome { text, ..Outcome::not_running() }.with_output(&self.log.tail())
    }
}

/// Kills the program when dropped, so that a cancelled start leaves no processes behind.
pub(in crate::types) struct KillGuard<'a>(Option<&'a Program>);

impl KillGuard<'_> {
    /// Disarms the guard, so that the program keeps running.
    pub(in crate::types) fn disarm(mut self) {
        self.0 = None;
    }
}

impl Drop for KillGuard<'_> {
    fn drop(&mut self) {
        if let Some(program) = self.0 {
            program.signal(Signal::KILL);
        }
    }
}

/// Displays the number of processes and the first few PIDs.
struct Pids<'a>(&'a [i32]);

impl std::fmt::Display for Pids<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let displayed: Vec<String> = self.0.iter().take(8).map(ToString::to_string).collect();
        let more = if self.0.len() > displayed.len() { ", …" } else { "" };
        write!(f, "{} processes ({}{more})", self.0.len(), displayed.join(", "))
    }
}

fn failed(text: String) -> Outcome {
    Outcome::failed(Failure::Generic, text)
}

fn unknown_state(error: &io::Error) -> Outcome {
    failed(format!("cannot determine whether the program is running: {error}"))
}

fn describe_exit(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exited with code {code}"),
        (None, Some(signal)) => format!("was killed by signal {signal}{}", signal_name_suffix(signal)),
        (None, None) => "exited".to_owned(),
    }
}

/// Returns the name, in parentheses, of the signals that commonly kill programs.
fn signal_name_suffix(signal: i32) -> &'static str {
    match signal {
        1 => " (SIGHUP)",
        2 => " (SIGINT)",
        4 => " (SIGILL)",
        6 => " (SIGABRT)",
        7 => " (SIGBUS)",
        8 => " (SIGFPE)",
        9 => " (SIGKILL)",
        11 => " (SIGSEGV)",
        13 => " (SIGPIPE)",
        15 => " (SIGTERM)",
        _ => "",
    }
}

/// Classifies a spawn error, in particular whether it persists until an administrator repairs this node.
fn spawn_failure(error: &SpawnError) -> Outcome {
    let SpawnError::Run { program, source } = error else { return failed(error.to_string()) };
    match source.kind() {
        io::ErrorKind::NotFound if program.exists() => Outcome::failed(
            Failure::NotInstalled,
            format!("{error}; the file exists, so its interpreter is missing"),
        ),
        io::ErrorKind::NotFound => Outcome::failed(Failure::NotInstalled, error.to_string()),
        io::ErrorKind::PermissionDenied => Outcome::failed(
            Failure::Permission,
            format!("{error}; the file must be executable by the user; run `chmod +x {}`", program.display()),
        ),
        _ if source.raw_os_error() == Some(rustix::io::Errno::NOEXEC.raw_os_error()) => Outcome::failed(
            Failure::Arguments,
            format!(
                "{error}; the file is not an executable for this machine, and a script must start with a line \
                 such as `#!/bin/sh`"
            ),
        ),
        _ => failed(error.to_string()),
    }
}
