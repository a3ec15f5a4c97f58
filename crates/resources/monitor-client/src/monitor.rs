//! The handle of a running monitor, and the requests that it accepts.

use crate::calls::{Calls, Noted, crashed};
use crate::drive::{self, End};
use crate::news::Telling;
use crate::program::{Program, StartError, spawn};
use model::{GroupName, HumanDuration, Moment, ResourceName, TypeName};
use resource_api::message::{Hello, Place, TypeStanding};
use resource_api::{Cluster, Failure, Instance, Note, Outcome, ResourceId, ToMonitor, TypeDescription, Verb};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{timeout, timeout_at};

/// The monitor has exited or did not respond in time.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the resource monitor {0}")]
pub struct Lost(pub String);

/// A handle of a running monitor. Clones refer to the same process.
#[derive(Clone)]
pub struct Monitor(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    pub(crate) pid: u32,
    pub(crate) to: mpsc::UnboundedSender<ToMonitor>,
    pub(crate) calls: Mutex<Calls>,
    pub(crate) news: Telling,
    /// The reason of the first request to kill the monitor.
    pub(crate) condemned: watch::Sender<Option<String>>,
    pub(crate) ended: watch::Sender<Option<Arc<End>>>,
    pub(crate) pongs: watch::Sender<u64>,
    /// If set, the monitor is not killed when the runtime shuts down.
    pub(crate) is_detached: AtomicBool,
}

impl Inner {
    pub(crate) fn new(pid: u32, to: mpsc::UnboundedSender<ToMonitor>, news: Telling) -> Arc<Self> {
        Arc::new(Self {
            pid,
            to,
            calls: Mutex::default(),
            news,
            condemned: watch::Sender::new(None),
            ended: watch::Sender::new(None),
            pongs: watch::Sender::new(0),
            is_detached: AtomicBool::new(false),
        })
    }

    /// Records the exit and notifies all waiters.
    pub(crate) fn end(&self, reason: String, output: String) {
        let not_loaded = self.calls().end(&reason);
        self.news.end();
        self.ended.send_replace(Some(Arc::new(End { how: reason, said: output, not_loaded })));
    }

    pub(crate) fn calls(&self) -> MutexGuard<'_, Calls> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn say(&self, message: ToMonitor) {
        // Fails only after the monitor has exited, which waiters learn separately.
        let _ = self.to.send(message);
    }
}

impl std::fmt::Debug for Monitor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Monitor({})", self.0.pid)
    }
}

/// Cancels a call when its future is dropped.
struct Cancelled<'m>(&'m Inner, u64);

impl Drop for Cancelled<'_> {
    fn drop(&mut self) {
        if self.0.calls().forget(self.1) {
            self.0.say(ToMonitor::Cancel { call: self.1 });
        }
    }
}

impl Monitor {
    /// Starts a monitor, in `cgroup` if one is given, and waits for the handshake.
    ///
    /// # Errors
    /// [`StartError`] if the process cannot be started or the handshake fails. No process is left running.
    pub async fn start(
        program: &Program,
        place: Place,
        cgroup: Option<&Path>,
        news: Telling,
    ) -> Result<Self, StartError> {
        let spawned = spawn(program, cgroup)?;
        let (to, outgoing) = mpsc::unbounded_channel();
        let ours = Hello::ours(concat!("steadfast ", env!("CARGO_PKG_VERSION")));
        let inner = Inner::new(spawned.pid, to, news);
        inner.say(ToMonitor::Hello { hello: ours, place });
        drive::begin(spawned, inner.clone(), outgoing).await?;
        Ok(Self(inner))
    }

    /// The process id.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.0.pid
    }

    /// Registers a resource for calls, or updates the parameters of an open one.
    pub fn open(&self, instance: Instance) {
        self.0.calls().opened(instance.id.clone(), instance.checks);
        self.0.say(ToMonitor::Open { instance });
    }

    /// Unregisters a resource without stopping it.
    pub fn close(&self, id: &ResourceId) {
        self.0.calls().closed(id);
        self.0.say(ToMonitor::Close { id: id.clone() });
    }

    /// Starts or stops monitoring a resource.
    pub fn watch(&self, id: &ResourceId, on: bool) {
        self.0.calls().watched(id, on);
        self.0.say(ToMonitor::Watch { id: id.clone(), on });
    }

    /// Sends a note that was set before this monitor started, or elsewhere.
    pub fn note(&self, note: Note) {
        self.0.say(ToMonitor::Note { note });
    }

    /// Updates the cluster state that agents can query.
    pub fn cluster(&self, cluster: Cluster) {
        self.0.say(ToMonitor::Cluster { cluster });
    }

    /// Allows a group to run until a CLOCK_BOOTTIME deadline. `stops` is the stop order if the deadline passes.
    pub fn lease(&self, group: GroupName, until: Moment, stops: Vec<Vec<ResourceName>>) {
        self.0.say(ToMonitor::Lease { group, until_boot_ns: boot_ns(until), stops });
    }

    /// Extends the deadline of leased groups.
    pub fn renew(&self, groups: Vec<GroupName>, until: Moment) {
        self.0.say(ToMonitor::Renew { groups, until_boot_ns: boot_ns(until) });
    }

    /// Removes the deadline of a group that no longer runs on this node.
    pub fn unlease(&self, group: GroupName) {
        self.0.say(ToMonitor::Unlease { group });
    }

    /// Runs an operation; dropping the future cancels it. It always returns an outcome, because a monitor that misses
    /// the deadline is killed.
    pub async fn call(
        &self,
        id: &ResourceId,
        verb: Verb,
        deadline: Duration,
        arguments: BTreeMap<String, String>,
    ) -> Outcome {
        let registered = self.0.calls().begin(id, verb, deadline);
        let Noted { call, until, answer: response } = match registered {
            Ok(registered) => registered,
            Err(reason) => return crashed(id, verb, &reason),
        };
        let cancel_guard = Cancelled(&self.0, call);
        // Round up, so that a short timeout does not become zero.
        let deadline_ms = u64::try_from(deadline.as_micros().div_ceil(1000).max(1)).unwrap_or(u64::MAX);
        self.0.say(ToMonitor::Call { call, id: id.clone(), verb, deadline_ms, arguments });
        let outcome = match timeout_at(until, response).await {
            Ok(Ok(outcome)) => outcome,
            // The sender is dropped only when the monitor exits, and a response is sent before that.
            Ok(Err(_)) => crashed(id, verb, "has exited"),
            Err(_) => {
                let allowed = HumanDuration::from_ms(deadline_ms);
                let reason = format!("did not respond to `{verb}` of {id} within {allowed}");
                self.kill(format!("{reason} and was killed"));
                Outcome::failed(Failure::TimedOut, format!("the resource monitor {reason}"))
            }
        };
        drop(cancel_guard);
        outcome
    }

    /// Lists the types that the monitor provides.
    ///
    /// # Errors
    /// [`MonitorLostError`] if the monitor has exited or does not respond within `limit`.
    pub async fn types(&self, limit: Duration) -> Result<Vec<TypeStanding>, Lost> {
        let response = self.0.calls().list();
        self.0.say(ToMonitor::List);
        self.answer(response, limit, "list its resource types").await
    }

    /// Requests the description of a type. The inner error is the reason why there is none.
    ///
    /// # Errors
    /// [`MonitorLostError`] if the monitor has exited or does not respond within `limit`.
    pub async fn describe(
        &self,
        kind: &TypeName,
        limit: Duration,
    ) -> Result<Result<TypeDescription, String>, Lost> {
        let response = self.0.calls().describe(kind);
        self.0.say(ToMonitor::Describe { kind: kind.clone() });
        self.answer(response, limit, &format!("describe resource type {kind}")).await
    }

    async fn answer<T>(
        &self,
        response: Option<tokio::sync::oneshot::Receiver<T>>,
        limit: Duration,
        action: &str,
    ) -> Result<T, Lost> {
        let Some(response) = response else { return Err(self.lost()) };
        match timeout(limit, response).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(_)) => Err(self.lost()),
            Err(_) => Err(Lost(format!("did not {action} within {}", HumanDuration(limit)))),
        }
    }

    fn lost(&self) -> Lost {
        Lost(self.0.ended.borrow().as_ref().map_or_else(|| "has exited".to_owned(), |end| end.how.clone()))
    }

    /// Kills the monitor and reports `reason` as the cause of its exit. Running resources are not stopped.
    pub fn kill(&self, reason: String) {
        self.0.condemned.send_if_modified(|known| known.is_none() && known.replace(reason).is_none());
    }

    /// Lets it outlive this process, so that it enforces its deadlines. Returns once it has read all earlier messages.
    ///
    /// # Errors
    /// It has exited, or did not respond within `limit`.
    pub async fn detach(&self, limit: Duration) -> Result<(), Lost> {
        self.0.is_detached.store(true, Ordering::Relaxed);
        // It reads its messages in order, so any response will do.
        self.types(limit).await.map(drop)
    }

    /// Requests the monitor to exit, and kills it if it has not done so within `limit`. Running resources are not
    /// stopped.
    pub async fn quit(&self, limit: Duration) {
        self.0.say(ToMonitor::Quit);
        if timeout(limit, self.ended()).await.is_err() {
            self.kill("did not exit on request and was killed".to_owned());
            self.ended().await;
        }
    }

    /// Waits for the monitor to exit.
    pub async fn ended(&self) -> Arc<End> {
        let mut ended = self.0.ended.subscribe();
        match ended.wait_for(Option::is_some).await.map(|end| end.clone()) {
            Ok(Some(end)) => end,
            // Unreachable: this handle keeps the sender alive.
            _ => std::future::pending().await,
        }
    }
}

fn boot_ns(moment: Moment) -> u64 {
    u64::try_from(moment.0.as_nanos()).unwrap_or(u64::MAX)
}
