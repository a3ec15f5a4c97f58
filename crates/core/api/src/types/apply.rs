//! The declarative file: apply and export.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// Make the cluster what this file says.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ApplyRequest {
    /// The file's contents.
    pub text: String,
    /// Say what would change, and change nothing.
    #[serde(default)]
    pub dry_run: bool,
    /// Only if nobody has asked for a change since this revision. What nodes write of themselves (a
    /// daemon that started, say) raises the revision too, and refuses nothing.
    #[serde(default)]
    pub if_revision: Option<u64>,
}

/// What changed, or would.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ApplyAnswer {
    /// The revision now.
    pub revision: u64,
    /// Whether anything changed, or would.
    pub changed: bool,
    /// The differences, a line each, for people.
    pub diff: Vec<String>,
    /// The resources that are stopped or restarted for it if they run, a line each. Moves are not among them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub interrupts: Vec<String>,
    /// How long another node waits for each group whose node is lost.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub takeovers: Vec<ExpectedTakeover>,
    /// The forecast for each group once it runs with this configuration.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub protection: BTreeMap<String, super::Protection>,
    /// What is doubtful but allowed.
    pub warnings: Vec<Diagnostic>,
}

/// How long another node waits once the owner of a group is lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ExpectedTakeover {
    /// The group.
    pub group: String,
    /// The longest wait, in milliseconds; null if it waits for a fence, or stays down.
    pub after_ms: Option<u64>,
    /// The cause of this wait.
    pub reason: String,
    /// The command after which another node starts it, if it stays down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The change that shortens it most.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shorter_with: Option<String>,
    /// Whether a fence device switches its lost node off, so that nobody has to.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fenced: bool,
}

/// A remark about a place in the file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Diagnostic {
    /// Its line, from 1.
    pub line: u32,
    /// Its column in characters, from 1.
    pub column: u32,
    /// How many characters it is about.
    pub length: u32,
    /// What is wrong and what was expected.
    pub message: String,
    /// The nearest valid word, or what to write instead.
    pub suggestion: Option<String>,
    /// The line itself.
    pub source_line: String,
}

/// The declarative file as it was applied, byte for byte.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Export {
    /// The revision it is of.
    pub revision: u64,
    /// The file.
    pub text: String,
}
