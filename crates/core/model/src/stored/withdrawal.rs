//! Edits that a node with an old database could undo, because it runs their group without quorum. Since protocol 5.

use crate::desired::ResourceSpec;
use crate::{NodeId, Revision};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The removal of `without_quorum`, or of a group, a resource or a possible owner that had it. It takes effect when the
/// last of its nodes has stored it or is confirmed down.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Withdrawal {
    /// The revision of the latest such edit of the group.
    pub as_of: Revision,
    /// The current and former members that may still run an earlier configuration. Never empty.
    pub nodes: BTreeSet<NodeId>,
    /// The resources that they may run.
    pub resources: Vec<ResourceSpec>,
}
