//! The reasons for which a drill has no result.

use serde::{Deserialize, Serialize};
use std::fmt::Display;

/// Why a drill has no result. None of these says anything about the services.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum DrillError {
    /// A part of the isolation could not be set up.
    #[error("the node cannot isolate a drill: {0}")]
    Isolation(String),
    /// The services needed more than a drill may use.
    #[error("the drill exceeded its limit of {0}")]
    Limit(String),
    /// The node has too little free memory.
    #[error("the node has too little free memory for a drill")]
    LowMemory,
    /// The cluster killed the drill, because production came first.
    #[error("the drill was interrupted by other work on the node")]
    Interrupted,
}

/// Converts the failure of a setup step.
pub(crate) trait Context<T> {
    /// `action` follows "cannot".
    fn context(self, action: impl Display) -> Result<T, DrillError>;
}

impl<T, E: Display> Context<T> for Result<T, E> {
    fn context(self, action: impl Display) -> Result<T, DrillError> {
        self.map_err(|error| DrillError::Isolation(format!("cannot {action}: {error}")))
    }
}

#[cfg(test)]
crate::golden::formats!("error": DrillError);
