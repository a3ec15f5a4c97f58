//! Renews this node's lease: with each heartbeat while it owns groups, over whichever network answers.

pub use execution::takeover_wait::settings_of;

use crate::node::Node;
use crate::running::{now, with};
use execution::member;
use lease::{Granted, Settings};
use model::stored::{LeaseGrant, LeaseRequest};
use peer_network::paths;
use std::sync::Arc;

/// The figures that leases run with here.
pub fn settings(node: &Node) -> Settings {
    let state = node.state();
    // On a machine of its own nothing may pause the clocks: what is vouched for is of guests.
    let pause_ms = state.spec.assume_pause_below_ms.filter(|_| node.running.means().guest);
    settings_of(&node.timers(), state.spec.stall_policy, pause_ms)
}

/// Runs the runner's periodic work, and requests the lease if that is due.
pub fn beat(node: &Arc<Node>) {
    let lease = node.timers().lease;
    let request = with(node, |runner| member::on_heartbeat(runner, now(), lease));
    let Some(request) = request.flatten() else { return };
    let Some(leader) = node.leader() else { return };
    let node = node.clone();
    tokio::spawn(async move {
        let grant = if Some(leader) == node.id() {
            super::answer_request(&node, request).await
        } else {
            send_request(&node, leader, &request).await
        };
        if let Some(grant) = grant {
            let granted = with(&node, |runner| runner.granted(now(), &grant));
            if let Some(Granted::Paused(pause)) = granted {
                tracing::warn!(
                    ?pause,
                    "this machine's clock stood still; everything is stopped and started anew"
                );
            }
        }
    });
}

async fn send_request(node: &Node, leader: model::NodeId, request: &LeaseRequest) -> Option<LeaseGrant> {
    // A grant that comes later than the lease would last is of no use.
    let limit = node.timers().lease;
    let answer = node.call_json::<Option<LeaseGrant>>(leader, paths::LEASE, request, limit).await;
    answer
        .inspect_err(|error| tracing::debug!(%error, "the leader did not answer a request for the lease"))
        .ok()?
}
