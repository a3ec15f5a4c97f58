//! The replication state of a group's instances, and the request to promote one that may lack acknowledged writes.

use crate::word::word_enum;
use model::NodeName;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An instance of a group with primaries, or a member of its in-sync set that has no running instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReplicaStatus {
    /// The node name.
    pub node: String,
    /// The role of the instance.
    pub role: ReplicaRole,
    /// The replication state of the instance.
    pub state: ReplicaState,
    /// Whether the node has every acknowledged write. Absent if the cluster does not track the group's replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_sync: Option<bool>,
    /// The bytes of the primary's log that a streaming replica has not flushed yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_bytes: Option<u64>,
    /// The bytes that a replica has flushed but not replayed yet. It must replay them before it can take over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay_lag_bytes: Option<u64>,
    /// The end of the log that the instance has applied, such as `0/3000060 on timeline 2`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<String>,
    /// The logical replication slots of the primary that a promotion of this instance would lose.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_slots: Vec<String>,
    /// The state of the outside primary that the instance follows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<SourceStatus>,
    /// The progress of a clone, from 0 to 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub percent_done: Option<u8>,
    /// A problem that needs an administrator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

impl ReplicaStatus {
    /// Describes how far the instance is: the progress of a clone, the lag of a streaming replica, or the position of a
    /// disconnected one, by which an administrator chooses the replica to promote.
    pub fn describe_progress(&self) -> Option<String> {
        match self.state {
            ReplicaState::Streaming | ReplicaState::Disconnected if let Some(source) = self.source => {
                let position = self.position.as_ref().map(|position| format!("at {position}, "));
                Some(format!("{}outside primary: {source}", position.unwrap_or_default()))
            }
            ReplicaState::Streaming => {
                let replay =
                    self.replay_lag_bytes.map(|bytes| format!(", {} to replay", format_bytes(bytes)));
                self.lag_bytes
                    .map(|bytes| format!("lag {}{}", format_bytes(bytes), replay.unwrap_or_default()))
            }
            ReplicaState::Disconnected => self.position.as_ref().map(|position| format!("at {position}")),
            _ => self.percent_done.map(|percent| format!("{percent}% done")),
        }
    }

    /// Warns of the [`Self::missing_slots`], as a clause.
    pub fn describe_missing_slots(&self) -> Option<String> {
        let noun = if self.missing_slots.len() == 1 { "slot" } else { "slots" };
        (!self.missing_slots.is_empty()).then(|| {
            format!(
                "a promotion of {} loses the logical replication {noun} {}",
                self.node,
                self.missing_slots.join(", ")
            )
        })
    }
}

/// Formats a size in the largest unit that leaves two digits, rounded down.
fn format_bytes(bytes: u64) -> String {
    let units = [(30, "GiB"), (20, "MiB"), (10, "KiB")];
    let (shift, unit) = units.into_iter().find(|(shift, _)| bytes >> shift >= 10).unwrap_or((0, "B"));
    format!("{} {unit}", bytes >> shift)
}

word_enum! {
    /// The role of an instance in a group with primaries.
    pub enum ReplicaRole {
        /// The instance is promoted.
        Primary = "primary",
        /// The instance is starting or running, and is not promoted.
        Replica = "replica",
        /// The node is down, or its instance is stopped.
        Down = "down",
    }
}

word_enum! {
    /// The replication state of an instance.
    pub enum ReplicaState {
        /// It accepts writes.
        Primary = "primary",
        /// It receives the primary's log.
        Streaming = "streaming",
        /// It runs as a replica, but is not connected to a primary.
        Disconnected = "disconnected",
        /// Its server is starting, or replaying its own log.
        Recovering = "recovering",
        /// It copies all data from the primary.
        Cloning = "cloning",
        /// It undoes changes that the primary does not have.
        Rewinding = "rewinding",
        /// It has no data, and waits for a primary to clone.
        Empty = "empty",
        /// It has data that is not the group's database, so its server is not started.
        Idle = "idle",
        /// It cannot run until its problem is solved.
        Blocked = "blocked",
        /// The instance is down, or the cluster cannot see its replication state.
        Unknown = "unknown",
    }
}

word_enum! {
    /// The state of a primary outside the cluster.
    pub enum SourceStatus {
        /// The instance streams from it.
        Running = "running",
        /// The instance has replayed its shutdown checkpoint, and all its servers refuse connections.
        Stopped = "stopped",
        /// Neither: it may accept writes that the instance does not receive.
        Unknown = "unknown",
    }
}

/// A request to replace the data of a replica with a new clone of the primary.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecloneRequest {
    /// The node of the replica.
    #[schema(value_type = String)]
    pub on: NodeName,
}

/// A request to promote an instance although it may lack acknowledged writes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PromoteRequest {
    /// The node of the instance.
    #[schema(value_type = String)]
    pub on: NodeName,
    /// Accept the loss. Without it the request is rejected with a description of what would be lost, unless the
    /// instance has all data of an outside primary that is stopped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_data_loss: bool,
    /// Check the request and describe the loss without promoting the instance.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}
