//! Why requests fail.

use api::Problem;

/// Why a request about components, baselines, bundles or rollouts was not carried out.
#[derive(Debug, Clone, thiserror::Error)]
pub enum RequestError {
    /// The request itself is wrong.
    #[error("{0}")]
    Invalid(String),
    /// The present state of the cluster does not allow it.
    #[error("{text}")]
    Conflict {
        /// Why.
        text: String,
        /// The command that helps, where one does.
        next: Option<String>,
    },
    /// Something that it names does not exist.
    #[error("{text}")]
    NotFound {
        /// The missing thing, in a sentence.
        text: String,
        /// The command that lists what there is.
        next: String,
    },
    /// This node belongs to no cluster; why.
    #[error("{0}")]
    NoCluster(String),
    /// The cluster database did not accept a change.
    #[error(transparent)]
    Write(#[from] WriteError),
}

impl RequestError {
    /// A conflict for which no single command helps.
    pub(crate) fn conflict(text: impl Into<String>) -> Self {
        Self::Conflict { text: text.into(), next: None }
    }

    /// The same conflict, with the command that helps.
    pub(crate) fn next(self, command: impl Into<String>) -> Self {
        match self {
            Self::Conflict { text, .. } => Self::Conflict { text, next: Some(command.into()) },
            other => other,
        }
    }
}

/// Why the cluster database did not accept a change, as the leader or this node says it.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct WriteError(pub Problem);

/// Why a member did not answer a request, or refused it.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct CallError(pub String);
