//! The run-time records of groups (owners, desired state, failures) and the protection mechanisms of nodes.

use super::{FailedMigration, MigrationRecord, StorageReach};
use crate::desired::{Exclusive, ResourceSpec};
use crate::{Generation, Incarnation, NodeId, NodeName, ResourceName, Revision, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The run-time record of a group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupRecord {
    /// The highest generation ever assigned to the group.
    pub generation: Generation,
    /// The ownerships by node. Unless the group is a clone or is being migrated, at most one is held; any others are
    /// left over from lost nodes.
    #[serde(rename = "copies", skip_serializing_if = "BTreeMap::is_empty")]
    pub ownerships: BTreeMap<NodeId, OwnershipRecord>,
    /// The start and end time of the most recently released ownership.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last: Option<(Timestamp, Timestamp)>,
    /// An administrator has taken the group offline.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub wanted_offline: bool,
    /// The group is in maintenance mode.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub maintenance: bool,
    /// The node to which an administrator has moved the group.
    #[serde(rename = "asked", skip_serializing_if = "Option::is_none")]
    pub move_target: Option<NodeId>,
    /// The failures that have not been cleared.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<FailureRecord>,
    /// The times of past failovers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failovers: Vec<Timestamp>,
    /// Resources that were removed from the configuration or changed, but may still run on an owner. Since protocol 2.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub former: Vec<FormerResource>,
    /// The added resources that may be [`FormerResource`]s of other groups in another form, each with the revision that
    /// added it. They wait for the resources that this revision removed. Since protocol 4.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub replacements: BTreeMap<ResourceName, Revision>,
    /// The node whose local disk holds the data of the group's databases (since protocol 2), or else the last owner of
    /// its container. It differs from the owner if an edit has brought data from another node into the group.
    #[serde(rename = "home", skip_serializing_if = "Option::is_none")]
    pub data_node: Option<NodeId>,
    /// The instances that keep running while the daemon of their node restarts. Since protocol 3.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub restart_grace: BTreeMap<NodeId, RestartGrace>,
    /// The live migration in progress. Since protocol 3.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub migration: Option<MigrationRecord>,
    /// The last live migration, if it failed and has not been retried. Since protocol 3.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_migration: Option<FailedMigration>,
}

impl GroupRecord {
    /// The grace period of the instance that `node` owns in `generation`.
    pub fn restart_grace_of(&self, node: NodeId, generation: Generation) -> Option<&RestartGrace> {
        self.restart_grace.get(&node).filter(|grace| grace.generation == generation)
    }
}

/// Permission for an instance to outlast its node's lease by [`Self::PERIOD`]. A successor waits that much longer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartGrace {
    /// The ownership to which it applies.
    pub generation: Generation,
    /// The daemon that requested it before it exited.
    pub incarnation: Incarnation,
    /// The time of the request.
    pub since: Timestamp,
}

impl RestartGrace {
    /// Part of the protocol: the owner and the leader must use the same value.
    pub const PERIOD: Duration = Duration::from_secs(45);
}

/// A resource that may still run with an earlier configuration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerResource {
    /// The earlier configuration of the resource.
    pub spec: ResourceSpec,
    /// The revision that removed or changed the resource.
    pub as_of: Revision,
    /// The owners that have confirmed that it no longer runs. Since protocol 3.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub stopped_on: BTreeSet<NodeId>,
}

/// A node's ownership of one instance of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnershipRecord {
    /// The generation of the ownership.
    pub generation: Generation,
    /// The stage of the ownership. Released ownerships are deleted.
    pub stage: OwnershipStage,
    /// The instance is a primary or is being promoted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub primary: bool,
    /// The resources that may run under this ownership, with their exclusivity. They determine how long a successor
    /// waits.
    #[serde(default)]
    pub needs: Vec<NeedRecord>,
    /// When the node became the owner.
    pub since: Timestamp,
    /// The ownership directly follows one under which nothing failed. The cluster has held the group's network
    /// addresses until now, so no other host can be using them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows: bool,
}

/// The stage of an ownership.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OwnershipStage {
    /// The node may run the group under its lease.
    Held,
    /// The node may no longer run the group, but may not know that yet.
    Revoked,
}

/// The exclusivity that a resource requires.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NeedRecord {
    /// The resource that needs the protection.
    pub resource: ResourceName,
    /// The required protection.
    pub exclusive: Exclusive,
}

/// A failure of a resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureRecord {
    /// The resource that failed.
    pub resource: ResourceName,
    /// The node on which it failed.
    pub node: NodeId,
    /// When it failed.
    pub at: Timestamp,
    /// The resource failed to start, as opposed to failing while it ran.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub at_start: bool,
    /// A one-line reason.
    pub reason: String,
}

/// A change to the desired state of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GroupChange {
    /// Start the group.
    Online,
    /// Stop the group.
    Offline,
    /// Turn maintenance mode on or off for the group.
    Maintenance(bool),
    /// Move the group to this node; `None` returns to automatic placement.
    Move(Option<NodeName>),
}

/// The desired state of a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeIntent {
    /// Groups can be placed on the node.
    #[default]
    Active,
    /// The node keeps its groups but receives no new ones.
    Paused,
    /// The node's groups are moved away.
    Draining,
}

impl NodeIntent {
    pub(crate) fn is_active(&self) -> bool {
        *self == Self::Active
    }
}

/// The protection mechanisms of a node, as reported by the node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeCapabilities {
    /// The lease gate for IP addresses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gate: Option<GateKind>,
    /// The gate also covers processes, by cgroup.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub cgroup_gate: bool,
    /// An armed watchdog.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watchdog: Option<WatchdogRecord>,
    /// The node is a virtual machine, whose clocks the hypervisor may stop.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub guest: bool,
    /// The storage accessible to the node's programs; `None` if it has not been reported. Since protocol 2.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage: Option<StorageReach>,
    /// The systemd services that run behind a gate, as `GROUP/RESOURCE`; `None` if the node cannot gate services. Since
    /// protocol 2.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub units: Option<BTreeSet<String>>,
    /// The socket-activated services, as `GROUP/RESOURCE`. No gate can cover them. Since protocol 3.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub socket_units: BTreeSet<String>,
    /// The services that have been observed to escape their gates, by `GROUP/RESOURCE`. Since protocol 5.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub gate_holes: BTreeMap<String, GateHole>,
    /// The images of the containers that the node may run, by name. Since protocol 3.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub images: BTreeMap<String, super::ImageRecord>,
    /// The image from which each container last started on the node, by Podman's name for it. Since protocol 4.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub started_images: BTreeMap<String, super::StartedImage>,
    /// The interface of each cluster address, if the configuration has named an interface. Since protocol 3.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub interfaces: BTreeMap<std::net::IpAddr, String>,
    /// `sbd` runs on the node, so `fence_sbd` can fence it. Since protocol 2.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub sbd: bool,
}

impl NodeCapabilities {
    /// Whether this record claims any protection that `actual` does not provide. Until the database has been corrected,
    /// the node must not run anything that relies on the recorded protection.
    pub fn overstates(&self, actual: &Self) -> bool {
        let strength = |gate: Option<GateKind>| match gate {
            None => 0,
            Some(GateKind::Nftables) => 1,
            Some(GateKind::Bpf) => 2,
        };
        strength(self.gate) > strength(actual.gate)
            || (self.cgroup_gate && !actual.cgroup_gate)
            || (self.watchdog.is_some() && self.watchdog != actual.watchdog)
            || (!self.guest && actual.guest)
            || self.omits_storage_of(actual)
    }

    /// Whether programs can write to storage that was not reported.
    fn omits_storage_of(&self, actual: &Self) -> bool {
        let storage = self.storage.as_ref().zip(actual.storage.as_ref());
        storage.is_some_and(|(reported, actual)| actual.has_storage_not_in(reported))
    }
}

/// The way in which a service escapes its gate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GateHole {
    /// It has a packet socket, whose frames the gate of a cgroup does not see.
    PacketSocket,
    /// An agent has found it running, and none of its processes is in the gated cgroup.
    Adopted,
    /// An agent has started its server outside the gated cgroup.
    ServerOutside,
}

/// The mechanism of a gate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GateKind {
    /// Deadlines are absolute.
    Bpf,
    /// Timeouts count from the time of the write. A process separate from the daemon owns the table, so that no other
    /// process can flush it.
    Nftables,
}

/// The timing of a watchdog.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchdogRecord {
    /// The time after the last keepalive at which the watchdog resets the node, in milliseconds.
    pub timeout_ms: u64,
    /// The maximum additional delay of the reset, in milliseconds.
    pub granularity_ms: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overstated_protection_is_detected_and_understated_is_not() {
        let bpf =
            NodeCapabilities { gate: Some(GateKind::Bpf), cgroup_gate: true, ..NodeCapabilities::default() };
        let nftables = NodeCapabilities { gate: Some(GateKind::Nftables), ..NodeCapabilities::default() };
        let watchdog = WatchdogRecord { timeout_ms: 10_000, granularity_ms: 1_000 };
        let armed = NodeCapabilities { watchdog: Some(watchdog), ..NodeCapabilities::default() };
        let guest = NodeCapabilities { guest: true, ..NodeCapabilities::default() };
        let nothing = NodeCapabilities::default();
        for (recorded, actual) in [
            (&bpf, &nftables),
            (&bpf, &nothing),
            (&nftables, &nothing),
            (&armed, &nothing),
            (&nothing, &guest),
        ] {
            assert!(recorded.overstates(actual), "recorded {recorded:?}, actual {actual:?}");
        }
        for (recorded, actual) in [(&nothing, &bpf), (&nftables, &bpf), (&guest, &nothing), (&armed, &armed)]
        {
            assert!(!recorded.overstates(actual), "recorded {recorded:?}, actual {actual:?}");
        }
    }
}
