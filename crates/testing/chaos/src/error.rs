//! Errors that end a run early: the product violated a guarantee, or the test itself could not continue.

use std::fmt::Display;

use crate::oracle::Violation;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Violation(#[from] Violation),
    #[error(transparent)]
    Lab(#[from] lab::LabError),
    #[error(transparent)]
    Driver(#[from] cluster_driver::DriverError),
    #[error("could not {action}: {cause}")]
    Setup { action: String, cause: String },
}

/// Adds the action that failed to an error.
pub(crate) trait Context<T> {
    /// `action` completes "could not …".
    fn context(self, action: impl Display) -> Result<T, Error>;
}

impl<T, E: Display> Context<T> for Result<T, E> {
    fn context(self, action: impl Display) -> Result<T, Error> {
        self.map_err(|cause| Error::Setup { action: action.to_string(), cause: cause.to_string() })
    }
}
