//! What a listener knows about a connection, and how routes receive it.

use axum::Router;
use axum::body::Body;
use axum::http::{Request, Response};
use hyper::body::Incoming;
use hyper::service::{Service, service_fn};
use hyper_util::service::TowerToHyperService;
use std::convert::Infallible;
use std::net::SocketAddr;

/// The properties of a connection. The listener attaches them to each request.
#[derive(Debug, Clone)]
pub enum Connection {
    /// A connection to the local socket.
    Local {
        /// The client's user id, as reported by the kernel.
        uid: u32,
    },
    /// A TLS connection.
    Tls {
        /// The SHA-256 fingerprint of the client certificate, which chains to the cluster CA.
        certificate: Option<String>,
        /// The client's address.
        from: SocketAddr,
    },
}

/// Creates the service for one connection, which attaches `connection` and `extension` to each request. All connections
/// share one router, because building it for each would cost more than most requests.
pub fn service<E: Clone + Send + Sync + 'static>(
    router: Router,
    connection: Connection,
    extension: E,
) -> impl Service<Request<Incoming>, Response = Response<Body>, Error = Infallible, Future: Send> + Clone {
    let routes = TowerToHyperService::new(router);
    service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(connection.clone());
        request.extensions_mut().insert(extension.clone());
        routes.call(request)
    })
}
