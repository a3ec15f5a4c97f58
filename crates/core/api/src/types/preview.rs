//! Previews of changes.

use crate::verb::Verb;
use crate::word::word_enum;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A proposed change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct Intent {
    /// The kind of change.
    #[cfg_attr(test, param(inline))]
    pub verb: Verb,
    /// The group, `GROUP/RESOURCE`, node, path, tiebreaker location or credential; empty for the whole cluster.
    #[serde(default)]
    pub subject: String,
    /// The target node of a move or promotion. For a move, empty means the best available node.
    #[serde(default)]
    pub to: String,
    /// The reason for lowering the baseline.
    #[serde(default)]
    pub reason: String,
    /// The path of the file that contains the credentials of an object store.
    #[serde(default)]
    pub credentials: String,
}

/// The effect that a change would have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Preview {
    /// The revision for which the preview is valid. Pass it as `if_revision`.
    pub revision: u64,
    /// A short title, such as `Move web to n2`.
    pub title: String,
    /// A general description of the effect.
    pub meaning: String,
    /// The command that makes the change.
    pub command: String,
    /// The reason why the change would be rejected.
    pub refusal: Option<String>,
    /// For a move, the requested node or the best available node.
    pub to: Option<String>,
    /// For a move, all other nodes.
    pub destinations: Vec<Destination>,
    /// The groups that would move, start, stop or restart.
    pub groups: Vec<GroupEffect>,
    /// A description of each group that would be left down, or without a primary, as a side effect.
    #[serde(default)]
    pub outages: Vec<String>,
    /// Human-readable descriptions of other effects.
    pub notes: Vec<String>,
}

/// A node to which a group might be moved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Destination {
    /// The node name.
    pub node: String,
    /// The reason why the group cannot move to this node.
    pub refusal: Option<String>,
}

/// The effect of a change on a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupEffect {
    /// The group name.
    pub group: String,
    /// The outcome for the group.
    pub outcome: GroupOutcome,
    /// The nodes that would run the group afterwards.
    pub nodes: Vec<String>,
    /// The planner's reason.
    pub reason: String,
    /// If the group is stopped and started, the sum of the timeouts along its longest chain of steps, in milliseconds.
    pub interruption_limit_ms: Option<u64>,
}

impl GroupEffect {
    /// Describes the effect as the rest of a sentence that begins with the group name.
    pub fn describe(&self) -> String {
        let nodes = self.nodes.join(", ");
        let effect = match self.outcome {
            GroupOutcome::Moves => format!("moves to {nodes}"),
            GroupOutcome::Starts => format!("starts on {nodes}"),
            GroupOutcome::Recovers if self.interruption_limit_ms.is_some() => format!("restarts on {nodes}"),
            GroupOutcome::Recovers => format!("is updated while running on {nodes}"),
            GroupOutcome::Stops => "stops and stays down".to_owned(),
            _ => "stays down".to_owned(),
        };
        let limit = match self.interruption_limit_ms {
            None => return effect,
            Some(ms @ ..120_000) => format!("{} s", ms.div_ceil(1000)),
            Some(ms) => format!("{} min", ms.div_ceil(60_000)),
        };
        format!("{effect}, and is down while its resources stop and start (their timeouts total {limit})")
    }
}

word_enum! {
    /// The outcome of a change for a group.
    pub enum GroupOutcome {
        /// The group moves to other nodes.
        Moves = "moves",
        /// The group is started.
        Starts = "starts",
        /// The group is restarted or updated on the same nodes.
        Recovers = "recovers",
        /// The group is stopped.
        Stops = "stops",
        /// The group cannot run on any node.
        Down = "down",
    }
}

#[cfg(test)]
crate::golden::formats!("preview": Intent);
