//! Decides which connections a node remembers, shares and tickles. It does no I/O and reads no clock.
//!
//! Every node has one list for each virtual IP. The owner appends new connections and sends only those. A tickle for a
//! closed connection is harmless, whereas a missing one leaves a client waiting, so entries are removed late and only
//! by the owner, which then *compacts* the list and replaces it on all nodes. That happens:
//!
//! * when a new connection arrives and most entries are closed. An address that has become unreachable gets no new
//!   connections, so its list keeps those that were closed without the client being notified;
//! * after the last round of tickles. Until then, a second takeover still finds the clients of the first owner.

use super::lists::{ConnectionLists, LIST_LEN_MAX};
use super::message::{Message, SharedList};
use super::peer::{Peer, PeerStatus, RETRY_DELAY, Transfer};
use super::schedule::TickleSchedule;
use execution::runner::VirtualIpState;
use lease_gate::TcpConnection;
use model::{Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

/// The maximum number of open connections that are tracked for one address. The difference to [`LIST_LEN_MAX`] is left
/// for closed ones, so that a full list is not compacted in every scan.
pub(super) const OPEN_CONNECTIONS_MAX: usize = 50_000;

/// A list with no more closed connections than this is not worth compacting.
pub(super) const CLOSED_CONNECTIONS_TOLERATED: usize = 1_000;

/// The interval between scans. A connection that is younger than this may be unknown to the other nodes.
pub(super) const SCAN_INTERVAL: Duration = Duration::from_secs(1);

/// The interval is at least this multiple of the CPU time of a scan, which limits scans to 5 % of one CPU.
const SCAN_COST_FACTOR: u32 = 20;

/// The number of nodes that a new owner asks for their list, in case its own is incomplete.
const FETCH_PEERS_MAX: usize = 3;

#[derive(Default)]
pub(super) struct Tracker {
    addresses: BTreeMap<IpAddr, VirtualIpState>,
    lists: ConnectionLists,
    peers: BTreeMap<NodeId, Peer>,
    schedule: TickleSchedule,
    /// The addresses that have changed their state, and so are scanned immediately even if they are offline now.
    changed: BTreeSet<IpAddr>,
    /// The addresses whose lists are compacted once their tickles have been sent.
    tickled: BTreeSet<IpAddr>,
    next_scan_at: Option<Moment>,
}

fn state_of(addresses: &BTreeMap<IpAddr, VirtualIpState>, address: IpAddr) -> VirtualIpState {
    addresses.get(&address).copied().unwrap_or(VirtualIpState::Offline)
}

/// The addresses that may have connections on this node.
fn local_addresses(addresses: &BTreeMap<IpAddr, VirtualIpState>) -> impl Iterator<Item = IpAddr> {
    addresses.iter().filter(|(_, state)| **state != VirtualIpState::Offline).map(|(address, _)| *address)
}

impl Tracker {
    fn is_online(&self, address: IpAddr) -> bool {
        state_of(&self.addresses, address) == VirtualIpState::Online
    }

    /// Updates the other nodes. One that is new or has restarted has no lists, and receives those of this node.
    pub(super) fn set_peers(&mut self, peers: &[PeerStatus]) {
        self.peers.retain(|id, _| peers.iter().any(|status| status.id == *id));
        for status in peers {
            let peer = self.peers.entry(status.id).or_default();
            peer.is_up = status.is_up;
            if std::mem::replace(&mut peer.incarnation, status.incarnation) != status.incarnation {
                for address in local_addresses(&self.addresses) {
                    peer.queue_transfer(address, Transfer::MERGE_ALL);
                }
            }
        }
    }

    /// Updates the state of all configured addresses.
    pub(super) fn set_addresses(&mut self, addresses: BTreeMap<IpAddr, VirtualIpState>) {
        let old = std::mem::replace(&mut self.addresses, addresses);
        let all: BTreeSet<IpAddr> = old.keys().chain(self.addresses.keys()).copied().collect();
        for address in all {
            match (state_of(&old, address), self.addresses.get(&address).copied()) {
                (_, None) => {
                    self.cancel_tickles(address);
                    self.changed.remove(&address);
                    self.clear_list(address);
                }
                (before, Some(after)) if before == after => {}
                (_, Some(VirtualIpState::Online)) => self.take_over(address),
                (VirtualIpState::Offline, Some(_)) => {}
                (_, Some(_)) => {
                    self.cancel_tickles(address);
                    self.changed.insert(address);
                }
            }
        }
    }

    fn take_over(&mut self, address: IpAddr) {
        self.changed.insert(address);
        self.schedule_tickles(address, self.lists.connections_of(address).to_vec());
        for peer in self.peers.values_mut().filter(|peer| peer.is_up).take(FETCH_PEERS_MAX) {
            peer.request_list(address);
        }
    }

    fn schedule_tickles(&mut self, address: IpAddr, connections: Vec<TcpConnection>) {
        if self.is_online(address) && !connections.is_empty() {
            self.tickled.insert(address);
            self.schedule.add_batch(address, connections);
        }
    }

    fn cancel_tickles(&mut self, address: IpAddr) {
        self.tickled.remove(&address);
        self.schedule.cancel_address(address);
    }

    /// Records connections whose sockets were destroyed on this node without the clients being notified.
    pub(super) fn add_destroyed(&mut self, address: IpAddr, mut connections: Vec<TcpConnection>) {
        connections.truncate(LIST_LEN_MAX);
        self.append_and_share(address, &connections);
        self.schedule_tickles(address, connections);
    }

    pub(super) fn receive_message(&mut self, from: NodeId, message: Message) {
        for SharedList { address, replace, connections } in message.lists {
            // A former owner that was partitioned may have connections that the new owner has never seen.
            let has_more = self.peers.get(&from).is_some_and(|peer| peer.lacks_connections(address));
            if replace && !has_more && state_of(&self.addresses, address) == VirtualIpState::Offline {
                self.clear_list(address);
            }
            let added = self.lists.append_new(address, &connections).to_vec();
            self.schedule_tickles(address, added);
        }
        if let Some(peer) = self.peers.get_mut(&from) {
            let known =
                message.wanted.into_iter().filter(|address| !self.lists.connections_of(*address).is_empty());
            known.for_each(|address| peer.queue_transfer(address, Transfer::MERGE_ALL));
        }
    }

    /// Returns the addresses to scan, if a scan is due. Pass the result for each to [`Self::record_scan`].
    pub(super) fn begin_scan(&mut self, now: Moment) -> Option<BTreeSet<IpAddr>> {
        if self.scan_delay(now) != Some(Duration::ZERO) {
            return None;
        }
        let mut addresses = std::mem::take(&mut self.changed);
        addresses.extend(local_addresses(&self.addresses));
        Some(addresses)
    }

    /// Records the connections that an address has on this node.
    pub(super) fn record_scan(&mut self, address: IpAddr, open: Vec<TcpConnection>) {
        self.schedule.cancel_connections(address, &open);
        // Older connections take precedence: they are the ones that tend to be idle.
        let (mut known, mut new) = self.lists.partition_known(address, open);
        new.truncate(OPEN_CONNECTIONS_MAX.saturating_sub(known.len()));
        let open_count = known.len() + new.len();
        let closed_count = self.lists.connections_of(address).len().saturating_sub(known.len());
        let is_bloated = closed_count > open_count.max(CLOSED_CONNECTIONS_TOLERATED)
            || closed_count + open_count > LIST_LEN_MAX;
        let may_compact = self.is_online(address) && !self.schedule.has_address(address);
        let was_tickled = may_compact && self.tickled.remove(&address);
        if was_tickled && closed_count > 0 || may_compact && is_bloated && !new.is_empty() {
            known.extend(new);
            self.clear_list(address);
            self.lists.append_new(address, &known);
            self.queue_for_all(address, Transfer::REPLACE_ALL);
        } else {
            self.append_and_share(address, &new);
        }
    }

    /// Schedules the next scan after one that took the CPU time `cost`.
    pub(super) fn finish_scan(&mut self, now: Moment, cost: Duration) {
        self.next_scan_at = Some(now.plus(SCAN_INTERVAL.max(cost.saturating_mul(SCAN_COST_FACTOR))));
    }

    fn scan_delay(&self, now: Moment) -> Option<Duration> {
        if !self.changed.is_empty() {
            return Some(Duration::ZERO);
        }
        local_addresses(&self.addresses).next()?;
        Some(self.next_scan_at.map_or(Duration::ZERO, |at| at.since(now)))
    }

    fn append_and_share(&mut self, address: IpAddr, connections: &[TcpConnection]) {
        let offset = self.lists.connections_of(address).len();
        if !self.lists.append_new(address, connections).is_empty() {
            self.queue_for_all(address, Transfer { offset, replace: false });
        }
    }

    fn queue_for_all(&mut self, address: IpAddr, transfer: Transfer) {
        self.peers.values_mut().for_each(|peer| peer.queue_transfer(address, transfer));
    }

    fn clear_list(&mut self, address: IpAddr) {
        self.lists.clear_list(address);
        self.peers.values_mut().for_each(|peer| peer.rewind_transfer(address));
    }

    /// Returns the tickles to send now.
    pub(super) fn take_tickles(&mut self, now: Moment) -> Vec<(IpAddr, Vec<TcpConnection>)> {
        self.schedule.take_burst(now)
    }

    /// Returns the requests to send now. Pass the outcome of each to [`Self::record_response`].
    pub(super) fn take_messages(&mut self, now: Moment) -> Vec<(NodeId, Message)> {
        let is_owner = |address| state_of(&self.addresses, address) == VirtualIpState::Online;
        let peers = self.peers.iter_mut();
        peers.filter_map(|(id, peer)| Some((*id, peer.take_message(now, &self.lists, is_owner)?))).collect()
    }

    pub(super) fn record_response(&mut self, now: Moment, peer: NodeId, is_delivered: bool) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.record_response(now, is_delivered);
        }
    }

    /// Whether a request is in progress.
    pub(super) fn is_sending(&self) -> bool {
        self.peers.values().any(Peer::is_sending)
    }

    /// The time until there is work; `None` if only an input can create any.
    pub(super) fn next_delay(&self, now: Moment) -> Option<Duration> {
        let retry = self.peers.values().any(Peer::is_waiting).then_some(RETRY_DELAY);
        [self.scan_delay(now), self.schedule.next_delay(now), retry].into_iter().flatten().min()
    }
}
