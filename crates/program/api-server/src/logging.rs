//! The log on standard error.

use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

/// Sets up logging to standard error, with the levels from `STEADFAST_LOG`.
pub fn init_logging() {
    // openraft logs an error for every interrupted call. The relevant failures are raised as events, in terms that an
    // administrator understands.
    let default_levels =
        || Targets::new().with_default(LevelFilter::INFO).with_target("openraft", LevelFilter::OFF);
    let configured = std::env::var("STEADFAST_LOG").ok().and_then(|levels| levels.parse().ok());
    let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr).with_ansi(false);
    let log = tracing_subscriber::registry().with(lines).with(configured.unwrap_or_else(default_levels));
    // Fails only if the embedding program has already set up logging.
    let _ = log.try_init();
}
