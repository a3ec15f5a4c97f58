//! The API client, used by the command line, the lab and other programs.
//!
//! There are two transports. The local Unix socket authenticates the caller by its peer credentials. It is
//! the default on a node and does not use TLS, so `status` takes only milliseconds. Remote callers use
//! TLS 1.3 to any of several addresses: the cluster CA is the only trust root, every node certificate has
//! the DNS name [`SERVER_NAME`], and the caller authenticates with a bearer token or a client certificate.
//! Certificates therefore contain no addresses, and a node keeps its certificate when its addresses change.
//!
//! A request is sent to the first address that accepts a connection. If no response arrives, a read is
//! repeated at the next address. A write is never repeated, because it may already have been applied
//! ([`ClientError::NoResponse`]).
//!
//! The client does not pool connections (a command makes only one or two calls), does not otherwise retry,
//! and does not support HTTP/2.
//!
//! See [`crate::endpoints`] for the available requests and [`ClientError`] for the errors.

mod connect;
mod error;
mod exchange;
mod outgoing;
mod query;
mod request;
mod sse;
mod stream;
mod tls;

pub use error::{Attempt, ClientError, ConnectionError};
pub(crate) use exchange::RawResponse;
pub use query::with_query;
pub(crate) use request::ApiRequest;
pub use request::Upload;
pub use stream::EventStream;
pub use tls::{Auth, CredentialError};

use connect::Transport;
use model::Endpoint;
use std::path::PathBuf;

/// The DNS name in every node certificate, regardless of the node's addresses.
/// `.internal` is reserved for private use (ICANN, 2024), so it cannot collide with a public name.
pub const SERVER_NAME: &str = "node.steadfast.internal";

/// A client for the API of a cluster.
#[derive(Debug, Clone)]
pub struct Client {
    transport: Transport,
    if_revision: Option<u64>,
}

impl Client {
    /// Creates a client that connects to the local daemon through its Unix socket.
    pub fn unix(socket: impl Into<PathBuf>) -> Self {
        Self { transport: Transport::Socket(socket.into()), if_revision: None }
    }

    /// Makes writes conditional: they are rejected if another change was requested after this revision.
    #[must_use]
    pub fn if_revision(self, if_revision: Option<u64>) -> Self {
        Self { if_revision, ..self }
    }

    /// Creates a client that connects to the first reachable address. `ca_pem` is the cluster CA certificate.
    pub fn tls(addresses: Vec<Endpoint>, ca_pem: &str, auth: Auth) -> Result<Self, CredentialError> {
        if addresses.is_empty() {
            return Err(CredentialError::NoAddress);
        }
        let config = tls::config(ca_pem, &auth)?;
        let token = match auth {
            Auth::Token(token) => Some(token),
            Auth::Certificate { .. } => None,
        };
        Ok(Self { transport: Transport::Network { addresses, tls: config.into(), token }, if_revision: None })
    }
}
