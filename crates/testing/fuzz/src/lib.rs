//! Fuzz targets that build with the stable compiler. They cover every decoder of unauthenticated input, and the
//! decoders of configuration files and stored data.
//!
//! ```text
//!   corpus/TARGET/*, seeds in code --> mutate (by input number) --> Target::run --> pass or fail
//! ```
//!
//! An input is a function of the corpus and the input number, so a failure is reported by number. The input is
//! also saved to a file. Every input must complete without a panic within [`drive::CPU_MAX`], and must satisfy
//! the invariants of the target: for example, decoded values round-trip, and rejected files are not modified.
//!
//! These mutations are not coverage-guided, so that the tests are repeatable. `cargo xtask fuzz` runs the same targets
//! under AFL++.
//!
//! `targets` lists the targets, `drive` runs and monitors them, and `mutate` generates the inputs.

mod corpus;
pub mod drive;
mod mutate;
mod panics;
mod targets;

pub use targets::{TARGETS, Target, find_target};
