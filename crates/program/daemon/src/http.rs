//! The API server: on the local socket and, over TLS, on every network.

pub mod body;
pub mod caller;
mod compute;
mod console_certificate;
pub mod doors;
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

/// All routes.
pub fn router(node: Arc<Node>, components: component_manager::Node) -> Router {
    routes::all(&node)
        .fallback(problem::no_such_path)
        .layer(Extension(Arc::new(watcher::Watcher::new(node.clone(), components.clone()))))
        .layer(Extension(components))
        .layer(Extension(Arc::new(session::Codes::default())))
        .layer(axum::middleware::from_fn_with_state(node.clone(), origin::check))
        .with_state(node)
}

/// Answers the requests of one connection; each is told whose it is. The routes are shared by all connections: to build
/// them anew for each would cost more than most requests.
pub(crate) fn service(
    router: Router,
    connection: Connection,
    place: Option<Arc<doors::Place>>,
) -> impl Service<Request<Incoming>, Response = Response<Body>, Error = Infallible, Future: Send> + Clone {
    let routes = TowerToHyperService::new(router);
    service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(connection.clone());
        if let Some(place) = &place {
            request.extensions_mut().insert(place.clone());
        }
        routes.call(request)
    })
}
