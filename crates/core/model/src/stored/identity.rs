//! A node's identity, which it must know before it can read the cluster database.

use super::{RotationProgress, RotationStage, SharedKeys};
use crate::{ClusterId, ClusterName, Endpoint, NodeId, NodeName, Secret};
use base64::Engine as _;
use serde::{Deserialize, Serialize};

/// `identity.json` in the data directory, readable only by its owner. It is written at `init` or `join` and during a
/// rotation of the keys, and only ever replaced as a whole.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The cluster id.
    pub cluster: ClusterId,
    /// The cluster name.
    pub cluster_name: ClusterName,
    /// This node's id.
    pub node: NodeId,
    /// This node's name, which must match the node configuration.
    pub node_name: NodeName,
    /// This node's certificate, PEM. After a rotation, its predecessors follow (`peer_network::tls::succession`).
    pub certificate: String,
    /// This node's private key, PEM.
    pub key: Secret,
    /// The certificate of the cluster CA, PEM.
    pub ca_certificate: String,
    /// See [`super::ClusterRecord::heartbeat_key`].
    pub heartbeat_key: Secret,
    /// Only on the founding node: the JSON of the first [`super::Proposal`], with its [`super::Command::Form`]. It lets
    /// the node resume if it is killed while forming the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub founding: Option<Secret>,
    /// The members at the time of the join, so that peers are recognised before the first database entry arrives.
    #[serde(default)]
    pub members: Vec<MemberHint>,
    /// The rotation to which the certificate and the keys belong. Since protocol 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotation: Option<RotationProgress>,
}

/// The keys with which a member authenticates heartbeats.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct HeartbeatKeys {
    /// The cluster's current key.
    pub current: [u8; 32],
    /// The previous key, while a rotation still accepts it.
    pub former: Option<[u8; 32]>,
    /// One of the two, with which the member sends.
    pub sending: [u8; 32],
}

impl Identity {
    /// The number of the rotation that issued the certificate; 0 for the cluster's first CA.
    pub fn rotation_number(&self) -> u32 {
        self.rotation.as_ref().map_or(0, |progress| progress.number)
    }

    /// Whether `keys` are from a later rotation or stage than those of this identity.
    pub fn is_older_than(&self, keys: &SharedKeys) -> bool {
        let position = |progress: &RotationProgress| (progress.number, progress.stage);
        self.rotation.as_ref().map(position) < Some(position(&keys.progress))
    }

    /// Returns the identity with these keys. The caller replaces the certificate if the rotation is a new one.
    #[must_use]
    pub fn with_keys(self, keys: SharedKeys) -> Self {
        let SharedKeys { progress, ca_certificate, heartbeat_key } = keys;
        // The founding proposal contains the first key of the CA.
        Self { rotation: Some(progress), ca_certificate, heartbeat_key, founding: None, ..self }
    }

    /// Decodes the heartbeat keys; `None` if one is damaged.
    pub fn heartbeat_keys(&self) -> Option<HeartbeatKeys> {
        let decode = |key: &Secret| -> Option<[u8; 32]> {
            base64::engine::general_purpose::STANDARD.decode(key.expose_secret()).ok()?.try_into().ok()
        };
        let current = decode(&self.heartbeat_key)?;
        let former = match self.rotation.as_ref().and_then(|progress| progress.former_heartbeat_key.as_ref())
        {
            Some(key) => Some(decode(key)?),
            None => None,
        };
        let is_announced = self.rotation.as_ref().is_some_and(|it| it.stage == RotationStage::Announced);
        Some(HeartbeatKeys { current, former, sending: former.filter(|_| is_announced).unwrap_or(current) })
    }
}

/// A member, as described to a joining node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberHint {
    /// The node id.
    pub id: NodeId,
    /// The node name.
    pub name: NodeName,
    /// The endpoints on which the member listens.
    pub endpoints: Vec<Endpoint>,
    /// The fingerprint of the member's certificate.
    pub certificate: String,
    /// Whether it is a witness.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub witness: bool,
}
