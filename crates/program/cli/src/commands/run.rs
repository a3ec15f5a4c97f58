//! `steadfast run`: the arguments that are passed to the daemon.

use crate::context::config_path;
use crate::settings::{self, Global};
use std::path::PathBuf;

/// The command-line arguments of the daemon.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunArgs {
    /// The path of the node configuration.
    pub config: PathBuf,
}

/// Resolves the daemon's arguments from the global options and the environment.
pub(crate) fn daemon_args(global: &Global) -> RunArgs {
    RunArgs { config: config_path(global, &settings::process_env) }
}
