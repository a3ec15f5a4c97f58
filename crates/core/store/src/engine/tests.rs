//! Tests of the engine on the daemon's runtime, with real files. The `sim` crate tests its behaviour in a cluster and
//! under faults.

#![allow(clippy::disallowed_methods, reason = "these tests use real files and simulate slow disks")]

mod damage;
mod failing_disk;
mod single;
mod suite;
mod support;
mod wire;
