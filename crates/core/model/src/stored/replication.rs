//! Replicated data: the record of which replicas are current, its changes, and the state that each instance reports.
//! All of it exists since protocol 3. Crate `replication` has the rules.

use crate::{NodeId, Revision};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// The record of a group whose instances replicate data. It outlives the group's configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicaRecord {
    /// The data set; `None` until the first promotion.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub identity: Option<DataIdentity>,
    /// Incremented by every change, which invalidates the changes that are still in flight.
    pub version: u64,
    /// The [`ReplicaRequest::token`] of the latest change; 0 if no instance requested it.
    pub token: u64,
    /// Increases with every promotion. A PostgreSQL primary uses it as its timeline, so that no two share one.
    pub epoch: u64,
    /// The node that was promoted in this epoch. It may have been lost or demoted since.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub primary: Option<NodeId>,
    /// The in-sync set: the nodes that have every acknowledged write.
    pub in_sync: BTreeSet<NodeId>,
    /// A position that every member of the in-sync set has reached. A member that is behind it was rolled back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<LogPosition>,
    /// The history of the primary's log; `None` until the primary of this epoch is ready for replicas.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lineage: Option<Lineage>,
    /// The latest epoch that began with accepted data loss; 0 if none did.
    pub lossy_epoch: u64,
    /// The node that an administrator has allowed to be promoted although writes may be lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consent: Option<NodeId>,
    /// Quorum was forced or the cluster was restored from a backup, so the record may be out of date.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_distrusted: bool,
    /// The revision of the latest request for a rolling restart. It does not change `version`. Since protocol 4.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restart_requested: Option<Revision>,
}

/// The identity of a data set. Only copies with the same identity can replicate from each other.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DataIdentity {
    /// For PostgreSQL, the system identifier.
    pub id: String,
    /// The storage format: for PostgreSQL, the major version.
    pub format: u32,
}

impl DataIdentity {
    /// DRBD refuses to connect unrelated data itself, so the name of the resource identifies the data set.
    pub fn of_drbd_resource(resource: &str) -> Self {
        Self { id: format!("drbd:{resource}"), format: 0 }
    }
}

impl fmt::Display for DataIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "database {} (version {})", self.id, self.format)
    }
}

/// A position in the write-ahead log. Timelines are unique and increasing, so positions are totally ordered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LogPosition {
    /// The timeline.
    pub timeline: u64,
    /// The offset in bytes (LSN).
    pub offset: u64,
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:X}/{:X} on timeline {}", self.offset >> 32, self.offset & 0xffff_ffff, self.timeline)
    }
}

/// The timeline of a primary and its ancestors.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Lineage {
    /// The primary's timeline.
    pub timeline: u64,
    /// The position at which each ancestor was left, oldest first. Only the latest ones are listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub forks: Vec<LogPosition>,
}

/// A conditional change of a [`ReplicaRecord`], requested by the instance that is designated as primary.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ReplicaRequest {
    /// Precondition: this is still the version of the record.
    pub if_version: u64,
    /// A unique, nonzero value by which the instance recognizes that this request was committed.
    pub token: u64,
    /// The change.
    pub change: ReplicaChange,
}

/// The content of a [`ReplicaRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReplicaChange {
    /// Begins a new epoch with the requesting node as the primary.
    Promote {
        /// The data set of the node.
        identity: DataIdentity,
        /// The position of the node's data; `None` for a type that has no positions.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        position: Option<LogPosition>,
    },
    /// Updates the record within the epoch of the requesting primary.
    Update {
        /// The replicas in the in-sync set. The primary is always a member.
        replicas: BTreeSet<NodeId>,
        /// As [`ReplicaRecord::position`]; `None` keeps the recorded one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        position: Option<LogPosition>,
        /// The history of the primary's log.
        lineage: Lineage,
    },
    /// Replaces the in-sync set within the epoch of the requesting primary, for a type that has no log.
    SetMembers {
        /// The new set. It lacks the primary while that writes only to the disks of its replicas, as DRBD can.
        members: BTreeSet<NodeId>,
    },
}

/// The replication state of an instance, as its resource monitor observes it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicationReport {
    /// The current activity of the instance.
    pub state: ReplicationState,
    /// The data set that the instance holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub identity: Option<DataIdentity>,
    /// The end of the log that the instance has applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<LogPosition>,
    /// The instance has caught up with a primary since it started, so its data was not rolled back.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_verified: bool,
    /// On a primary: the connected replicas, each with the bytes that it has not flushed yet.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replicas: Vec<(NodeId, u64)>,
    /// On a replica: the bytes that it has received but not replayed yet. Since protocol 4.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unreplayed_bytes: Option<u64>,
    /// The logical replication slots that the instance would have as the primary. Since protocol 4.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub logical_slots: Vec<String>,
    /// On a primary: a move must wait for a checkpoint, or for the copies of logical slots. Since protocol 4.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub delays_move: bool,
    /// On a primary: the reason why it has refused a demotion and would do so again, as a clause. Since protocol 4.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub demotion_obstacle: Option<String>,
    /// The state of the outside primary that the instance follows. Since protocol 4.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<SourceState>,
    /// The progress of a clone, from 0 to 100.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub percent_done: Option<u8>,
    /// A problem that needs an administrator, as a clause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// The instance has rejected the current parameters of its resource, and keeps earlier ones. Since protocol 4.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub rejects_parameters: bool,
    /// A database of the instance refuses clients. [`Self::problem`] has the cause. Since protocol 5.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub cannot_serve: bool,
}

/// The state of a primary outside the cluster, as an instance that follows it has observed it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SourceState {
    /// The instance streams from it.
    Running,
    /// The instance has replayed its shutdown checkpoint, and all its servers refuse connections.
    Stopped,
    /// Neither: it may accept writes that the instance does not receive.
    Unknown,
}

/// The activity of an instance of a replicated group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReplicationState {
    /// It has no data, and waits for a primary to clone.
    Empty,
    /// It has data that is not the group's data set (yet), or that is marked as outdated, and does not replicate.
    Idle,
    /// Its server is starting, or replaying its own log.
    #[default]
    Recovering,
    /// It runs as a replica, but is not connected to a primary.
    Disconnected,
    /// It receives the primary's log.
    Streaming,
    /// It copies all data from the primary.
    Cloning,
    /// It undoes changes that the primary does not have.
    Rewinding,
    /// It accepts writes.
    Primary,
    /// It cannot run until [`ReplicationReport::problem`] is solved.
    Blocked,
}
