//! Requests that change the wanted state of groups, resources and the cluster.

use model::NodeName;
use serde::{Deserialize, Serialize};
use std::fmt;
use utoipa::ToSchema;

/// Where a group is to be.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MoveRequest {
    /// The node; absent: the best one that the group is not on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub to: Option<NodeName>,
    /// Only say which node it would be.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// What was asked before is not wanted any more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cancel: bool,
}

/// Go on without a majority that is lost for good.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct QuorumForce {
    /// The nodes that are lost for good, and switched off. All other nodes must be up.
    pub lost: Vec<String>,
    /// Those of them whose data is wiped before they start again.
    #[serde(default)]
    pub will_be_wiped: Vec<String>,
    /// Switch them off by their fence devices first, and leave them off.
    #[serde(default)]
    pub fence: bool,
}

/// Drain a node, fence it, verify its reboot and resume it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FenceRequest {
    /// The file of the fence device; absent: the node's first device.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device: Option<String>,
    /// How many seconds the node may take to return, from 1 to 86400; absent: 900.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_s: Option<u64>,
}

impl FenceRequest {
    /// The default of `timeout_s`.
    pub const DEFAULT_TIMEOUT_S: u64 = 900;
    /// The largest `timeout_s`.
    pub const MAX_TIMEOUT_S: u64 = 86_400;
}

/// Give a place that runs no code the third vote of two nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ThirdVoteRequest {
    /// A directory that all nodes mount (`dir:/mnt/nas/steadfast`), an object (`s3:https://host/bucket/key`), or a shared
    /// disk (`disk:/dev/disk/by-id/…`); or `fence`: the fence devices of the nodes.
    pub place: String,
    /// A file on each node with the keys of the object store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<String>,
}

/// The place with the third vote, as the answering node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ThirdVoteShown {
    /// The place.
    pub place: String,
    /// A file on each node with the keys of the object store.
    pub credentials: Option<String>,
    /// Whether it has a vote now. It rests while one node votes alone, or three do.
    pub votes: bool,
    /// How long it took to answer, in milliseconds; absent: it did not.
    pub answered_in_ms: Option<u64>,
    /// Why it cannot be relied on.
    pub problem: Option<String>,
}

/// Whether something is in maintenance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MaintenanceRequest {
    /// True: nothing is started, stopped or moved.
    pub on: bool,
}

/// What can be done with a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ResourceVerb {
    /// It is taken for failed, as if it had been noticed.
    Fail,
    /// Its failures are forgotten.
    Clear,
    /// It is stopped and started where it is.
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
