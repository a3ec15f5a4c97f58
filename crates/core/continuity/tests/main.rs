//! Tests of renames, runtime names and data sets.

#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

mod data_sets;
mod renames;
mod runtime_names;
mod support;
