//! Tests of the daemon's supervisor with the plug-in host and real plug-ins: a library that is missing,
//! downgraded or faulty is reported and does not affect the others.
#![allow(clippy::unwrap_used, reason = "a panic here fails the test")]

mod broken;
mod harness;
mod registration;
mod unruly;
