//! Message framing: a 4-byte big-endian length, followed by a JSON document.
//!
//! The decoder is fed bytes incrementally, so that it can be tested and fuzzed without a socket. A monitor runs
//! third-party code, so its frames are untrusted: an oversized or malformed frame is an error, and the daemon kills the
//! monitor.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The maximum size of a document. A list of 150 types takes 20 KB, and the longest of their descriptions 40 KB.
pub const MAX_DOCUMENT_BYTES: usize = 1 << 20;

const HEADER_LEN: usize = 4;

/// An invalid frame. The message is a noun phrase, to follow "sent".
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The frame exceeds [`MAX_DOCUMENT_BYTES`].
    #[error("a frame of {0} bytes, which exceeds the limit of {MAX_DOCUMENT_BYTES} bytes")]
    TooLong(usize),
    /// The document is not a valid message of this protocol version.
    #[error("a malformed frame: {0}")]
    Malformed(#[from] serde_json::Error),
}

/// Encodes a message as a frame.
///
/// # Errors
/// If the message is too long, which cannot happen for a bounded message.
pub fn encode(message: &impl Serialize) -> Result<Vec<u8>, FrameError> {
    let mut out = vec![0; HEADER_LEN];
    serde_json::to_writer(&mut out, message)?;
    let length = out.len() - HEADER_LEN;
    match u32::try_from(length) {
        Ok(length_u32) if length <= MAX_DOCUMENT_BYTES => {
            out[..HEADER_LEN].copy_from_slice(&length_u32.to_be_bytes());
        }
        _ => return Err(FrameError::TooLong(length)),
    }
    Ok(out)
}

/// Extracts messages from a byte stream.
#[derive(Debug, Default)]
pub struct Decoder {
    bytes: Vec<u8>,
}

impl Decoder {
    /// Appends received bytes.
    pub fn feed(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// Removes and returns the next message, if it is complete.
    ///
    /// # Errors
    /// If the frame is invalid. The rest of the stream cannot be trusted, so the connection must be closed.
    pub fn next_message<T: DeserializeOwned>(&mut self) -> Result<Option<T>, FrameError> {
        let Some(head) = self.bytes.first_chunk::<HEADER_LEN>() else { return Ok(None) };
        let length = usize::try_from(u32::from_be_bytes(*head)).unwrap_or(usize::MAX);
        if length > MAX_DOCUMENT_BYTES {
            return Err(FrameError::TooLong(length));
        }
        let Some(document) = self.bytes.get(HEADER_LEN..HEADER_LEN + length) else { return Ok(None) };
        let message = serde_json::from_slice(document)?;
        self.bytes.drain(..HEADER_LEN + length);
        Ok(Some(message))
    }

    /// Whether an incomplete frame is buffered. At the end of the stream, this means that it was truncated.
    pub fn has_partial_frame(&self) -> bool {
        !self.bytes.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::ToMonitor;

    #[test]
    fn messages_round_trip_with_any_chunk_size() {
        let sent = [ToMonitor::Ping { nonce: 7 }, ToMonitor::List, ToMonitor::Quit];
        let bytes: Vec<u8> = sent.iter().flat_map(|message| encode(message).unwrap()).collect();
        for size in 1..bytes.len() {
            let (mut decoder, mut got) = (Decoder::default(), Vec::new());
            for piece in bytes.chunks(size) {
                decoder.feed(piece);
                while let Some(message) = decoder.next_message::<ToMonitor>().unwrap() {
                    got.push(message);
                }
            }
            assert_eq!(got, sent);
            assert!(!decoder.has_partial_frame());
        }
    }

    #[test]
    fn oversized_or_malformed_frame_fails_immediately() {
        let mut decoder = Decoder::default();
        decoder.feed(&[0xff; 4]);
        assert!(matches!(decoder.next_message::<ToMonitor>(), Err(FrameError::TooLong(_))));
        for malformed in [&b"\0\0\0\x02{}"[..], b"\0\0\0\0", b"\0\0\0\x03\xff\xfe\xfd"] {
            let mut decoder = Decoder::default();
            decoder.feed(malformed);
            assert!(
                matches!(decoder.next_message::<ToMonitor>(), Err(FrameError::Malformed(_))),
                "{malformed:?}"
            );
        }
        assert!(encode(&"x".repeat(MAX_DOCUMENT_BYTES)).is_err());
    }
}
