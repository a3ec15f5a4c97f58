//! The lease protocol: decides how long a node may run a group, and when another node may take the group over.
//!
//! A node may run a group only under a lease, which the leader grants and renews with the confirmation of a quorum.
//! If the node, the leader or the network fails, safety requires no communication: the node's own kernel and resource
//! monitors stop the group when the lease expires, and the leader knows an upper bound for that time.
//!
//! The crate is pure: all inputs and outputs are values. Time is a [`model::Moment`] that the caller reads from
//! CLOCK_BOOTTIME. The protocol uses only intervals measured on one machine, so clocks need not be synchronized.
//!
//! * [`settings`]: the timing parameters, and the inequalities that must hold between them.
//! * [`bound`]: the takeover wait for each kind of protection, with the terms of its formula.
//! * [`holder`]: the node's side. Tracks which gates may be open, their deadlines, and which must be closed.
//! * [`authority`]: the leader's side. Issues grants, and decides when a revoked group may be taken over.
//! * [`clocks`]: uses the clocks of peers to detect a forward jump of the leader's clock.
//! * [`voter`]: the voter's side. Records the last response to a previous leader, and reports it to the next one.
//!
//! ```text
//!   holder                          leader (authority)                       voters
//!   s := clock                      a := clock, read after arrival
//!     |------- LeaseRequest ------>|--- heartbeat round started after a -->|  record the message, then respond
//!     |                            |<------------ a majority --------------|
//!     |<------ LeaseGrant ---------|  the takeover wait D starts at a
//!   effective until s + L          takeover from a + D, once the revocation is applied
//! ```
//!
//! # Safety argument
//!
//! * `s` precedes `a` in real time, regardless of delayed, lost or duplicated messages.
//! * A leader issues a grant only after a majority has responded to a round that started after `a`. The next leader
//!   learns from a majority when each voter last responded, and the two majorities share a voter.
//! * A grant issued after a revocation was applied does not cover the revoked [`GroupGeneration`], because a grant is
//!   valid only on a node that has applied the ownership changes that the leader had applied.
//!
//! # Obligations of the caller
//!
//! * Read `s` before the request is sent, and `a` after the request has arrived.
//! * Write gates with absolute deadlines and in order. Close a gate before its ownership is reported as released.
//! * Assign the new owner with a committed log entry. The new owner starts only after it has applied that entry.
//!
//! This crate does not detect failures (see `membership`), choose owners (`planner`) or commit entries (`store`), and
//! it keeps no state across a restart. Read [`holder`] next, then [`authority`]. The model check in `tests/model/`
//! explores every interleaving of their steps in a small cluster; `tests/simulation/` runs them under random faults.

pub mod authority;
pub mod bound;
pub mod clocks;
pub mod holder;
mod pause;
pub mod settings;
#[cfg(test)]
mod testing;
pub mod voter;

pub use authority::{Authority, Ownership, RoundMark, Stage, Takeover, TakeoverObstacle};
pub use bound::{Bound, Enforcement, FencingCapabilities, ProtectionNeed, Wait};
pub use clocks::PeerClocks;
pub use holder::{GateOpenError, GrantOutcome, LeaseHolder};
pub use settings::{LeaseConfig, LeaseConfigError, Settings, Watchdog};
pub use voter::{StaleLeaderError, Voter};

use model::{Generation, GroupName};
use std::fmt;

/// Identifies one ownership of a group. Every new ownership, even by the same node, has a new generation.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupGeneration {
    /// The owned group.
    pub group: GroupName,
    /// The generation of the ownership.
    pub generation: Generation,
}

impl fmt::Display for GroupGeneration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in generation {}", self.group, self.generation)
    }
}
