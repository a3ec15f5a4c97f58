//! Renews this node's lease with each heartbeat while it owns groups, over any working network.

use super::Leases;
use crate::member::LocalMember;
use crate::peer_endpoints;
use crate::running::{LocalResources, now, with_runner};
use execution::member;
use lease::GrantOutcome;
use model::stored::{LeaseGrant, LeaseRequest};
use std::sync::Arc;

/// Runs the runner's periodic work, and requests the lease if that is due.
///
/// If `has_keepalive` is set, the caller is about to send a keepalive to the leader. The request is then returned
/// instead of sent.
pub fn on_heartbeat(leases: &Arc<Leases>, has_keepalive: bool) -> Option<LeaseRequest> {
    let (lease, clock) = (leases.node.timers().lease, now());
    let request = with_runner(&leases.running, |runner| match runner.lease_remaining(clock) > lease {
        // The lease is that of a slower profile, but the leader already expects requests at the rate of the current one.
        true => Some(runner.on_heartbeat(clock)),
        false => member::on_heartbeat(runner, clock, lease),
    })??;
    let report_acknowledged = *leases.running.report_acknowledged.lock();
    if has_keepalive && member::may_renew_by_keepalive(clock.boot, report_acknowledged) {
        return Some(request);
    }
    let engine = leases.node.engine()?;
    let leader = engine.leader()?;
    if Some(leader) != leases.node.id() {
        let leases = leases.clone();
        scheduling::spawn(async move {
            if let Some(grant) = send_request(&leases.node, leader, &request).await {
                apply_grant(&leases.running, &grant);
            }
        });
    } else if super::queue_request(leases, &engine, request, super::Route::Local) {
        // A sole voter needs no round.
        super::issue_grants(leases, &engine);
    }
    None
}

/// Passes a grant to the runner, which extends the deadlines of its groups.
pub(crate) fn apply_grant(running: &Arc<LocalResources>, grant: &LeaseGrant) {
    let granted = with_runner(running, |runner| runner.on_lease_granted(now(), grant));
    if let Some(GrantOutcome::Paused(pause)) = granted {
        tracing::warn!(
            pause = %model::HumanDuration(pause),
            "this machine's clock was paused; restarting all groups on this node"
        );
    }
}

async fn send_request(
    node: &LocalMember,
    leader: model::NodeId,
    request: &LeaseRequest,
) -> Option<LeaseGrant> {
    // A grant that arrives after the lease duration would already have expired.
    let timeout = node.timers().lease;
    let response = node.call(leader, peer_endpoints::LEASE, request, timeout).await;
    response
        .inspect_err(|error| tracing::debug!(%error, "the leader did not respond to a lease request"))
        .ok()?
}

/// Passes a new state of the database to the local resources, and requests a lease at once if they now need one.
pub fn on_database_applied(leases: &Arc<Leases>, id: model::NodeId, state: &model::stored::ClusterState) {
    if crate::running::follow_database(&leases.running, id, state) {
        on_heartbeat(leases, false);
    }
}
