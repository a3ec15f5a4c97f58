//! Tests of repacking, reowning and installing packages with the real dpkg, in a temporary root directory.

#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

mod install;
mod lock;
mod reown;
mod repack;
mod root;
