//! Versions of stored documents, of the protocol between nodes, and of the software.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The version that this software writes into every stored document.
pub const DOCUMENT_VERSION: u32 = 1;

/// A stored document in its version envelope: `{"version":1,"body":{…}}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versioned<T> {
    /// The document version of the writer.
    pub version: u32,
    /// The document.
    pub body: T,
}

/// An error from decoding a stored document. The messages must not change: the state machine stores them in rejections.
#[derive(Debug, thiserror::Error)]
pub enum DocumentError {
    /// Written by a newer version of the software.
    #[error(
        "written by a newer Steadfast (document version {found}, this software reads up to {DOCUMENT_VERSION}); \
         upgrade this node before it is started again"
    )]
    TooNew {
        /// The version found.
        found: u32,
    },
    /// The bytes are not a document of the expected type.
    #[error("not a Steadfast document: {0}")]
    Malformed(#[from] serde_json::Error),
}

impl<T: Serialize> Versioned<T> {
    /// Encodes a document with this software's document version.
    ///
    /// # Panics
    /// Never: serialization fails only for map keys that JSON cannot represent, and no stored type has those.
    pub fn encode(body: T) -> Vec<u8> {
        serde_json::to_vec(&Self { version: DOCUMENT_VERSION, body }).expect("stored types are JSON")
    }
}

impl<T: DeserializeOwned> Versioned<T> {
    /// Decodes a document of this or an older version.
    pub fn decode(bytes: &[u8]) -> Result<T, DocumentError> {
        /// Reads only the version, so that a newer document is reported as such even if its body cannot be parsed.
        #[derive(Deserialize)]
        struct Head {
            version: u32,
        }
        let head: Head = serde_json::from_slice(bytes)?;
        if head.version > DOCUMENT_VERSION {
            return Err(DocumentError::TooNew { found: head.version });
        }
        Ok(serde_json::from_slice::<Self>(bytes)?.body)
    }
}

/// The protocol versions that this software supports, for peer communication and stored data.
///
/// Each release also supports the protocols of earlier releases, so that a cluster can be upgraded node by node.
/// [`ClusterState::version`](super::ClusterState::version) returns the one in effect.
///
/// * 1: commit `8ddd5df4a6c5`.
/// * 2: commit `00fff8506c49`.
/// * 3: commit `77c55b50b92b`.
/// * 4: commit `6efc6950f0d2`.
/// * 5: this release.
pub const PROTOCOL: ProtocolRange = ProtocolRange { min: 1, max: 5 };

/// The protocol version from which nodes observe their services.
pub const OBSERVATION_PROTOCOL: u32 = 5;

/// An inclusive range of protocol versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProtocolRange {
    /// The oldest supported version.
    pub min: u32,
    /// The newest supported version.
    pub max: u32,
}

impl ProtocolRange {
    /// Returns a range that contains only the newest version of this one.
    #[must_use]
    pub fn newest(self) -> Self {
        Self { min: self.max, max: self.max }
    }

    /// The newest version in both ranges.
    pub fn newest_common(self, other: Self) -> Option<u32> {
        let newest = self.max.min(other.max);
        (self.min <= self.max && other.min <= other.max && newest >= self.min.max(other.min))
            .then_some(newest)
    }
}

impl fmt::Display for ProtocolRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.min == self.max {
            write!(f, "{}", self.max)
        } else {
            write!(f, "{} to {}", self.min, self.max)
        }
    }
}

/// The package version of the software. It is only compared for equality.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SoftwareVersion(pub String);

impl SoftwareVersion {
    /// The version of the running program.
    pub fn current() -> Self {
        Self(env!("CARGO_PKG_VERSION").to_owned())
    }
}

impl fmt::Display for SoftwareVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newer_document_is_reported_even_if_body_is_unknown() {
        let newer = br#"{"version":9,"body":{"shape":"unknown"}}"#;
        let error = Versioned::<u64>::decode(newer).unwrap_err();
        assert!(matches!(error, DocumentError::TooNew { found: 9 }), "{error}");
        assert!(Versioned::<u64>::decode(b"\x00garbage").is_err());
        assert_eq!(Versioned::<u64>::decode(&Versioned::encode(7_u64)).unwrap(), 7);
    }

    #[test]
    fn newest_common_version_requires_overlap() {
        let range = |min, max| ProtocolRange { min, max };
        assert_eq!(range(1, 2).newest_common(range(2, 3)), Some(2));
        assert_eq!(range(1, 1).newest_common(range(2, 3)), None);
        assert_eq!(range(1, 5).newest_common(range(2, 3)), Some(3));
        assert_eq!(range(3, 1).newest_common(range(1, 3)), None, "a reversed range is empty");
    }
}
