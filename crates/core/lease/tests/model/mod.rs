//! An exhaustive model check of the lease and ownership protocol in a small cluster, using the production code.
//!
//! The model has three voters, A, B and H, and one group, which H holds. A is the leader, and B may succeed it. The
//! checker explores every interleaving: clocks run slow or fast; requests, rounds and grants are delayed arbitrarily
//! or lost; and any node may stall between any two steps. The safety property is that H and a successor are never
//! effective at the same real time.
//!
//! To show that the check can fail, `cases` also shortens each term of the inequality and breaks each protocol rule,
//! one at a time, and expects a counterexample.
//!
//! * `world`: the state and the possible steps.
//! * `step`: the transitions, including the mutations that break a rule.
//! * `cases`: the tests.

#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

mod cases;
mod step;
mod world;
