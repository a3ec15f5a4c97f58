//! The API server. It listens on the local socket and, over TLS, on every cluster network.

pub mod caller;
pub(crate) mod compute;
pub mod connection_limit;
mod console_certificate;
mod event_tails;
mod freshness;
mod if_revision;
pub mod listen;
mod origin;
mod peer_endpoints;
pub mod routes;
mod session;
mod state;
mod unread_body;
mod watcher;

use api_server::problem;
use axum::{Extension, Router};
use std::sync::Arc;

pub use state::ApiState;

/// Builds the router with all routes and their shared state.
pub fn router(api: ApiState, components: component_manager::Node) -> Router {
    routes::all_routes(&api)
        .fallback(problem::no_such_path)
        .method_not_allowed_fallback(problem::method_not_allowed)
        .layer(Extension(Arc::new(watcher::Watcher::new((&api).into(), components.clone()))))
        .layer(Extension(components))
        .layer(Extension(Arc::new(session::SignInCodes::default())))
        .layer(axum::middleware::from_fn_with_state(api.node.clone(), origin::check_origin))
        .layer(axum::middleware::from_fn(unread_body::discard_unread_body))
        .with_state(api)
}
