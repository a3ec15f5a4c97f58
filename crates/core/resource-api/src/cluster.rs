//! The cluster state that agents can query: the nodes, and the location and role of running resources.

use crate::instance::ResourceId;
use crate::outcome::Role;
use model::desired::Value;
use model::{ClusterId, GroupName, TypeName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A snapshot of the daemon's view of the cluster.
///
/// Promotable agents query it to learn which nodes exist and whether there is a primary. The daemon sends it before it
/// runs such a resource, and after each change. Until then, a monitor knows only its own node and no running resources.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// The members, sorted by name.
    pub nodes: Vec<ClusterNode>,
    /// The names of the lost nodes whose instances of clones may still be running.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unclean: Vec<String>,
    /// Whether this node has quorum.
    pub quorate: bool,
    /// The running resources.
    #[serde(default)]
    pub instances: Vec<ClusterInstance>,
    /// The limits of each clone.
    #[serde(default)]
    pub clones: BTreeMap<GroupName, CloneLimits>,
    /// Where cluster-wide attributes are stored.
    #[serde(default)]
    pub attributes: AttributeStorage,
    /// The cluster for whose nodes shared disks are reserved. `None` if there is no cluster, or if a member runs a
    /// version without reservations and would be locked out by those of the others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reserves_disks: Option<ClusterId>,
    /// The block devices that groups and the tiebreaker use. `None` before protocol 3, which added reservations on
    /// multipath devices, NVMe, volume groups and partitioned disks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_users: Option<Vec<DiskUser>>,
    /// The groups whose replicas the cluster tracks.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub replication: BTreeMap<GroupName, crate::replication::ReplicationView>,
    /// The reservation records. `None` outside a cluster, and before protocol 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reservations: Option<crate::reservation::ReservationView>,
    /// Relates the runtime names in this view to the configured names, which messages use.
    #[serde(default, skip_serializing_if = "model::stored::RuntimeNames::is_empty")]
    pub names: std::sync::Arc<model::stored::RuntimeNames>,
    /// The addresses that must not be started as virtual IPs on this node.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub reserved_addresses: BTreeMap<std::net::IpAddr, ReservedAddress>,
}

/// An IP address that belongs to a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReservedAddress {
    /// A description of the address, such as `an address of n2`.
    pub reason: String,
    /// Where the member has the address.
    pub location: AddressLocation,
}

/// Where a member has a reserved address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AddressLocation {
    /// On another member. It must not be started here, but may be removed here.
    Remote,
    /// On this node. It must be neither started nor removed.
    Local,
    /// On the loopback interface of this node. As `Local`, unless [`ignores_loopback`] holds for the resource.
    Loopback,
}

/// Whether an address resource with these parameters leaves the loopback interface alone. For direct server return,
/// every node has the virtual IP there permanently.
pub fn ignores_loopback(parameters: &BTreeMap<String, Value>) -> bool {
    let interface = ["interface", "nic"].into_iter().find_map(|key| parameters.get(key));
    matches!(interface, Some(Value::Text(name)) if name != "lo") || parameters.contains_key("lvs_support")
}

/// A use of a block device.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskUser {
    /// The group; `None` for the tiebreaker.
    pub group: Option<GroupName>,
    /// The path of the device, as configured.
    pub device: String,
}

/// In the status text of a disk, precedes a cause of a missing reservation that the administrator can remove. The daemon
/// raises an alarm for it.
pub const RESERVATION_PREVENTED: &str = "the configuration prevents it: ";

/// Where cluster-wide attributes are stored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AttributeStorage {
    /// Nowhere, because a member runs a version that does not support them.
    #[default]
    Nobody,
    /// In the monitor, because there is no cluster.
    Monitor,
    /// In the cluster database.
    Database,
}

/// The instance limits of a clone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CloneLimits {
    /// The maximum number of instances.
    pub at_most: u32,
    /// The number of primaries; 0 if the instances have no roles.
    pub primaries: u32,
}

/// A member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterNode {
    /// The node name.
    pub name: String,
    /// Whether the node is up, as seen from this node.
    pub online: bool,
    /// The node id, which is never reused; 0 if it was not sent.
    #[serde(default)]
    pub number: u64,
}

/// A resource that runs on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterInstance {
    /// Id of the resource.
    pub id: ResourceId,
    /// Type of the resource.
    #[serde(rename = "type")]
    pub kind: TypeName,
    /// The node on which it runs.
    pub node: String,
    /// The role in which it runs.
    pub role: Role,
    /// The `instance_name` of the resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance_name: Option<String>,
}

impl ClusterInstance {
    /// The name by which agents know the resource.
    pub fn agent_name(&self) -> String {
        self.instance_name.clone().unwrap_or_else(|| self.id.agent_name())
    }
}

impl Cluster {
    /// Creates a view that contains only this node.
    pub fn single_node(node: &str) -> Self {
        let nodes = vec![ClusterNode { name: node.to_owned(), online: true, number: 1 }];
        let (instances, clones) = (Vec::new(), BTreeMap::new());
        let attributes = AttributeStorage::Monitor;
        Self {
            nodes,
            unclean: Vec::new(),
            quorate: true,
            instances,
            clones,
            attributes,
            reserves_disks: None,
            disk_users: None,
            reservations: None,
            names: Default::default(),
            reserved_addresses: BTreeMap::new(),
            replication: BTreeMap::new(),
        }
    }
}

#[cfg(test)]
crate::golden::formats!(
    "cluster": Cluster, DiskUser, AttributeStorage, CloneLimits, ClusterNode, ClusterInstance, ReservedAddress,
    AddressLocation,
);
