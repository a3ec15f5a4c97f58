//! The runtime of a cluster node.
//!
//! * [`node`]: the state that all tasks share. [`lifecycle`] starts and stops the tasks, and [`tasks`] restarts them.
//! * [`engine`]: runs the cluster database. `write` changes it from any node.
//! * [`enter`]: forming and joining a cluster. [`hello`]: the identity handshake. [`heartbeat`]: failure detection.
//!   [`upgrade`]: raising the protocol version. [`backup`]: backups and restores. [`discovery`]: new addresses.
//! * [`planning`], [`leading`]: making and executing plans. [`leases`]: granting and renewing leases.
//! * [`tiebreaker`]: tiebreakers without a process (file share, disk or cloud witness, or fence devices).
//! * [`liveness`]: evidence from other members and the tiebreaker that an unreachable node is alive.
//! * [`running`]: the resources of this node, its lease gate and its watchdog.
//! * [`outages`]: records the outage history of groups, and copies it to the other nodes.
//! * [`status`], [`types`]: status and resource type queries. [`forecast`]: whether groups survive the loss of a node.
//!
//! Components are managed by the crate `component-manager`. The crate `daemon` connects it to this one, and contains
//! the API server.

pub mod backup;
pub mod config;
pub mod confirm_down;
pub mod discovery;
mod disk_watch;
pub mod drills;
pub mod engine;
mod engine_transport;
pub mod enter;
pub mod expected_revision;
pub mod force;
pub mod forecast;
#[cfg(test)]
#[path = "../../../core/model/tests/formats/mod.rs"]
mod golden;
mod hand_over;
pub mod heartbeat;
pub mod hello;
pub mod hooks;
pub mod leading;
pub mod leases;
pub mod lifecycle;
pub mod liveness;
pub mod node;
pub mod outages;
pub mod peer_endpoints;
pub mod planning;
pub mod problems;
pub mod rate_limit;
mod reconcile;
mod requirements;
pub mod running;
pub mod status;
pub mod tasks;
pub mod tiebreaker;
pub mod types;
pub mod upgrade;
mod used_types;
mod write;

pub use node::Node;
pub use write::{NoQuorumError, WriteError};
