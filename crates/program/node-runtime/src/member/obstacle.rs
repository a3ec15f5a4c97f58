//! Obstacles that keep this node from participating in its cluster.

use model::stored::ProtocolRange;
use model::{Incarnation, NodeName};

/// An obstacle to participation that the engine itself does not detect or resolve. At most one is recorded at a time,
/// and it remains until it is resolved or replaced.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum MembershipObstacle {
    /// There is no obstacle.
    #[default]
    None,
    /// A member reported that this node was evicted.
    Evicted {
        /// The reporting member.
        reported_by: NodeName,
    },
    /// A member reported that another daemon is running with this node's identity, or that this node's data directory
    /// is an outdated copy.
    Duplicate {
        /// The reporting member.
        reported_by: NodeName,
        /// The incarnation of the other daemon, if one is running.
        first: Option<Incarnation>,
        /// The explanation for the administrator.
        text: String,
    },
    /// A member has no protocol version in common with this node.
    Incompatible {
        /// The incompatible member.
        reported_by: NodeName,
        /// The protocol versions that the member supports.
        theirs: ProtocolRange,
        /// The member's software version.
        software: String,
    },
    /// The identity or the cluster database cannot be used.
    Unusable {
        /// The problem, including the affected file.
        problem: String,
        /// The recovery commands.
        next: String,
    },
    /// The cluster has lost changes that this node has, so this node can no longer follow the leader.
    Diverged {
        /// The recovery commands.
        next: String,
    },
    /// The cluster database has stopped after a failed write, and is restarted when the disk allows it.
    Stopped { problem: String },
}

impl MembershipObstacle {
    /// Whether another member has reported the obstacle, which shows that the cluster exists without this node.
    pub fn is_rejection(&self) -> bool {
        matches!(self, Self::Evicted { .. } | Self::Duplicate { .. } | Self::Incompatible { .. })
    }

    /// Whether the engine must not run.
    pub fn blocks_engine(&self) -> bool {
        !matches!(self, Self::None | Self::Stopped { .. })
    }
}
