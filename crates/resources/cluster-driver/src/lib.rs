//! Configures, starts and joins real daemons, for the end-to-end tests, the benchmarks, the chaos test and the demo.
//!
//! An [`Installation`] names the program and its files. A [`Node`] runs it on a host of [`lab`], directly or in the
//! packaged systemd unit, and controls it through the command line. A [`LoopbackNode`] runs it on loopback addresses,
//! which requires no privileges.
//!
//! The driver uses none of the product's types and does not interpret the cluster status. It therefore works with
//! released programs, and each caller has its own oracle.

mod command;
mod error;
mod installation;
mod keeper;
mod loopback;
mod node;
mod service;

pub use command::{CompletedCommand, shell};
pub use error::DriverError;
pub use installation::{Installation, NodeConfig, PORT, SOCKET};
pub use loopback::LoopbackNode;
pub use node::{DAEMON, Node, get_over, successful_body};
