//! Cluster membership as pure state machines: which nodes are reachable, which of them vote, and the timers.
//!
//! The caller reads time from CLOCK_BOOTTIME and passes it in as a [`Moment`]. Datagrams are byte slices, and results
//! are values. This crate opens no sockets, reads no clocks and generates no random numbers, so the same code runs in
//! the daemon, in tests and in simulations.
//!
//! * [`timers`]: the timers of each profile, and the inequalities between them.
//! * [`profile`]: the steps of a change of profile.
//! * [`requirements`]: compares a node's measurements with the requirements of the profile `dedicated`.
//! * [`datagram`]: the wire format of heartbeats, authenticated with the cluster's key.
//! * [`peers`]: failure detection for each node and network.
//! * [`topology`]: limits the heartbeats between the learners of a large cluster.
//! * [`incarnation`]: distinguishes a restarted node from a clone.
//! * [`voters`]: selects the voters.
//! * [`reconcile`]: the leader's next change of the Raft membership.
//! * [`rotation`]: the stages of a rotation of the keys.
//! * [`force`]: the conditions and the steps of `quorum force`.
//! * [`liveness`]: evaluates indirect evidence that an unreachable node is alive.
//! * [`fence_vote`]: the tiebreaker of a two-node cluster that has fence devices and no witness.
//!
//! This crate does not manage leases (see `lease`) or operate fence devices.

pub mod datagram;
pub mod fence_vote;
#[cfg(test)]
mod fixtures;
pub mod force;
pub mod incarnation;
pub mod liveness;
pub mod peers;
pub mod profile;
pub mod reconcile;
pub mod requirements;
pub mod rotation;
pub mod timers;
pub mod topology;
pub mod voters;

pub use model::Moment;
