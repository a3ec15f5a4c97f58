//! Rollouts, which bring nodes to a baseline one at a time.

use super::BaselineInstall;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A request to start a rollout.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RolloutRequest {
    /// The target baseline. By default, the rollout is a repair that restores the current baseline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<BaselineInstall>,
    /// The nodes to update; empty for all nodes that need it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// The soak time in seconds: how long each node is observed before the next one is updated.
    #[serde(default)]
    pub soak_s: u64,
    /// Report the rollout without starting it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// A rollout that was started, or would be started in a dry run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RolloutStarted {
    /// The rollout ID; absent if there is nothing to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<u64>,
    /// The nodes, in rollout order.
    pub nodes: Vec<RolloutNode>,
    /// A human-readable summary.
    pub text: String,
}

/// The progress of a rollout.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = RolloutShown)]
pub struct RolloutStatus {
    /// The rollout ID.
    pub id: u64,
    /// The purpose: `repair`, `rollback` or `bundle NAME VERSION`.
    pub purpose: String,
    /// The user who started the rollout.
    pub by: String,
    /// The start time (RFC 3339).
    pub started: String,
    /// `running`, `paused`, `aborting`, `failed`, `aborted` or `finished`.
    pub state: String,
    /// The reason why the rollout is not progressing, or the user who stopped it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The current activity, or the condition that the rollout is waiting for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
    /// The nodes, in rollout order.
    pub nodes: Vec<RolloutNode>,
    /// Remaining manual tasks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remarks: Vec<String>,
}

/// A node in a rollout.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RolloutNode {
    /// The node name.
    pub name: String,
    /// `waiting`, `done`, `failed`, or the current stage: `preparing`, `draining`, `applying`, `restarting`, `probing`,
    /// `soaking`, `rolling back`.
    pub state: String,
    /// The number of files that differ on the node, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub differ: Option<u64>,
}
