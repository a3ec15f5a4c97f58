//! A node's identity, which it must know before it can read the cluster database.

use crate::{ClusterId, ClusterName, Endpoint, NodeId, NodeName, Secret};
use serde::{Deserialize, Serialize};

/// `identity.json` in the data directory, readable only by its owner. It is written at `init` or `join`, and only ever
/// replaced as a whole.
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
    /// This node's certificate, PEM.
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
