//! Observations, as they are stored and sent. Since protocol 3; the rules of `model::stored` apply.

use model::{ClusterId, Generation, GroupName, Incarnation, NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The maximum number of observations in a [`Batch`].
pub const BATCH_LEN_MAX: usize = 500;

/// Clocks that differ by no more than this count as synchronized, so that all nodes show identical times.
const CLOCK_TOLERANCE_MS: u64 = 100;

/// The highest sequence number that a node has received from each origin.
pub type VersionVector = BTreeMap<Incarnation, u64>;

/// A fact that one daemon has observed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observation {
    /// The daemon that made the observation.
    pub origin: Incarnation,
    /// The sequence number within the origin, starting at 1.
    pub seq: u64,
    /// The time of the fact, on the clock of the node that stores this copy. All other times are relative to it.
    pub at: Timestamp,
    /// The group; `None` for a fact about the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<GroupName>,
    pub fact: Fact,
}

/// One ownership of a group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Instance {
    /// The generation of the ownership.
    pub generation: Generation,
    /// The owner.
    pub node: NodeName,
}

/// The content of an observation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fact {
    /// From the owner: the instance serves clients. If it was serving already, this refutes an earlier [`Self::Lost`].
    Serving {
        instance: Instance,
        /// The duration of the start or promotion that has just finished.
        start_ms: u64,
        /// The instance is a primary.
        primary: bool,
        /// No other instance of the group can serve at the same time.
        exclusive: bool,
    },
    /// From the owner: the instance no longer serves clients.
    Stopped {
        instance: Instance,
        /// The kind of cause.
        cause: StopCause,
        /// The cause in words; may be empty.
        detail: String,
    },
    /// From an owner: a resource failed while the instance did not serve, typically during a start.
    Failed {
        /// The owner.
        node: NodeName,
        /// The duration of the start or promotion that failed; `None` if none was in progress.
        start_ms: Option<u64>,
        /// The resource and the error.
        detail: String,
    },
    /// From another node: the owner is silent, and the instance is presumed to have served until this time.
    Lost(Loss),
    /// From the leader: the desired state of the group has changed.
    Wanted {
        /// Whether the group should run.
        online: bool,
    },
    /// From the leader: the cluster has quorum again.
    QuorumRestored {
        /// An upper bound of the time without quorum.
        after_ms: u64,
    },
}

/// The details of [`Fact::Lost`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    pub instance: Instance,
    /// The time until the observer detected the loss.
    pub detection_ms: u64,
    /// The lease duration.
    pub lease_ms: u64,
    /// The takeover wait; `None` if the takeover needs fencing or a confirmation.
    pub wait_ms: Option<u64>,
    /// The observer had quorum. Otherwise it may be the one that is cut off.
    pub has_quorum: bool,
    /// The observer has received no heartbeat from the owner since its own start, so the time is an estimate.
    pub is_estimate: bool,
}

/// The reason why an instance stopped serving, according to its owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StopCause {
    /// A resource failed.
    Failure,
    /// The lease expired, and nothing shows that clients could reach the node until then.
    LeaseExpired,
    /// The lease expired while the network of the group's addresses was still delivering packets to the node.
    LeaseExpiredWhileReachable,
    /// The group was set offline or removed from the configuration.
    Offline,
    /// The leader ordered the stop or the demotion, or a user restarted a unit.
    Ordered,
    /// The group was live-migrated.
    Migrated,
    /// The daemon was shutting down.
    Shutdown,
    /// The previous daemon crashed, or the machine went down.
    Crash,
}

/// The first line of the history file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileHeader {
    /// The cluster to which the observations belong.
    pub cluster: ClusterId,
}

/// The observations that the receiver lacks, in the order of their sequence numbers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// The daemon whose version vector the sender used. Any other daemon ignores the observations, because they might
    /// leave a gap. `None` only requests the version vector.
    pub receiver: Option<Incarnation>,
    /// At most [`BATCH_LEN_MAX`] observations, with times on the receiver's clock.
    pub observations: Vec<Observation>,
}

/// The response to a [`Batch`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchAck {
    /// The daemon that responds.
    pub incarnation: Incarnation,
    /// Its wall clock.
    pub clock: Timestamp,
    /// The observations that it has.
    pub versions: VersionVector,
}

/// The time by which a peer's clock is certainly ahead of the local one, or 0 if that is within the tolerance.
/// The peer read `peer_clock` between the local times `sent` and `received`.
pub fn clock_offset_ms(sent: Timestamp, peer_clock: Timestamp, received: Timestamp) -> i64 {
    let nearest = peer_clock.clamp(sent, received.max(sent));
    let offset_ms = peer_clock.unix_ms().checked_signed_diff(nearest.unix_ms()).unwrap_or(0);
    if offset_ms.unsigned_abs() > CLOCK_TOLERANCE_MS { offset_ms } else { 0 }
}

#[cfg(test)]
crate::golden::formats!(
    "observation": Observation, Instance, Fact, Loss, StopCause, FileHeader, Batch, BatchAck,
);
