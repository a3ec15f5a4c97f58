//! The cluster database.
//!
//! The crate has two parts:
//!
//! * [`machine`] defines the effect of a change. It is a pure function from a state and a proposal to the next state,
//!   an outcome and the events to log. It uses no clock, randomness or I/O, so all replicas that apply the same
//!   proposals reach the same state.
//! * [`engine`] decides which proposals are applied, and in which order. It runs openraft over one redb file, with
//!   group commit and a checksum on every record, and rejects a damaged file with an error that identifies the damage.
//!   It is generic over openraft's async runtime, so the same code runs in the daemon and, with a simulated clock,
//!   network and disk, in the `sim` crate.
//!
//! The crate does not open sockets (an [`engine::Transport`] is injected), store events (they are passed to an
//! [`engine::NoticeSink`]), or choose the voters.
//!
//! Suggested reading order: [`machine`], [`engine`], then a scenario of the `sim` crate.

pub mod engine;
pub mod machine;

#[cfg(test)]
use test_support::golden;
