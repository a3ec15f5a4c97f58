//! The forecast for a group: whether it survives the loss of a node.

use crate::word::word_enum;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Whether a group is protected against the loss of any one node, by which node, and after how long.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Protection {
    /// The verdict.
    pub state: ProtectionState,
    /// The node that takes over if the group's owner or primary is lost.
    pub successor: Option<String>,
    /// Milliseconds from the loss until the successor may start; null without a successor or if fencing is needed.
    pub after_ms: Option<u64>,
    /// A description of the most important entry in `losses`.
    pub reason: String,
    /// The command that restores the group after a loss that it does not survive.
    pub next: Option<String>,
    /// The change that would make the group survive that loss.
    pub remedy: Option<String>,
    /// The nodes whose loss affects the group. The loss of any other node does not interrupt it.
    pub losses: Vec<NodeLoss>,
    /// The evidence that each standby can take the group over. Absent in the forecast of `apply`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub evidence: Vec<crate::Evidence>,
}

word_enum! {
    /// Whether a group survives the loss of any one node.
    pub enum ProtectionState {
        /// The group survives without administrator action.
        Protected = "protected",
        /// The group does not survive, because of a fault or an administrator's action. This raises an alarm.
        Unprotected = "unprotected",
        /// The group cannot survive with this configuration and equipment. This raises no alarm.
        ByDesign = "by-design",
        /// The group is not running.
        Inactive = "inactive",
    }
}

/// The effect of the loss of one node on a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeLoss {
    /// The node that is lost.
    pub node: String,
    /// The outcome for the group.
    pub outcome: LossOutcome,
    /// The node that takes over.
    pub successor: Option<String>,
    /// Milliseconds until the group may start; null if it is not started or waits for fencing.
    pub after_ms: Option<u64>,
    /// A human-readable description of the outcome.
    pub reason: String,
}

word_enum! {
    /// The outcome of a node's loss for a group.
    pub enum LossOutcome {
        /// Another node starts the group or becomes its primary.
        Takeover = "takeover",
        /// A clone loses an instance, and its service continues.
        Continues = "continues",
        /// The group is stopped and started again on the same node.
        Interrupted = "interrupted",
        /// The group stays down, or without a primary, until an administrator acts or the node returns.
        Down = "down",
    }
}

word_enum! {
    /// The mechanism that prevents a resource from running on two nodes at once.
    pub enum ProtectionMechanism {
        /// The lease gate.
        Gate = "gate",
        /// The lease gate, implemented with nftables.
        GateNftables = "gate-nftables",
        /// The watchdog of the owner.
        Watchdog = "watchdog",
        /// A disk reservation.
        Reservation = "reservation",
        /// The resource may briefly run on two nodes.
        NoneNeeded = "none-needed",
        /// An assumed maximum stall time of the owner.
        Assumption = "assumption",
        /// No mechanism protects the resource.
        Nothing = "nothing",
    }
}
