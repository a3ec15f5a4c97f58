//! The handshakes of a joining node and of a restarting member.

use super::{MemberHint, ProtocolRange, SoftwareVersion};
use crate::desired::Profile;
use crate::{ClusterId, ClusterName, Endpoint, Incarnation, NodeId, NodeName, Revision, Secret, TokenId};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The prefix of every join token, which makes it recognisable to users and secret scanners.
pub const TOKEN_PREFIX: &str = "sfj1_";

const ID_LEN: usize = 8;
const SECRET_LEN: usize = 16;
const PIN_LEN: usize = 32;
const CHECKSUM_LEN: usize = 4;

/// A join token: `sfj1_` followed by the base64url of the id, the secret, the SHA-256 of the cluster CA and a checksum.
///
/// The secret of 16 random bytes cannot be guessed. The checksum (CRC-32) distinguishes a truncated or mistyped token
/// from a rejected one. The CA pin lets the joining node authenticate the cluster before it sends anything.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// The public part.
    pub id: TokenId,
    /// The secret part.
    pub secret: [u8; SECRET_LEN],
    /// The SHA-256 of the cluster CA's certificate (DER).
    pub ca_pin: [u8; PIN_LEN],
}

/// An error from parsing a join token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The prefix is missing.
    #[error(
        "this is not a join token: a token starts with `{TOKEN_PREFIX}`; create one with `steadfast token create`"
    )]
    NotAToken,
    /// The encoding, length or checksum is wrong.
    #[error(
        "this join token is damaged: characters are missing or were changed; \
         copy it again, or create a new one with `steadfast token create`"
    )]
    Damaged,
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = [&self.id.0[..], &self.secret, &self.ca_pin].concat();
        bytes.extend(crc32(&bytes).to_be_bytes());
        write!(f, "{TOKEN_PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes))
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinToken({}, secret)", self.id)
    }
}

impl FromStr for JoinToken {
    type Err = TokenError;
    fn from_str(text: &str) -> Result<Self, TokenError> {
        let body = text.trim().strip_prefix(TOKEN_PREFIX).ok_or(TokenError::NotAToken)?;
        let bytes = URL_SAFE_NO_PAD.decode(body).map_err(|_| TokenError::Damaged)?;
        if bytes.len() != ID_LEN + SECRET_LEN + PIN_LEN + CHECKSUM_LEN {
            return Err(TokenError::Damaged);
        }
        let (bytes, sum) = bytes.split_at(ID_LEN + SECRET_LEN + PIN_LEN);
        if crc32(bytes).to_be_bytes() != sum {
            return Err(TokenError::Damaged);
        }
        let part = |from: usize, len: usize| bytes[from..from + len].to_vec();
        let damaged = |_| TokenError::Damaged;
        Ok(Self {
            id: TokenId(part(0, ID_LEN).try_into().map_err(damaged)?),
            secret: part(ID_LEN, SECRET_LEN).try_into().map_err(damaged)?,
            ca_pin: part(ID_LEN + SECRET_LEN, PIN_LEN).try_into().map_err(damaged)?,
        })
    }
}

/// Computes CRC-32 (IEEE 802.3) bit by bit. A lookup table is not worthwhile for 56 bytes per token.
fn crc32(bytes: &[u8]) -> u32 {
    let mut crc = u32::MAX;
    for byte in bytes {
        crc ^= u32::from(*byte);
        for _ in 0..8 {
            crc = if crc & 1 == 1 { (crc >> 1) ^ 0xEDB8_8320 } else { crc >> 1 };
        }
    }
    !crc
}

/// The request that a joining node sends to any member, over a connection pinned to the CA in the token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinRequest {
    /// The token's public part.
    pub token: TokenId,
    /// The token's secret part, base64url.
    pub secret: Secret,
    /// The requested node name.
    pub node: NodeName,
    /// The endpoints on which the node listens.
    pub endpoints: Vec<Endpoint>,
    /// The certificate signing request, PEM, signed with the key that the node's listener presents.
    pub certificate_request: String,
    /// The supported protocol versions.
    pub protocol: ProtocolRange,
    /// The software version.
    pub software: SoftwareVersion,
    /// The node joins as a witness.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub witness: bool,
}

/// The response to an accepted join request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinAnswer {
    /// The cluster id.
    pub cluster: ClusterId,
    /// The cluster name.
    pub cluster_name: ClusterName,
    /// The id assigned to the node.
    pub node: NodeId,
    /// The certificate issued to the node, PEM.
    pub certificate: String,
    /// The certificate of the cluster CA, PEM.
    pub ca_certificate: String,
    /// See [`super::ClusterRecord::heartbeat_key`].
    pub heartbeat_key: Secret,
    /// The members, so that they are recognised before the database has been replicated.
    pub members: Vec<MemberHint>,
    /// Problems that the administrator should fix, such as an unreachable address of the node.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// See [`super::Identity::rotation`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotation: Option<super::RotationProgress>,
}

/// The message that a daemon sends to each peer at startup, with its identity, incarnation and versions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The node.
    pub node: NodeId,
    /// The current incarnation of the daemon.
    pub incarnation: Incarnation,
    /// Every incarnation recorded in this data directory, including the current one. If the cluster has accepted one
    /// that is not in this list, the directory is an outdated copy.
    pub history: Vec<Incarnation>,
    /// The endpoints on which the node listens.
    pub endpoints: Vec<Endpoint>,
    /// The supported protocol versions.
    pub protocol: ProtocolRange,
    /// The software version.
    pub software: SoftwareVersion,
}

/// The part of the database that a witness may read, as sent by a data node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WitnessBriefing {
    /// The revision from which the briefing was taken.
    pub revision: Revision,
    /// The timer profile in effect.
    pub profile: Profile,
    /// The members, the witness included.
    pub members: Vec<MemberHint>,
    /// The keys of the latest rotation. Since protocol 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<super::SharedKeys>,
    /// The recorded certificate of the witness is from before that rotation. Since protocol 4.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_new_certificate: bool,
}

/// A peer's response to a [`Hello`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HelloAnswer {
    /// The incarnation is accepted.
    Welcome {
        /// The protocol versions that the peer supports.
        protocol: ProtocolRange,
        /// The peer's software version.
        software: SoftwareVersion,
    },
    /// The peer does not know yet whether another process is running with this identity. The sender should retry.
    Contested,
    /// The cluster has accepted an incarnation of this node that is not recorded in its data directory.
    Stale,
    /// Another process is running with this identity.
    Duplicate {
        /// The incarnation that was seen first.
        first: Incarnation,
        /// The address from which it was last seen.
        seen_at: String,
    },
    /// There is no common protocol version.
    Incompatible {
        /// The protocol versions that the peer supports.
        protocol: ProtocolRange,
        /// The peer's software version.
        software: SoftwareVersion,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token() -> JoinToken {
        JoinToken { id: TokenId([1; 8]), secret: [2; 16], ca_pin: [3; 32] }
    }

    #[test]
    fn token_round_trips_and_hides_secret() {
        let text = token().to_string();
        assert_eq!(text.parse::<JoinToken>().unwrap(), token());
        assert_eq!(format!(" {text}\n").parse::<JoinToken>().unwrap(), token(), "pasted with white space");
        assert_eq!(format!("{:?}", token()), "JoinToken(0101010101010101, secret)");
    }

    #[test]
    fn changed_or_missing_character_is_detected() {
        let text = token().to_string();
        for at in TOKEN_PREFIX.len()..text.len() {
            let mut changed = text.clone().into_bytes();
            changed[at] = if changed[at] == b'A' { b'B' } else { b'A' };
            let changed = String::from_utf8(changed).unwrap();
            assert_eq!(changed.parse::<JoinToken>(), Err(TokenError::Damaged), "changed at {at}");
            assert_eq!(text[..at].parse::<JoinToken>(), Err(TokenError::Damaged), "truncated at {at}");
        }
        assert_eq!("hello".parse::<JoinToken>(), Err(TokenError::NotAToken));
    }

    #[test]
    fn checksum_is_crc_32() {
        assert_eq!(crc32(b"123456789"), 0xCBF4_3926, "the check value of CRC-32/ISO-HDLC");
    }
}
