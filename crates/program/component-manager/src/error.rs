//! The error types of this crate.

use api::{Problem, ProblemKind};

/// The failure of a request concerning components, baselines, bundles or rollouts.
#[derive(Debug, Clone, thiserror::Error)]
pub enum RequestError {
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The current cluster state does not allow the request.
    #[error("{text}")]
    Conflict {
        /// The error message.
        text: String,
        /// The suggested next command, if there is one.
        next: Option<String>,
    },
    /// An object named in the request does not exist.
    #[error("{text}")]
    NotFound {
        /// The error message.
        text: String,
        /// The suggested next command, such as one that lists the existing objects.
        next: String,
    },
    /// This node is not a member of a cluster. Contains the reason.
    #[error("{0}")]
    NoCluster(String),
    /// The cluster database is not open on this node.
    #[error(transparent)]
    Closed(#[from] DatabaseClosed),
    /// The cluster database did not accept a change.
    #[error(transparent)]
    Write(#[from] WriteError),
}

impl From<RequestError> for Problem {
    fn from(error: RequestError) -> Self {
        let text = error.to_string();
        match error {
            RequestError::Invalid(_) => Self::new(ProblemKind::BadRequest, text),
            RequestError::Conflict { next: None, .. } => Self::new(ProblemKind::Conflict, text),
            RequestError::Conflict { next: Some(next), .. } => {
                Self::new(ProblemKind::Conflict, text).next(next)
            }
            RequestError::NotFound { next, .. } => Self::new(ProblemKind::NotFound, text).next(next),
            RequestError::NoCluster(_) => Self::new(ProblemKind::NoCluster, text),
            RequestError::Closed(DatabaseClosed(problem)) | RequestError::Write(WriteError(problem)) => {
                problem
            }
        }
    }
}

impl RequestError {
    /// Creates a conflict without a suggested command.
    pub(crate) fn conflict(text: impl Into<String>) -> Self {
        Self::Conflict { text: text.into(), next: None }
    }

    /// Adds a suggested next command to a conflict. Other errors are returned unchanged.
    pub(crate) fn next(self, command: impl Into<String>) -> Self {
        match self {
            Self::Conflict { text, .. } => Self::Conflict { text, next: Some(command.into()) },
            other => other,
        }
    }
}

/// The state of the cluster is unknown on this node.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct DatabaseClosed(pub Problem);

impl From<DatabaseClosed> for Problem {
    fn from(error: DatabaseClosed) -> Self {
        error.0
    }
}

/// A write to the cluster database that the leader or this node rejected.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct WriteError(pub Problem);

/// A request that a member rejected or did not respond to.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct CallError(pub String);
