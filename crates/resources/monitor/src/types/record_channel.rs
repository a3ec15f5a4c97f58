//! The connection of a replicated resource to its replica record: the daemon's view, reports and requests.

use crate::kind::MonitorContext;
use model::stored::{ReplicaChange, ReplicaRequest, ReplicationReport, ReplicationState};
use resource_api::replication::{ReplicationMessage, ReplicationView};
use resource_api::{FromMonitor, ResourceId};
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The minimum interval between reports that differ only in positions and progress. Each report causes a plan.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The delay before a request that has not changed the record is sent again.
const REQUEST_RETRY_DELAY: Duration = Duration::from_millis(250);

/// The state of the exchange for one resource.
pub(super) struct RecordChannel {
    id: ResourceId,
    context: Arc<MonitorContext>,
    changes: watch::Receiver<()>,
    report: Option<(ReplicationReport, Instant)>,
    request: Option<(ReplicaRequest, Instant)>,
}

impl RecordChannel {
    pub(super) fn new(id: &ResourceId, context: &Arc<MonitorContext>) -> Self {
        let changes = context.cluster_changed.subscribe();
        Self { id: id.clone(), context: context.clone(), changes, report: None, request: None }
    }

    /// The latest view; `None` outside a cluster, or before protocol 3.
    pub(super) fn current_view(&mut self) -> Option<ReplicationView> {
        self.changes.mark_unchanged();
        self.context.cluster_facts().cluster.replication.get(&self.id.group).cloned()
    }

    /// Returns a future that resolves when a view newer than the last one read has arrived, or after `timeout`.
    pub(super) fn wait_for_view(&self, timeout: Duration) -> impl Future<Output = ()> + use<> {
        let mut changes = self.changes.clone();
        async move { drop(tokio::time::timeout(timeout, changes.changed()).await) }
    }

    /// Sends the report if it has changed.
    pub(super) fn send_report(&mut self, report: ReplicationReport) {
        self.context.set_streaming(&self.id.group, report.state == ReplicationState::Streaming);
        let essence = |report: &ReplicationReport| {
            let ReplicationReport { state, is_verified, delays_move, source, rejects_parameters, .. } =
                *report;
            (
                state,
                is_verified,
                delays_move,
                source,
                rejects_parameters,
                report.cannot_serve,
                report.replicas.len(),
                report.problem.clone(),
            )
        };
        let is_due = self.report.as_ref().is_none_or(|(last, at)| {
            *last != report && (essence(last) != essence(&report) || at.elapsed() >= REPORT_INTERVAL)
        });
        if is_due {
            self.send_message(ReplicationMessage::Report(report.clone()));
            self.report = Some((report, Instant::now()));
        }
    }

    /// Makes the next report due, even if it is unchanged. The daemon discards the report of a stopped resource.
    pub(super) fn forget_report(&mut self) {
        self.report = None;
    }

    /// Requests a change of the record that has version `if_version`, and returns the request's token. It can be
    /// called repeatedly: a request for the same replicas keeps its token, and is resent only after a delay.
    pub(super) fn send_request(&mut self, if_version: u64, change: ReplicaChange) -> u64 {
        let is_repeated = |last: &ReplicaRequest| {
            last.if_version == if_version
                && match (&last.change, &change) {
                    (ReplicaChange::Update { replicas: old, .. }, ReplicaChange::Update { replicas, .. }) => {
                        old == replicas
                    }
                    (old, new) => old == new,
                }
        };
        let request = match &self.request {
            Some((last, at)) if is_repeated(last) && at.elapsed() < REQUEST_RETRY_DELAY => return last.token,
            Some((last, _)) if is_repeated(last) => last.clone(),
            _ => ReplicaRequest { if_version, token: RandomState::new().hash_one(if_version).max(1), change },
        };
        let token = request.token;
        self.send_message(ReplicationMessage::Request(request.clone()));
        self.request = Some((request, Instant::now()));
        token
    }

    pub(super) fn send_message(&self, message: ReplicationMessage) {
        self.context.send(FromMonitor::Replication { id: self.id.clone(), message });
    }
}
