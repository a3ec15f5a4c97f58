//! The verdict of every node for every group, and the terms of takeovers.

use planner::verdicts::NodeVerdict;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Where a group is, where it could be, and how long a takeover waits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupOutlook {
    /// Its name.
    pub group: String,
    /// Each has `node`, `reason` and `part`: `has`, `takes-over`, `ready`, `not-ready` or `barred`.
    #[schema(value_type = Vec<Object>)]
    pub nodes: Vec<NodeVerdict>,
    /// The wait for each resource after the loss of the owner. The longest one counts.
    pub takeover: Vec<ResourceWait>,
}

/// The wait before a resource may start on another node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ResourceWait {
    /// Its name.
    pub resource: String,
    /// As `protected_by` of a group.
    pub protected_by: String,
    /// The same in a sentence.
    pub protection: String,
    /// The sum of the terms with the drift of clocks, rounded up; none: until a fence or a person confirms.
    pub wait_ms: Option<u64>,
    /// The parts of the sum.
    pub terms: Vec<WaitTerm>,
    /// Changes that would shorten it.
    pub shorter_with: Vec<String>,
}

/// A part of a wait.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WaitTerm {
    /// `lease`, `restart-grace`, `watchdog`, `stall`, `pause` or `in-flight`.
    pub name: String,
    /// How often it counts.
    pub times: u32,
    /// Its length.
    pub ms: u64,
}
