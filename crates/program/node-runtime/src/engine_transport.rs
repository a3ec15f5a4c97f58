//! The network transport for the engine's Raft messages.

use crate::member::LocalMember;
use crate::member::obstacle::MembershipObstacle;
use crate::peer_endpoints::RAFT;
use api::ProblemKind;
use bytes::Bytes;
use model::NodeId;
use nonpoison::Mutex;
use peer_network::CallError;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use store::engine::{BoxFuture, Transport, TransportError};

/// Sends the engine's messages over the peer links. The reference is weak because the node owns the engine, which owns
/// the transport.
#[derive(Debug)]
pub(crate) struct PeerTransport {
    node: Weak<LocalMember>,
    learner_queues: Mutex<BTreeMap<NodeId, Queue>>,
}

/// Locked while a message is in flight.
type Queue = Arc<tokio::sync::Mutex<()>>;

impl PeerTransport {
    pub(crate) fn new(node: &Arc<LocalMember>) -> Self {
        Self { node: Arc::downgrade(node), learner_queues: Mutex::default() }
    }
}

/// Sends a message once the previous one has ended. `sending` outlives the caller's timeout, and is never started after it.
async fn send_in_turn(queue: Queue, sending: BoxFuture<Response>, within: Duration) -> Response {
    let in_turn = async {
        let turn = queue.lock_owned().await;
        scheduling::spawn(async move { (sending.await, drop(turn)).0 }).await.ok()
    };
    let response = tokio::time::timeout(within, in_turn).await.ok().flatten();
    response.unwrap_or_else(|| Err(TransportError::Unreachable("the response is late".to_owned())))
}

type Response = Result<Vec<u8>, TransportError>;

impl Transport for PeerTransport {
    fn allows_sparse_heartbeats(&self) -> bool {
        self.node
            .upgrade()
            .is_some_and(|node| node.is_in_large_cluster() && node.timers().allows_sparse_heartbeats())
    }

    /// Uses one connection, and waits for a late response. Otherwise a busy learner would cost the leader a TLS handshake
    /// for each heartbeat, which would delay the other learners too.
    fn send_to_learner(&self, to: NodeId, message: Vec<u8>, within: Duration) -> BoxFuture<Response> {
        // A lost network must be abandoned before the learner reports a lost quorum.
        let limit = self.node.upgrade().map_or(within, |node| node.timers().silence / 2);
        if within >= limit {
            // A snapshot or a large entry must not hold up the heartbeats.
            return self.send(to, message, within);
        }
        let queue = self.learner_queues.lock().entry(to).or_default().clone();
        Box::pin(send_in_turn(queue, self.send(to, message, limit), within))
    }

    fn send(&self, to: NodeId, message: Vec<u8>, within: Duration) -> BoxFuture<Response> {
        let node = self.node.upgrade();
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

/// Records that member `by` rejected a request sent with the node ID `requester_id`, because that ID was evicted. One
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

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::oneshot;

    #[tokio::test]
    async fn late_message_completes_and_no_other_is_sent_meanwhile() {
        let (queue, brief) = (Queue::default(), Duration::from_millis(1));
        let (respond, response) = oneshot::channel();
        let late = Box::pin(async { Ok(response.await.unwrap()) });
        assert!(send_in_turn(queue.clone(), late, brief).await.is_err());
        assert!(send_in_turn(queue.clone(), Box::pin(async { Ok(vec![2]) }), brief).await.is_err());
        respond.send(vec![1]).expect("the first request is still open");
        let next = send_in_turn(queue, Box::pin(async { Ok(vec![3]) }), Duration::from_secs(60));
        assert_eq!(next.await.unwrap(), [3]);
    }
}
