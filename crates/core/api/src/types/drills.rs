//! Drills, and the evidence that the protection of a group rests on.

use crate::word::word_enum;
use model::HumanDuration;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The evidence that a node can take a group over.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Evidence {
    /// The standby.
    pub node: String,
    /// The kind of evidence.
    pub basis: EvidenceBasis,
    /// Why the drill failed or is incomplete, or why there are only static checks. Otherwise empty.
    pub reason: String,
    /// Milliseconds since the latest drill on the node; null if there has been none.
    pub drill_age_ms: Option<u64>,
    /// When the group last started on the node, in RFC 3339 format; null if that is not on record.
    pub last_start: Option<String>,
    /// When a real start last failed on the node, unless one has succeeded since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_start: Option<String>,
    /// How the node differs from the owner, and what could not be compared.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

word_enum! {
    /// The kind of evidence that a node can take a group over.
    pub enum EvidenceBasis {
        /// The node has started the group's services in a drill.
        Drill = "drill",
        /// The node has started the first services in a drill, and the others cannot be drilled.
        PartialDrill = "partial-drill",
        /// The node runs a replica.
        Replica = "replica",
        /// The node has no known obstacle.
        Static = "static",
        /// The node could not start the services in a drill.
        FailedDrill = "failed-drill",
        /// The node lacks something that a start needs.
        FailedCheck = "failed-check",
    }
}

impl Evidence {
    /// A few words, such as `drill passed 3 min ago`.
    pub fn label(&self) -> String {
        let age = self.drill_age_ms.unwrap_or_default();
        let unit_ms = if age < 120_000 { 1_000 } else { 60_000 };
        let age = HumanDuration::from_ms(age - age % unit_ms);
        match &self.basis {
            EvidenceBasis::Drill => format!("drill passed {age} ago"),
            EvidenceBasis::PartialDrill => format!("drill passed in part {age} ago"),
            EvidenceBasis::FailedDrill => format!("drill failed {age} ago"),
            EvidenceBasis::FailedCheck => "static check failed".to_owned(),
            EvidenceBasis::Replica => "running replica".to_owned(),
            EvidenceBasis::Static => "static checks only".to_owned(),
            EvidenceBasis::Other(word) => word.as_str().to_owned(),
        }
    }

    /// The label with the reason, and with the last real start if there is no better evidence.
    pub fn description(&self) -> String {
        let start = match (&self.basis, &self.last_start) {
            (EvidenceBasis::Static, _) if let Some(at) = &self.failed_start => {
                format!("; the last real start there failed at {at}")
            }
            (EvidenceBasis::Static, Some(at)) => format!("; last real start there: {at}"),
            (EvidenceBasis::Static, None) => "; no real start there is on record".to_owned(),
            _ => String::new(),
        };
        let text = match self.reason.as_str() {
            "" => self.label(),
            reason => format!("{}: {reason}{start}", self.label()),
        };
        self.notes.iter().fold(text, |text, note| format!("{text}; {note}"))
    }
}

/// A request to drill a group now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DrillRequest {
    /// The group.
    pub group: String,
    /// The node; by default, every standby that is up.
    #[serde(default)]
    pub node: Option<String>,
    /// Accept the static checks that fail now, so that they raise no alarm.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept: bool,
}

/// The result of a drill on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DrillOutcome {
    /// The group.
    pub group: String,
    /// The node; null if the group was drilled on none.
    pub node: Option<String>,
    /// The meaning of the result.
    pub verdict: DrillVerdict,
    /// The step that failed with the program's error, or why there is no result. Empty if the drill passed.
    pub reason: String,
    /// The last lines that the services logged.
    pub output: String,
    /// A warning if the drilled or the requested node could not confirm that its copy of the cluster database is
    /// current, as without quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stale_read: Option<String>,
}

word_enum! {
    /// The meaning of a drill's result.
    pub enum DrillVerdict {
        /// All services started and passed their health checks.
        Passed = "passed",
        /// The first services did, and the others cannot be drilled.
        Partial = "partial",
        /// The node would not start the group.
        Failed = "failed",
        /// The drill says nothing about a real start.
        Inconclusive = "inconclusive",
        /// The group cannot be drilled and no static check failed, or it has no standby.
        Skipped = "skipped",
    }
}
