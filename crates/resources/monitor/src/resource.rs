//! Runs one resource: its calls, its deadlines and its health checks.
//!
//! * Calls run one at a time, in the order of their arrival.
//! * A stop does not wait for a health check: `offline` cancels a running check, and `terminate` cancels the running
//!   call and all queued calls.
//! * Each call has a deadline. At the deadline its future is dropped, which kills what it started.
//! * While the resource is watched, it is checked periodically. Each transition between healthy and unhealthy is
//!   reported once.

use crate::degradation::Degradation;
use crate::kind::{Future, MonitorContext, Request, Resource};
use resource_api::message::NoticedBy;
use resource_api::{CallVerdict, Failure, FromMonitor, Instance, Outcome, Verb};
use std::collections::{BTreeMap, VecDeque};
use std::future::pending;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

/// A command for the task of a resource.
pub(crate) enum ResourceCommand {
    /// Runs a call with this ID.
    Call(u64, Request),
    /// Cancels the call with this ID.
    Cancel(u64),
    /// Drops the queued calls that would make the resource active, because the daemon has exited.
    DropQueuedStarts,
    /// Turns health checks on or off.
    Watch(bool),
    /// The lease has expired: stops the resource gracefully until this instant, then by force.
    LeaseExpired(Instant, oneshot::Sender<()>),
    /// The lease has expired: kills the processes of the resource, and waits for that at most until this instant.
    Kill(Instant, oneshot::Sender<()>),
    /// The resource was removed from the cluster.
    Forget,
    /// Replaces the definition of the resource.
    Update(Box<Instance>, Result<Arc<dyn Resource>, Outcome>),
}

/// The timeout for a forced stop: sending a signal, and polling until it has taken effect.
const FORCED_STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the task of a resource until its command channel is closed.
pub(crate) async fn run_resource(
    instance: Instance,
    resource: Result<Arc<dyn Resource>, Outcome>,
    context: Arc<MonitorContext>,
    mut commands: mpsc::UnboundedReceiver<ResourceCommand>,
) {
    let mut this = RunningResource {
        instance,
        resource,
        context,
        waiting: VecDeque::new(),
        running: None,
        watched: None,
        degradation: Degradation::default(),
        changed: Box::pin(pending()),
    };
    loop {
        this.start_next_call();
        tokio::select! {
            biased;
            command = commands.recv() => match command {
                Some(command) => this.handle_command(command),
                None => return,
            },
            outcome = await_operation(&mut this.running) => this.finish_operation(outcome),
            outcome = &mut this.changed => this.report_if_changed(outcome, NoticedBy::Event),
            () = this.watched.as_ref().map_or_else(never, CheckSchedule::sleep_until_due) => this.start_due_check(),
        }
    }
}

struct RunningResource {
    instance: Instance,
    resource: Result<Arc<dyn Resource>, Outcome>,
    context: Arc<MonitorContext>,
    waiting: VecDeque<(u64, Request)>,
    running: Option<Operation>,
    watched: Option<CheckSchedule>,
    degradation: Degradation,
    /// Resolves on a kernel notification. Pending forever while the resource is not watched.
    changed: Future<Outcome>,
}

struct Operation {
    /// The ID of the call; `None` for an operation that the monitor started itself.
    call: Option<u64>,
    request: Request,
    began: Instant,
    work: Future<Outcome>,
}

struct CheckSchedule {
    looks_alive: Option<Instant>,
    is_alive: Option<Instant>,
    /// Whether the resource was last reported as healthy, or is expected to be.
    healthy: bool,
    /// The last check timed out. One timeout says nothing about the resource, because the machine may have been busy.
    /// A second consecutive timeout is a failure.
    last_timed_out: bool,
}

impl Operation {
    /// An operation that the monitor runs because the lease has expired. Its outcome is not reported.
    fn for_expiry(work: Future<Outcome>) -> Self {
        let request =
            Request { verb: Verb::Terminate, deadline: FORCED_STOP_TIMEOUT, arguments: BTreeMap::new() };
        Self { call: None, request, began: Instant::now(), work }
    }
}

async fn await_operation(running: &mut Option<Operation>) -> Outcome {
    match running {
        Some(running) => (&mut running.work).await,
        None => pending().await,
    }
}

fn never() -> Future<()> {
    Box::pin(pending())
}

impl CheckSchedule {
    fn sleep_until_due(&self) -> Future<()> {
        match self.looks_alive.into_iter().chain(self.is_alive).min() {
            Some(at) => Box::pin(sleep_until(at)),
            None => never(),
        }
    }
}

/// The time of the next check, or `None` if the interval is 0. Times are aligned to a 100 ms grid, so that a thousand
/// resources wake this process ten times a second rather than a thousand times.
fn next_check_time(interval_ms: u64) -> Option<Instant> {
    static FIRST: LazyLock<Instant> = LazyLock::new(Instant::now);
    const GRID_MS: u64 = 100;
    if interval_ms == 0 {
        return None;
    }
    let elapsed = u64::try_from(FIRST.elapsed().as_millis()).unwrap_or(u64::MAX / 2);
    let due = elapsed.saturating_add(interval_ms);
    let due = if interval_ms > GRID_MS { due / GRID_MS * GRID_MS } else { due };
    Some(*FIRST + Duration::from_millis(due))
}

impl RunningResource {
    /// Queues a call. `offline` cancels a running check; `terminate` cancels the running call and all queued calls.
    fn enqueue(&mut self, call: u64, request: Request) {
        let is_stop = matches!(request.verb, Verb::Offline | Verb::Terminate);
        let is_forced = request.verb == Verb::Terminate;
        if self
            .running
            .as_ref()
            .is_some_and(|running| is_stop && running.request.verb.is_read_only() || is_forced)
        {
            self.cancel_running();
        }
        if is_forced {
            self.cancel_waiting(|verb| format!("`{verb}` was superseded by `terminate`"));
        }
        self.waiting.push_back((call, request));
    }

    fn cancel_waiting(&mut self, why: impl Fn(Verb) -> String) {
        for (call, request) in std::mem::take(&mut self.waiting) {
            let outcome = Outcome::failed(Failure::Cancelled, why(request.verb));
            self.send_response(Some(call), outcome, Duration::ZERO);
        }
    }

    /// Cancels all calls except stops, which run after the stop by the monitor. A cancelled `offline` would make the daemon
    /// call `terminate`, which skips the clean-up of an agent.
    fn interrupt_for_expiry(&mut self) {
        // Periodic checks continue, so that a daemon that still expects the resource to run finds out.
        self.changed = Box::pin(pending());
        let is_stop = |verb| matches!(verb, Verb::Offline | Verb::Terminate);
        let (mut stops, others): (VecDeque<_>, _) =
            std::mem::take(&mut self.waiting).into_iter().partition(|(_, request)| is_stop(request.verb));
        let running = self.running.take_if(|running| is_stop(running.request.verb));
        if let Some(Operation { call: Some(call), request, .. }) = running {
            stops.push_front((call, request));
        }
        self.cancel_running();
        self.waiting = others;
        self.cancel_waiting(|verb| format!("`{verb}` was cancelled because the lease has expired"));
        self.waiting = stops;
    }

    fn handle_command(&mut self, command: ResourceCommand) {
        match command {
            ResourceCommand::Call(call, request) => self.enqueue(call, request),
            ResourceCommand::Cancel(call) => {
                if self.running.as_ref().is_some_and(|running| running.call == Some(call)) {
                    self.cancel_running();
                } else if let Some(at) = self.waiting.iter().position(|(waiting, _)| *waiting == call) {
                    self.waiting.remove(at);
                    self.send_response(Some(call), Outcome::failed(Failure::Cancelled, ""), Duration::ZERO);
                }
            }
            ResourceCommand::LeaseExpired(until, done) => {
                self.interrupt_for_expiry();
                self.running = Some(self.create_expiry_stop(until, done));
            }
            ResourceCommand::Kill(until, done) => {
                self.interrupt_for_expiry();
                self.running = Some(self.create_kill(until, done));
            }
            ResourceCommand::DropQueuedStarts => {
                self.waiting.retain(|(_, request)| !crate::session::needs_lease(request.verb));
            }
            ResourceCommand::Watch(true) => {
                let checks = self.instance.checks;
                self.watched = Some(CheckSchedule {
                    looks_alive: next_check_time(checks.looks_alive_ms),
                    is_alive: next_check_time(checks.is_alive_ms),
                    healthy: true,
                    last_timed_out: false,
                });
                self.subscribe_to_changes();
            }
            ResourceCommand::Forget => {
                if let Ok(resource) = &self.resource {
                    scheduling::spawn(resource.clone().forget());
                }
            }
            ResourceCommand::Watch(false) => {
                self.watched = None;
                self.changed = Box::pin(pending());
            }
            ResourceCommand::Update(instance, resource) => {
                self.instance = *instance;
                self.resource = resource;
                if self.watched.is_some() {
                    self.subscribe_to_changes();
                }
            }
        }
    }

    /// Starts the next queued call if none is running.
    fn start_next_call(&mut self) {
        if self.running.is_none()
            && let Some((call, request)) = self.waiting.pop_front()
        {
            self.running = Some(self.create_operation(Some(call), request));
        }
    }

    fn create_operation(&self, call: Option<u64>, request: Request) -> Operation {
        let (verb, deadline) = (request.verb, request.deadline);
        let work: Future<Outcome> = match &self.resource {
            Err(why) => {
                let why = why.clone();
                Box::pin(async move { why })
            }
            Ok(resource) => {
                let work = resource.clone().call(request.clone());
                Box::pin(async move {
                    timeout(deadline, work).await.unwrap_or_else(|_| {
                        let why = format!("`{verb}` did not finish in {}", model::HumanDuration(deadline));
                        Outcome::failed(Failure::TimedOut, why)
                    })
                })
            }
        };
        Operation { call, request, began: Instant::now(), work }
    }

    /// Runs `offline` with the deadline `until`, then `terminate` unless the resource has stopped.
    fn create_expiry_stop(&self, until: Instant, done: oneshot::Sender<()>) -> Operation {
        let request = |verb, deadline| Request { verb, deadline, arguments: BTreeMap::new() };
        let remaining = until.saturating_duration_since(Instant::now());
        let (graceful, forced) = (
            self.create_operation(None, request(Verb::Offline, remaining)).work,
            self.create_operation(None, request(Verb::Terminate, FORCED_STOP_TIMEOUT)).work,
        );
        let work: Future<Outcome> = Box::pin(async move {
            let mut outcome = graceful.await;
            if !matches!(outcome.verdict, CallVerdict::Done | CallVerdict::NotRunning) {
                outcome = forced.await;
            }
            let _ = done.send(());
            outcome
        });
        Operation::for_expiry(work)
    }

    fn create_kill(&self, until: Instant, done: oneshot::Sender<()>) -> Operation {
        let kill = self.resource.as_ref().ok().map(|resource| resource.clone().kill_processes());
        Operation::for_expiry(Box::pin(async move {
            if let Some(kill) = kill {
                // The stop that follows deals with any process that remains.
                let _ = timeout_at(until, kill).await;
            }
            let _ = done.send(());
            Outcome::done()
        }))
    }

    /// Cancels the running operation.
    fn cancel_running(&mut self) {
        if let Some(Operation { call, request: Request { verb, .. }, began, work }) = self.running.take() {
            drop(work);
            let why = format!("`{verb}` was interrupted");
            self.send_response(call, Outcome::failed(Failure::Cancelled, why), began.elapsed());
        }
    }

    fn finish_operation(&mut self, outcome: Outcome) {
        let Some(Operation { call, request: Request { verb, .. }, began, .. }) = self.running.take() else {
            return;
        };
        match (call, verb) {
            // The session has reported the expiry of the whole group.
            (None, Verb::Terminate) => {}
            (None, _) if self.retry_timed_out_check(verb, &outcome) => {}
            (None, Verb::IsAlive) => self.report_if_changed(outcome, NoticedBy::IsAlive),
            (None, _) => self.report_if_changed(outcome, NoticedBy::LooksAlive),
            (call, _) => {
                if let (Some(watch), Verb::Online, true) = (&mut self.watched, verb, outcome.is_success()) {
                    // The daemon now considers the resource online, so its next failure must be reported.
                    watch.healthy = true;
                }
                if matches!(verb, Verb::Online | Verb::Probe) && outcome.is_success() {
                    self.degradation = Degradation::from_outcome(&outcome);
                }
                self.send_response(call, outcome, began.elapsed());
                if self.watched.is_some() && !verb.is_read_only() {
                    // Subscribe again, so that notifications refer to what is running now.
                    self.subscribe_to_changes();
                }
            }
        }
    }

    /// Schedules an immediate retry of a check that timed out for the first time. Returns whether it did.
    fn retry_timed_out_check(&mut self, verb: Verb, outcome: &Outcome) -> bool {
        let Some(watch) = &mut self.watched else { return false };
        let has_response = outcome.verdict != CallVerdict::Failed { failure: Failure::TimedOut };
        if has_response || watch.last_timed_out {
            watch.last_timed_out = false;
            return false;
        }
        watch.last_timed_out = true;
        let next = if verb == Verb::IsAlive { &mut watch.is_alive } else { &mut watch.looks_alive };
        *next = Some(Instant::now());
        true
    }

    fn send_response(&self, call: Option<u64>, outcome: Outcome, took: Duration) {
        if let Some(call) = call {
            let took_us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
            self.context.send(FromMonitor::Answer { call, outcome, took_us });
        }
    }

    fn subscribe_to_changes(&mut self) {
        self.changed = match &self.resource {
            Ok(resource) => resource.clone().changed(),
            Err(_) => Box::pin(pending()),
        };
    }

    fn report_if_changed(&mut self, outcome: Outcome, noticed_by: NoticedBy) {
        if noticed_by == NoticedBy::Event {
            // The notification is consumed. The next call or successful check subscribes again.
            self.changed = Box::pin(pending());
        }
        let Some(watch) = &mut self.watched else { return };
        let was_good = std::mem::replace(&mut watch.healthy, outcome.is_success());
        let is_degradation_changed =
            outcome.is_success() && self.degradation.record_check(&outcome, noticed_by);
        if was_good != outcome.is_success() || is_degradation_changed {
            if outcome.is_success() && !was_good {
                self.subscribe_to_changes();
            }
            let id = self.instance.id.clone();
            self.context.send(FromMonitor::Changed { id, outcome, noticed_by, left_out: 0 });
        }
    }

    /// Starts the check that is due. If a call is running or queued, the check is skipped until its next interval.
    fn start_due_check(&mut self) {
        let (checks, now) = (self.instance.checks, Instant::now());
        let Some(watch) = &mut self.watched else { return };
        let due = |at: Option<Instant>| at.is_some_and(|at| at <= now);
        let (looks_alive, is_alive) = (due(watch.looks_alive), due(watch.is_alive));
        if looks_alive {
            watch.looks_alive = next_check_time(checks.looks_alive_ms);
        }
        if is_alive {
            watch.is_alive = next_check_time(checks.is_alive_ms);
        }
        // If both are due, `is-alive` also covers `looks-alive`.
        let (verb, deadline_ms) = match is_alive {
            true => (Verb::IsAlive, checks.is_alive_deadline_ms),
            false if looks_alive => (Verb::LooksAlive, checks.looks_alive_deadline_ms),
            false => return,
        };
        if self.running.is_none() && self.waiting.is_empty() {
            let deadline = Duration::from_millis(deadline_ms);
            self.running =
                Some(self.create_operation(None, Request { verb, deadline, arguments: BTreeMap::new() }));
        }
    }
}
