//! Types for reading the output of resources on all nodes.

use super::UnresponsiveNode;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Selects the output of a group's resources.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct LogQuery {
    /// Only the output of this resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resource: Option<String>,
    /// Only the output on this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The number of most recent lines for each resource and node. The default is 100 and the limit is 5,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lines: Option<u32>,
    /// The `cursor` of an earlier response. Only the lines that were written since that response are returned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

impl LogQuery {
    /// The default of `lines`.
    pub const LINES_DEFAULT: u32 = 100;
    /// The limit of `lines`.
    pub const LINES_MAX: u32 = 5_000;
}

/// The output of a group's resources.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Logs {
    /// The lines, ordered by node, then by resource, then oldest first. The group's current owners come last.
    pub lines: Vec<LogLine>,
    /// One message for each log that could not be read, or of which lines were skipped because of a size limit.
    pub warnings: Vec<String>,
    /// The nodes that did not respond. Their lines are missing.
    pub silent: Vec<UnresponsiveNode>,
    /// An opaque position after the last line. It is valid on every node.
    pub cursor: String,
}

/// One line of a resource's output.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LogLine {
    /// The node on which the line was written.
    pub node: String,
    /// The resource, as `GROUP/RESOURCE`.
    pub resource: String,
    /// The time of the line (RFC 3339). Only the journal of a systemd unit records it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    /// The text, without the newline. It may contain control characters.
    pub text: String,
}

#[cfg(test)]
crate::golden::formats!("logs": LogQuery);
