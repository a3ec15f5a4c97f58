//! The wire format of heartbeats: a fixed-length body followed by an authentication tag.
//!
//! Any host on the network can send a datagram, so the body is not parsed until the tag (BLAKE3, keyed with the
//! cluster's heartbeat key) has been verified in constant time. A replayed datagram is harmless, because its sequence
//! number is not new (see [`crate::peers`]).

use model::stored::{HEARTBEAT_BODY_LEN, Heartbeat, HeartbeatError, HeartbeatKeys};

/// The key that authenticates the heartbeats of a cluster.
pub type Key = [u8; 32];

const TAG_LEN: usize = 32;

/// The length of a sealed heartbeat in bytes. Datagrams of any other length are rejected.
pub const SEALED_LEN: usize = HEARTBEAT_BODY_LEN + TAG_LEN;

/// The reason why a datagram is dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DatagramError {
    /// The datagram has the wrong length, or was not authenticated with this cluster's key.
    #[error("the datagram is not a heartbeat of this cluster")]
    Foreign,
    /// The datagram is authentic, but its body cannot be decoded.
    #[error(transparent)]
    Body(#[from] HeartbeatError),
}

/// Encodes a heartbeat and appends its authentication tag.
pub fn seal(key: &Key, heartbeat: &Heartbeat) -> [u8; SEALED_LEN] {
    let mut out = [0; SEALED_LEN];
    let body = heartbeat.encode();
    out[..HEARTBEAT_BODY_LEN].copy_from_slice(&body);
    out[HEARTBEAT_BODY_LEN..].copy_from_slice(blake3::keyed_hash(key, &body).as_bytes());
    out
}

/// Verifies and decodes a datagram.
///
/// Fails if the datagram is not authentic or cannot be decoded. The caller counts the failure and continues.
pub fn open(key: &Key, datagram: &[u8]) -> Result<Heartbeat, DatagramError> {
    if datagram.len() != SEALED_LEN {
        return Err(DatagramError::Foreign);
    }
    let (body, tag) = datagram.split_at(HEARTBEAT_BODY_LEN);
    let mut given = [0; TAG_LEN];
    given.copy_from_slice(tag);
    // `blake3::Hash` compares in constant time.
    if blake3::keyed_hash(key, body) != blake3::Hash::from_bytes(given) {
        return Err(DatagramError::Foreign);
    }
    Ok(Heartbeat::decode(body)?)
}

/// Like [`open`], with each key that a member accepts. Also returns whether the sender has used the current key.
pub fn open_with_any(keys: &HeartbeatKeys, datagram: &[u8]) -> Result<(Heartbeat, bool), DatagramError> {
    match (open(&keys.current, datagram), &keys.former) {
        (Err(DatagramError::Foreign), Some(former)) => Ok((open(former, datagram)?, false)),
        (opened, _) => Ok((opened?, true)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{Incarnation, NodeId, Timestamp};

    fn beat() -> Heartbeat {
        Heartbeat {
            node: NodeId(2),
            incarnation: Incarnation([1; 8]),
            network: 0,
            sequence: 9,
            clock: Timestamp::from_unix_ms(1),
            boot: model::Moment::from_ms(7),
        }
    }

    #[test]
    fn open_requires_cluster_key_and_exact_length() {
        let sealed = seal(&[7; 32], &beat());
        assert_eq!(open(&[7; 32], &sealed), Ok(beat()));
        assert_eq!(open(&[8; 32], &sealed), Err(DatagramError::Foreign));
        assert_eq!(open(&[7; 32], &sealed[1..]), Err(DatagramError::Foreign));
        assert_eq!(open(&[7; 32], b""), Err(DatagramError::Foreign));
    }

    #[test]
    fn former_key_is_accepted_only_during_a_rotation() {
        let (old, new) = (seal(&[7; 32], &beat()), seal(&[8; 32], &beat()));
        let mut keys = HeartbeatKeys { current: [8; 32], former: Some([7; 32]), sending: [7; 32] };
        assert_eq!(
            [&old, &new].map(|it| open_with_any(&keys, it)),
            [Ok((beat(), false)), Ok((beat(), true))]
        );
        keys.former = None;
        assert_eq!(open_with_any(&keys, &old), Err(DatagramError::Foreign));
    }

    #[test]
    fn every_flipped_bit_is_detected() {
        let sealed = seal(&[7; 32], &beat());
        for bit in 0..sealed.len() * 8 {
            let mut changed = sealed;
            changed[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(open(&[7; 32], &changed), Err(DatagramError::Foreign), "bit {bit}");
        }
    }
}
