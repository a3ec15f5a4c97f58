//! Commands that a node runs when it gains or loses a group. Since protocol 3.

use crate::NodeName;
use serde::{Deserialize, Serialize};

/// A `[[group.hook]]`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupHook {
    /// The command runs when the node enters one of these states.
    pub on: Vec<HookState>,
    /// A program and its arguments.
    pub command: Vec<String>,
    /// The user that the command runs as; `None` is the daemon's user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The nodes on which the command runs; empty means all nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<NodeName>,
    /// The time after which the command is killed, in milliseconds.
    pub timeout_ms: u64,
}

impl GroupHook {
    /// Whether the command runs when `node` enters `state`.
    pub fn applies(&self, node: &NodeName, state: HookState) -> bool {
        self.on.contains(&state) && (self.nodes.is_empty() || self.nodes.contains(node))
    }
}

/// The state of a node with respect to one group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HookState {
    /// The group is online on the node. For a group with primaries, the node is a primary.
    Active,
    /// The node is not active, and no check excludes it.
    Standby,
    /// The node is not active, and a rule excludes it because of the result of a check.
    Fault,
    /// The node is not active, and its daemon is shutting down.
    Shutdown,
}

impl HookState {
    /// All states.
    pub const ALL: [Self; 4] = [Self::Active, Self::Standby, Self::Fault, Self::Shutdown];

    /// The keyword in the cluster configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Standby => "standby",
            Self::Fault => "fault",
            Self::Shutdown => "shutdown",
        }
    }
}
