//! The forecast for a group: whether it survives the loss of a node.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Whether a group is protected against the loss of any one node, by which node, and after how long.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Protection {
    /// The verdict.
    pub state: ProtectionState,
    /// The node that takes over if the group's owner or primary is lost.
    pub successor: Option<String>,
    /// Milliseconds from that loss until the successor may start; null without a successor, or if it waits for a fence.
    pub after_ms: Option<u64>,
    /// The most important entry of `losses`, in words.
    pub reason: String,
    /// The command that brings the group back after a loss that it does not survive.
    pub next: Option<String>,
    /// The change that would make it survive that loss.
    pub remedy: Option<String>,
    /// The nodes whose loss affects the group. The loss of any other node does not interrupt it.
    pub losses: Vec<NodeLoss>,
}

/// Whether a group survives the loss of any one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ProtectionState {
    /// It does, without an administrator.
    Protected,
    /// It does not, because of a fault or an administrator's action. This raises an alarm.
    Unprotected,
    /// It does not, and cannot with this configuration and equipment. This raises no alarm.
    ByDesign,
    /// It does not run.
    Inactive,
}

/// What the loss of one node does to a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeLoss {
    /// The node that is lost.
    pub node: String,
    /// The outcome for the group.
    pub outcome: LossOutcome,
    /// The node that takes over.
    pub successor: Option<String>,
    /// Milliseconds until the start may begin; null if there is no start, or if it waits for a fence.
    pub after_ms: Option<u64>,
    /// The same in words.
    pub reason: String,
}

/// The outcome of a node's loss for a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum LossOutcome {
    /// Another node starts it, or becomes its primary.
    Takeover,
    /// A clone loses an instance, and its service continues.
    Continues,
    /// It is stopped, and started again on the same node.
    Interrupted,
    /// It stays down, or without a primary, until an administrator acts or the node returns.
    Down,
}
