//! The verdict of every node for every group, and the breakdown of takeover delays.

use planner::verdicts::NodeVerdict;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The current and possible placement of a group, and its takeover delay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupOutlook {
    /// The group name.
    pub group: String,
    /// One verdict per node, with `node`, `reason` and `part` (`has`, `takes-over`, `ready`, `not-ready` or `barred`).
    #[schema(value_type = Vec<Object>)]
    pub nodes: Vec<NodeVerdict>,
    /// The delay for each resource after the owner is lost. The longest delay applies to the group.
    pub takeover: Vec<ResourceWait>,
}

/// The wait before a resource may start on another node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ResourceWait {
    /// The resource name.
    pub resource: String,
    /// The protection mechanism, as in `protected_by` of a group.
    pub protected_by: String,
    /// A human-readable description of that mechanism.
    pub protection: String,
    /// The sum of the terms plus clock drift, rounded up; null if the start waits for fencing or manual confirmation.
    pub wait_ms: Option<u64>,
    /// The terms of the sum.
    pub terms: Vec<WaitTerm>,
    /// Changes that would shorten the delay.
    pub shorter_with: Vec<String>,
}

/// One term of a takeover delay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WaitTerm {
    /// `lease`, `restart-grace`, `watchdog`, `stall`, `pause` or `in-flight`.
    pub name: String,
    /// The multiplier of the term.
    pub times: u32,
    /// The duration in milliseconds.
    pub ms: u64,
}
