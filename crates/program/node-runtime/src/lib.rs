//! The runtime of a cluster node, as subsystems that form no cycle.
//!
//! Each subsystem has a handle: a struct with its own state and, in private fields, the handles that it depends on. A
//! task or a function receives the narrowest handle that it needs. [`subsystems`] connects the handles, [`lifecycle`]
//! starts and stops the tasks, and [`tasks`] restarts them. From the bottom up:
//!
//! * [`member`]: this node's identity, the database, the other members and requests to them.
//! * [`enter`]: forming, joining and restoring a cluster. [`hello`]: the identity handshake. [`force`]: forcing quorum.
//! * `refusals`: nodes that respond but refuse this one. [`silence`]: why heartbeats are missing.
//! * [`rotation`]: replacing the cluster's keys.
//! * [`fence_devices`], [`tiebreaker`]: the devices, and tiebreakers without a process.
//! * [`liveness`], [`reachability`]: nodes that are alive but unreachable. [`reconcile`]: the voters and their records.
//! * [`tickle`]: resets the clients of a virtual IP after it has moved.
//! * [`running`]: the resources of this node, its lease gate and its watchdog. [`types`]: resource types.
//! * [`arbitrating`]: the groups that run without quorum.
//! * [`leases`]: granting and renewing leases. [`heartbeat`]: failure detection. [`engine`]: runs the database.
//! * [`planning`]: the planner's inputs. [`forecast`], [`drills`]: whether groups survive the loss of a node.
//! * [`outages`]: the outage history. [`status`]: the status and its alarms.
//! * [`files`]: publishing the files of groups. `local_files`, below [`running`], installs them on this node.
//! * [`leading`]: executing plans and fencing. [`hooks`]: checks, group hooks and notifications.
//!
//! Components are managed by the crate `component-manager`. The crate `daemon` connects it to this one, and contains
//! the API server.

pub mod arbitrating;
pub mod config;
pub mod confirm_down;
mod disk_watch;
mod drill_turns;
pub mod drills;
pub mod engine;
mod engine_transport;
pub mod enter;
pub mod expected_revision;
pub mod fence_devices;
pub mod files;
pub mod force;
pub mod forecast;
pub mod heartbeat;
pub mod heartbeat_sender;
pub mod hello;
pub mod hooks;
pub mod leader_state;
pub mod leading;
pub mod leases;
pub mod lifecycle;
pub mod liveness;
mod local_files;
mod local_time;
pub mod manual_fence;
pub mod member;
mod memory;
pub mod outages;
pub mod peer_endpoints;
pub mod planning;
pub mod platform;
pub mod problems;
pub mod rate_limit;
pub mod reachability;
mod recipient_failures;
pub mod reconcile;
mod refusals;
mod requirements;
pub mod rotation;
pub mod running;
pub mod shutdown_progress;
pub mod silence;
pub mod status;
pub mod subsystems;
pub mod tasks;
pub mod tickle;
pub mod tiebreaker;
pub mod types;
mod used_types;
pub mod vote_state;

#[cfg(test)]
use test_support::golden;

pub use member::write::{NoQuorumError, WriteError};
