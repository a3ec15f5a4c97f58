//! The result of a node's inspection before it gets a replica of a volume.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The state of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeInspection {
    /// The reason why the node cannot keep a replica, as a clause with the remedy.
    pub problem: Option<String>,
    /// The node has a replica of a volume with this name, which a service may have used.
    pub has_replica: bool,
    /// A lower bound of the disk space that the existing files take; `None` if all directories are empty.
    pub files_bytes: Option<u64>,
    /// The numeric IDs of the owners of those files, by `user NAME` or `group NAME`.
    pub owners: BTreeMap<String, u32>,
}

#[cfg(test)]
crate::golden::formats!("volume": VolumeInspection);
