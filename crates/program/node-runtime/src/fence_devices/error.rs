//! The errors of fencing a node, unfencing this node and checking a device.

use super::{STORAGE_ONLY, WRONG_OUTLET};
use crate::member::write::WriteError;
use fencing::FenceError;
use model::{AbsolutePath, GroupName, NodeName, ResourceName};

/// A failure to fence a node with one device, or a failed check of that device.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FencingError {
    #[error(transparent)]
    Closed(#[from] crate::member::DatabaseClosed),
    /// The device file is unusable. The message names the file.
    #[error(transparent)]
    Read(#[from] FenceError),
    #[error("{path}: {source}")]
    Agent { path: AbsolutePath, source: FenceError },
    #[error("{path}: {source}")]
    Storage { path: AbsolutePath, source: Box<StorageFenceError> },
    #[error("{path} was not used: {reason}")]
    Distrusted { path: AbsolutePath, reason: String },
    #[error("{0}: {STORAGE_ONLY}")]
    StorageOnly(AbsolutePath),
    #[error("{path}: {reason}")]
    MissingSbd { path: AbsolutePath, reason: String },
    #[error("{0}: {WRONG_OUTLET}")]
    WrongOutlet(AbsolutePath),
    #[error(
        "{path}: {node} is not registered with its storage; it needs a copy of this file to unfence itself"
    )]
    NotRegistered { path: AbsolutePath, node: String },
    #[error(
        "{path} names the same BMC or outlet as {other}, the fence device of {node}, and could power off the wrong \
         node; correct `ip` or `plug` in one of the files, on every node"
    )]
    SharedOutlet { path: AbsolutePath, node: NodeName, other: AbsolutePath },
    #[error("{0} is not a member")]
    UnknownNode(NodeName),
    #[error("the node is no longer a member")]
    Evicted,
}

/// A failure to cut a node off from its storage.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StorageFenceError {
    #[error(transparent)]
    Closed(#[from] crate::member::DatabaseClosed),
    #[error("the node still owns its groups; {STORAGE_ONLY}")]
    StillOwner,
    #[error("no gate protects {group}/{resource}; {STORAGE_ONLY}")]
    NoGate { group: GroupName, resource: ResourceName },
    #[error("the node was lost while registering with its storage, and may still register")]
    Registering,
    #[error("the node is not registered with its storage, so removing its key would prove nothing")]
    NotRegistered,
    #[error(transparent)]
    Agent(#[from] FenceError),
    #[error(transparent)]
    Release(#[from] WriteError),
}

/// A failure to unfence this node.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UnfenceError {
    #[error(transparent)]
    Closed(#[from] crate::member::DatabaseClosed),
    /// This node has no access to its storage, so no resource may start.
    #[error("could not unfence this node with {0}: {1}")]
    Fenced(AbsolutePath, #[source] Box<RegisterError>),
    /// This node has access, but `on` has not run since the daemon started or the file changed.
    #[error(
        "the node may be unable to fence with {0}, because the `on` action has not run since the daemon started or \
         the file changed: {1}"
    )]
    Outdated(AbsolutePath, #[source] Box<RegisterError>),
}

/// The reason why the `on` action of a storage fence did not succeed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RegisterError {
    #[error(transparent)]
    Closed(#[from] crate::member::DatabaseClosed),
    #[error("resources may be running here without a lease")]
    UnleasedResources,
    /// Below protocol 3, `on` runs only while the node is idle.
    #[error("drain the node, or run `steadfast cluster upgrade`")]
    NotIdle,
    #[error(transparent)]
    Agent(#[from] FenceError),
    #[error(transparent)]
    Announce(#[from] WriteError),
}
