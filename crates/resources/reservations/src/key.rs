//! Reservation keys, which identify the nodes registered on a disk.

use std::fmt;

/// A reservation key. Steadfast's keys contain a cluster identifier (`cluster_mark`) in the upper 32 bits and the node
/// number in the lower 32 bits, so that any node can identify the owner of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(pub u64);

impl Key {
    /// The key of a node. Node numbers start at 1, so the key is never 0, which means "no key" in SCSI.
    pub fn new(cluster_mark: u32, node_number: u32) -> Self {
        Self(u64::from(cluster_mark) << 32 | u64::from(node_number))
    }

    /// The key that a node uses while it removes its own registrations. It belongs to the same cluster, so any node
    /// preempts it if it is left behind.
    pub(crate) fn departing(self) -> Self {
        Self(self.0 ^ (1 << 31))
    }

    /// The node number in this key, or `None` if the key does not belong to the given cluster.
    pub fn node_number(self, cluster_mark: u32) -> Option<u32> {
        let number = u32::try_from(self.0 & u64::from(u32::MAX)).ok().filter(|number| *number > 0)?;
        (self.0 >> 32 == u64::from(cluster_mark)).then_some(number)
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_identifies_node_only_within_its_cluster() {
        let key = Key::new(0xfeed_0001, 3);
        assert_eq!(key.to_string(), "0xfeed000100000003");
        assert_eq!(key.node_number(0xfeed_0001), Some(3));
        assert_eq!(key.node_number(0xfeed_0002), None);
        assert_eq!(Key::new(7, 0).node_number(7), None);
    }
}
