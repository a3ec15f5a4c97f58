//! All integration tests of `lease`. They share one binary to save link and load time.

#[path = "../../../testing/sim/src/tests/seed_range.rs"]
mod seed_range;

mod model;
mod simulation;
mod timeouts;
