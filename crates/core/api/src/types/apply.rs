//! Types for applying and exporting the cluster configuration.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// A request to apply a cluster configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ApplyRequest {
    /// The content of the configuration file.
    pub text: String,
    /// Report the changes without applying them.
    #[serde(default)]
    pub dry_run: bool,
    /// Apply only if no other change was requested after this revision. Writes that nodes make on their own
    /// (for example, when a daemon starts) also increase the revision, but do not cause a conflict.
    #[serde(default)]
    pub if_revision: Option<u64>,
    /// Do not validate changed resources on the nodes that run them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_validation: bool,
}

/// The changes that were applied, or would be applied in a dry run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ApplyAnswer)]
pub struct ApplyResponse {
    /// The current revision of the cluster database.
    pub revision: u64,
    /// Whether anything changed or would change.
    pub changed: bool,
    /// The human-readable diff, as a list of lines.
    pub diff: Vec<String>,
    /// The resources that the change stops or restarts if they are running, one per line. Moves are not included.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub interrupts: Vec<String>,
    /// The takeover delay of each group after its owner is lost.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub takeovers: Vec<ExpectedTakeover>,
    /// The forecast for each group once it runs with this configuration.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub protection: BTreeMap<String, super::Protection>,
    /// Warnings about the configuration.
    pub warnings: Vec<Diagnostic>,
    /// A warning if the node could not confirm before a rollback that its copy of the cluster database is current, as
    /// without quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stale_read: Option<String>,
}

/// The time that another node waits before it takes over a group whose owner is lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ExpectedTakeover {
    /// The group.
    pub group: String,
    /// The maximum delay in milliseconds; null if the group waits for fencing or stays down.
    pub after_ms: Option<u64>,
    /// The reason for the delay.
    pub reason: String,
    /// If the group stays down, the command that allows another node to start it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The change that would shorten the delay most.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shorter_with: Option<String>,
    /// Whether a fence device powers off the lost node, so that no manual action is needed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fenced: bool,
}

/// An error or warning at a location in the cluster configuration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Diagnostic {
    /// The line number, starting at 1.
    pub line: u32,
    /// The column in characters, starting at 1.
    pub column: u32,
    /// The length of the affected text in characters.
    pub length: u32,
    /// A description of the problem and of the expected input.
    pub message: String,
    /// The closest valid name, or other replacement text.
    pub suggestion: Option<String>,
    /// The text of the line.
    pub source_line: String,
}

/// The cluster configuration exactly as it was applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Export {
    /// The revision of the cluster database.
    pub revision: u64,
    /// The content of the configuration file.
    pub text: String,
}
