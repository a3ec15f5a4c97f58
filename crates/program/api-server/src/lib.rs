//! The parts of the API server that the daemon and the witness share: the local socket, typed routes, request
//! extractors, error responses and the log.

pub mod body;
mod connection;
pub mod local;
mod logging;
pub mod problem;
pub mod serve;

pub use connection::{Connection, service};
pub use logging::init_logging;
pub use serve::Serve;
