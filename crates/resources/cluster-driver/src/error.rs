//! The errors of the driver.

use std::io;
use std::process::ExitStatus;

#[derive(Debug, thiserror::Error)]
pub enum DriverError {
    #[error("`{command}` failed ({status}): {stderr}{stdout}")]
    Command { command: String, status: ExitStatus, stdout: String, stderr: String },
    #[error("could not {action}: {source}")]
    System { action: String, source: io::Error },
    #[error(transparent)]
    Lab(#[from] lab::LabError),
}

impl DriverError {
    /// Returns a function that wraps an I/O error. `action` completes "could not …".
    pub(crate) fn system(action: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        |source| Self::System { action: action.into(), source }
    }
}
