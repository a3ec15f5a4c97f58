//! Drives the leader's state machine (`execution::leader`) while this node leads.
//!
//! The loop has its own thread, because with a thousand groups a poll would delay heartbeats too long. It holds no lock
//! while it computes. The steps of a plan run as separate tasks, so that no step delays another.
//!
//! * `concerns`: events for conditions that the cluster cannot resolve.
//! * `fencing`: powering off lost nodes.
//! * `steps`: the requests to the database and the nodes. `pacing`: the rate of large writes.

pub mod concerns;
pub mod fencing;
mod pacing;
mod steps;

use crate::leader_state::{LeaderState, Received};
use crate::leases::Leases;
use crate::member::LocalMember;
use crate::planning::{Planning, view};
use crate::running::{LocalResources, now};
use execution::leader::view::Inputs;
use execution::leader::{Decisions, Leader, Planned, StepResult};
use execution::{Reports, RequestKey};
use model::NodeId;
use model::stored::{ClusterState, SoftwareVersion};
use node_data::idle::IDLE_POLL_INTERVAL;
use node_data::plan_record::MadePlan;
use node_data::{PlanRecord, clock};
use nonpoison::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;
use steps::StepDispatcher;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot};

/// The loop does not sleep after a poll this short, because the next step of a failover may be due.
const SHORT_POLL_MAX: Duration = Duration::from_millis(2);

/// The longest pause after a slow poll. A poll that was only preempted must not delay a takeover any further.
const PAUSE_MAX: Duration = Duration::from_millis(400);

/// The maximum number of concurrent order requests to one node. Each needs its own connection, and a new connection
/// costs more than an order, so with hundreds of groups to start the requests queue for the open connections.
const CONCURRENT_ORDERS_MAX: usize = 4;

/// Makes and executes the leader's plans.
pub struct PlanExecution {
    node: Arc<LocalMember>,
    leading: Arc<LeaderState>,
    plan_record: Arc<PlanRecord>,
    running: Arc<LocalResources>,
    leases: Arc<Leases>,
    planning: Arc<Planning>,
    /// Limits the concurrent order requests to each node.
    order_permits: Mutex<BTreeMap<NodeId, Arc<Semaphore>>>,
    /// Counts the steps that are being written into the database.
    writes_in_flight: AtomicUsize,
    large_writes: pacing::WritePacer,
}

/// Runs the leader loop on its own thread. The loop is idle while this node is not the leader.
pub async fn run(executor: Arc<PlanExecution>) {
    // The sender is dropped with this task, which stops the thread.
    let (_stop_sender, stop_receiver) = oneshot::channel::<()>();
    let (ended, mut has_ended) = oneshot::channel::<()>();
    let steps = StepDispatcher { executor, runtime: Handle::current() };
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
            let delay = match self.steps.executor.node.idle.is_idle() {
                true => self
                    .leader
                    .next_step_delay(now())
                    .map_or(IDLE_POLL_INTERVAL, |delay| delay.min(IDLE_POLL_INTERVAL)),
                false => self.leader.poll_delay(now()),
            };
            tokio::select! {
                () = self.steps.executor.leading.wake.notified() => {}
                () = tokio::time::sleep(delay) => {}
            }
            let woken = clock::moment();
            self.poll();
            // With a thousand groups, polls are slow and changes are continuous. Leave most of the time to the tasks
            // that keep this node the leader, and to the services that it starts.
            let elapsed = clock::moment().since(woken);
            if elapsed > SHORT_POLL_MAX {
                tokio::time::sleep((elapsed * 2).min(PAUSE_MAX)).await;
            }
        }
    }

    fn poll(&mut self) {
        let executor = &*self.steps.executor.clone();
        if let Ok(state) = executor.node.state() {
            self.leader.observe_database(&state, now());
        }
        if !executor.node.is_leader() {
            if self.leader.step_down() {
                self.raised = concerns::ReportedConcerns::default();
                *executor.leading.lock() = Received::default();
            }
            return;
        }
        let results = std::mem::take(&mut executor.leading.lock().results);
        for (key, result) in results {
            self.leader.step_finished(clock::moment(), &key, result);
        }
        executor.leading.lock().inbox.enter_term(executor.node.raft_term());
        // The reports are read first, so that the database is at least as new as they are.
        let (reports, version) = executor.leading.runtime_reports();
        let Ok(state) = executor.node.state() else { return };
        let reports = reports.with_configured_names(&state);
        if !executor.leases.knows_all_owners() {
            return;
        }
        if let Some(engine) = executor.node.engine() {
            // The grant task may not have seen this state yet. A just-revoked ownership would then still count as held,
            // and its takeover delay would be applied again.
            executor.leases.apply_database(&engine);
        }
        let observed = &view::current_observations(&executor.planning, &state);
        let inputs = Inputs { state: &state, reports: &reports, observed, environment: &*executor.planning };
        let Decisions { clear_failures, planned } = self.leader.poll(&inputs, version);
        clear_failures.into_iter().for_each(|command| self.steps.clear_failures(command));
        if let Some(planned) = planned {
            self.execute(executor, state, &reports, planned);
        }
    }

    /// Publishes a plan, sends its requests, and records it.
    fn execute(
        &mut self,
        executor: &PlanExecution,
        state: Arc<ClusterState>,
        reports: &Reports,
        planned: Planned,
    ) {
        let Planned { view, plan, cause, dispatches } = planned;
        let revision = state.revision;
        tracing::debug!(cause, steps = plan.steps.len(), revision = revision.0, "planned");
        executor.leading.lock().plan = Some(Arc::new(plan.clone()));
        self.steps.dispatch(dispatches, state.supports_protocol(2));
        self.raised.report_new(executor, &state, reports);
        if let Some(cause) = cause {
            let (time, version) = (clock::wall(), SoftwareVersion::current());
            executor.plan_record.add(MadePlan { time, cause, revision, version, state, view, plan });
        }
    }
}

/// Queues the results of steps for the next poll.
fn queue_step_results(leading: &LeaderState, results: Vec<(RequestKey, StepResult)>) {
    for (key, result) in &results {
        tracing::debug!(?key, ?result, "step finished");
    }
    leading.lock().results.extend(results);
    leading.wake();
}

impl PlanExecution {
    pub(crate) fn new(
        node: &Arc<LocalMember>,
        leading: &Arc<LeaderState>,
        plan_record: &Arc<PlanRecord>,
        running: &Arc<LocalResources>,
        leases: &Arc<Leases>,
        planning: &Arc<Planning>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: node.clone(),
            leading: leading.clone(),
            plan_record: plan_record.clone(),
            running: running.clone(),
            leases: leases.clone(),
            planning: planning.clone(),
            order_permits: Mutex::default(),
            writes_in_flight: AtomicUsize::default(),
            large_writes: pacing::WritePacer::default(),
        })
    }

    /// The semaphore that limits the order requests to a node.
    fn order_semaphore(&self, node: NodeId) -> Arc<Semaphore> {
        let mut permits = self.order_permits.lock();
        permits.entry(node).or_insert_with(|| Arc::new(Semaphore::new(CONCURRENT_ORDERS_MAX))).clone()
    }
}
