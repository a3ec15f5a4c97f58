//! The storage accessible to a node's programs, and whether other machines can also write to it.
//!
//! A program that a lease gate isolates from the network can still write to its disks. That is harmful only if another
//! machine uses the same storage.

use super::ClusterState;
use crate::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The storage accessible to a node's programs, as reported by the node. Since protocol 2.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StorageReach {
    /// Identifiers of the disks on which the node has a mounted file system or swap space.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub used: BTreeSet<String>,
    /// Identifiers of the node's other disks.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unused: BTreeSet<String>,
    /// Storage that other machines can or might write to: `/srv (nfs4)`, `/dev/vdb (no serial number)`.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub shared: BTreeSet<String>,
}

impl StorageReach {
    /// Whether there is a disk or shared storage that `other` does not have.
    pub fn has_storage_not_in(&self, other: &Self) -> bool {
        let mut disks = self.used.iter().chain(&self.unused);
        !self.shared.is_subset(&other.shared)
            || disks.any(|disk| !other.used.contains(disk) && !other.unused.contains(disk))
    }

    /// Returns the disks that both nodes can access. An identifier that is mounted on both is taken to be two disks that
    /// a hypervisor named identically, because mounting a single disk twice would already have corrupted it.
    fn common_disks<'s>(&'s self, other: &'s Self) -> impl Iterator<Item = &'s String> {
        let of_unused =
            self.unused.iter().filter(|disk| other.used.contains(*disk) || other.unused.contains(*disk));
        of_unused.chain(self.used.iter().filter(|disk| other.unused.contains(*disk)))
    }
}

impl ClusterState {
    /// Describes storage of a node that other machines may also write to. Returns `None` only if all members have
    /// reported their storage and all of this node's is local.
    pub fn shared_storage(&self, node: NodeId) -> Option<String> {
        self.shared_storage_except(node, |_| false)
    }

    /// Like [`Self::shared_storage`], but ignores the disks whose identifiers `is_exempt` accepts.
    pub fn shared_storage_except(&self, node: NodeId, is_exempt: impl Fn(&str) -> bool) -> Option<String> {
        let member = self.nodes.get(&node).map(|member| (&member.name, &member.capabilities));
        let former = || self.evicted.get(&node).map(|evicted| (&evicted.name, &evicted.capabilities));
        let (name, capabilities) = member.or_else(former)?;
        let unreported = |name| Some(format!("{name} has not reported its storage yet"));
        let Some(own) = &capabilities.storage else { return unreported(name) };
        if let Some(first) = own.shared.first() {
            return Some(format!("other machines can also write to {first}"));
        }
        for (_, other) in self.nodes.iter().filter(|(id, other)| **id != node && other.confirmed) {
            let Some(storage) = &other.capabilities.storage else { return unreported(&other.name) };
            if let Some(disk) = own.common_disks(storage).find(|disk| !is_exempt(disk)) {
                return Some(format!("{} also has access to disk {disk}", other.name));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reach(used: &[&str], unused: &[&str], shared: &[&str]) -> StorageReach {
        let set = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
        StorageReach { used: set(used), unused: set(unused), shared: set(shared) }
    }

    #[test]
    fn common_disk_is_shared_unless_mounted_on_both_nodes() {
        let common = |first: &StorageReach, other: &StorageReach| first.common_disks(other).next().cloned();
        let (system, lun) = ("QEMU_QM00001".to_owned(), "naa.60014".to_owned());
        let (own, with_lun) = (reach(&[&system], &[], &[]), reach(&[&system], &[&lun], &[]));
        assert_eq!(common(&own, &own), None, "hypervisors give different disks the same identifier");
        assert_eq!(common(&with_lun, &own), None);
        assert_eq!(common(&with_lun, &with_lun).as_ref(), Some(&lun));
        let mounted = reach(&[&system, &lun], &[], &[]);
        assert_eq!(common(&mounted, &with_lun).as_ref(), Some(&lun));
        assert_eq!(common(&with_lun, &mounted).as_ref(), Some(&lun));
    }

    #[test]
    fn only_new_disks_and_shared_mounts_count_as_additional_storage() {
        let before = reach(&["a"], &["b"], &["/srv (nfs4)"]);
        assert!(!reach(&["b"], &["a"], &["/srv (nfs4)"]).has_storage_not_in(&before));
        assert!(!reach(&["a"], &[], &[]).has_storage_not_in(&before));
        assert!(reach(&["a"], &["c"], &[]).has_storage_not_in(&before));
        assert!(reach(&["a"], &["b"], &["/home (nfs4)"]).has_storage_not_in(&before));
    }
}
