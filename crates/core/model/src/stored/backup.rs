//! A backup of the cluster database, and the record that a cluster was restored from one.
//!
//! A backup contains the whole [`ClusterState`], so a new field is backed up and restored without further work. A field
//! that describes particular machines or running resources must be reset in `store::machine::restore`.

use super::{ClusterState, SoftwareVersion};
use crate::{ClusterId, ClusterName, NodeId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The body of a backup file. `api::backup_file` adds the header with the version and the checksum.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    /// The ID of the cluster that was backed up.
    pub cluster: ClusterId,
    /// The cluster name, which a restored cluster keeps.
    pub name: ClusterName,
    /// The creation time.
    pub created: Timestamp,
    /// The actor that created the backup.
    pub by: String,
    /// The software version of the node that created the backup.
    pub software: SoftwareVersion,
    /// The protocol version in effect. Software that does not support it would drop parts of the state.
    pub protocol: u32,
    /// The state, without the cluster's keys and join tokens.
    pub state: ClusterState,
}

impl Backup {
    /// Creates a backup of `state`; `None` if no cluster has been formed.
    pub fn of_state(state: &ClusterState, created: Timestamp, by: String) -> Option<Self> {
        let cluster = state.cluster.as_ref()?;
        Some(Self {
            cluster: cluster.id,
            name: cluster.name.clone(),
            created,
            by,
            software: SoftwareVersion::current(),
            protocol: state.version(),
            state: ClusterState {
                cluster: None,
                rotation: None,
                wrapping_keys: BTreeMap::new(),
                tokens: BTreeMap::new(),
                recent: VecDeque::new(),
                ..state.clone()
            },
        })
    }
}

/// The origin of a restored cluster. Since protocol 3.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RestoreRecord {
    /// The cluster that was backed up, and those that it was restored from. Their baselines remain valid.
    pub predecessors: BTreeSet<ClusterId>,
    /// The old nodes that have not been confirmed down. They are listed in [`ClusterState::evicted`]. No group is
    /// assigned to a node while this set is not empty.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unconfirmed: BTreeSet<NodeId>,
}

impl ClusterState {
    /// The old nodes that must be confirmed down before a restored cluster starts its groups.
    pub fn unconfirmed_old_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.restore.iter().flat_map(|record| &record.unconfirmed).copied()
    }

    /// Whether the cluster was restored, and the old cluster may still be running. It then assigns no group and uses
    /// no fence device.
    pub fn awaits_old_nodes(&self) -> bool {
        self.unconfirmed_old_nodes().next().is_some()
    }

    /// The ID of this cluster, followed by those of the clusters that it was restored from.
    pub fn own_and_former_ids(&self) -> impl Iterator<Item = ClusterId> {
        let former = self.restore.iter().flat_map(|record| &record.predecessors).copied();
        self.cluster.iter().map(|cluster| cluster.id).chain(former)
    }
}
