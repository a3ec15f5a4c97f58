//! Tests of the plug-in host process over the monitor protocol, with correct and faulty plug-ins.
#![allow(clippy::unwrap_used, reason = "a panic here fails the test")]

mod client;
mod examples;
mod refused;
mod unruly;
