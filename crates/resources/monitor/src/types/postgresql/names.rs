//! The names of the objects that the cluster creates in the database.

use model::NodeId;

/// The database role with which replicas connect.
pub(super) const REPLICATION_ROLE: &str = "steadfast_replication";

/// The name under which a replica connects. It contains the epoch, so a replica counts only after it has compared its
/// log with the history of this primary.
pub(super) fn standby_name(node: NodeId, epoch: u64) -> String {
    format!("steadfast_{node}_{epoch}")
}

pub(super) fn slot_name(node: NodeId) -> String {
    format!("steadfast_{node}")
}
