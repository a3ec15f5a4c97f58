//! The API server. It listens on the local socket and, over TLS, on every cluster network.

pub mod body;
pub mod caller;
pub(crate) mod compute;
pub mod connection_limit;
mod console_certificate;
mod event_tails;
mod if_revision;
pub mod listen;
pub mod local;
#[cfg(test)]
mod openapi;
mod origin;
pub mod problem;
pub mod routes;
mod session;
mod unread_body;
mod watcher;

use axum::body::Body;
use axum::http::{Request, Response};
use axum::{Extension, Router};
use caller::Connection;
use hyper::body::Incoming;
use hyper::service::{Service, service_fn};
use hyper_util::service::TowerToHyperService;
use node_runtime::Node;
use std::convert::Infallible;
use std::sync::Arc;

/// Builds the router with all routes and their shared state.
pub fn router(node: Arc<Node>, components: component_manager::Node) -> Router {
    routes::all_routes(&node)
        .fallback(problem::no_such_path)
        .method_not_allowed_fallback(problem::method_not_allowed)
        .layer(Extension(Arc::new(watcher::Watcher::new(node.clone(), components.clone()))))
        .layer(Extension(components))
        .layer(Extension(Arc::new(session::SignInCodes::default())))
        .layer(axum::middleware::from_fn_with_state(node.clone(), origin::check_origin))
        .layer(axum::middleware::from_fn(unread_body::discard_unread_body))
        .with_state(node)
}

/// Creates the service for one connection, which attaches the connection's properties to each request. All connections
/// share one router, because building it for each would cost more than most requests.
pub(crate) fn service(
    router: Router,
    connection: Connection,
    slot: Option<Arc<connection_limit::ConnectionSlot>>,
) -> impl Service<Request<Incoming>, Response = Response<Body>, Error = Infallible, Future: Send> + Clone {
    let routes = TowerToHyperService::new(router);
    service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(connection.clone());
        if let Some(slot) = &slot {
            request.extensions_mut().insert(slot.clone());
        }
        routes.call(request)
    })
}
