//! The body of a keepalive, which follows a heartbeat in the same datagram (protocol 3): one byte for the kind, then
//! big-endian 64-bit fields. The `store` crate adds and verifies the authentication.

use super::{LeaseGrant, LeaseRequest};
use crate::{Incarnation, NodeId, Revision};

/// The maximum length of a body in bytes.
pub const KEEPALIVE_BODY_LEN_MAX: usize = 1 + 7 * 8;

const ROUND: u8 = 1;
const QUIESCENT_ROUND: u8 = 2;
const ACK: u8 = 3;
const GRANT: u8 = 4;

/// A message that replaces a Raft heartbeat or a lease message while the cluster database does not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keepalive {
    /// The leader requests confirmation of its leadership.
    Round {
        /// The send time on the leader's clock, in nanoseconds. It identifies the round.
        sent_ns: u64,
        /// The age of the leader's latest quorum, in milliseconds.
        quorum_age_ms: u64,
        /// Whether all members have acknowledged the recent rounds, so that the leader has suspended Raft heartbeats.
        is_quiescent: bool,
    },
    /// A follower confirms that it followed the leader when the round arrived.
    Ack {
        /// The round.
        sent_ns: u64,
        /// The follower's lease request, if one is due.
        request: Option<LeaseRequest>,
    },
    /// The leader grants a request that arrived with an acknowledgement.
    Grant(LeaseGrant),
}

impl Keepalive {
    /// Encodes the body.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(2 * KEEPALIVE_BODY_LEN_MAX);
        match *self {
            Self::Round { sent_ns, quorum_age_ms, is_quiescent } => {
                out.push(if is_quiescent { QUIESCENT_ROUND } else { ROUND });
                put_fields(&mut out, &[sent_ns, quorum_age_ms]);
            }
            Self::Ack { sent_ns, request } => {
                out.push(ACK);
                put_fields(&mut out, &[sent_ns]);
                if let Some(request) = request {
                    put_request(&mut out, &request);
                }
            }
            Self::Grant(grant) => {
                out.push(GRANT);
                put_fields(&mut out, &[grant.leader.0, grant.as_of.0, grant.lease_ns, grant.clock_ns]);
                put_request(&mut out, &grant.request);
            }
        }
        out
    }

    /// Decodes a body. Returns `None` if the kind is unknown or the length does not match it.
    pub fn decode(body: &[u8]) -> Option<Self> {
        let (kind, rest) = body.split_first()?;
        let (fields, []) = rest.as_chunks::<8>() else { return None };
        let number = u64::from_be_bytes;
        let request = |node, incarnation, sequence| LeaseRequest {
            node: NodeId(number(node)),
            incarnation: Incarnation(incarnation),
            number: number(sequence),
        };
        Some(match (*kind, fields) {
            (ROUND | QUIESCENT_ROUND, &[sent, age]) => Self::Round {
                sent_ns: number(sent),
                quorum_age_ms: number(age),
                is_quiescent: *kind == QUIESCENT_ROUND,
            },
            (ACK, &[sent]) => Self::Ack { sent_ns: number(sent), request: None },
            (ACK, &[sent, node, incarnation, sequence]) => {
                Self::Ack { sent_ns: number(sent), request: Some(request(node, incarnation, sequence)) }
            }
            (GRANT, &[leader, as_of, lease, clock, node, incarnation, sequence]) => Self::Grant(LeaseGrant {
                request: request(node, incarnation, sequence),
                leader: NodeId(number(leader)),
                as_of: Revision(number(as_of)),
                lease_ns: number(lease),
                clock_ns: number(clock),
            }),
            _ => return None,
        })
    }
}

fn put_fields(out: &mut Vec<u8>, fields: &[u64]) {
    for field in fields {
        out.extend_from_slice(&field.to_be_bytes());
    }
}

fn put_request(out: &mut Vec<u8>, request: &LeaseRequest) {
    put_fields(out, &[request.node.0, u64::from_be_bytes(request.incarnation.0), request.number]);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each kind of message, with its kind byte and its fields.
    fn examples() -> Vec<(Keepalive, u8, Vec<u64>)> {
        let request =
            LeaseRequest { node: NodeId(2), incarnation: Incarnation([0, 0, 0, 0, 0, 0, 1, 0]), number: 9 };
        let grant = LeaseGrant { request, leader: NodeId(1), as_of: Revision(5), lease_ns: 6, clock_ns: 7 };
        vec![
            (Keepalive::Round { sent_ns: 8, quorum_age_ms: 20, is_quiescent: false }, 1, vec![8, 20]),
            (Keepalive::Round { sent_ns: 8, quorum_age_ms: 20, is_quiescent: true }, 2, vec![8, 20]),
            (Keepalive::Ack { sent_ns: 8, request: None }, 3, vec![8]),
            (Keepalive::Ack { sent_ns: 8, request: Some(request) }, 3, vec![8, 2, 256, 9]),
            (Keepalive::Grant(grant), 4, vec![1, 5, 6, 7, 2, 256, 9]),
        ]
    }

    #[test]
    fn wire_format_is_stable() {
        for (message, kind, fields) in examples() {
            let bytes: Vec<u8> =
                std::iter::once(kind).chain(fields.into_iter().flat_map(u64::to_be_bytes)).collect();
            assert!(bytes.len() <= KEEPALIVE_BODY_LEN_MAX);
            assert_eq!(message.encode(), bytes);
            assert_eq!(Keepalive::decode(&bytes), Some(message));
        }
    }

    #[test]
    fn wrong_length_and_unknown_kind_are_rejected() {
        assert_eq!(Keepalive::decode(&[]), None);
        for (message, ..) in examples() {
            let bytes = message.encode();
            assert_eq!(Keepalive::decode(&bytes[..bytes.len() - 1]), None);
            assert_eq!(Keepalive::decode(&[&bytes[..], &[0; 8][..]].concat()), None);
            assert_eq!(Keepalive::decode(&[&[5][..], &bytes[1..]].concat()), None);
        }
    }
}
