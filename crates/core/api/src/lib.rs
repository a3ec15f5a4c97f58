//! The HTTP API of a node: types, [`endpoints`] and a client.
//!
//! Version 1 is served under `/v1`. Every node serves the entire API for the whole cluster and
//! forwards writes to the leader. The API is available on the local socket (the peer must be root or the
//! daemon's own user) and over TLS (with a client certificate or a bearer token). The command line has no
//! other access to the cluster.
//!
//! The types are a stable interface for scripts: fields may be added, but are never renamed or removed
//! (`docs/contract.md`). They are deliberately separate from the stored types, because the API and the
//! storage format change for different reasons.
//!
//! States and other closed sets of words are enums. Each enum has a variant `Other` for the words of other versions.
//!
//! [`OPENAPI`] describes the same interface for programs. A test generates it from the endpoints.

#![warn(missing_docs)]

pub mod backup_file;
pub mod client;
pub mod endpoint;
pub mod endpoints;
pub mod forecast;
#[cfg(test)]
mod openapi;
mod tiebreaker_summary;
pub mod types;
pub mod verb;
mod word;

#[cfg(test)]
use test_support::golden;

pub use tiebreaker_summary::{TiebreakerLocation, TiebreakerSummary};
pub use types::*;
pub use word::UnknownWord;

/// The OpenAPI document.
pub const OPENAPI: &str = include_str!("../openapi.json");

/// Returns the name of an enum variant as it appears in JSON, or `unknown` if it is not a string.
pub fn json_name<T: serde::Serialize>(value: T) -> String {
    match serde_json::to_value(value) {
        Ok(serde_json::Value::String(word)) => word,
        _ => "unknown".to_owned(),
    }
}
