//! The errors that end the demo early.

/// An error that ends the demo early.
#[derive(Debug, thiserror::Error)]
pub(super) enum DemoError {
    /// The demo received SIGINT, SIGTERM or SIGHUP.
    #[error("interrupted")]
    Interrupted,
    /// The cluster did not behave as the scenario describes. The text is the expected condition.
    #[error("check failed: {0}")]
    Check(String),
    /// A command of the scenario failed.
    #[error("`{command}` failed on {node}:\n{output}")]
    Command { node: String, command: String, output: String },
    /// A system call failed. `action` completes "could not …".
    #[error("could not {action}: {source}")]
    System { action: String, source: std::io::Error },
    /// An operation on a host failed.
    #[error(transparent)]
    Lab(#[from] lab::LabError),
    /// An operation on a node failed.
    #[error(transparent)]
    Driver(#[from] cluster_driver::DriverError),
}

impl DemoError {
    /// Returns a function that wraps an I/O error. `action` completes "could not …".
    pub(super) fn system(action: impl Into<String>) -> impl FnOnce(std::io::Error) -> Self {
        let action = action.into();
        |source| Self::System { action, source }
    }
}
