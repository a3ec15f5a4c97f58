//! Deterministic simulation of the store with network, clock and disk faults, checked by independent oracles.
//!
//! Several nodes run in one thread on openraft's simulation runtime. They use the production state machine, engine and
//! redb, and the voter and leader sides of the lease protocol (`leases.rs`). Only the injected dependencies are
//! simulated: the clock and machine stalls ([`runtime`]), the [`network`], the [`disk`] beneath redb, and the clients
//! ([`client`]). A [`nemesis`] injects random faults. All faults are then repaired, and the [`invariants`] are checked
//! against the recorded history.
//!
//! * A run is determined by its seed: the same seed gives the same [`Report::trace`] in every process.
//!   [`Report::replay_command`] returns the command that reruns a failing seed.
//! * The oracles share no code with the product. Their inputs are the responses to clients, the nodes' event logs, the
//!   serialized states, the messages parsed as JSON, and the lease grants in true time.
//! * `tests::mutations` injects known defects, such as a skipped sync or a lost vote, and expects the oracles to detect
//!   them. This shows that the oracles can fail.
//!
//! In this simulation only clients write. `tests::cluster` runs the same store together with the production planner,
//! executor, runners, leases and membership.
//!
//! In addition to the randomized runs, `directed.rs` tests specific situations with a known outcome.
//!
//! Read [`scenario`] next for the injected faults, then one of the files in [`invariants`].

pub mod client;
pub mod disk;
mod exchange;
mod fence;
pub mod history;
pub mod invariants;
mod leases;
pub mod nemesis;
pub mod network;
pub mod node;
pub mod rng;
mod run;
pub mod runtime;
pub mod scenario;
mod simulation;
mod vote_storage;
mod witness;

#[cfg(test)]
mod directed;
#[cfg(test)]
mod tests;

pub use run::{Report, run};
pub use scenario::{Mutation, SCENARIOS, Scenario};
