//! Sends lease requests and grants as the daemon does: in keepalives while the cluster is quiescent, and on connections
//! otherwise. The production engine decides when that is.

use crate::tests::cluster::database::spawn;
use crate::tests::cluster::net::Message;
use crate::tests::cluster::specification::{id, index};
use crate::tests::cluster::world::World;
use execution::member;
use model::stored::{LeaseGrant, LeaseRequest};
use model::{Moment, NodeId};
use std::collections::BTreeSet;
use store::engine::ReceivedKeepalive;

/// The keepalive state of one incarnation of a daemon.
#[derive(Default)]
pub(crate) struct Keepalives {
    pub(crate) report_acknowledged: Option<Moment>,
    /// The nodes whose latest lease request arrived in a keepalive.
    pub(crate) requesters: BTreeSet<NodeId>,
    pub(crate) is_quiescent: bool,
    /// The number of grants that this daemon has received in keepalives.
    pub(crate) grants_received: u64,
}

impl World {
    /// Runs the timer's part of the heartbeat loop. A follower that receives rounds renews its lease when they arrive.
    pub(crate) fn tick_keepalives(&mut self, node: usize) {
        if !self.send_keepalives(node, None) {
            self.renew_lease(node);
        }
    }

    /// Requests the lease on a connection, if that is due.
    pub(crate) fn renew_lease(&mut self, node: usize) {
        if let Some((request, leader)) = self.due_request(node).zip(self.leader(node)) {
            self.send(node, leader, Message::LeaseRequest(request));
        }
    }

    /// Sends a grant the way that the node's latest request arrived.
    pub(crate) fn send_grant(&mut self, node: usize, term: u64, grant: LeaseGrant) {
        let (daemon, to) = (&self.daemons[node], grant.request.node);
        let engine = daemon.engine.as_ref().filter(|_| daemon.keepalives.requesters.contains(&to));
        match engine.and_then(|engine| engine.seal_grant(term, grant)) {
            Some(sealed) => self.send_datagram(node, index(to), |_| Message::Keepalive(sealed.clone())),
            None => self.send(node, index(to), Message::Grant(grant)),
        }
    }

    /// Passes a keepalive to the engine, in a task of the daemon, because the lease hooks lock the world.
    pub(crate) fn on_keepalive(&mut self, node: usize, from: usize, sealed: Vec<u8>) {
        let Some(engine) = self.daemons[node].engine.clone() else { return };
        let handle = self.handle();
        self.process(node).enter(|| {
            spawn(async move {
                let received = engine.receive_keepalive(id(from), &sealed);
                if let Some((world, received)) = handle.get().zip(received) {
                    world.lock().handle_keepalive(node, received);
                }
            });
        });
    }

    fn handle_keepalive(&mut self, node: usize, received: ReceivedKeepalive) {
        match received {
            ReceivedKeepalive::Round => self.acknowledge_round(node),
            ReceivedKeepalive::Ack(None) => self.issue_grants(node),
            ReceivedKeepalive::Ack(Some(request)) => {
                self.daemons[node].keepalives.requesters.insert(request.node);
                self.on_lease_request(node, request);
            }
            ReceivedKeepalive::Grant(grant) => {
                self.daemons[node].keepalives.grants_received += 1;
                self.on_grant(node, &grant);
            }
        }
    }

    fn acknowledge_round(&mut self, node: usize) {
        let daemon = &self.daemons[node];
        let can_carry = daemon.engine.as_ref().is_some_and(|engine| engine.can_carry_lease_request())
            && member::may_renew_by_keepalive(self.now(node), daemon.keepalives.report_acknowledged);
        let request = if can_carry {
            self.due_request(node)
        } else {
            self.renew_lease(node);
            None
        };
        self.send_keepalives(node, request);
    }

    fn due_request(&mut self, node: usize) -> Option<LeaseRequest> {
        if self.machines[node].is_witness {
            return None;
        }
        let (clock, lease) = (self.clock(node), self.daemons[node].timers.lease);
        self.with_runner(node, |runner| member::on_heartbeat(runner, clock, lease))
    }

    /// Sends the keepalives that are due. Returns whether this node expects a round.
    fn send_keepalives(&mut self, node: usize, request: Option<LeaseRequest>) -> bool {
        let Some(engine) = self.daemons[node].engine.clone() else { return false };
        let tick = self.process(node).enter(|| engine.keepalive_tick(request));
        self.daemons[node].keepalives.is_quiescent = tick.is_quiescent;
        for (to, sealed) in tick.messages {
            self.send_datagram(node, index(to), |_| Message::Keepalive(sealed.clone()));
        }
        tick.expects_round
    }
}
