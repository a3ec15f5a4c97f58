//! The handle of a running monitor, and the requests that it accepts.

use crate::calls::{PendingCalls, RegisteredCall, crash_outcome};
use crate::event_queue::EventSender;
use crate::lifecycle::{self, MonitorExit};
use crate::program::{Program, StartError, spawn};
use model::{GroupName, HumanDuration, Moment, ResourceName, TypeName};
use nonpoison::Mutex;
use resource_api::message::{Hello, MonitorEnvironment, TypeAvailability};
use resource_api::{Cluster, Failure, Instance, Note, Outcome, ResourceId, ToMonitor, TypeDescription, Verb};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{timeout, timeout_at};

/// The monitor has exited or did not respond in time.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the resource monitor {0}")]
pub struct MonitorLostError(pub String);

/// The monitor's reason why it has no description of a type.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NoDescriptionError(pub String);

/// A handle of a running monitor. Clones refer to the same process.
#[derive(Clone)]
pub struct Monitor(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    pub(crate) pid: u32,
    pub(crate) sender: mpsc::UnboundedSender<ToMonitor>,
    pub(crate) calls: Mutex<PendingCalls>,
    pub(crate) events: EventSender,
    /// The leased groups, each with the time at which the monitor last stopped it at its deadline.
    expiries: Mutex<BTreeMap<GroupName, Option<Moment>>>,
    /// The reason of the first request to kill the monitor.
    pub(crate) kill_reason: watch::Sender<Option<String>>,
    pub(crate) exit: watch::Sender<Option<Arc<MonitorExit>>>,
    pub(crate) pongs: watch::Sender<u64>,
    /// If set, the monitor is not killed when the runtime shuts down.
    pub(crate) is_detached: AtomicBool,
}

impl Inner {
    pub(crate) fn new(
        pid: u32,
        to: mpsc::UnboundedSender<ToMonitor>,
        event_sender: EventSender,
    ) -> Arc<Self> {
        Arc::new(Self {
            pid,
            sender: to,
            calls: Mutex::default(),
            events: event_sender,
            expiries: Mutex::default(),
            kill_reason: watch::Sender::new(None),
            exit: watch::Sender::new(None),
            pongs: watch::Sender::new(0),
            is_detached: AtomicBool::new(false),
        })
    }

    /// Records the exit and notifies all waiters.
    pub(crate) fn record_exit(&self, reason: String, output: String) {
        let not_loaded = self.calls().fail_all(&reason);
        self.events.close();
        self.exit.send_replace(Some(Arc::new(MonitorExit { reason, output, load_failure: not_loaded })));
    }

    pub(crate) fn calls(&self) -> MutexGuard<'_, PendingCalls> {
        self.calls.lock()
    }

    fn expiries(&self) -> MutexGuard<'_, BTreeMap<GroupName, Option<Moment>>> {
        self.expiries.lock()
    }

    /// Records that the monitor has stopped a group. Returns `false` if the group has no lease.
    pub(crate) fn record_expiry(&self, group: &GroupName, at: Moment) -> bool {
        self.expiries().get_mut(group).map(|expiry| *expiry = Some(at)).is_some()
    }

    fn send(&self, message: ToMonitor) {
        // Fails only after the monitor has exited, which waiters learn separately.
        let _ = self.sender.send(message);
    }
}

impl std::fmt::Debug for Monitor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Monitor({})", self.0.pid)
    }
}

/// Cancels a call when its future is dropped.
struct CancelOnDrop<'m>(&'m Inner, u64);

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        if self.0.calls().remove_call(self.1) {
            self.0.send(ToMonitor::Cancel { call: self.1 });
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
        place: MonitorEnvironment,
        cgroup: Option<&Path>,
        event_sender: EventSender,
    ) -> Result<Self, StartError> {
        let spawned = spawn(program, cgroup).await?;
        let (to, outgoing) = mpsc::unbounded_channel();
        let ours = Hello::current(concat!("steadfast ", env!("CARGO_PKG_VERSION")));
        let inner = Inner::new(spawned.pid, to, event_sender);
        inner.send(ToMonitor::Hello { hello: ours, place });
        lifecycle::handshake_and_supervise(spawned, inner.clone(), outgoing).await?;
        Ok(Self(inner))
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.0.pid
    }

    /// Registers a resource for calls, or updates the parameters of an open one.
    pub fn open(&self, instance: Instance) {
        self.0.calls().mark_open(instance.id.clone(), instance.checks);
        self.0.send(ToMonitor::Open { instance });
    }

    /// Unregisters a resource without stopping it.
    pub fn close(&self, id: &ResourceId) {
        self.0.calls().mark_closed(id);
        self.0.send(ToMonitor::Close { id: id.clone() });
    }

    /// Starts or stops monitoring a resource.
    pub fn watch(&self, id: &ResourceId, on: bool) {
        self.0.calls().set_watched(id, on);
        self.0.send(ToMonitor::Watch { id: id.clone(), on });
    }

    /// Sends a note that was set before this monitor started, or elsewhere.
    pub fn send_note(&self, note: Note) {
        self.0.send(ToMonitor::Note { note });
    }

    /// Updates the cluster state that agents can query.
    pub fn set_cluster(&self, cluster: Cluster) {
        self.0.send(ToMonitor::Cluster { cluster });
    }

    /// Allows a group to run until a CLOCK_BOOTTIME deadline. If it passes, the processes of `kills` are killed, and
    /// the resources are stopped in the order of `stops`.
    pub fn lease(
        &self,
        group: GroupName,
        until: Moment,
        stops: Vec<Vec<ResourceName>>,
        kills: Vec<ResourceName>,
    ) {
        self.0.expiries().entry(group.clone()).or_default();
        self.0.send(ToMonitor::Lease { group, until_boot_ns: boot_ns(until), stops, kills });
    }

    /// Extends the deadline of leased groups.
    pub fn renew(&self, groups: Vec<GroupName>, until: Moment) {
        self.0.send(ToMonitor::Renew { groups, until_boot_ns: boot_ns(until) });
    }

    /// Extends the deadline of all leased groups.
    pub fn renew_all(&self, until: Moment) {
        self.0.send(ToMonitor::RenewAll { until_boot_ns: boot_ns(until) });
    }

    /// Removes the deadline of a group that no longer runs on this node.
    pub fn unlease(&self, group: GroupName) {
        self.0.expiries().remove(&group);
        self.0.send(ToMonitor::Unlease { group });
    }

    /// When the monitor last stopped a leased group at its deadline. This is known before any call that the stop has
    /// cancelled returns.
    pub fn expired_at(&self, group: &GroupName) -> Option<Moment> {
        self.0.expiries().get(group).copied().flatten()
    }

    /// All groups for which [`Self::expired_at`] has a value.
    pub fn expired_groups(&self) -> BTreeMap<GroupName, Moment> {
        self.0.expiries().iter().filter_map(|(group, at)| at.map(|at| (group.clone(), at))).collect()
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
        let registered = self.0.calls().register_call(id, verb, deadline);
        let RegisteredCall { call, until, response } = match registered {
            Ok(registered) => registered,
            Err(reason) => return crash_outcome(id, verb, &reason),
        };
        let cancel_guard = CancelOnDrop(&self.0, call);
        // Round up, so that a short timeout does not become zero.
        let deadline_ms = u64::try_from(deadline.as_micros().div_ceil(1000).max(1)).unwrap_or(u64::MAX);
        self.0.send(ToMonitor::Call { call, id: id.clone(), verb, deadline_ms, arguments });
        let outcome = match timeout_at(until, response).await {
            Ok(Ok(outcome)) => outcome,
            // The sender is dropped only when the monitor exits, and a response is sent before that.
            Ok(Err(_)) => crash_outcome(id, verb, "has exited"),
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
    pub async fn types(&self, limit: Duration) -> Result<Vec<TypeAvailability>, MonitorLostError> {
        let response = self.0.calls().register_list();
        self.0.send(ToMonitor::List);
        self.await_response(response, limit, "list its resource types").await
    }

    /// Requests the description of a type.
    ///
    /// # Errors
    /// [`MonitorLostError`] if the monitor has exited or does not respond within `limit`.
    pub async fn describe(
        &self,
        kind: &TypeName,
        limit: Duration,
    ) -> Result<Result<TypeDescription, NoDescriptionError>, MonitorLostError> {
        let response = self.0.calls().register_describe(kind);
        self.0.send(ToMonitor::Describe { kind: kind.clone() });
        let described =
            self.await_response(response, limit, &format!("describe resource type {kind}")).await?;
        Ok(described.map_err(NoDescriptionError))
    }

    async fn await_response<T>(
        &self,
        response: Option<tokio::sync::oneshot::Receiver<T>>,
        limit: Duration,
        action: &str,
    ) -> Result<T, MonitorLostError> {
        let Some(response) = response else { return Err(self.lost_error()) };
        match timeout(limit, response).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(_)) => Err(self.lost_error()),
            Err(_) => Err(MonitorLostError(format!("did not {action} within {}", HumanDuration(limit)))),
        }
    }

    fn lost_error(&self) -> MonitorLostError {
        MonitorLostError(
            self.0.exit.borrow().as_ref().map_or_else(|| "has exited".to_owned(), |end| end.reason.clone()),
        )
    }

    /// Kills the monitor and reports `reason` as the cause of its exit. Running resources are not stopped.
    pub fn kill(&self, reason: String) {
        self.0.kill_reason.send_if_modified(|known| known.is_none() && known.replace(reason).is_none());
    }

    /// Lets it outlive this process, so that it enforces its deadlines. Returns once it has read all earlier messages.
    pub async fn detach(&self, limit: Duration) -> Result<(), MonitorLostError> {
        self.0.is_detached.store(true, Ordering::Relaxed);
        // It reads its messages in order, so any response will do.
        self.types(limit).await.map(drop)
    }

    /// Requests the monitor to exit, and kills it if it has not done so within `limit`. Running resources are not
    /// stopped.
    pub async fn quit(&self, limit: Duration) {
        self.0.send(ToMonitor::Quit);
        if timeout(limit, self.wait_for_exit()).await.is_err() {
            self.kill("did not exit on request and was killed".to_owned());
            self.wait_for_exit().await;
        }
    }

    /// Waits for the monitor to exit.
    pub async fn wait_for_exit(&self) -> Arc<MonitorExit> {
        let mut ended = self.0.exit.subscribe();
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
