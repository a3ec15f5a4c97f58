//! The data that one other node has not received yet. At most one request to it is in progress.

use super::lists::{ConnectionLists, LIST_LEN_MAX};
use super::message::{Message, SharedList};
use model::{Incarnation, Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

/// The delay after a failed request. A node that is down is checked at the same interval.
pub(super) const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Another node, according to its heartbeats.
#[derive(Debug, Clone, Copy)]
pub(super) struct PeerStatus {
    pub(super) id: NodeId,
    pub(super) incarnation: Option<Incarnation>,
    pub(super) is_up: bool,
}

/// The part of a list that is to be sent.
#[derive(Debug, Clone, Copy)]
pub(super) struct Transfer {
    /// The index of the first connection. Zero if `replace` is set.
    pub(super) offset: usize,
    pub(super) replace: bool,
}

impl Transfer {
    pub(super) const MERGE_ALL: Self = Self { offset: 0, replace: false };
    pub(super) const REPLACE_ALL: Self = Self { offset: 0, replace: true };
}

#[derive(Default)]
struct Backlog {
    transfers: BTreeMap<IpAddr, Transfer>,
    wanted: BTreeSet<IpAddr>,
}

#[derive(Default)]
pub(super) struct Peer {
    pub(super) incarnation: Option<Incarnation>,
    pub(super) is_up: bool,
    pending: Backlog,
    /// The contents of the request in progress.
    in_flight: Option<Backlog>,
    retry_at: Option<Moment>,
}

impl Peer {
    pub(super) fn queue_transfer(&mut self, address: IpAddr, transfer: Transfer) {
        let queued = self.pending.transfers.entry(address).or_insert(transfer);
        queued.offset = queued.offset.min(transfer.offset);
        queued.replace |= transfer.replace;
    }

    /// Asks the node for its list of an address.
    pub(super) fn request_list(&mut self, address: IpAddr) {
        self.pending.wanted.insert(address);
    }

    /// Makes a queued transfer start at the beginning, because the list was cleared.
    pub(super) fn rewind_transfer(&mut self, address: IpAddr) {
        if let Some(transfer) = self.pending.transfers.get_mut(&address) {
            transfer.offset = 0;
        }
    }

    /// Whether connections of the address have yet to reach the node.
    pub(super) fn lacks_connections(&self, address: IpAddr) -> bool {
        self.in_flight.iter().chain([&self.pending]).any(|backlog| backlog.transfers.contains_key(&address))
    }

    pub(super) fn is_sending(&self) -> bool {
        self.in_flight.is_some()
    }

    /// Whether there is data for the node, and no request in progress.
    pub(super) fn is_waiting(&self) -> bool {
        !(self.is_sending() || self.pending.transfers.is_empty() && self.pending.wanted.is_empty())
    }

    /// Returns the next request, with at most [`LIST_LEN_MAX`] connections. A list is never split, so that a
    /// replacement is atomic. Only the owner of an address may replace its list.
    pub(super) fn take_message(
        &mut self,
        now: Moment,
        lists: &ConnectionLists,
        is_owner: impl Fn(IpAddr) -> bool,
    ) -> Option<Message> {
        if !self.is_up || !self.is_waiting() || self.retry_at.is_some_and(|at| now < at) {
            return None;
        }
        let wanted = std::mem::take(&mut self.pending.wanted);
        let mut message = Message { lists: Vec::new(), wanted: wanted.clone() };
        let mut transfers = BTreeMap::new();
        let mut room = LIST_LEN_MAX;
        self.pending.transfers.retain(|&address, transfer| {
            let connections = lists.connections_of(address).get(transfer.offset..).unwrap_or_default();
            let Some(remaining) = room.checked_sub(connections.len()) else { return true };
            room = remaining;
            let replace = transfer.replace && is_owner(address);
            if replace || !connections.is_empty() {
                message.lists.push(SharedList { address, replace, connections: connections.to_vec() });
                transfers.insert(address, *transfer);
            }
            false
        });
        if message == Message::default() {
            return None;
        }
        self.in_flight = Some(Backlog { transfers, wanted });
        Some(message)
    }

    pub(super) fn record_response(&mut self, now: Moment, is_delivered: bool) {
        let Some(lost) = self.in_flight.take().filter(|_| !is_delivered) else { return };
        self.retry_at = Some(now.plus(RETRY_DELAY));
        self.pending.wanted.extend(lost.wanted);
        for (address, transfer) in lost.transfers {
            // The list may have been cleared in the meantime, which invalidates the offset.
            self.queue_transfer(address, Transfer { offset: 0, ..transfer });
        }
    }
}
