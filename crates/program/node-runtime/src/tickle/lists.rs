//! The known connections of each virtual IP, within fixed limits.
//!
//! A list only grows until it is cleared, so an offset identifies the part that another node has not received.

use lease_gate::TcpConnection;
use std::collections::{BTreeMap, HashSet};
use std::net::IpAddr;

/// The maximum length of one list, including connections that have been closed since they were added.
pub(super) const LIST_LEN_MAX: usize = 60_000;

/// The maximum length of all lists together. An entry takes about 70 bytes.
pub(super) const TOTAL_LEN_MAX: usize = 250_000;

#[derive(Default)]
pub(super) struct ConnectionLists {
    /// Contains no empty list.
    lists: BTreeMap<IpAddr, ConnectionList>,
    total_len: usize,
}

#[derive(Default)]
struct ConnectionList {
    ordered: Vec<TcpConnection>,
    index: HashSet<TcpConnection>,
}

impl ConnectionLists {
    /// The connections of an address, in the order in which they were added.
    pub(super) fn connections_of(&self, address: IpAddr) -> &[TcpConnection] {
        self.lists.get(&address).map_or(&[], |list| &list.ordered)
    }

    /// Splits connections into those that are in the list of the address and those that are not.
    pub(super) fn partition_known(
        &self,
        address: IpAddr,
        connections: Vec<TcpConnection>,
    ) -> (Vec<TcpConnection>, Vec<TcpConnection>) {
        let list = self.lists.get(&address);
        connections
            .into_iter()
            .partition(|connection| list.is_some_and(|list| list.index.contains(connection)))
    }

    /// Appends the connections that are not in the list yet, as far as the limits allow, and returns them.
    pub(super) fn append_new(&mut self, address: IpAddr, connections: &[TcpConnection]) -> &[TcpConnection] {
        let old_len = self.connections_of(address).len();
        let room = (LIST_LEN_MAX - old_len).min(TOTAL_LEN_MAX - self.total_len);
        if room == 0 || connections.is_empty() {
            return &[];
        }
        let ConnectionList { ordered, index } = self.lists.entry(address).or_default();
        ordered.extend(connections.iter().filter(|connection| index.insert(**connection)).take(room));
        self.total_len += ordered.len() - old_len;
        &ordered[old_len..]
    }

    pub(super) fn clear_list(&mut self, address: IpAddr) {
        self.total_len -= self.lists.remove(&address).map_or(0, |list| list.ordered.len());
    }
}
