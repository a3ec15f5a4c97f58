//! The facts about a resource type that replicates data. A `&str` is the name of a parameter, unless stated otherwise.

use crate::desired::ResourceSpec;

/// The abilities of a type's replicas, and the parameters that control replication.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaFacts {
    /// A resource makes its group a clone with one primary, which runs on all of its nodes.
    pub implies_clone: bool,
    /// Clients can read from a current replica, so `reads_from` and `replica_of` may name the group.
    pub are_readable: bool,
    /// The monitor replaces the data of a replica with a new clone of the primary on request.
    pub can_reclone: bool,
    /// The number of replicas that a commit waits for.
    pub synchronous_count: Option<&'static str>,
    /// The flag with which commits block while no replica is in sync.
    pub synchronous_strict: Option<&'static str>,
    /// The list of servers of an outside primary, which the instances follow until the first promotion.
    pub outside_source: Option<&'static str>,
    /// The block devices that the replicas provide.
    pub devices: Option<ReplicatedDevices>,
}

impl ReplicaFacts {
    /// The facts about a type without replicas, or whose agent manages them.
    pub(super) const NONE: Self = Self {
        implies_clone: false,
        are_readable: false,
        can_reclone: false,
        synchronous_count: None,
        synchronous_strict: None,
        outside_source: None,
        devices: None,
    };
}

/// Block devices that can be mounted only on the node of the primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplicatedDevices {
    /// The name of the replication software, for messages.
    pub software: &'static str,
    /// The beginning of the paths of the devices.
    pub path_prefix: &'static str,
}

/// Compares the old and the new definition of a resource. Returns `None` if no changed setting needs a restart.
pub type FindRestartSettings = fn(&ResourceSpec, &ResourceSpec) -> Option<RestartSettings>;

/// The sorted names of changed settings. There is at least one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RestartSettings {
    /// These take effect only at a start.
    Certain(Vec<String>),
    /// Only the running server knows whether these do.
    Possible(Vec<String>),
}
