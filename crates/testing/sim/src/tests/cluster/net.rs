//! Two simulated networks. Messages on connections use any open network, and are delayed instead of lost. Heartbeats
//! are datagrams, are sent on both networks, and can be lost. A link can be cut in one direction, or blocked for one
//! protocol.

use crate::tests::cluster::world::{Event, Scope, World};
use execution::leader::reachability::BrokenLinks;
use execution::{Order, Report, ReportAck};
use model::Incarnation;
use model::stored::{Heartbeat, LeaseGrant, LeaseRequest, Outcome, Proposal};
use model::{GroupName, RequestId};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) const NETWORKS: usize = 2;

#[derive(Debug, Clone)]
pub(crate) enum Message {
    Heartbeat(Heartbeat),
    /// A datagram with an authenticated keepalive.
    Keepalive(Vec<u8>),
    Advertisement(arbitration::Advertisement),
    LeaseRequest(LeaseRequest),
    Grant(LeaseGrant),
    Report {
        report: Report,
        number: u64,
    },
    ReportAck {
        sequel: ReportAck,
        number: u64,
    },
    Order {
        order: Order,
        number: u64,
    },
    OrderResponse {
        answer: Option<(Incarnation, u64)>,
        number: u64,
    },
    Propose(Arc<Proposal>),
    /// The response to `Propose`. Without an outcome, the proposal must be retried.
    Decided {
        request: RequestId,
        outcome: Option<Outcome>,
    },
    Probe,
    ProbeResponse(BrokenLinks),
    /// Starts a group before its ownership is committed. Sent only by the `StartBeforeCommit` mutation.
    StartEarly(GroupName),
}

impl Message {
    /// Returns whether this is a response on a connection of one particular daemon incarnation.
    fn is_response(&self) -> bool {
        matches!(
            self,
            Self::ReportAck { .. }
                | Self::OrderResponse { .. }
                | Self::Decided { .. }
                | Self::ProbeResponse(_)
        )
    }

    /// Returns whether this message travels on a connection that its sender opened.
    fn is_request(&self) -> bool {
        !self.is_response() && !matches!(self, Self::Grant(_))
    }

    /// Returns whether this message is idempotent, so that the network may duplicate it.
    fn is_idempotent(&self) -> bool {
        matches!(self, Self::LeaseRequest(_) | Self::Grant(_))
    }
}

/// A protocol that a firewall rule can block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Protocol {
    /// UDP.
    Heartbeats,
    /// TCP connections that the sender opens. Its responses on the other node's connections still pass.
    Requests,
}

pub(crate) struct Network {
    /// The (protocol, sender, recipient) triples that are blocked on all networks.
    blocked: BTreeSet<(Protocol, usize, usize)>,
    /// `cut[network][from][to]` is set if messages in that direction are dropped.
    pub(crate) cut: Vec<Vec<Vec<bool>>>,
    /// Whether a tenth of the messages take up to 30 ms, also without a fault.
    pub(crate) has_jitter: bool,
    /// The nodes that have sent a Raft request since a test last cleared this set.
    pub(crate) raft_senders: BTreeSet<usize>,
}

impl Network {
    pub(crate) fn new(nodes: usize) -> Self {
        Self {
            blocked: BTreeSet::new(),
            cut: vec![vec![vec![false; nodes]; nodes]; NETWORKS],
            has_jitter: true,
            raft_senders: BTreeSet::new(),
        }
    }

    /// Connects one more node.
    pub(crate) fn add_node(&mut self) {
        for cut in &mut self.cut {
            cut.push(vec![false; cut.len()]);
            cut.iter_mut().for_each(|row| row.push(false));
        }
    }

    pub(crate) fn heal(&mut self) {
        self.cut.iter_mut().flatten().flatten().for_each(|cut| *cut = false);
        self.blocked.clear();
    }

    pub(crate) fn block(&mut self, protocol: Protocol, from: usize, to: usize) {
        if from != to {
            self.blocked.insert((protocol, from, to));
        }
    }

    pub(crate) fn block_inbound(&mut self, protocol: Protocol, to: usize) {
        (0..self.cut[0].len()).for_each(|from| self.block(protocol, from, to));
    }

    /// Drops all packets in one direction. Without acknowledgements, TCP fails in the other direction too. A plain
    /// `cut` is the harder case for safety, because requests arrive although their responses are lost.
    pub(crate) fn drop_packets(&mut self, from: usize, to: usize) {
        self.block(Protocol::Heartbeats, from, to);
        self.block(Protocol::Requests, from, to);
        self.block(Protocol::Requests, to, from);
    }

    pub(crate) fn is_blocked(&self, protocol: Protocol, from: usize, to: usize) -> bool {
        self.blocked.contains(&(protocol, from, to))
    }

    /// Returns whether the network would deliver both a request and its response.
    pub(crate) fn can_request(&self, from: usize, to: usize) -> bool {
        !self.is_blocked(Protocol::Requests, from, to) && self.is_open(from, to) && self.is_open(to, from)
    }

    fn is_open(&self, from: usize, to: usize) -> bool {
        // A member that was just admitted may not have a machine yet.
        self.cut.iter().any(|cut| cut[from].get(to) == Some(&false))
    }
}

impl World {
    /// Sends a message to a node, which may be the sender itself.
    pub(crate) fn send(&mut self, from: usize, to: usize, message: Message) {
        if message.is_request() && self.net.is_blocked(Protocol::Requests, from, to) {
            return;
        }
        let to_incarnation = message.is_response().then_some(self.daemons[from].requester_incarnations[to]);
        let event =
            Event::Receive { from, incarnation: self.daemons[from].incarnation, to_incarnation, message };
        if from == to {
            let soon = self.now_us + self.rng.within(5, 50);
            self.push(soon, to, Scope::Daemon(0), event);
            return;
        }
        let Some(delay) = self.delay_us(from, to) else { return };
        let is_faulty = self.is_fault_phase();
        let Event::Receive { message, .. } = &event else { return };
        if is_faulty && message.is_idempotent() && self.rng.per_mille(10) {
            let duplicate_us = self.now_us + self.rng.within(100, 1_000_000);
            self.push(duplicate_us, to, Scope::Daemon(0), event.clone());
        }
        self.push(self.now_us + delay, to, Scope::Daemon(0), event);
    }

    /// Returns a random transit time, or `None` if the link is cut on all networks.
    pub(crate) fn delay_us(&mut self, from: usize, to: usize) -> Option<u64> {
        if !self.net.is_open(from, to) {
            return None;
        }
        let is_faulty = self.is_fault_phase();
        Some(match self.rng.within(0, 1_000) {
            0..15 if is_faulty => self.rng.within(1_000, 2_000_000),
            15..45 if is_faulty => self.rng.within(200_000, 400_000),
            45..150 if self.net.has_jitter => self.rng.within(500, 30_000),
            _ => self.rng.within(50, 1_000),
        })
    }

    /// Sends a heartbeat to every other node on every network.
    pub(crate) fn send_heartbeats(&mut self, node: usize, heartbeat: Heartbeat) {
        for to in (0..self.daemons.len()).filter(|to| *to != node) {
            if !self.machines[to].is_retired {
                self.send_datagram(node, to, |network| {
                    Message::Heartbeat(Heartbeat { network, ..heartbeat })
                });
            }
        }
    }

    /// Sends a datagram on every network. `message` receives the index of the network.
    pub(crate) fn send_datagram(&mut self, from: usize, to: usize, message: impl Fn(u8) -> Message) {
        let (is_faulty, incarnation) = (self.is_fault_phase(), self.daemons[from].incarnation);
        for network in 0..NETWORKS {
            let is_lost =
                self.net.cut[network][from][to] || self.net.is_blocked(Protocol::Heartbeats, from, to);
            if is_lost || is_faulty && self.rng.per_mille(30) {
                continue;
            }
            let max_delay_us = if is_faulty && self.rng.per_mille(10) { 500_000 } else { 1_000 };
            let delay = self.rng.within(50, max_delay_us);
            let message = message(u8::try_from(network).unwrap());
            let event = Event::Receive { from, incarnation, to_incarnation: None, message };
            self.push(self.now_us + delay, to, Scope::Daemon(0), event);
        }
    }
}
