//! The state of one resource: queued calls, the running call and its deadline, and the next health check.
//!
//! * Calls run one at a time, in the order in which they were requested.
//! * A call into foreign code cannot be interrupted. A cancelled call gets its response immediately, but the
//!   resource stays busy until the call returns. If the call misses its deadline, the process exits.
//! * `terminate` does not wait for the running call, and it cancels all queued calls.
//! * A watched resource is checked periodically, and each change of its health is reported once.

use crate::library::NativeType;
use crate::main_loop::{HostContext, noticed_by};
use crate::worker::{By, Work, Worker};
use resource_api::message::NoticedBy;
use resource_api::{Failure, FromMonitor, Instance, Outcome, Verb};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Closing a handle only frees memory and closes files, so a `close` that takes longer is considered hung.
const CLOSE_DEADLINE: Duration = Duration::from_secs(30);

/// One century. Replaces a timeout that would overflow `Instant`.
const FOREVER: Duration = Duration::from_secs(3_153_600_000);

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
    running: Option<Running>,
    /// A `terminate` call that runs concurrently with `running`.
    terminating: Option<Running>,
    watch: Option<Watch>,
    closing: bool,
}

struct Running {
    answers: Answers,
    verb: Verb,
    began: Instant,
    until: Instant,
}

/// The destination of a running call's result.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Answers {
    Call(u64),
    Look(NoticedBy),
    /// The call was cancelled and has already had its response.
    Nobody,
    /// The handle is being closed, which needs no response.
    Close,
}

struct Watch {
    looks_alive: Option<Instant>,
    is_alive: Option<Instant>,
    /// Whether the resource was last reported as running. Initially assumed to be true.
    good: bool,
    /// The reason that the plug-in passed to the `failed` callback. Triggers an immediate health check.
    said: Option<String>,
}

fn after(now: Instant, wait: Duration) -> Instant {
    now.checked_add(wait).unwrap_or_else(|| now + FOREVER)
}

fn interval(now: Instant, interval_ms: u64) -> Option<Instant> {
    (interval_ms > 0).then(|| after(now, Duration::from_millis(interval_ms)))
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
    pub(crate) fn becomes(&mut self, instance: Instance, kind: Result<Arc<NativeType>, Outcome>) {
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
        self.forget_what_waits("the resource was closed", context);
        self.watch = None;
        self.closing = true;
        if self.running.is_none() && self.terminating.is_none() {
            self.begin(context);
        }
        self.worker.is_none()
    }

    pub(crate) fn watch(&mut self, on: bool) {
        let (checks, now) = (self.instance.checks, Instant::now());
        self.watch = on.then(|| Watch {
            looks_alive: interval(now, checks.looks_alive_ms),
            is_alive: interval(now, checks.is_alive_ms),
            good: true,
            said: None,
        });
    }

    pub(crate) fn said_to_have_failed(&mut self, reason: String) {
        if let Some(watch) = &mut self.watch {
            watch.said = Some(reason);
        }
    }

    pub(crate) fn call(&mut self, call: u64, request: Request, context: &mut HostContext) {
        if request.verb == Verb::Terminate {
            self.forget_what_waits("`terminate` superseded it", context);
            if self.running.is_some() && self.terminating.is_none() {
                self.terminate_beside(call, &request, context);
                return;
            }
        }
        self.waiting.push_back((call, request));
        self.begin(context);
    }

    fn terminate_beside(&mut self, call: u64, request: &Request, context: &mut HostContext) {
        let (Ok(kind), Some(worker)) = (&self.kind, &self.worker) else { return };
        let now = Instant::now();
        match worker.terminate(kind.clone()) {
            Ok(()) => {
                let until = after(now, request.deadline);
                let answers = Answers::Call(call);
                self.terminating = Some(Running { answers, verb: request.verb, began: now, until });
            }
            Err(error) => context.answer(call, no_thread(&error), Duration::ZERO),
        }
    }

    fn forget_what_waits(&mut self, reason: &str, context: &mut HostContext) {
        for (call, request) in std::mem::take(&mut self.waiting) {
            let reason = format!("`{}` was not started because {reason}", request.verb);
            context.answer(call, Outcome::failed(Failure::Cancelled, reason), Duration::ZERO);
        }
    }

    pub(crate) fn cancel(&mut self, call_id: u64, context: &mut HostContext) {
        let cancelled = |verb: Verb| Outcome::failed(Failure::Cancelled, format!("`{verb}` was cancelled"));
        for running in self.running.iter_mut().chain(self.terminating.iter_mut()) {
            if running.answers == Answers::Call(call_id) {
                running.answers = Answers::Nobody;
                context.answer(call_id, cancelled(running.verb), running.began.elapsed());
            }
        }
        if let Some(index) = self.waiting.iter().position(|(call, _)| *call == call_id)
            && let Some((call, request)) = self.waiting.remove(index)
        {
            context.answer(call, cancelled(request.verb), Duration::ZERO);
        }
    }

    /// If no call is running, starts the next queued call, or else the pending close.
    fn begin(&mut self, context: &mut HostContext) {
        while self.running.is_none() && self.terminating.is_none() {
            if let Some((call, request)) = self.waiting.pop_front() {
                if let Err(outcome) = self.run(Answers::Call(call), request, context) {
                    context.answer(call, outcome, Duration::ZERO);
                }
                continue;
            }
            if self.closing
                && let Some(worker) = &self.worker
            {
                worker.order(Work::Close);
                let now = Instant::now();
                let until = after(now, CLOSE_DEADLINE);
                self.running =
                    Some(Running { answers: Answers::Close, verb: Verb::Release, began: now, until });
            }
            return;
        }
    }

    fn run(&mut self, answers: Answers, request: Request, context: &HostContext) -> Result<(), Outcome> {
        let kind = self.kind.clone()?;
        let worker = match &mut self.worker {
            Some(worker) => worker,
            none => {
                let started = Worker::start(&self.instance.id, &context.place.node, &context.events);
                none.insert(started.map_err(|error| no_thread(&error))?)
            }
        };
        let Request { verb, deadline, mut arguments } = request;
        let request = arguments.remove("request").unwrap_or_default();
        worker.order(Work::Call { instance: self.instance.clone(), kind, verb, request });
        let now = Instant::now();
        self.running = Some(Running { answers, verb, began: now, until: after(now, deadline) });
        Ok(())
    }

    /// Handles a call that has returned. Returns true if the resource is now closed and can be removed.
    pub(crate) fn done(&mut self, by: By, outcome: Outcome, context: &mut HostContext) -> bool {
        let finished = match by {
            By::Terminator => self.terminating.take(),
            By::Worker => self.running.take(),
            By::Closed => {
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
            match finished.answers {
                Answers::Call(call) => context.answer(call, outcome, finished.began.elapsed()),
                Answers::Look(noticed_by) => self.noticed(outcome, noticed_by, context),
                Answers::Nobody | Answers::Close => {}
            }
        }
        self.begin(context);
        false
    }

    fn noticed(&mut self, outcome: Outcome, noticed_by: NoticedBy, context: &mut HostContext) {
        let Some(watch) = &mut self.watch else { return };
        let was_healthy = std::mem::replace(&mut watch.good, outcome.is_good());
        if was_healthy != outcome.is_good() {
            let id = self.instance.id.clone();
            context.send(&FromMonitor::Changed { id, outcome, noticed_by, left_out: 0 });
        }
    }

    /// The earliest call deadline or, if no call is running, the time of the next health check.
    pub(crate) fn next_moment(&self) -> Option<Instant> {
        let deadlines = self.running.iter().chain(&self.terminating).map(|running| running.until);
        let idle = self.running.is_none() && self.terminating.is_none();
        let checks = self.watch.iter().filter(|_| idle).flat_map(|watch| {
            let reported_failure = watch.said.as_ref().map(|_| Instant::now());
            watch.looks_alive.into_iter().chain(watch.is_alive).chain(reported_failure)
        });
        deadlines.chain(checks).min()
    }

    /// Starts a health check if one is due and no call is running.
    pub(crate) fn look_if_due(&mut self, now: Instant, context: &mut HostContext) {
        if self.running.is_some() || self.terminating.is_some() {
            return;
        }
        let checks = self.instance.checks;
        let Some(watch) = &mut self.watch else { return };
        let due = |at: Option<Instant>| at.is_some_and(|at| at <= now);
        let (looks_alive, is_alive) = (due(watch.looks_alive), due(watch.is_alive));
        if looks_alive {
            watch.looks_alive = interval(now, checks.looks_alive_ms);
        }
        if is_alive {
            watch.is_alive = interval(now, checks.is_alive_ms);
        }
        let reported_failure = watch.said.take();
        // `is-alive` is the thorough check, so it also covers a `looks-alive` that is due.
        let (verb, deadline_ms) = match is_alive || reported_failure.is_some() {
            true => (Verb::IsAlive, checks.is_alive_deadline_ms),
            false if looks_alive => (Verb::LooksAlive, checks.looks_alive_deadline_ms),
            false => return,
        };
        let by = if reported_failure.is_some() { NoticedBy::Event } else { noticed_by(verb) };
        let deadline = Duration::from_millis(deadline_ms);
        let request = Request { verb, deadline, arguments: BTreeMap::new() };
        if let Err(outcome) = self.run(Answers::Look(by), request, context) {
            self.noticed(outcome, by, context);
        }
    }

    /// If a call has missed its deadline, reports the timeout and returns a description of the call.
    pub(crate) fn hung(&mut self, now: Instant, context: &mut HostContext) -> Option<String> {
        let is_late = |slot: &&mut Option<Running>| slot.as_ref().is_some_and(|call| call.until <= now);
        let overdue = [&mut self.running, &mut self.terminating].into_iter().find(is_late)?.take()?;
        let timeout = model::HumanDuration(overdue.until.saturating_duration_since(overdue.began));
        let verb = if overdue.answers == Answers::Close { "close" } else { overdue.verb.as_str() };
        let reason = format!("`{verb}` did not return within {timeout}, so the plug-in host exited");
        let outcome = Outcome::failed(Failure::TimedOut, reason);
        match overdue.answers {
            Answers::Call(call) => context.answer(call, outcome, overdue.began.elapsed()),
            Answers::Look(noticed_by) => self.noticed(outcome, noticed_by, context),
            Answers::Nobody | Answers::Close => {}
        }
        Some(format!("`{verb}` of {}", self.instance.id))
    }

    /// Responds to all running and queued calls with `outcome`. Called before the process exits.
    pub(crate) fn fail_all(&mut self, outcome: &Outcome, context: &mut HostContext) {
        for running in self.running.take().into_iter().chain(self.terminating.take()) {
            if let Answers::Call(call) = running.answers {
                context.answer(call, outcome.clone(), running.began.elapsed());
            }
        }
        for (call, _) in std::mem::take(&mut self.waiting) {
            context.answer(call, outcome.clone(), Duration::ZERO);
        }
    }
}

fn no_thread(error: &io::Error) -> Outcome {
    Outcome::failed(Failure::Generic, format!("could not start a thread for the resource: {error}"))
}
