//! The types with which endpoints are declared.
//!
//! A declaration is a constant whose type names the permitted caller, the request and the response. Clients take their
//! types from it, and `api_server::Serve` accepts only a handler with the same types. A caller that disagrees with its
//! handler therefore does not compile.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;

/// The callers that an endpoint can require. An endpoint that requires no authentication has the caller `()`.
pub mod caller {
    /// A user with any role.
    pub enum Viewer {}
    /// A user with at least the operator role.
    pub enum Operator {}
    /// A user with the administrator role.
    pub enum Administrator {}
    /// A member whose request comes from its accepted incarnation.
    pub enum Peer {}
    /// A member, whose incarnation is not checked.
    pub enum AnyIncarnation {}
}

/// An HTTP method.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    /// `GET`
    Get,
    /// `POST`
    Post,
    /// `DELETE`
    Delete,
}

/// The types of the parts of a request, as the tuple `(Caller, Path, Query, Body)`. An absent part is `()`.
pub trait RequestParts {
    /// One of the types in [`caller`].
    type Caller;
    /// The path parameter, or a tuple of several.
    type Path;
    /// The query string.
    type Query;
    /// The request body.
    type Body;
}

impl<Caller, Path, Query, Body> RequestParts for (Caller, Path, Query, Body) {
    type Caller = Caller;
    type Path = Path;
    type Query = Query;
    type Body = Body;
}

/// The declaration of an endpoint, as a router needs it.
pub trait Route {
    /// The parts of the request that the handler must extract.
    type Request: RequestParts;
    /// The body of a successful response.
    type Response;

    /// Returns the method and the path, with parameters in braces.
    fn method_and_path(self) -> (Method, &'static str);
}

/// An endpoint of the public API. All are declared in [`crate::endpoints`].
pub struct ApiEndpoint<Request, Response> {
    method: Method,
    /// The URL path, with parameters in braces.
    pub path: &'static str,
    types: PhantomData<fn(Request) -> Response>,
}

impl<Request, Response> ApiEndpoint<Request, Response> {
    pub(crate) const fn new(method: Method, path: &'static str) -> Self {
        Self { method, path, types: PhantomData }
    }
}

impl<Request: RequestParts, Response> Route for ApiEndpoint<Request, Response> {
    type Request = Request;
    type Response = Response;

    fn method_and_path(self) -> (Method, &'static str) {
        (self.method, self.path)
    }
}

/// A value that the client inserts into a path.
pub trait PathParameter {
    /// The type that the handler extracts. It parses names and numbers itself, so that an error is a [`crate::Problem`].
    type Extracted;
    /// The type in the OpenAPI document.
    type Documented: utoipa::ToSchema;
}

impl<Name: ?Sized> PathParameter for &Name {
    type Extracted = String;
    type Documented = String;
}

impl PathParameter for u64 {
    type Extracted = String;
    type Documented = Self;
}

impl PathParameter for crate::ResourceVerb {
    type Extracted = Self;
    type Documented = Self;
}

/// A request between members: a POST on the same port as the API. Both bodies are JSON, unless they are [`RawBody`].
///
/// The caller chooses the timeout, because many depend on the cluster's timers or on the caller's own deadline.
pub struct PeerEndpoint<Caller, Request, Response> {
    /// The URL path.
    pub path: &'static str,
    types: PhantomData<fn(Caller, Request) -> Response>,
}

impl<Caller, Request, Response> PeerEndpoint<Caller, Request, Response> {
    /// Declares the endpoint at `path`.
    pub const fn new(path: &'static str) -> Self {
        Self { path, types: PhantomData }
    }

    /// Returns the same endpoint for a caller that discards the response, or decodes it on another thread.
    pub const fn undecoded(self) -> PeerEndpoint<Caller, Request, RawBody> {
        PeerEndpoint::new(self.path)
    }
}

impl<Caller, Request, Response> Route for PeerEndpoint<Caller, Request, Response> {
    type Request = (Caller, (), (), Request);
    type Response = Response;

    fn method_and_path(self) -> (Method, &'static str) {
        (Method::Post, self.path)
    }
}

/// Declares a body that the caller and the handler encode and decode themselves.
pub enum RawBody {}

/// The empty body, which may replace `null` in a request whose body the handler does not read.
pub struct EmptyBody;

/// A value that a handler can decode as `Request`: that type itself, or a borrowed form with the same encoding.
pub trait EncodesAs<Request> {
    /// Encodes the request body.
    fn to_body(&self) -> serde_json::Result<Bytes>;
}

impl<T: Serialize> EncodesAs<T> for T {
    fn to_body(&self) -> serde_json::Result<Bytes> {
        serde_json::to_vec(self).map(Bytes::from)
    }
}

impl<T: Serialize> EncodesAs<Vec<T>> for Vec<&T> {
    fn to_body(&self) -> serde_json::Result<Bytes> {
        serde_json::to_vec(self).map(Bytes::from)
    }
}

impl EncodesAs<RawBody> for Bytes {
    fn to_body(&self) -> serde_json::Result<Bytes> {
        Ok(self.clone())
    }
}

impl EncodesAs<()> for EmptyBody {
    fn to_body(&self) -> serde_json::Result<Bytes> {
        Ok(Bytes::new())
    }
}

/// The response of a [`PeerEndpoint`].
pub trait PeerResponse {
    /// The value that the caller receives.
    type Decoded;

    /// Decodes the response body.
    fn from_body(body: Bytes) -> serde_json::Result<Self::Decoded>;
}

impl<T: DeserializeOwned> PeerResponse for T {
    type Decoded = T;

    fn from_body(body: Bytes) -> serde_json::Result<T> {
        serde_json::from_slice(&body)
    }
}

impl PeerResponse for RawBody {
    type Decoded = Bytes;

    fn from_body(body: Bytes) -> serde_json::Result<Bytes> {
        Ok(body)
    }
}
