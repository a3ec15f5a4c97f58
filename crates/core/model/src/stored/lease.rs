//! Messages about leases between nodes and their leader. The `lease` crate defines their meaning.

use crate::{Incarnation, NodeId, Revision};
use serde::{Deserialize, Serialize};

/// A request to renew a node's lease. The node sends it to the leader several times per lease period.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LeaseRequest {
    /// The requesting node.
    pub node: NodeId,
    /// The incarnation of its daemon. Request numbers are meaningful only within one incarnation.
    pub incarnation: Incarnation,
    /// Increases with every request of this incarnation. Only the node knows when it sent each request.
    pub number: u64,
}

/// A granted lease. It counts from the moment just before the node sent the request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LeaseGrant {
    /// The request that is granted.
    pub request: LeaseRequest,
    /// The granting leader.
    pub leader: NodeId,
    /// The grant is valid only once the node has applied this revision. It covers the groups that the node owns at its
    /// applied revision.
    pub as_of: Revision,
    /// The lease duration, in nanoseconds of the requesting node's CLOCK_BOOTTIME.
    pub lease_ns: u64,
    /// The leader's CLOCK_BOOTTIME when the request arrived, in nanoseconds. A node uses it to detect that its own
    /// clock has stalled.
    pub clock_ns: u64,
}
