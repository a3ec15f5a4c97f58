//! A randomized simulation of the lease protocol under faults. Three nodes have drifting clocks and a network that
//! loses, delays and duplicates messages. Nodes stall between any two steps, are killed, restarted and suspended, and
//! the leader changes.
//!
//! Each run is determined by its seed. The production code is surrounded by a minimal replicated log (`raft`), a daemon
//! that follows the crate's documented obligations (`shell`), and the event queue with its faults (`world`). The
//! `referee` is independent: it knows only real time and the state of the gates, and nothing about leases.
//!
//! `cases` runs thousands of seeds, then breaks the rules one at a time and expects the referee to detect each.

#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

mod cases;
mod clock;
mod raft;
mod referee;
mod shell;
mod world;
