//! Events about disk reservations that act as a fence. Native ids 20922 to 20924.

use model::{GroupName, NodeName};

catalogue! {
    20922 TakeoverByPreemption "TAKEOVER_BY_PREEMPTION" Information {
        /// the group
        group: GroupName,
        /// the new owner
        node: NodeName,
        /// the lost owner
        former: NodeName,
    } => "Node {node} must reserve the disks of group {group} before it uses them, because {former} may still write."
    cause: "The former owner was lost and is not known to have stopped. Only the reservation keeps it from writing, so \
            the disks stay reserved even while the group is offline, and a disk that cannot be reserved is not mounted.",
    remedy: "No action is needed. The restriction ends when the former owner returns. If that node is powered off, \
             `steadfast node confirm-down NODE` also ends it.";

    20923 FormerDiskOwnerStopped "FORMER_DISK_OWNER_STOPPED" Information {
        /// the group
        group: GroupName,
        /// the former owner
        node: NodeName,
    } => "Node {node} can no longer write to the disks of group {group}."
    cause: "The node was lost while it owned the group, and is now known to run none of its resources.",
    remedy: "No action is needed. The reservations are released again when the group stops.";
}
