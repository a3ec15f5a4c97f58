//! Renews this node's lease with each heartbeat while it owns groups, over any working network.

use super::Leases;
use crate::member::LocalMember;
use crate::peer_endpoints;
use crate::running::{LocalResources, now, with_runner};
use execution::member;
use lease::GrantOutcome;
use model::NodeId;
use model::stored::{LeaseGrant, LeaseRequest};
use nonpoison::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// In a large cluster, a node without groups waits this many heartbeats after a request that has failed.
const RETRY_HEARTBEATS: u32 = 4;

/// Counts this node's unanswered requests to each leader. Each needs its own connection, so in a large cluster,
/// repetitions would flood a busy leader with TLS handshakes.
#[derive(Default)]
pub(super) struct PendingRequests(Mutex<BTreeMap<NodeId, Arc<()>>>);

impl PendingRequests {
    /// Returns a token that counts until it is dropped, or `None` if `limit` requests are pending.
    fn admit(&self, leader: NodeId, limit: usize) -> Option<Arc<()>> {
        let mut all = self.0.lock();
        let tokens = all.entry(leader).or_default();
        (Arc::strong_count(tokens) <= limit).then(|| tokens.clone())
    }
}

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
        spawn_request(leases, leader, request);
    } else if super::queue_request(leases, &engine, request, super::Route::Local) {
        // A sole voter needs no round.
        super::issue_grants(leases, &engine);
    }
    None
}

fn spawn_request(leases: &Arc<Leases>, leader: NodeId, request: LeaseRequest) {
    let is_large = leases.node.is_in_large_cluster();
    let can_wait = is_large && leases.running.owns_nothing();
    // An owner's next request is due before the round that confirms the previous one has ended.
    let limit = if can_wait {
        1
    } else if is_large {
        2
    } else {
        usize::MAX
    };
    let Some(token) = leases.pending_requests.admit(leader, limit) else { return };
    let leases = leases.clone();
    scheduling::spawn(async move {
        match send_request(&leases.node, leader, &request).await {
            Some(grant) => apply_grant(&leases.running, &grant),
            None if can_wait => tokio::time::sleep(leases.node.timers().heartbeat * RETRY_HEARTBEATS).await,
            None => {}
        }
        drop(token);
    });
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

async fn send_request(node: &LocalMember, leader: NodeId, request: &LeaseRequest) -> Option<LeaseGrant> {
    // A grant that arrives after the lease duration would already have expired.
    let timeout = node.timers().lease;
    let response = node.call(leader, peer_endpoints::LEASE, request, timeout).await;
    response
        .inspect_err(|error| tracing::debug!(%error, "the leader did not respond to a lease request"))
        .ok()?
}

/// Passes a new state of the database to the local resources, and requests a lease at once if they now need one.
pub fn on_database_applied(leases: &Arc<Leases>, id: NodeId, state: &model::stored::ClusterState) {
    if crate::running::follow_database(&leases.running, id, state) {
        on_heartbeat(leases, false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unanswered_requests_to_a_lost_leader_do_not_count_for_its_successor() {
        let pending = PendingRequests::default();
        let first = pending.admit(NodeId(1), 1);
        assert!(first.is_some() && pending.admit(NodeId(1), 1).is_none());
        assert!(pending.admit(NodeId(1), 2).is_some() && pending.admit(NodeId(2), 1).is_some());
        drop(first);
        assert!(pending.admit(NodeId(1), 1).is_some());
    }
}
