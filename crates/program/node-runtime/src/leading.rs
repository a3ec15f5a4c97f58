//! Drives the leader's state machine (`execution::leader`) while this node leads.
//!
//! The loop has its own thread, because with a thousand groups a poll would delay heartbeats too long. It holds no lock
//! while it computes. The steps of a plan run as separate tasks, so that no step delays another.
//!
//! * `concerns`: events for conditions that the cluster cannot resolve.
//! * `fencing`: powering off lost nodes.
//! * `reachability`: nodes that send heartbeats but cannot be used.
//! * `steps`: the requests to the database and the nodes.

pub mod concerns;
pub mod fencing;
pub mod reachability;
mod steps;

use crate::leases::Leases;
use crate::node::Node;
use crate::planning::{self, view};
use crate::running::now;
use execution::leader::reachability::{Reach, Reachability};
use execution::leader::view::Inputs;
use execution::leader::{Decisions, Inbox, Leader, Planned, StepResult};
use execution::{Report, ReportAck, Reports, RequestKey};
use model::NodeId;
use model::stored::{ClusterState, SoftwareVersion};
use node_data::clock;
use node_data::idle::{self, IDLE_POLL_INTERVAL};
use node_data::plan_record::MadePlan;
use nonpoison::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use steps::StepDispatcher;
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore, oneshot};

/// The loop does not sleep after a poll this short, because the next step of a failover may be due.
const SHORT_POLL_MAX: Duration = Duration::from_millis(2);

/// The leader's state. Every node maintains it, so that a new leader does not start empty.
#[derive(Default)]
pub struct LeaderState {
    inner: Mutex<Inner>,
    /// Notified when a new plan may be needed.
    wake: Notify,
    /// The leader's side of leases.
    pub leases: Arc<Leases>,
    reachability: Mutex<Reachability>,
    /// The state of the fence devices.
    pub fences: fencing::devices::FenceDevices,
    /// Limits the concurrent order requests to each node.
    order_permits: Mutex<BTreeMap<NodeId, Arc<Semaphore>>>,
    /// Counts the steps that are being written into the database.
    writes_in_flight: AtomicUsize,
}

/// The maximum number of concurrent order requests to one node. Each needs its own connection, and a new connection
/// costs more than an order, so with hundreds of groups to start the requests queue for the open connections.
const CONCURRENT_ORDERS_MAX: usize = 4;

#[derive(Default)]
struct Inner {
    inbox: Inbox,
    /// Step results that have not been passed to the executor yet.
    results: Vec<(RequestKey, StepResult)>,
    /// The latest plan.
    plan: Option<Arc<planner::Plan>>,
}

impl LeaderState {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }

    /// Wakes the leader loop after an input of the planner has changed.
    pub fn wake(&self) {
        self.wake.notify_one();
    }

    /// Forces a new plan, as a report would. Used when an attribute changes or the fencing obstacles change.
    pub fn request_replan(&self) {
        self.lock().inbox.version += 1;
        self.wake();
    }

    /// The semaphore that limits the order requests to a node.
    fn order_semaphore(&self, node: NodeId) -> Arc<Semaphore> {
        let mut permits = self.order_permits.lock();
        permits.entry(node).or_insert_with(|| Arc::new(Semaphore::new(CONCURRENT_ORDERS_MAX))).clone()
    }

    /// Whether a node's daemon is shutting down.
    pub fn is_leaving(&self, node: NodeId) -> bool {
        self.lock().inbox.reports.latest(node).is_some_and(|report| report.leaving)
    }

    /// The resource reports of all nodes, with the names that `state` configures.
    pub fn reports(&self, state: &ClusterState) -> Reports {
        self.runtime_reports().0.with_configured_names(state)
    }

    /// The reports as they were received, with runtime names, and a version number that increases with every change.
    pub fn runtime_reports(&self) -> (Reports, u64) {
        let inner = self.lock();
        (inner.inbox.reports.clone(), inner.inbox.version)
    }

    /// The current plan.
    pub fn plan(&self) -> Option<Arc<planner::Plan>> {
        self.lock().plan.clone()
    }

    /// Stores the report of a node, and returns the acknowledgement. `term` is this node's current Raft term.
    pub fn receive_report(&self, term: u64, report: Report) -> ReportAck {
        self.lock().inbox.enter_term(term);
        self.reachability().record_report(report.node, report.revision);
        let ack = self.lock().inbox.receive(report);
        self.wake();
        ack
    }

    /// Whether a node counts as down although its heartbeats arrive. Only the leader knows.
    pub fn is_unreachable(&self, node: NodeId) -> bool {
        matches!(self.reachability().verdicts().get(&node), Some(Reach::Lost(_)))
    }

    pub(crate) fn reachability(&self) -> MutexGuard<'_, Reachability> {
        self.reachability.lock()
    }
}

/// Runs the leader loop on its own thread. The loop is idle while this node is not the leader.
pub async fn run(node: Arc<Node>) {
    // The sender is dropped with this task, which stops the thread.
    let (_stop_sender, stop_receiver) = oneshot::channel::<()>();
    let (ended, mut has_ended) = oneshot::channel::<()>();
    let steps = StepDispatcher { node, runtime: Handle::current() };
    let thread = std::thread::Builder::new().name("leading".to_owned()).spawn(move || {
        let _ended = ended;
        // The daemon has already logged a refusal by the kernel.
        let _ = scheduling::make_low_real_time();
        let timers = tokio::runtime::Builder::new_current_thread().enable_time().build();
        timers.map(|timers| {
            timers.block_on(async {
                tokio::select! { () = LeaderLoop::new(steps).run() => {}, _ = stop_receiver => {} }
            });
        })
    });
    let problem = match thread {
        Ok(thread) => {
            // Nothing is sent on the channel; it closes when the thread exits.
            let _closed = (&mut has_ended).await;
            match thread.join() {
                Ok(ended) => ended.err(),
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
        Err(error) => Some(error),
    };
    if let Some(error) = problem {
        tracing::error!(%error, "could not start the planning thread");
    }
}

/// Drives the state machine.
struct LeaderLoop {
    steps: StepDispatcher,
    leader: Leader,
    raised: concerns::ReportedConcerns,
}

impl LeaderLoop {
    fn new(steps: StepDispatcher) -> Self {
        Self { steps, leader: Leader::default(), raised: concerns::ReportedConcerns::default() }
    }

    async fn run(mut self) {
        loop {
            // The heartbeat task wakes this loop when the cluster is no longer idle.
            let delay = match idle::is_idle() {
                true => self
                    .leader
                    .next_step_delay(now())
                    .map_or(IDLE_POLL_INTERVAL, |delay| delay.min(IDLE_POLL_INTERVAL)),
                false => self.leader.poll_delay(now()),
            };
            tokio::select! {
                () = self.steps.node.leading.wake.notified() => {}
                () = tokio::time::sleep(delay) => {}
            }
            let woken = clock::moment();
            self.poll();
            // With a thousand groups, polls are slow and changes are continuous. Leave most of the time to the tasks
            // that keep this node the leader, and to the services that it starts.
            let elapsed = clock::moment().since(woken);
            if elapsed > SHORT_POLL_MAX {
                tokio::time::sleep(elapsed * 2).await;
            }
        }
    }

    fn poll(&mut self) {
        let node = &*self.steps.node.clone();
        self.leader.observe_database(&node.state(), now());
        if !planning::is_leader(node) {
            if self.leader.step_down() {
                self.raised = concerns::ReportedConcerns::default();
                *node.leading.lock() = Inner::default();
            }
            return;
        }
        let results = std::mem::take(&mut node.leading.lock().results);
        for (key, result) in results {
            self.leader.step_finished(clock::moment(), &key, result);
        }
        node.leading.lock().inbox.enter_term(node.raft_term());
        // The reports are read first, so that the database is at least as new as they are.
        let (reports, version) = node.leading.runtime_reports();
        let state = node.state();
        let reports = reports.with_configured_names(&state);
        if state.cluster.is_none() || !node.leading.leases.knows_all_owners(node) {
            return;
        }
        if let Some(engine) = node.engine() {
            // The grant task may not have seen this state yet. A just-revoked ownership would then still count as held,
            // and its takeover delay would be applied again.
            node.leading.leases.apply_database(&engine);
        }
        let observed = &view::current_observations(node, &state);
        let inputs = Inputs { state: &state, reports: &reports, observed, environment: node };
        let Decisions { clear_failures, planned } = self.leader.poll(&inputs, version);
        clear_failures.into_iter().for_each(|group| self.steps.clear_failures(group));
        if let Some(planned) = planned {
            self.execute(node, state, &reports, planned);
        }
    }

    /// Publishes a plan, sends its requests, and records it.
    fn execute(&mut self, node: &Node, state: Arc<ClusterState>, reports: &Reports, planned: Planned) {
        let Planned { view, plan, cause, dispatches } = planned;
        let revision = state.revision;
        tracing::debug!(cause, steps = plan.steps.len(), revision = revision.0, "planned");
        node.leading.lock().plan = Some(Arc::new(plan.clone()));
        self.steps.dispatch(dispatches, state.supports_protocol(2));
        self.raised.report_new(node, &state, reports);
        if let Some(cause) = cause {
            let (time, version) = (clock::wall(), SoftwareVersion::current());
            node.plan_record.add(MadePlan { time, cause, revision, version, state, view, plan });
        }
    }
}

/// Queues the results of steps for the next poll.
fn queue_step_results(node: &Node, results: Vec<(RequestKey, StepResult)>) {
    for (key, result) in &results {
        tracing::debug!(?key, ?result, "step finished");
    }
    node.leading.lock().results.extend(results);
    node.leading.wake();
}
