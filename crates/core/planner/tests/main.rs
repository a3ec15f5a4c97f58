//! All integration tests of `planner`, in one binary, because each additional binary adds link and load time.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

#[path = "../../../testing/sim/src/tests/seed_range.rs"]
mod seed_range;

mod brute_force;
mod cases;
mod chains;
mod colocation;
mod foresight;
mod migration;
mod random;
mod search;
mod support;
mod verdicts;
