//! The messages by which an instance of a replicated group and the daemon keep the replica record.

use model::stored::{ReplicaRecord, ReplicaRequest, ReplicationReport};
use model::{GroupName, NodeId, Secret};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// The subject of the node attribute by which an administrator requests a new clone. The instance deletes it.
pub const CLONE_REQUEST_SUBJECT: &str = "clone-request";

/// The name of a node attribute about the instance of a group, which has its runtime name.
pub fn attribute_name(subject: &str, group: &GroupName) -> String {
    format!("steadfast-{subject}-{group}")
}

/// The state of a replicated group, as the daemon knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationView {
    /// This node.
    pub me: NodeId,
    /// Its own address in each network. Since protocol 5.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<IpAddr>,
    /// The record as this node has applied it. A request was committed if its token appears here.
    pub record: ReplicaRecord,
    /// The node that is designated as primary.
    pub designated: Option<NodeId>,
    /// The other nodes that may own the group, the preferred ones first.
    pub peers: Vec<Peer>,
    /// The group is in maintenance mode, so the instance must not restart its server or replace its data.
    pub is_frozen: bool,
    /// The password with which replicas connect to the primary.
    pub password: Secret,
}

/// Another node that may own a replicated group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// The node id.
    pub id: NodeId,
    /// The node name.
    pub name: String,
    /// Its own address in each network.
    pub addresses: Vec<IpAddr>,
    /// The node is up and owns an instance.
    pub is_up: bool,
    /// The node is a good successor: it is ready, and neither paused nor drained.
    pub is_fit: bool,
    /// An administrator wants to move the primary to this node.
    pub is_move_target: bool,
}

impl ReplicationView {
    /// The primary that this node can follow. Its heartbeats do not matter: it needs its replicas while its daemon
    /// restarts.
    pub fn source(&self) -> Option<&Peer> {
        let primary =
            self.record.primary.filter(|id| self.designated == Some(*id) && self.record.lineage.is_some())?;
        self.peers.iter().find(|peer| peer.id == primary)
    }

    /// Whether this node is the primary of the current epoch, and may update the record.
    pub fn is_primary(&self) -> bool {
        self.designated == Some(self.me) && self.record.primary == Some(self.me)
    }
}

/// A message from an instance to the daemon. A later message of the same kind supersedes an undelivered one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReplicationMessage {
    /// The state of the instance has changed.
    Report(ReplicationReport),
    /// Proposes a change of the record. The instance repeats the request until it sees the record change.
    Request(ReplicaRequest),
    /// Proposes a change of a disk resource's reservation record. It is repeated like a [`Self::Request`].
    Reservation(model::stored::ReservationChange),
    /// Data was saved before a repair, for an administrator to inspect and remove.
    DataKept {
        /// The directory that holds it.
        path: String,
        /// A description of the data, with the reason why it is no longer used.
        reason: String,
    },
    /// The instance was promoted without these logical replication slots of its predecessor.
    SlotsLost(Vec<String>),
}

impl ReplicationMessage {
    /// Distinguishes the kinds of messages in a coalescing queue.
    pub fn kind(&self) -> u8 {
        match self {
            Self::Report(_) => 0,
            Self::Request(_) => 1,
            Self::Reservation(_) => 8,
            Self::DataKept { .. } => 2,
            Self::SlotsLost(_) => 9,
        }
    }
}

#[cfg(test)]
crate::golden::formats!("replication": ReplicationView, Peer, ReplicationMessage);
