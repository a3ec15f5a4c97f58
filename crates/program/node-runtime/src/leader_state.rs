//! What the leader has received from the nodes, and its current plan.

use execution::leader::reachability::{Reach, Reachability};
use execution::leader::{Inbox, StepResult};
use execution::{Report, ReportAck, Reports, RequestKey};
use model::NodeId;
use model::stored::ClusterState;
use nonpoison::Mutex;
use std::sync::{Arc, MutexGuard};
use tokio::sync::Notify;

/// The leader's state. Every node maintains it, so that a new leader does not start empty.
#[derive(Default)]
pub struct LeaderState {
    inner: Mutex<Received>,
    /// Notified when a new plan may be needed.
    pub(crate) wake: Notify,
    reachability: Mutex<Reachability>,
}

impl LeaderState {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Received> {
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

#[derive(Default)]
pub(crate) struct Received {
    pub(crate) inbox: Inbox,
    /// Step results that have not been passed to the executor yet.
    pub(crate) results: Vec<(RequestKey, StepResult)>,
    /// The latest plan.
    pub(crate) plan: Option<Arc<planner::Plan>>,
}
