//! The parts of the API server that the daemon and the witness share: the local socket, request extractors, error
//! responses and the log.

pub mod body;
mod connection;
pub mod local;
mod logging;
pub mod problem;

pub use connection::{Connection, service};
pub use logging::init_logging;
