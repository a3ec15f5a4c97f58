//! A node's part in its cluster.
//!
//! * [`node`]: what the parts share; [`lifecycle`] starts and stops them, [`parts`] keeps them running.
//! * [`engine`]: runs the cluster database; `write` changes it, wherever the leader is.
//! * [`enter`] and [`hello`]: forming and joining a cluster, and meeting its members; [`heartbeat`]: who is up;
//!   [`upgrade`]: which version they speak.
//! * [`planning`], [`leading`]: plans, and the leader's half of carrying them out; [`leases`]: granting and renewing leases.
//! * [`third_vote`]: the third vote of two nodes, in a place that runs no code.
//! * [`running`]: the resources of this node, its lease gate and its watchdog.
//! * [`status`], [`types`]: what people and agents ask; [`forecast`]: whether groups survive the loss of a node.
//!
//! Components are managed by the crate `component-manager`, which the crate `daemon` joins to this one; the API server is
//! in `daemon` too.

pub mod config;
pub mod confirm_down;
mod disk_watch;
pub mod engine;
mod engine_transport;
pub mod enter;
pub mod expected_revision;
pub mod force;
pub mod forecast;
mod hand_over;
pub mod heartbeat;
pub mod hello;
pub mod hooks;
pub mod leading;
pub mod leases;
pub mod lifecycle;
pub mod node;
pub mod parts;
pub mod planning;
pub mod problems;
pub mod rate;
mod reconcile;
pub mod running;
pub mod status;
pub mod third_vote;
pub mod types;
pub mod upgrade;
mod write;

pub use node::Node;
