//! The error of the requests that concern a monitor itself rather than a resource.

use monitor_client::{MonitorLostError, NoDescriptionError};

/// The reason why a request to a monitor failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MonitorRequestError {
    /// The monitor is not running, for this reason.
    #[error("{0}")]
    NotRunning(String),
    #[error(transparent)]
    Lost(#[from] MonitorLostError),
    #[error(transparent)]
    NoDescription(#[from] NoDescriptionError),
    #[error("the plug-in did not load within {} s", crate::DESCRIBE_TIMEOUT.as_secs())]
    LoadTimeout,
}
