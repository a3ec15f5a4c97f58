//! Previews of changes.

use crate::verb::Verb;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A change that somebody thinks of.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Intent {
    /// The kind of change.
    pub verb: Verb,
    /// The group, `GROUP/RESOURCE`, node, path, place or credential; empty: the whole cluster.
    #[serde(default)]
    pub subject: String,
    /// The node to move to; empty: the best one.
    #[serde(default)]
    pub to: String,
    /// The reason for lowering the baseline.
    #[serde(default)]
    pub reason: String,
    /// The file with the keys of an object store.
    #[serde(default)]
    pub credentials: String,
}

/// The effect that a change would have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Preview {
    /// The revision at which this holds: the value for `if_revision`.
    pub revision: u64,
    /// The change in a few words: `Move web to n2`.
    pub title: String,
    /// Its effect in general.
    pub meaning: String,
    /// The command that makes it.
    pub command: String,
    /// The reason for which it would be refused.
    pub refusal: Option<String>,
    /// Of a move: the node that was asked for, or the best one.
    pub to: Option<String>,
    /// Of a move: all other nodes.
    pub destinations: Vec<Destination>,
    /// The groups that would move, start, stop or restart.
    pub groups: Vec<GroupEffect>,
    /// Other effects, in sentences.
    pub notes: Vec<String>,
}

/// A node to which a group might be moved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Destination {
    /// Its name.
    pub node: String,
    /// The reason for which the group cannot go there.
    pub refusal: Option<String>,
}

/// The effect of a change on a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupEffect {
    /// Its name.
    pub group: String,
    /// `moves`, `starts`, `recovers`, `stops` or `down`.
    pub outcome: String,
    /// The nodes that would run it afterwards.
    pub nodes: Vec<String>,
    /// The planner's reason.
    pub reason: String,
    /// If it is stopped and started: the sum of the time limits on the longest chain of its steps.
    pub interruption_limit_ms: Option<u64>,
}

impl GroupEffect {
    /// The rest of a sentence that begins with the group's name.
    #[must_use]
    pub fn predicate(&self) -> String {
        let nodes = self.nodes.join(", ");
        let effect = match self.outcome.as_str() {
            "moves" => format!("moves to {nodes}"),
            "starts" => format!("starts on {nodes}"),
            "recovers" if self.interruption_limit_ms.is_some() => format!("restarts on {nodes}"),
            "recovers" => format!("changes while it runs on {nodes}"),
            "stops" => "stops, and stays down".to_owned(),
            _ => "stays down".to_owned(),
        };
        let limit = match self.interruption_limit_ms {
            None => return effect,
            Some(ms @ ..120_000) => format!("{} s", ms.div_ceil(1000)),
            Some(ms) => format!("{} min", ms.div_ceil(60_000)),
        };
        format!("{effect}; it is down while it stops and starts, {limit} at most")
    }
}
