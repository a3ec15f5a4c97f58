//! Sends one request and reads its response, with a timeout and a size limit.

use super::connect::{Connection, Target};
use super::error::{Attempt, ClientError, ConnectionError, find_tls_error};
use super::outgoing::RequestBody;
use super::{ApiRequest, Client, EventStream, SERVER_NAME, Upload};
use crate::{Problem, ProblemKind};
use bytes::Bytes;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue, USER_AGENT};
use hyper::{Method, Request, Response, StatusCode};
use serde::de::DeserializeOwned;
use std::time::Duration;
use tokio::time::timeout;

/// The maximum size of a response body. 10,000 events of the longest kind take less than 20 MiB.
const BODY_BYTES_MAX: usize = 64 << 20;

/// A response that is not decoded as JSON.
pub(crate) trait RawResponse: Sized {
    async fn receive(client: &Client, request: ApiRequest) -> Result<Self, ClientError>;
}

impl RawResponse for Bytes {
    async fn receive(client: &Client, request: ApiRequest) -> Result<Self, ClientError> {
        client.download_bytes(request).await
    }
}

impl RawResponse for EventStream {
    async fn receive(client: &Client, request: ApiRequest) -> Result<Self, ClientError> {
        Ok(Self::new(client.open_stream(ApiRequest { accept: "text/event-stream", ..request }).await?))
    }
}

impl Client {
    /// Sends a request and decodes the complete response.
    pub(crate) async fn call<T: DeserializeOwned>(&self, request: ApiRequest) -> Result<T, ClientError> {
        let (place, status, body) = self.try_targets(&request, Self::send_and_read_body).await?;
        decode_response(&place, status, &body)
    }

    /// Sends a request and returns the complete response body, which need not be JSON.
    async fn download_bytes(&self, request: ApiRequest) -> Result<Bytes, ClientError> {
        let request = ApiRequest { accept: "*/*", ..request };
        let (place, status, body) = self.try_targets(&request, Self::send_and_read_body).await?;
        if status.is_success() {
            return Ok(body);
        }
        Err(decode_response::<Problem>(&place, status, &body).map_or_else(|error| error, ClientError::from))
    }

    /// Sends a request and returns the response as soon as its headers have arrived.
    async fn open_stream(
        &self,
        request: ApiRequest,
    ) -> Result<(String, Connection, Response<Incoming>), ClientError> {
        let (place, connection, response) = self.try_targets(&request, Self::send_request).await?;
        if response.status().is_success() {
            return Ok((place, connection, response));
        }
        let status = response.status();
        let body = match timeout(request.response_timeout, read_body(&place, response)).await {
            Ok(body) => body?,
            Err(_) => return Err(timeout_error(&place, request.response_timeout)),
        };
        Err(decode_response::<Problem>(&place, status, &body).map_or_else(|error| error, ClientError::from))
    }

    /// Tries each target in turn. Only a GET is repeated after it was sent; see the `client` module.
    async fn try_targets<T>(
        &self,
        request: &ApiRequest,
        exchange: impl AsyncFn(&Self, &Target<'_>, Connection, &ApiRequest) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let mut tried = Vec::new();
        for place in self.transport.targets() {
            let connection = match place.connect().await {
                Ok(connection) => connection,
                Err(attempt) => {
                    tried.push(attempt);
                    continue;
                }
            };
            let result =
                match timeout(request.response_timeout, exchange(self, &place, connection, request)).await {
                    Ok(result) => result,
                    Err(_) => Err(timeout_error(&place.to_string(), request.response_timeout)),
                };
            match result {
                Err(ClientError::NoResponse(attempt)) if request.method == Method::GET => tried.push(attempt),
                outcome => return outcome,
            }
        }
        Err(ClientError::Unreachable { tried })
    }

    async fn send_and_read_body(
        &self,
        place: &Target<'_>,
        connection: Connection,
        request: &ApiRequest,
    ) -> Result<(String, StatusCode, Bytes), ClientError> {
        let (place, _line, response) = self.send_request(place, connection, request).await?;
        let status = response.status();
        let body = read_body(&place, response).await?;
        Ok((place, status, body))
    }

    async fn send_request(
        &self,
        place: &Target<'_>,
        mut connection: Connection,
        api_request: &ApiRequest,
    ) -> Result<(String, Connection, Response<Incoming>), ClientError> {
        let place = place.to_string();
        let request = self.build_request(api_request).map_err(|error| ClientError::InvalidResponse {
            place: place.clone(),
            why: format!("could not build the request: {error}"),
        })?;
        match connection.sender.send_request(request).await {
            Ok(response) => Ok((place, connection, response)),
            Err(error) => Err(classify_send_error(&place, &error)),
        }
    }

    fn build_request(&self, api_request: &ApiRequest) -> Result<Request<RequestBody>, hyper::http::Error> {
        let condition = self.if_revision.filter(|_| !api_request.method.is_safe());
        let query = condition.map(|revision| format!("?if_revision={revision}")).unwrap_or_default();
        let mut request = Request::builder()
            .method(api_request.method.clone())
            .uri(format!("{}{query}", api_request.path))
            .header(HOST, SERVER_NAME)
            .header(USER_AGENT, concat!("steadfast/", env!("CARGO_PKG_VERSION")))
            .header(ACCEPT, api_request.accept);
        if matches!(&api_request.body, Upload::Bytes(bytes) if !bytes.is_empty()) {
            request = request.header(CONTENT_TYPE, "application/json");
        }
        if let Some(token) = self.transport.token() {
            let mut value = HeaderValue::try_from(format!("Bearer {}", token.expose_secret()))?;
            value.set_sensitive(true);
            request = request.header(AUTHORIZATION, value);
        }
        request.body(match &api_request.body {
            Upload::File(file) => RequestBody::file(file.clone()),
            Upload::Bytes(bytes) => RequestBody::Buffered(Full::new(bytes.clone())),
        })
    }
}

async fn read_body(place: &str, response: Response<Incoming>) -> Result<Bytes, ClientError> {
    match Limited::new(response.into_body(), BODY_BYTES_MAX).collect().await {
        Ok(body) => Ok(body.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => Err(ClientError::InvalidResponse {
            place: place.to_owned(),
            why: format!("the response is larger than {} MiB", BODY_BYTES_MAX >> 20),
        }),
        Err(error) => Err(no_response_error(place, ConnectionError::Broken(error.to_string()))),
    }
}

/// Decodes a response as `T` or, for an error status, as a [`Problem`].
fn decode_response<T: DeserializeOwned>(
    place: &str,
    status: StatusCode,
    body: &[u8],
) -> Result<T, ClientError> {
    let foreign = |error: serde_json::Error| ClientError::InvalidResponse {
        place: place.to_owned(),
        why: format!("this version cannot parse the response body (HTTP status {status}): {error}"),
    };
    if status.is_success() {
        return serde_json::from_slice(body).map_err(foreign);
    }
    Err(serde_json::from_slice::<Problem>(body).map_err(foreign)?.into())
}

fn timeout_error(place: &str, response_timeout: Duration) -> ClientError {
    no_response_error(place, ConnectionError::ResponseTimedOut(response_timeout))
}

fn no_response_error(place: &str, cause: ConnectionError) -> ClientError {
    ClientError::NoResponse(Attempt { target: place.to_owned(), cause })
}

/// Classifies the failure of a request that was sent. In TLS 1.3 the client learns only at this point that its
/// certificate was rejected; in that case the server has not read the request.
fn classify_send_error(place: &str, error: &hyper::Error) -> ClientError {
    if error.is_parse() {
        return ClientError::InvalidResponse {
            place: place.to_owned(),
            why: "the server does not use HTTP/1.1".to_owned(),
        };
    }
    if let Some(rustls::Error::AlertReceived(alert)) = find_tls_error(error) {
        let message = format!(
            "{place} rejected the client certificate ({alert:?}): the certificate was revoked, has expired, \
             or belongs to another cluster"
        );
        let next = "steadfast credential list, on a node";
        return Problem::new(ProblemKind::Unauthenticated, message).next(next).into();
    }
    let why = std::error::Error::source(error).map_or_else(|| error.to_string(), ToString::to_string);
    no_response_error(place, ConnectionError::Broken(why))
}
