//! The error response of the API.

use super::Diagnostic;
use serde::{Deserialize, Serialize};
use std::fmt;
use utoipa::ToSchema;

/// An error response: the failure, its cause, and the suggested next command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// The machine-readable error class.
    pub kind: ProblemKind,
    /// The human-readable message.
    pub message: String,
    /// The suggested next command, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Errors in the cluster configuration, with their locations.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub diagnostics: Vec<Diagnostic>,
    /// The nodes that are missing for a quorum.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<String>,
}

/// The class of an error response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ProblemKind {
    /// The request is malformed.
    BadRequest,
    /// The caller is not authenticated.
    Unauthenticated,
    /// The caller lacks permission.
    Forbidden,
    /// The caller is an evicted node.
    Evicted,
    /// The named object does not exist.
    NotFound,
    /// The request conflicts with the current state.
    Conflict,
    /// The file is not valid.
    InvalidFile,
    /// The cluster has no quorum.
    NoQuorum,
    /// This node belongs to no cluster.
    NoCluster,
    /// This node cannot handle the request at the moment.
    Unavailable,
    /// The request was forwarded, and its outcome is unknown.
    Unknown,
    /// An internal error (a bug in Steadfast).
    Internal,
}

impl Problem {
    /// Creates a problem with only a kind and a message.
    pub fn new(kind: ProblemKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), next: None, diagnostics: Vec::new(), missing: Vec::new() }
    }

    /// Adds the suggested next command.
    #[must_use]
    pub fn next(mut self, command: impl Into<String>) -> Self {
        self.next = Some(command.into());
        self
    }
}

impl ProblemKind {
    /// Returns the HTTP status code for this kind.
    pub fn http_status(self) -> u16 {
        match self {
            Self::BadRequest => 400,
            Self::Unauthenticated => 401,
            Self::Forbidden | Self::Evicted => 403,
            Self::NotFound => 404,
            Self::Conflict | Self::NoCluster => 409,
            Self::InvalidFile => 422,
            Self::NoQuorum | Self::Unavailable => 503,
            Self::Unknown => 504,
            Self::Internal => 500,
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Problem {}
