//! The records that let a disk reservation act as a fence. `docs/design/reservations.md` gives the reasons.

use crate::{Generation, GroupName, NodeId, ResourceName, Revision};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The reservations of all groups. Since protocol 3.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Reservations {
    /// The revision of the latest change.
    pub version: Revision,
    /// The record of each disk resource. It outlives ownerships, and is deleted when the resource is redefined.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub records: BTreeMap<GroupName, BTreeMap<ResourceName, ReservationRecord>>,
    /// The lost owners that only a reservation keeps from writing. Their disks must not become unreserved.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub former_owners: Vec<FormerDiskOwner>,
}

impl Reservations {
    /// The record of a resource.
    pub fn record(&self, group: &GroupName, resource: &ResourceName) -> Option<&ReservationRecord> {
        self.records.get(group)?.get(resource)
    }

    /// All records, each with its group and resource.
    pub fn iter(&self) -> impl Iterator<Item = (&GroupName, &ResourceName, &ReservationRecord)> {
        self.records.iter().flat_map(|(group, records)| {
            records.iter().map(move |(resource, record)| (group, resource, record))
        })
    }
}

/// The reservation of one resource's disks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct ReservationRecord {
    /// The revision of the latest change of this record.
    pub version: Revision,
    /// The token of the latest withdrawal.
    pub token: u64,
    /// The ownership whose node has finished its registrations, and sends no other before it has withdrawn this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub finished_in: Option<Generation>,
    /// The identifiers of the disks that were last reserved, as in [`super::StorageReach`].
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub disks: BTreeSet<String>,
}

/// A node whose ownership was revoked while its reservation was a fence, and that is not known to have stopped.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FormerDiskOwner {
    /// The node.
    pub node: NodeId,
    /// The group that it owned.
    pub group: GroupName,
    /// The generation of that ownership.
    pub generation: Generation,
    /// The disk resource.
    pub resource: ResourceName,
    /// The disks for which the node may still have dirty pages.
    pub disks: BTreeSet<String>,
}

/// An owner's change of a [`ReservationRecord`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReservationChange {
    /// The owner is about to register, so its reservation is not a fence.
    Withdraw {
        /// A random number by which the owner recognizes that this request was committed.
        token: u64,
    },
    /// The owner holds the reservations, and has finished all its registrations.
    Finish {
        /// The version of the record. A request that was delayed past a withdrawal has no effect.
        if_version: Revision,
        /// The identifiers of the reserved disks.
        disks: BTreeSet<String>,
    },
}
