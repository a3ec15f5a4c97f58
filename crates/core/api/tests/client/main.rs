//! Tests the client against correct servers, faulty servers and servers that are not Steadfast.

#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

mod network;
mod server;
mod socket;
mod stream;
