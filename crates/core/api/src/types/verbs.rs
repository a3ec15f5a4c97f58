//! Requests that change the desired state of groups, resources and the cluster.

use model::NodeName;
use serde::{Deserialize, Serialize};
use std::fmt;
use utoipa::ToSchema;

/// A request to move a group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MoveRequest {
    /// The target node. The default is the best node other than the current owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub to: Option<NodeName>,
    /// Report the target node without moving the group.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// Cancel an earlier move request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cancel: bool,
}

/// A request to force quorum after a majority of the voters is permanently lost.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct QuorumForce {
    /// The nodes that are permanently lost and powered off. All other nodes must be up.
    pub lost: Vec<String>,
    /// The lost nodes whose data will be wiped before they start again.
    #[serde(default)]
    pub will_be_wiped: Vec<String>,
    /// Power off the lost nodes with their fence devices first, and leave them off.
    #[serde(default)]
    pub fence: bool,
}

/// A request to drain a node, fence it, verify its reboot and resume it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FenceRequest {
    /// The path of the fence device file. The default is the node's first device.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device: Option<String>,
    /// The time in seconds that the node may take to return, from 1 to 86400. The default is 900.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_s: Option<u64>,
}

impl FenceRequest {
    /// The default of `timeout_s`.
    pub const DEFAULT_TIMEOUT_S: u64 = 900;
    /// The largest `timeout_s`.
    pub const MAX_TIMEOUT_S: u64 = 86_400;
}

/// A request to configure a passive tiebreaker (one that runs no Steadfast process) for a two-node cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ThirdVoteRequest)]
pub struct TiebreakerRequest {
    /// A file share witness that all nodes mount (`dir:/mnt/nas/steadfast`), a cloud witness
    /// (`s3:https://host/bucket/key`), a disk witness (`disk:/dev/disk/by-id/…`), or `fence` to use the nodes'
    /// fence devices.
    pub place: String,
    /// The path, on each node, of the file that contains the credentials of the object store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<String>,
}

/// The status of the tiebreaker as seen by the responding node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ThirdVoteShown)]
pub struct TiebreakerStatus {
    /// The location of the tiebreaker.
    pub place: String,
    /// The path, on each node, of the file that contains the credentials of the object store.
    pub credentials: Option<String>,
    /// Whether the tiebreaker currently has a vote. It is inactive while there are one or three voting nodes.
    pub votes: bool,
    /// The response time in milliseconds; absent if the tiebreaker did not respond.
    pub answered_in_ms: Option<u64>,
    /// The reason why the tiebreaker is unreliable.
    pub problem: Option<String>,
}

/// A request to turn maintenance mode on or off.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MaintenanceRequest {
    /// If true, no resources are started, stopped or moved.
    pub on: bool,
}

/// An action on a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ResourceVerb {
    /// Mark the resource as failed, as if a health check had failed.
    Fail,
    /// Clear the recorded failures of the resource.
    Clear,
    /// Stop and start the resource on its current node.
    Restart,
}

impl fmt::Display for ResourceVerb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Fail => "fail",
            Self::Clear => "clear",
            Self::Restart => "restart",
        })
    }
}

/// The result of an operation on a resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ResourceActionResult {
    /// The revision of the cluster database after the operation.
    pub revision: u64,
    /// A human-readable description of the result.
    pub text: String,
    /// A warning if the node could not confirm that its copy of the cluster database is current, as without quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stale_read: Option<String>,
}
