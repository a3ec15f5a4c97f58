//! Sends this node's reports to the leader, as `execution::member::Reporter` schedules them.

use super::LocalResources;
use crate::member::LocalMember;
use crate::peer_endpoints;
use execution::member::{OutgoingReport, REPORT_TIMEOUT, Reporter};
use execution::{Report, ReportAck};
use model::NodeId;
use node_data::clock;
use std::sync::Arc;

/// The delay after a failed report. Retries to a lost leader must leave CPU time to the election.
const LARGE_CLUSTER_RETRY_HEARTBEATS: u32 = 5;

/// Reports until the daemon exits.
pub async fn run(running: Arc<LocalResources>) {
    let node = &running.node;
    let mut changes = running.changes.subscribe();
    let mut reporter = Reporter::default();
    loop {
        let (leader, number) = (node.leader(), *changes.borrow_and_update());
        match reporter.poll(clock::moment(), leader, number, |since| running.report(since)) {
            Some(OutgoingReport { attempt, leader, report }) => {
                // A report of thousands of groups takes as long to encode as to build. Heartbeats may run in between.
                tokio::task::yield_now().await;
                let response = tokio::select! {
                    response = send_report(&running, leader, report) => response,
                    () = leader_changed(node, Some(leader)) => None,
                };
                *running.report_acknowledged.lock() = response.is_some().then(clock::moment);
                reporter.record_response(clock::moment(), attempt, response);
                if response.is_none() && node.is_in_large_cluster() {
                    let delay = node.timers().heartbeat * LARGE_CLUSTER_RETRY_HEARTBEATS;
                    let _ = tokio::time::timeout(delay, leader_changed(node, Some(leader))).await;
                }
            }
            None => tokio::select! {
                _ = changes.changed() => {}
                () = leader_changed(node, leader) => {}
                () = tokio::time::sleep(reporter.poll_delay(clock::moment())) => {}
            },
        }
    }
}

async fn leader_changed(node: &LocalMember, leader: Option<NodeId>) {
    while node.leader() == leader {
        node.idle.next_poll(node.timers().heartbeat).await;
    }
}

async fn send_report(running: &LocalResources, leader: NodeId, report: Report) -> Option<ReportAck> {
    let node = &running.node;
    if Some(leader) == node.id() {
        return Some(running.leading.receive_report(node.raft_term(), report));
    }
    let response = node.call(leader, peer_endpoints::REPORT, &report, REPORT_TIMEOUT).await;
    response.inspect_err(|error| tracing::debug!(%error, "could not send a report to the leader")).ok()
}
