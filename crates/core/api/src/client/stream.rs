//! The live event stream.

use super::connect::Line;
use super::error::{Attempt, Cause, ClientError};
use super::sse::Parser;
use http_body_util::BodyExt;
use hyper::Response;
use hyper::body::Incoming;
use model::stored::EventRecord;
use std::time::Duration;
use tokio::time::timeout;

/// The longest time without any data, including comments. The daemon sends a comment at least every 15 s
/// (the usual interval for server-sent events), so this equals three missed keepalives.
const SILENCE_MAX: Duration = Duration::from_secs(45);

/// A connection that delivers events. It does not reconnect, because only the caller knows where to resume.
pub struct EventStream {
    place: String,
    _line: Line,
    body: Incoming,
    parser: Parser,
}

impl EventStream {
    pub(super) fn new((place, connection, response): (String, Line, Response<Incoming>)) -> Self {
        Self { place, _line: connection, body: response.into_body(), parser: Parser::default() }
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
                    return self.read(&message.data).map(Some);
                }
            }
            let frame = match timeout(SILENCE_MAX, self.body.frame()).await {
                Err(_) => return Err(self.lost(Cause::AnswerTimedOut(SILENCE_MAX))),
                Ok(None) => return Ok(None),
                Ok(Some(Err(error))) => return Err(self.lost(Cause::Broken(error.to_string()))),
                Ok(Some(Ok(frame))) => frame,
            };
            if let Some(bytes) = frame.data_ref() {
                self.parser
                    .push(bytes)
                    .map_err(|_| self.foreign("an event is larger than 1 MiB".to_owned()))?;
            }
        }
    }

    fn read(&self, data: &[u8]) -> Result<EventRecord, ClientError> {
        serde_json::from_slice(data)
            .map_err(|error| self.foreign(format!("this version cannot parse an event: {error}")))
    }

    fn foreign(&self, why: String) -> ClientError {
        ClientError::Foreign { place: self.place.clone(), why }
    }

    fn lost(&self, cause: Cause) -> ClientError {
        ClientError::Unreachable { tried: vec![Attempt { place: self.place.clone(), cause }] }
    }
}
