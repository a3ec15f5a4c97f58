//! The state of one resource: queued calls, the running call and its deadline, and the next health check.
//!
//! * Calls run one at a time, in the order in which they were requested.
//! * A call into foreign code cannot be interrupted. A cancelled call gets its response immediately, but the
//!   resource stays busy until the call returns. If the call misses its deadline, the process exits.
//! * `terminate` does not wait for the running call, and it cancels all queued calls.
//! * A watched resource is checked periodically, and each change of its health is reported once.

use crate::library::NativeType;
use crate::main_loop::{HostContext, detection_method};
use crate::worker::{CompletionSource, Work, Worker};
use resource_api::message::NoticedBy;
use resource_api::{Failure, FromMonitor, Instance, Outcome, Verb};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Closing a handle only frees memory and closes files, so a `close` that takes longer is considered hung.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

/// One century. Replaces a timeout that would overflow `Instant`.
const FALLBACK_TIMEOUT: Duration = Duration::from_secs(3_153_600_000);

/// A requested call. `deadline` is measured from the moment the call starts.
pub(crate) struct Request {
    pub(crate) verb: Verb,
    pub(crate) deadline: Duration,
    pub(crate) arguments: BTreeMap<String, String>,
}

pub(crate) struct HostedResource {
    instance: Arc<Instance>,
    kind: Result<Arc<NativeType>, Outcome>,
    /// `None` before the first call.
    worker: Option<Worker>,
    waiting: VecDeque<(u64, Request)>,
    running: Option<RunningCall>,
    /// A `terminate` call that runs concurrently with `running`.
    terminating: Option<RunningCall>,
    watch: Option<Watch>,
    closing: bool,
}

struct RunningCall {
    recipient: Recipient,
    verb: Verb,
    started: Instant,
    until: Instant,
}

/// The destination of a running call's result.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Recipient {
    Call(u64),
    HealthCheck(NoticedBy),
    /// The call was cancelled and has already had its response.
    Cancelled,
    /// The handle is being closed, which needs no response.
    Close,
}

struct Watch {
    looks_alive: Option<Instant>,
    is_alive: Option<Instant>,
    /// Whether the resource was last reported as running. Initially assumed to be true.
    healthy: bool,
    /// The reason that the plug-in passed to the `failed` callback. Triggers an immediate health check.
    reported_failure: Option<String>,
}

fn deadline_after(now: Instant, wait: Duration) -> Instant {
    now.checked_add(wait).unwrap_or_else(|| now + FALLBACK_TIMEOUT)
}

fn next_check_time(now: Instant, interval_ms: u64) -> Option<Instant> {
    (interval_ms > 0).then(|| deadline_after(now, Duration::from_millis(interval_ms)))
}

impl HostedResource {
    pub(crate) fn new(instance: Instance, kind: Result<Arc<NativeType>, Outcome>) -> Self {
        Self {
            instance: Arc::new(instance),
            kind,
            worker: None,
            waiting: VecDeque::new(),
            running: None,
            terminating: None,
            watch: None,
            closing: false,
        }
    }

    /// Replaces the definition of the resource. If it has changed, the next call closes and reopens the handle.
    pub(crate) fn reconfigure(&mut self, instance: Instance, kind: Result<Arc<NativeType>, Outcome>) {
        self.closing = false;
        if *self.instance != instance {
            self.instance = Arc::new(instance);
        }
        self.kind = kind;
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.closing
    }

    /// Starts closing the resource. Returns true if it has no worker, and can therefore be removed immediately.
    pub(crate) fn close(&mut self, context: &mut HostContext) -> bool {
        self.cancel_waiting("the resource was closed", context);
        self.watch = None;
        self.closing = true;
        if self.running.is_none() && self.terminating.is_none() {
            self.start_next(context);
        }
        self.worker.is_none()
    }

    pub(crate) fn set_watched(&mut self, on: bool) {
        let (checks, now) = (self.instance.checks, Instant::now());
        self.watch = on.then(|| Watch {
            looks_alive: next_check_time(now, checks.looks_alive_ms),
            is_alive: next_check_time(now, checks.is_alive_ms),
            healthy: true,
            reported_failure: None,
        });
    }

    pub(crate) fn record_reported_failure(&mut self, reason: String) {
        if let Some(watch) = &mut self.watch {
            watch.reported_failure = Some(reason);
        }
    }

    pub(crate) fn enqueue_call(&mut self, call: u64, request: Request, context: &mut HostContext) {
        if request.verb == Verb::Terminate {
            self.cancel_waiting("`terminate` superseded it", context);
            if self.running.is_some() && self.terminating.is_none() {
                self.terminate_concurrently(call, &request, context);
                return;
            }
        }
        self.waiting.push_back((call, request));
        self.start_next(context);
    }

    fn terminate_concurrently(&mut self, call: u64, request: &Request, context: &mut HostContext) {
        let (Ok(kind), Some(worker)) = (&self.kind, &self.worker) else { return };
        let now = Instant::now();
        match worker.terminate(kind.clone()) {
            Ok(()) => {
                let until = deadline_after(now, request.deadline);
                let recipient = Recipient::Call(call);
                self.terminating = Some(RunningCall { recipient, verb: request.verb, started: now, until });
            }
            Err(error) => context.respond(call, thread_spawn_failure(&error), Duration::ZERO),
        }
    }

    fn cancel_waiting(&mut self, reason: &str, context: &mut HostContext) {
        for (call, request) in std::mem::take(&mut self.waiting) {
            let reason = format!("`{}` was not started because {reason}", request.verb);
            context.respond(call, Outcome::failed(Failure::Cancelled, reason), Duration::ZERO);
        }
    }

    pub(crate) fn cancel(&mut self, call_id: u64, context: &mut HostContext) {
        let cancelled = |verb: Verb| Outcome::failed(Failure::Cancelled, format!("`{verb}` was cancelled"));
        for running in self.running.iter_mut().chain(self.terminating.iter_mut()) {
            if running.recipient == Recipient::Call(call_id) {
                running.recipient = Recipient::Cancelled;
                context.respond(call_id, cancelled(running.verb), running.started.elapsed());
            }
        }
        if let Some(index) = self.waiting.iter().position(|(call, _)| *call == call_id)
            && let Some((call, request)) = self.waiting.remove(index)
        {
            context.respond(call, cancelled(request.verb), Duration::ZERO);
        }
    }

    /// If no call is running, starts the next queued call, or else the pending close.
    fn start_next(&mut self, context: &mut HostContext) {
        while self.running.is_none() && self.terminating.is_none() {
            if let Some((call, request)) = self.waiting.pop_front() {
                if let Err(outcome) = self.dispatch_to_worker(Recipient::Call(call), request, context) {
                    context.respond(call, outcome, Duration::ZERO);
                }
                continue;
            }
            if self.closing
                && let Some(worker) = &self.worker
            {
                worker.submit(Work::Close);
                let now = Instant::now();
                let until = deadline_after(now, CLOSE_TIMEOUT);
                self.running = Some(RunningCall {
                    recipient: Recipient::Close,
                    verb: Verb::Release,
                    started: now,
                    until,
                });
            }
            return;
        }
    }

    fn dispatch_to_worker(
        &mut self,
        recipient: Recipient,
        request: Request,
        context: &HostContext,
    ) -> Result<(), Outcome> {
        let kind = self.kind.clone()?;
        let worker = match &mut self.worker {
            Some(worker) => worker,
            none => {
                let started = Worker::start(&self.instance.id, &context.environment.node, &context.events);
                none.insert(started.map_err(|error| thread_spawn_failure(&error))?)
            }
        };
        let Request { verb, deadline, mut arguments } = request;
        let request = arguments.remove("request").unwrap_or_default();
        worker.submit(Work::Call { instance: self.instance.clone(), kind, verb, request });
        let now = Instant::now();
        self.running =
            Some(RunningCall { recipient, verb, started: now, until: deadline_after(now, deadline) });
        Ok(())
    }

    /// Handles a call that has returned. Returns true if the resource is now closed and can be removed.
    pub(crate) fn handle_completion(
        &mut self,
        by: CompletionSource,
        outcome: Outcome,
        context: &mut HostContext,
    ) -> bool {
        let finished = match by {
            CompletionSource::Terminator => self.terminating.take(),
            CompletionSource::Worker => self.running.take(),
            CompletionSource::Closed => {
                self.running = None;
                self.worker = None;
                if self.closing {
                    return true;
                }
                // The resource was reopened while the handle was being closed.
                None
            }
        };
        if let Some(finished) = finished {
            match finished.recipient {
                Recipient::Call(call) => context.respond(call, outcome, finished.started.elapsed()),
                Recipient::HealthCheck(noticed_by) => self.report_if_changed(outcome, noticed_by, context),
                Recipient::Cancelled | Recipient::Close => {}
            }
        }
        self.start_next(context);
        false
    }

    fn report_if_changed(&mut self, outcome: Outcome, noticed_by: NoticedBy, context: &mut HostContext) {
        let Some(watch) = &mut self.watch else { return };
        let was_healthy = std::mem::replace(&mut watch.healthy, outcome.is_success());
        if was_healthy != outcome.is_success() {
            let id = self.instance.id.clone();
            context.send(&FromMonitor::Changed { id, outcome, noticed_by, left_out: 0 });
        }
    }

    /// The earliest call deadline or, if no call is running, the time of the next health check.
    pub(crate) fn next_wakeup(&self) -> Option<Instant> {
        let deadlines = self.running.iter().chain(&self.terminating).map(|running| running.until);
        let idle = self.running.is_none() && self.terminating.is_none();
        let checks = self.watch.iter().filter(|_| idle).flat_map(|watch| {
            let reported_failure = watch.reported_failure.as_ref().map(|_| Instant::now());
            watch.looks_alive.into_iter().chain(watch.is_alive).chain(reported_failure)
        });
        deadlines.chain(checks).min()
    }

    /// Starts a health check if one is due and no call is running.
    pub(crate) fn check_if_due(&mut self, now: Instant, context: &mut HostContext) {
        if self.running.is_some() || self.terminating.is_some() {
            return;
        }
        let checks = self.instance.checks;
        let Some(watch) = &mut self.watch else { return };
        let due = |at: Option<Instant>| at.is_some_and(|at| at <= now);
        let (looks_alive, is_alive) = (due(watch.looks_alive), due(watch.is_alive));
        if looks_alive {
            watch.looks_alive = next_check_time(now, checks.looks_alive_ms);
        }
        if is_alive {
            watch.is_alive = next_check_time(now, checks.is_alive_ms);
        }
        let reported_failure = watch.reported_failure.take();
        // `is-alive` is the thorough check, so it also covers a `looks-alive` that is due.
        let (verb, deadline_ms) = match is_alive || reported_failure.is_some() {
            true => (Verb::IsAlive, checks.is_alive_deadline_ms),
            false if looks_alive => (Verb::LooksAlive, checks.looks_alive_deadline_ms),
            false => return,
        };
        let by = if reported_failure.is_some() { NoticedBy::Event } else { detection_method(verb) };
        let deadline = Duration::from_millis(deadline_ms);
        let request = Request { verb, deadline, arguments: BTreeMap::new() };
        if let Err(outcome) = self.dispatch_to_worker(Recipient::HealthCheck(by), request, context) {
            self.report_if_changed(outcome, by, context);
        }
    }

    /// If a call has missed its deadline, reports the timeout and returns a description of the call.
    pub(crate) fn expire_overdue_call(&mut self, now: Instant, context: &mut HostContext) -> Option<String> {
        let is_late = |slot: &&mut Option<RunningCall>| slot.as_ref().is_some_and(|call| call.until <= now);
        let overdue = [&mut self.running, &mut self.terminating].into_iter().find(is_late)?.take()?;
        let timeout = model::HumanDuration(overdue.until.saturating_duration_since(overdue.started));
        let verb = if overdue.recipient == Recipient::Close { "close" } else { overdue.verb.as_str() };
        let reason = format!("`{verb}` did not return within {timeout}, so the plug-in host exited");
        let outcome = Outcome::failed(Failure::TimedOut, reason);
        match overdue.recipient {
            Recipient::Call(call) => context.respond(call, outcome, overdue.started.elapsed()),
            Recipient::HealthCheck(noticed_by) => self.report_if_changed(outcome, noticed_by, context),
            Recipient::Cancelled | Recipient::Close => {}
        }
        Some(format!("`{verb}` of {}", self.instance.id))
    }

    /// Responds to all running and queued calls with `outcome`. Called before the process exits.
    pub(crate) fn fail_all(&mut self, outcome: &Outcome, context: &mut HostContext) {
        for running in self.running.take().into_iter().chain(self.terminating.take()) {
            if let Recipient::Call(call) = running.recipient {
                context.respond(call, outcome.clone(), running.started.elapsed());
            }
        }
        for (call, _) in std::mem::take(&mut self.waiting) {
            context.respond(call, outcome.clone(), Duration::ZERO);
        }
    }
}

fn thread_spawn_failure(error: &io::Error) -> Outcome {
    Outcome::failed(Failure::Generic, format!("could not start a thread for the resource: {error}"))
}
