//! The format of a stored record: a checksum followed by a versioned JSON document.
//!
//! redb verifies its pages during recovery and on request, but not on every read, and it cannot detect a value that is
//! stored under the wrong key. Each record therefore has its own checksum, which also covers the record's name and is
//! verified on every read. A corrupt record is reported by name and never used.

use blake3::Hasher;
use model::stored::{DocumentError, Versioned};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt;

/// The length of the checksum, in bytes. 128 bits of BLAKE3 rule out an accidental match, and add little to even the
/// smallest record.
const CHECKSUM_LEN: usize = 16;

/// Identifies a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordName {
    /// The owner and the format version of the file.
    Marker,
    /// This node's latest vote.
    Vote,
    /// The commit pointer: the last entry that is known to be committed.
    Committed,
    /// The last entry that was purged after a snapshot covered it.
    Purged,
    /// The state as of one log entry.
    Snapshot,
    /// The latest acknowledged vote and entry. This record is stored outside the database file.
    Acknowledged,
    /// The log entry with this index.
    Entry(u64),
}

impl RecordName {
    /// Returns the key in the table of singleton records. For log entries, which have their own table, it is used only
    /// in the checksum.
    pub(crate) fn key(self) -> &'static str {
        match self {
            Self::Marker => "marker",
            Self::Vote => "vote",
            Self::Committed => "committed",
            Self::Purged => "purged",
            Self::Snapshot => "snapshot",
            Self::Acknowledged => "acknowledged",
            Self::Entry(_) => "entry",
        }
    }
}

impl fmt::Display for RecordName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Entry(index) => write!(f, "log entry {index}"),
            other => write!(f, "the record `{}`", other.key()),
        }
    }
}

/// An error that makes a record unusable.
#[derive(Debug, thiserror::Error)]
#[error("{name} {why}")]
pub(crate) struct RecordError {
    pub(crate) name: RecordName,
    pub(crate) why: RecordFault,
}

/// The problem that was found in a record.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RecordFault {
    #[error("is missing")]
    Missing,
    #[error("does not match its checksum")]
    Checksum,
    #[error("is {0}")]
    Unreadable(#[from] DocumentError),
    #[error("{0}")]
    Contradiction(String),
}

impl RecordName {
    pub(crate) fn error(self, why: impl Into<RecordFault>) -> RecordError {
        RecordError { name: self, why: why.into() }
    }
}

/// Encodes `body` as the record `name`, with its checksum.
pub(crate) fn encode<T: Serialize>(name: RecordName, body: &T) -> Vec<u8> {
    let document = Versioned::encode(body);
    let mut bytes = Vec::with_capacity(CHECKSUM_LEN + document.len());
    bytes.extend(checksum(name, &document));
    bytes.extend(document);
    bytes
}

/// Verifies the checksum of the record `name` and decodes its body.
pub(crate) fn decode<T: DeserializeOwned>(name: RecordName, bytes: &[u8]) -> Result<T, RecordError> {
    let (found, document) =
        bytes.split_at_checked(CHECKSUM_LEN).ok_or_else(|| name.error(RecordFault::Checksum))?;
    if found != checksum(name, document) {
        return Err(name.error(RecordFault::Checksum));
    }
    Versioned::decode(document).map_err(|error| name.error(error))
}

fn checksum(name: RecordName, document: &[u8]) -> [u8; CHECKSUM_LEN] {
    let index = if let RecordName::Entry(index) = name { index } else { 0 };
    let mut hasher = Hasher::new();
    // The length prefix and the fixed-width index ensure that distinct (name, document) pairs yield distinct inputs.
    hasher.update(&[name.key().len() as u8]).update(name.key().as_bytes());
    hasher.update(&index.to_be_bytes()).update(document);
    let mut out = [0; CHECKSUM_LEN];
    hasher.finalize_xof().fill(&mut out);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corrupt_truncated_or_misnamed_record_is_rejected() {
        let bytes = encode(RecordName::Entry(7), &"hello");
        assert_eq!(decode::<String>(RecordName::Entry(7), &bytes).unwrap(), "hello");
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(decode::<String>(RecordName::Entry(7), &flipped).is_err(), "bit {bit}");
        }
        for cut in 0..bytes.len() {
            assert!(decode::<String>(RecordName::Entry(7), &bytes[..cut]).is_err(), "cut at {cut}");
        }
        assert!(decode::<String>(RecordName::Entry(8), &bytes).is_err());
        assert!(decode::<String>(RecordName::Vote, &bytes).is_err());
        let error = decode::<String>(RecordName::Entry(8), &bytes).unwrap_err().to_string();
        assert_eq!(error, "log entry 8 does not match its checksum");
    }
}
