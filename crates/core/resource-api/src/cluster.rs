//! The cluster as agents may ask for it: which nodes there are, and what runs where as what.

use crate::instance::ResourceId;
use crate::outcome::Role;
use model::{ClusterId, GroupName, TypeName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A picture of the cluster, as the daemon has it.
///
/// Agents with roles ask for it: an instance has to know whether there is a primary, and which nodes are
/// there at all. A daemon that was told to run such a resource sends it before, and after each change. A
/// monitor that was never told any knows its own node alone, and nothing that runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// The members, in the order of their names.
    pub nodes: Vec<ClusterNode>,
    /// Whether this node is of a majority.
    pub quorate: bool,
    /// What runs.
    #[serde(default)]
    pub instances: Vec<ClusterInstance>,
    /// The groups of which several copies run.
    #[serde(default)]
    pub clones: BTreeMap<GroupName, Copies>,
    /// Who keeps the attributes of the whole cluster.
    #[serde(default)]
    pub attributes: AttributeKeeper,
    /// The cluster for whose nodes shared disks are reserved. None: there is no cluster, or a member runs a version
    /// that takes no reservations, and would be locked out by those of the others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reserves_disks: Option<ClusterId>,
}

/// Who keeps the attributes of the whole cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AttributeKeeper {
    /// Nobody: a member runs a version that does not know them.
    #[default]
    Nobody,
    /// The monitor: there is no cluster.
    Monitor,
    /// The cluster's database.
    Database,
}

/// How many copies of a group there may be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Copies {
    /// At most.
    pub at_most: u32,
    /// So many of them are primary; none: the copies have no roles.
    pub primaries: u32,
}

/// A member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterNode {
    /// Its name.
    pub name: String,
    /// Whether it is up, as far as this node can tell.
    pub online: bool,
    /// Its number, which no other member ever has; 0: not told.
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
}

impl Cluster {
    /// This node alone.
    #[must_use]
    pub fn alone(node: &str) -> Self {
        let nodes = vec![ClusterNode { name: node.to_owned(), online: true, number: 1 }];
        let (instances, clones) = (Vec::new(), BTreeMap::new());
        let attributes = AttributeKeeper::Monitor;
        Self { nodes, quorate: true, instances, clones, attributes, reserves_disks: None }
    }
}
