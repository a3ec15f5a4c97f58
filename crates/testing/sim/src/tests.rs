//! The simulation tests, and the mutation tests that check their oracles.
//!
//! They are compiled into the library's test binary, because instantiating the store and openraft for the simulated
//! runtime generates a large amount of code.

#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]
#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "seeds are read from the environment, and results are printed"
)]

mod cluster;
mod determinism;
mod fence_agents;
mod mutations;
mod one_seed;
mod seed_range;
mod seeds;
