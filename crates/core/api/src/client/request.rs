//! Builds a request from the arguments of a client method.

use super::query::with_query;
use crate::endpoint;
use bytes::Bytes;
use hyper::Method;
use serde::Serialize;
use std::path::PathBuf;
use std::time::Duration;

/// A request body that is sent unchanged.
#[derive(Clone)]
pub enum Upload {
    /// A body in memory.
    Bytes(Bytes),
    /// A file of any size, which is streamed as it is read.
    File(PathBuf),
}

/// The `body` of an endpoint's declaration.
pub(crate) trait ToUpload {
    fn to_upload(&self) -> Upload;
}

impl ToUpload for Upload {
    fn to_upload(&self) -> Upload {
        self.clone()
    }
}

impl<T: Serialize> ToUpload for T {
    fn to_upload(&self) -> Upload {
        // All maps in the API types have string keys, so serialization cannot fail. If it did, the server
        // would reject the empty body with an error that says so.
        Upload::Bytes(serde_json::to_vec(self).unwrap_or_default().into())
    }
}

/// A request to a node.
pub(crate) struct ApiRequest {
    pub(super) method: Method,
    pub(super) path: String,
    pub(super) body: Upload,
    pub(super) accept: &'static str,
    pub(super) response_timeout: Duration,
}

impl ApiRequest {
    /// Creates a request without a query, a body or a timeout.
    pub(crate) fn new(method: endpoint::Method, path: String) -> Self {
        let method = match method {
            endpoint::Method::Get => Method::GET,
            endpoint::Method::Post => Method::POST,
            endpoint::Method::Delete => Method::DELETE,
        };
        let body = Upload::Bytes(Bytes::new());
        Self { method, path, body, accept: "application/json", response_timeout: Duration::MAX }
    }

    pub(crate) fn with_query<Query: Serialize>(self, query: &Query) -> Self {
        Self { path: with_query(&self.path, query), ..self }
    }

    pub(crate) fn with_body(self, body: &impl ToUpload) -> Self {
        Self { body: body.to_upload(), ..self }
    }

    pub(crate) fn with_timeout(self, response_timeout: Duration) -> Self {
        Self { response_timeout, ..self }
    }
}
