//! Request extractors that enforce the size limit and reject invalid input with a descriptive [`Problem`].

use crate::problem::ApiError;
use api::{Problem, ProblemKind};
use axum::body::Bytes;
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::request::Parts;
use serde::de::DeserializeOwned;

/// A body of this size takes a few milliseconds to decode.
const INLINE_BYTES_MAX: usize = 128 << 10;

/// A JSON request body. The `Content-Type` header is ignored.
#[derive(Debug)]
pub struct Body<T>(pub T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequest<S> for Body<T> {
    type Rejection = ApiError;
    async fn from_request(request: Request, state: &S) -> Result<Self, ApiError> {
        let bytes = Bytes::from_request(request, state).await.map_err(|error| {
            Problem::new(
                ProblemKind::BadRequest,
                format!("could not read the request body: {}", error.body_text()),
            )
        })?;
        let value = decode(&bytes).map_err(|error| {
            Problem::new(ProblemKind::BadRequest, format!("invalid request body: {error}"))
        })?;
        Ok(Self(value))
    }
}

/// Decodes a large body, such as a report of thousands of groups, without delaying heartbeats.
fn decode<T: DeserializeOwned>(bytes: &[u8]) -> serde_json::Result<T> {
    let mut decoded = None;
    if bytes.len() > INLINE_BYTES_MAX {
        scheduling::run_in_place_at_low_real_time(&mut || decoded = Some(serde_json::from_slice(bytes)));
    }
    decoded.unwrap_or_else(|| serde_json::from_slice(bytes))
}

/// A query string.
#[derive(Debug)]
pub struct Query<T>(pub T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequestParts<S> for Query<T> {
    type Rejection = ApiError;
    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let query = axum::extract::Query::<T>::from_request_parts(parts, state).await.map_err(|error| {
            Problem::new(ProblemKind::BadRequest, format!("invalid query string: {}", error.body_text()))
        })?;
        Ok(Self(query.0))
    }
}

/// Parses a request parameter, such as a name or an address.
pub fn parse<T: std::str::FromStr<Err: std::fmt::Display>>(text: &str) -> Result<T, Problem> {
    text.parse().map_err(|error: T::Err| Problem::new(ProblemKind::BadRequest, error.to_string()))
}
