//! The live event stream.

use super::connect::Connection;
use super::error::{Attempt, ClientError, ConnectionError};
use super::sse::Parser;
use http_body_util::BodyExt;
use hyper::Response;
use hyper::body::Incoming;
use model::stored::EventRecord;
use std::time::Duration;
use tokio::time::timeout;

/// The longest time without any data, including comments. The daemon sends a comment at least every 15 s
/// (the usual interval for server-sent events), so this equals three missed keepalives.
const IDLE_TIMEOUT: Duration = Duration::from_secs(45);

/// A connection that delivers events. It does not reconnect, because only the caller knows where to resume.
pub struct EventStream {
    target: String,
    _connection: Connection,
    body: Incoming,
    parser: Parser,
}

impl EventStream {
    pub(super) fn new((place, connection, response): (String, Connection, Response<Incoming>)) -> Self {
        Self { target: place, _connection: connection, body: response.into_body(), parser: Parser::default() }
    }

    /// Returns the next event, or `None` if the node closed the stream cleanly, as it does on shutdown.
    ///
    /// # Errors
    /// [`ClientError::Unreachable`] if the connection was lost or was idle for too long.
    /// [`ClientError::InvalidResponse`] if a message is not a valid event.
    pub async fn next(&mut self) -> Result<Option<EventRecord>, ClientError> {
        loop {
            while let Some(message) = self.parser.pop() {
                // Skip other message types, which later versions may add.
                if matches!(message.event.as_str(), "" | "message" | "event") {
                    return self.decode_event(&message.data).map(Some);
                }
            }
            let frame = match timeout(IDLE_TIMEOUT, self.body.frame()).await {
                Err(_) => return Err(self.connection_lost(ConnectionError::ResponseTimedOut(IDLE_TIMEOUT))),
                Ok(None) => return Ok(None),
                Ok(Some(Err(error))) => {
                    return Err(self.connection_lost(ConnectionError::Broken(error.to_string())));
                }
                Ok(Some(Ok(frame))) => frame,
            };
            if let Some(bytes) = frame.data_ref() {
                self.parser
                    .push(bytes)
                    .map_err(|_| self.invalid_response("an event is larger than 1 MiB".to_owned()))?;
            }
        }
    }

    fn decode_event(&self, data: &[u8]) -> Result<EventRecord, ClientError> {
        serde_json::from_slice(data)
            .map_err(|error| self.invalid_response(format!("this version cannot parse an event: {error}")))
    }

    fn invalid_response(&self, why: String) -> ClientError {
        ClientError::InvalidResponse { place: self.target.clone(), why }
    }

    fn connection_lost(&self, cause: ConnectionError) -> ClientError {
        ClientError::Unreachable { tried: vec![Attempt { target: self.target.clone(), cause }] }
    }
}
