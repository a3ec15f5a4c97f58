//! Routes a declared endpoint to its handler, and checks at compile time that their types agree.
//!
//! The check consists of associated types only. It does not wrap the handler, so it generates no code.

use crate::body::{Body, Query};
use crate::problem::ApiError;
use api::client::Upload;
use api::endpoint::{Method, RawBody, RequestParts, Route};
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::handler::Handler;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response, Sse};
use axum::routing::{MethodFilter, on};
use axum::{Extension, Json, Router};
use std::marker::PhantomData;

/// Adds declared endpoints to a router.
pub trait Serve<S> {
    /// Routes `endpoint` to `handler`, which must extract exactly the declared caller, path parameters, query and body,
    /// and return the declared response.
    fn serve<E: Route, H, Arguments, T: 'static>(self, endpoint: E, handler: H) -> Self
    where
        H: Handler<T, S> + Signature<Arguments, Request = E::Request, Response = E::Response>;
}

impl<S: Clone + Send + Sync + 'static> Serve<S> for Router<S> {
    fn serve<E: Route, H, Arguments, T: 'static>(self, endpoint: E, handler: H) -> Self
    where
        H: Handler<T, S> + Signature<Arguments, Request = E::Request, Response = E::Response>,
    {
        let (method, path) = endpoint.method_and_path();
        self.route(path, on(method_filter(method), handler))
    }
}

fn method_filter(method: Method) -> MethodFilter {
    match method {
        Method::Get => MethodFilter::GET,
        Method::Post => MethodFilter::POST,
        Method::Delete => MethodFilter::DELETE,
    }
}

/// An endpoint whose handler does not extract the caller. The witness has no roles, and authorizes connections instead.
pub struct AuthorizedByConnection<E>(pub E);

impl<R: RequestParts, E: Route<Request = R>> Route for AuthorizedByConnection<E> {
    type Request = ((), R::Path, R::Query, R::Body);
    type Response = E::Response;

    fn method_and_path(self) -> (Method, &'static str) {
        self.0.method_and_path()
    }
}

/// The request and the response of a handler, as they follow from its arguments and its return type.
pub trait Signature<Arguments> {
    type Request;
    type Response;
}

macro_rules! request_parts {
    () => { ((), (), (), ()) };
    ($first:ident $($rest:ident)*) => { <$first as Extractor>::AddedTo<request_parts!($($rest)*)> };
}

macro_rules! impl_signature {
    ($([$($argument:ident)+])+) => { $(
        impl<H, R, $($argument: Extractor),+> Signature<($($argument,)+)> for H
        where
            H: FnOnce($($argument),+) -> R,
            R: Future<Output: HandlerOutput>,
        {
            type Request = request_parts!($($argument)+);
            type Response = <R::Output as HandlerOutput>::Body;
        }
    )+ };
}

impl_signature!([A] [A B] [A B C] [A B C D] [A B C D E] [A B C D E F]);

/// An argument of a handler.
pub trait Extractor {
    /// `R` with the part of the request that this argument extracts, if any.
    type AddedTo<R: RequestParts>: RequestParts;
}

impl<T> Extractor for State<T> {
    type AddedTo<R: RequestParts> = R;
}

impl<T> Extractor for Extension<T> {
    type AddedTo<R: RequestParts> = R;
}

impl Extractor for HeaderMap {
    type AddedTo<R: RequestParts> = R;
}

impl<T> Extractor for Path<T> {
    type AddedTo<R: RequestParts> = (R::Caller, T, R::Query, R::Body);
}

impl<T> Extractor for Query<T> {
    type AddedTo<R: RequestParts> = (R::Caller, R::Path, T, R::Body);
}

impl<T> Extractor for Body<T> {
    type AddedTo<R: RequestParts> = (R::Caller, R::Path, R::Query, T);
}

impl Extractor for Bytes {
    type AddedTo<R: RequestParts> = (R::Caller, R::Path, R::Query, RawBody);
}

impl Extractor for axum::body::Body {
    type AddedTo<R: RequestParts> = (R::Caller, R::Path, R::Query, Upload);
}

/// The return type of a handler.
pub trait HandlerOutput {
    /// The body of a successful response.
    type Body;
}

impl<T: HandlerOutput> HandlerOutput for Result<T, ApiError> {
    type Body = T::Body;
}

impl<T> HandlerOutput for Json<T> {
    type Body = T;
}

impl<T> HandlerOutput for EncodedJson<T> {
    type Body = T;
}

impl HandlerOutput for Vec<u8> {
    type Body = RawBody;
}

impl HandlerOutput for Response {
    type Body = RawBody;
}

impl<S> HandlerOutput for Sse<S> {
    type Body = RawBody;
}

/// A JSON response that is encoded when it is created, so that the handler can choose the thread.
pub struct EncodedJson<T>(Response, PhantomData<T>);

impl<T: serde::Serialize> EncodedJson<T> {
    pub fn new(value: T) -> Self {
        Self(Json(value).into_response(), PhantomData)
    }

    /// Encodes on another thread. The status of thousands of groups would delay heartbeats.
    pub async fn off_thread(value: T) -> Self
    where
        T: Send + 'static,
    {
        let encoded = scheduling::run_at_low_real_time(move || Self::new(value)).await;
        encoded.unwrap_or_else(|_| Self(StatusCode::INTERNAL_SERVER_ERROR.into_response(), PhantomData))
    }
}

impl<T> IntoResponse for EncodedJson<T> {
    fn into_response(self) -> Response {
        self.0
    }
}
