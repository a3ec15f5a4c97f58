//! Authenticates the keepalives between a leader and one follower.
//!
//! The cluster's heartbeat key is not sufficient, because witnesses and evicted nodes know it. The leader sends each
//! follower a key of its own over mutual TLS. The key is valid for one term.

use model::NodeId;
use model::stored::{KEEPALIVE_BODY_LEN_MAX, Keepalive};
use serde::{Deserialize, Serialize};

const TAG_LEN: usize = 32;

/// The maximum length of a keepalive with its authentication tag, in bytes.
pub const KEEPALIVE_LEN_MAX: usize = KEEPALIVE_BODY_LEN_MAX + TAG_LEN;

/// A BLAKE3 key. It has no `Debug` implementation, because it is a secret.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SessionKey([u8; 32]);

impl SessionKey {
    /// Derives the key for `follower` in `term` from the leader's secret.
    pub(crate) fn derive(secret: &[u8; 32], term: u64, follower: NodeId) -> Self {
        let input = [term.to_be_bytes(), follower.0.to_be_bytes()];
        Self(*blake3::keyed_hash(secret, input.as_flattened()).as_bytes())
    }

    /// Encodes a keepalive and appends its authentication tag.
    pub(super) fn seal(&self, keepalive: &Keepalive) -> Vec<u8> {
        let mut sealed = keepalive.encode();
        let tag = blake3::keyed_hash(&self.0, &sealed);
        sealed.extend_from_slice(tag.as_bytes());
        sealed
    }

    /// Verifies and decodes a keepalive.
    pub(super) fn open(&self, sealed: &[u8]) -> Option<Keepalive> {
        let (body, tag) = sealed.split_last_chunk::<TAG_LEN>()?;
        // `blake3::Hash` compares in constant time.
        let is_authentic = blake3::keyed_hash(&self.0, body) == blake3::Hash::from_bytes(*tag);
        is_authentic.then(|| Keepalive::decode(body))?
    }
}

#[cfg(test)]
crate::golden::formats!("keepalive-session-key": SessionKey);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keepalive_is_bound_to_leader_term_and_follower() {
        let (key, ack) =
            (SessionKey::derive(&[7; 32], 3, NodeId(2)), Keepalive::Ack { sent_ns: 9, request: None });
        let sealed = key.seal(&ack);
        assert_eq!(key.open(&sealed), Some(ack));
        for (secret, term, follower) in [(8, 3, 2), (7, 4, 2), (7, 3, 3)] {
            assert_eq!(SessionKey::derive(&[secret; 32], term, NodeId(follower)).open(&sealed), None);
        }
        for index in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[index] ^= 1;
            assert_eq!((key.open(&changed), key.open(&sealed[..index])), (None, None), "byte {index}");
        }
    }
}
