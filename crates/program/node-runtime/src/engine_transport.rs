//! The network transport for the engine's Raft messages.

use crate::member::LocalMember;
use crate::member::obstacle::MembershipObstacle;
use crate::peer_endpoints::RAFT;
use api::ProblemKind;
use bytes::Bytes;
use model::NodeId;
use peer_network::CallError;
use std::sync::Weak;
use std::time::Duration;
use store::engine::{BoxFuture, Transport, TransportError};

/// Sends the engine's messages over the peer links. The reference is weak because the node owns the engine, which owns
/// the transport.
#[derive(Debug, Clone)]
pub(crate) struct PeerTransport(pub Weak<LocalMember>);

impl Transport for PeerTransport {
    fn allows_sparse_heartbeats(&self) -> bool {
        self.0
            .upgrade()
            .is_some_and(|node| node.is_in_large_cluster() && node.timers().allows_sparse_heartbeats())
    }

    fn send(
        &self,
        to: NodeId,
        message: Vec<u8>,
        within: Duration,
    ) -> BoxFuture<Result<Vec<u8>, TransportError>> {
        let node = self.0.upgrade();
        Box::pin(async move {
            let node = node.ok_or_else(|| TransportError::Unreachable("shutting down".to_owned()))?;
            let requester_id = node.id();
            match node.call(to, RAFT, &Bytes::from(message), within).await {
                Ok(response) => Ok(response.into()),
                Err(CallError::Refused(problem)) => {
                    if let Some(requester_id) = requester_id.filter(|_| problem.kind == ProblemKind::Evicted)
                    {
                        record_eviction(&node, requester_id, to, &problem.message);
                    }
                    Err(TransportError::Unreachable(problem.message))
                }
                Err(error) => Err(TransportError::Unreachable(error.to_string())),
            }
        })
    }
}

/// Records that member `by` rejected a request sent with the node ID `asked_as`, because that ID was evicted. One
/// response is sufficient: a member reports an eviction only after it has applied it.
pub(crate) fn record_eviction(node: &LocalMember, requester_id: NodeId, by: NodeId, reason: &str) {
    let Some(member) = node.members.member(by) else { return };
    let reported_by = member.name;
    let found = MembershipObstacle::Evicted { reported_by: reported_by.clone() };
    if node.record_obstacle(requester_id, found, |own| matches!(own, MembershipObstacle::Evicted { .. })) {
        let identity = node.identity.borrow().clone();
        if let Some(identity) = identity {
            let cluster = identity.cluster_name.clone();
            node.log.raise(events::NotAMember { cluster, told_by: reported_by, reason: reason.to_owned() });
        }
        node.engine_wakeup.notify_one();
    }
}
