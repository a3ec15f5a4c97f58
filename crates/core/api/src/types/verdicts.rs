//! The verdict of every node for every group, and the breakdown of takeover delays.

use super::ProtectionMechanism;
use crate::word::word_enum;
use planner::verdicts::NodeVerdict;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Selects the groups whose verdicts are returned.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct GroupQuery {
    /// The name of one group; by default, all groups.
    pub group: Option<String>,
}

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
    pub protected_by: ProtectionMechanism,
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
    /// The quantity that the term accounts for.
    pub name: WaitTermKind,
    /// The multiplier of the term.
    pub times: u32,
    /// The duration in milliseconds.
    pub ms: u64,
}

word_enum! {
    /// The quantity that a term of a takeover delay accounts for.
    pub enum WaitTermKind {
        /// The lease of the previous owner.
        Lease = "lease",
        /// The restart grace period of a group in maintenance mode.
        RestartGrace = "restart-grace",
        /// The watchdog timeout.
        Watchdog = "watchdog",
        /// The assumed maximum stall time.
        Stall = "stall",
        /// The assumed maximum pause of a virtual machine.
        Pause = "pause",
        /// Packets and writes that are still in flight.
        InFlight = "in-flight",
    }
}
