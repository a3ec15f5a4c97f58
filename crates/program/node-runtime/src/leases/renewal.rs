//! Renews this node's lease with each heartbeat while it owns groups, over any working network.

pub use execution::takeover_wait::settings_of;

use crate::node::Node;
use crate::running::{now, with_runner};
use execution::member;
use lease::{GrantOutcome, Settings};
use model::stored::{LeaseGrant, LeaseRequest};
use peer_network::paths;
use std::sync::Arc;

/// The lease settings of this node.
pub fn build_lease_settings(node: &Node) -> Settings {
    let state = node.state();
    // `assume_pause_below` applies only to virtual machines; on physical machines, no clock pause is expected.
    let pause_ms = state.spec.assume_pause_below_ms.filter(|_| node.running.capabilities().guest);
    settings_of(&node.timers(), state.spec.stall_policy, pause_ms)
}

/// Runs the runner's periodic work, and requests the lease if that is due.
pub fn on_heartbeat(node: &Arc<Node>) {
    let lease = node.timers().lease;
    let request = with_runner(node, |runner| member::on_heartbeat(runner, now(), lease));
    let Some(request) = request.flatten() else { return };
    let Some(leader) = node.leader() else { return };
    let node = node.clone();
    tokio::spawn(async move {
        let grant = if Some(leader) == node.id() {
            super::handle_lease_request(&node, request).await
        } else {
            send_request(&node, leader, &request).await
        };
        if let Some(grant) = grant {
            let granted = with_runner(&node, |runner| runner.on_lease_granted(now(), &grant));
            if let Some(GrantOutcome::Paused(pause)) = granted {
                tracing::warn!(
                    pause = %model::HumanDuration(pause),
                    "this machine's clock was paused; restarting all groups on this node"
                );
            }
        }
    });
}

async fn send_request(node: &Node, leader: model::NodeId, request: &LeaseRequest) -> Option<LeaseGrant> {
    // A grant that arrives after the lease duration would already have expired.
    let timeout = node.timers().lease;
    let response = node.call_json::<Option<LeaseGrant>>(leader, paths::LEASE, request, timeout).await;
    response
        .inspect_err(|error| tracing::debug!(%error, "the leader did not respond to a lease request"))
        .ok()?
}
