//! The HTTP API of a node: types, paths and a client.
//!
//! Version 1 lives under [`paths::V1`]. Every node serves all of it and answers for the whole
//! cluster; a write is passed on to the leader. It is served on the local socket (whose peer must
//! be root or the daemon's own user) and over TLS (with a client certificate or a bearer token).
//! The command line has no other way in.
//!
//! The types here are a promise to scripts: fields are added, never renamed or removed
//! (`docs/contract.md`). They are apart from the stored types on purpose: what is shown and what
//! is stored change for different reasons.
//!
//! [`OPENAPI`] is the same promise for programs; a test in the daemon holds it against the routes.

pub mod client;
pub mod paths;
pub mod types;
pub mod verb;

pub use types::*;

/// The OpenAPI document.
pub const OPENAPI: &str = include_str!("../openapi.json");

/// The word that JSON has for a variant of an enumeration.
pub fn word<T: serde::Serialize>(value: T) -> String {
    match serde_json::to_value(value) {
        Ok(serde_json::Value::String(word)) => word,
        _ => "unknown".to_owned(),
    }
}
