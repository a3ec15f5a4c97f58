//! Black-box tests of the binary: arguments in; exit code, standard output and standard error out.
//!
//! The server is a fake with canned HTTP responses, so that tests can produce any response, including those that a
//! healthy node never sends. The `e2e` tests run the binary against real nodes.
#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

mod apply;
mod backups;
mod connection;
mod fake;
mod following;
mod import;
mod json_changes;
mod local;
mod planning;
mod reading;
mod secrets;
mod steadfast;
mod terminal;
