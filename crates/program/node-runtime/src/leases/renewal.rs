//! Renews this node's lease with each heartbeat while it owns groups, over any working network.

pub use execution::takeover_wait::settings_of;

use crate::node::Node;
use crate::peer_endpoints;
use crate::running::{now, with_runner};
use execution::member;
use lease::{GrantOutcome, Settings};
use model::stored::{LeaseGrant, LeaseRequest};
use std::sync::Arc;

/// The lease settings of this node.
pub fn build_lease_settings(node: &Node) -> Settings {
    let state = node.state();
    // `assume_pause_below` applies only to virtual machines; on physical machines, no clock pause is expected.
    let pause_ms = state.spec.assume_pause_below_ms.filter(|_| node.running.capabilities().guest);
    settings_of(&node.timers(), state.spec.stall_policy, pause_ms)
}

/// Runs the runner's periodic work, and requests the lease if that is due.
///
/// If `has_keepalive` is set, the caller is about to send a keepalive to the leader. The request is then returned
/// instead of sent.
pub fn on_heartbeat(node: &Arc<Node>, has_keepalive: bool) -> Option<LeaseRequest> {
    let (lease, clock) = (node.timers().lease, now());
    let request = with_runner(node, |runner| member::on_heartbeat(runner, clock, lease))??;
    let report_acknowledged = *node.leading.leases.report_acknowledged();
    if has_keepalive && member::may_renew_by_keepalive(clock.boot, report_acknowledged) {
        return Some(request);
    }
    let engine = node.engine()?;
    let leader = engine.leader()?;
    if Some(leader) != node.id() {
        let node = node.clone();
        scheduling::spawn(async move {
            if let Some(grant) = send_request(&node, leader, &request).await {
                apply_grant(&node, &grant);
            }
        });
    } else if super::queue_request(node, &engine, request, super::Route::Local) {
        // A sole voter needs no round.
        super::issue_grants(node, &engine);
    }
    None
}

/// Passes a grant to the runner, which extends the deadlines of its groups.
pub(crate) fn apply_grant(node: &Arc<Node>, grant: &LeaseGrant) {
    let granted = with_runner(node, |runner| runner.on_lease_granted(now(), grant));
    if let Some(GrantOutcome::Paused(pause)) = granted {
        tracing::warn!(
            pause = %model::HumanDuration(pause),
            "this machine's clock was paused; restarting all groups on this node"
        );
    }
}

async fn send_request(node: &Node, leader: model::NodeId, request: &LeaseRequest) -> Option<LeaseGrant> {
    // A grant that arrives after the lease duration would already have expired.
    let timeout = node.timers().lease;
    let response = node.call(leader, peer_endpoints::LEASE, request, timeout).await;
    response
        .inspect_err(|error| tracing::debug!(%error, "the leader did not respond to a lease request"))
        .ok()?
}
