//! The replicated state, which is identical on all nodes that have applied the same commands.

use super::{
    GroupRecord, NodeCapabilities, NodeIntent, Outcome, OwnershipStage, PROTOCOL, ProtocolRange,
    ReadinessRecord, RolloutRecord, SignedBaseline, SignerRecord, SoftwareVersion, VotePlace,
};
use crate::desired::{ClusterSpec, GroupSpec, Profile};
use crate::{
    AbsolutePath, ClusterId, ClusterName, CredentialName, Endpoint, Generation, GroupName, Incarnation,
    NodeId, NodeName, RequestId, Revision, Secret, Timestamp, TokenId, TypeName,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// The whole cluster database. Small by design (kilobytes to a few megabytes), so it is kept in
/// memory and written as one snapshot. A [`super::Backup`] contains all fields, and a restore keeps those that
/// `store::machine::restore` does not reset.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterState {
    /// Absent until the founding command is applied.
    #[serde(default)]
    pub cluster: Option<ClusterRecord>,
    /// The number of accepted changes.
    #[serde(default)]
    pub revision: Revision,
    /// The revision of the latest change requested by a user. Later revisions are automatic writes by nodes, which
    /// applying a configuration cannot overwrite.
    #[serde(default)]
    pub requested: Revision,
    /// The highest node id ever assigned.
    #[serde(default)]
    pub last_node: NodeId,
    /// The members.
    #[serde(default)]
    pub nodes: BTreeMap<NodeId, NodeRecord>,
    /// Members that vote, but run no groups and cannot read the database. They are stored separately so that logic
    /// about nodes does not apply to them. Their ids, names, addresses and certificates are unique among all members.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub witnesses: BTreeMap<NodeId, NodeRecord>,
    /// Former members. Their certificates are rejected permanently.
    #[serde(default)]
    pub evicted: BTreeMap<NodeId, EvictedRecord>,
    /// Present if the cluster was restored from a backup. Since protocol 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<super::RestoreRecord>,
    /// The latest rotation of the cluster's keys. Since protocol 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotation: Option<super::KeyRotation>,
    /// The X25519 public key of each node in base64, to which a rotation encrypts the new key for the witness's log.
    /// Since protocol 4.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub wrapping_keys: BTreeMap<NodeId, String>,
    /// Join tokens. Used and expired ones are kept for a while, so that their rejection can be explained.
    #[serde(default)]
    pub tokens: BTreeMap<TokenId, TokenRecord>,
    /// Credentials of administrators other than root on a node.
    #[serde(default)]
    pub credentials: BTreeMap<CredentialName, CredentialRecord>,
    /// The secrets that the cluster configuration can refer to. Since protocol 3.
    #[serde(default, skip_serializing_if = "is_default")]
    pub secrets: Arc<super::Secrets>,
    /// The number of times that all browser sessions were invalidated. A session is valid while this equals its value
    /// at sign-in.
    #[serde(default, skip_serializing_if = "is_default")]
    pub session_epoch: u64,
    /// The desired state. It is shared, like its source text, because the state is cloned on every change.
    #[serde(default)]
    pub spec: Arc<ClusterSpec>,
    /// The source text of the cluster configuration, byte for byte and with comments, as printed by `export`.
    #[serde(default)]
    pub declaration: Arc<str>,
    /// The versions of the cluster configuration, oldest first; the last is the current one. Read them with
    /// [`Self::config_history`]. The list is shared, so that a clone of the state copies one pointer. Since protocol 3.
    #[serde(default, skip_serializing_if = "is_default")]
    pub config_versions: Arc<Vec<Arc<super::ConfigVersion>>>,
    /// The owners and desired state of each group.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub groups: BTreeMap<GroupName, GroupRecord>,
    /// The names under which nodes run the groups and resources that were renamed. Since protocol 4.
    #[serde(default, skip_serializing_if = "is_default")]
    pub runtime_names: Arc<super::RuntimeNames>,
    /// The data sets that no resource uses, oldest first. Since protocol 4.
    #[serde(default, skip_serializing_if = "is_default")]
    pub removed_data: Arc<Vec<super::RemovedData>>,
    /// The edits of groups with `without_quorum` that are not in effect yet, by runtime name. Since protocol 5.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub withdrawals: BTreeMap<GroupName, super::Withdrawal>,
    /// The published files of groups. Since protocol 4.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<GroupName, Arc<super::FileRecord>>,
    /// The highest generation ever assigned to any group.
    #[serde(default, skip_serializing_if = "is_default")]
    pub last_generation: Generation,
    /// The revision of the last change of any ownership.
    #[serde(default, skip_serializing_if = "is_default")]
    pub owned_as_of: Revision,
    /// Cluster-wide attributes set by agents, such as the name of a database's primary.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, String>,
    /// The state of the fence devices, by the node that they fence. Since protocol 3.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub fencing: BTreeMap<NodeId, super::FencingRecord>,
    /// Which replicas of each replicated group are current. Since protocol 3. A record of a removed group stays
    /// here in protocol 3, and moves to `removed_data` from protocol 4 on.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub replicas: BTreeMap<GroupName, super::ReplicaRecord>,
    /// Which disk reservations are a fence. Since protocol 3.
    #[serde(default, skip_serializing_if = "is_default")]
    pub reservations: super::Reservations,
    /// Maintenance mode: nothing is started, stopped or moved.
    #[serde(default, skip_serializing_if = "is_default")]
    pub maintenance: bool,
    /// An administrator has stopped the cluster: all groups are to be offline. Since protocol 3.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stopped: bool,
    /// After a profile change, the profile with the longer lease. It is cleared once all leases of the previous profile
    /// have expired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub longest_profile: Option<Profile>,
    /// The baselines, oldest first. The last is the current one, and the others are available for rollback. They are
    /// shared because they are the largest part of the state.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub baselines: Vec<Arc<SignedBaseline>>,
    /// The authorized baseline signers, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub signers: BTreeMap<String, SignerRecord>,
    /// The files that each subject was observed to use at run time, which static analysis of programs and scripts does
    /// not find.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub uses: BTreeMap<String, Arc<BTreeSet<AbsolutePath>>>,
    /// The rollout in progress, or the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<RolloutRecord>,
    /// The latest requests with their outcomes, oldest first, so that a retry gets the same response and is not applied
    /// twice.
    #[serde(default)]
    pub recent: VecDeque<(RequestId, Outcome)>,
    /// Only in a witness's database: the whole state as JSON, encrypted with a key that only data nodes have; base64.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sealed: Option<Arc<str>>,
}

/// The protocol version in effect.
///
/// It is not stored separately: a version is in effect as soon as it is the minimum of one member. This works with the
/// first release, which stores each member's protocol range and rejects members that share no version with all others.
impl ClusterState {
    /// Whether every member understands and preserves the features of protocol `version`. Check this before storing,
    /// sending or assuming anything that version 0.1.0 lacks, including new defaults.
    pub fn supports_protocol(&self, version: u32) -> bool {
        version <= self.version()
    }

    /// The protocol version in effect. `steadfast cluster upgrade` raises it, and it never decreases.
    pub fn version(&self) -> u32 {
        let members = self.nodes.values().filter(|member| member.confirmed);
        members.map(|member| member.protocol.min).max().unwrap_or(PROTOCOL.min)
    }

    /// The protocol range that a member with this software advertises. It excludes versions older than the one in
    /// effect.
    pub fn advertised_protocol(&self) -> ProtocolRange {
        ProtocolRange { min: self.version().max(PROTOCOL.min), max: PROTOCOL.max }
    }
}

impl ClusterState {
    /// Whether no user has requested a change since `revision`.
    pub fn unchanged_since(&self, revision: Revision) -> bool {
        (self.requested..=self.revision).contains(&revision)
    }

    /// Whether an administrator has taken the group offline, or stopped the cluster.
    pub fn is_wanted_offline(&self, group: &GroupName) -> bool {
        self.stopped || self.groups.get(group).is_some_and(|record| record.wanted_offline)
    }

    /// The groups that a node may run under its lease, with their generations.
    pub fn held_instances(&self, node: NodeId) -> BTreeMap<GroupName, Generation> {
        let held = self.groups.iter().filter_map(|(name, record)| {
            let copy = record.ownerships.get(&node).filter(|copy| copy.stage == OwnershipStage::Held)?;
            Some((name.clone(), copy.generation))
        });
        held.collect()
    }

    /// The node's groups whose ownership directly follows a previous one (see [`super::OwnershipRecord::follows`]).
    pub fn handed_over_groups(&self, node: NodeId) -> BTreeSet<GroupName> {
        let follows = |record: &GroupRecord| record.ownerships.get(&node).is_some_and(|copy| copy.follows);
        self.groups.iter().filter(|(_, record)| follows(record)).map(|(name, _)| name.clone()).collect()
    }

    /// Whether the owner of a group needs the consent of the network, instead of the leader's lease or in addition to it.
    pub fn is_arbitrated(&self, group: &GroupSpec) -> bool {
        group.runs_without_quorum()
            || self.withdrawals.contains_key(self.runtime_names.runtime_group(&group.name))
    }

    /// The members that `possible_owners` allows.
    pub fn possible_owners(&self, group: &GroupSpec) -> impl Iterator<Item = NodeId> {
        let allowed =
            self.nodes.iter().filter(|(_, node)| node.confirmed && group.is_possible_owner(&node.name));
        allowed.map(|(id, _)| *id)
    }

    /// Whether a withdrawal waits for the node.
    pub fn awaits_withdrawal_on(&self, node: NodeId) -> bool {
        self.withdrawals.values().any(|withdrawal| withdrawal.nodes.contains(&node))
    }

    /// Looks up a node by name.
    pub fn node_named(&self, name: &NodeName) -> Option<(NodeId, &NodeRecord)> {
        self.nodes.iter().find(|(_, node)| node.name == *name).map(|(id, node)| (*id, node))
    }

    /// Whether the node has a fence device.
    pub fn has_fence_device(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|record| !self.spec.fence_devices(&record.name).is_empty())
    }

    /// The file share, disk or cloud witness, with its id as a voter.
    pub fn vote_place(&self) -> Option<(NodeId, &VotePlace)> {
        self.witnesses.iter().find_map(|(id, record)| Some((*id, record.place.as_ref()?)))
    }

    /// All members: the nodes, then the witnesses.
    pub fn members(&self) -> impl Iterator<Item = (NodeId, &NodeRecord)> {
        self.nodes.iter().chain(&self.witnesses).map(|(id, member)| (*id, member))
    }

    /// Looks up a node or witness by name.
    pub fn member_named(&self, name: &NodeName) -> Option<(NodeId, &NodeRecord)> {
        self.members().find(|(_, member)| member.name == *name)
    }

    /// Looks up a node or witness by id, for modification.
    pub fn member_mut(&mut self, id: NodeId) -> Option<&mut NodeRecord> {
        self.nodes.get_mut(&id).or_else(|| self.witnesses.get_mut(&id))
    }
}

impl ClusterState {
    /// The baseline that applies to a node: the target of a rollout that has reached it, otherwise the current one.
    pub fn baseline_of(&self, node: NodeId) -> Option<&Arc<SignedBaseline>> {
        let target = self.rollout.as_ref().filter(|rollout| rollout.has_target(node) && !rollout.has_ended());
        target.and_then(|rollout| rollout.target.as_ref()).or(self.baselines.last())
    }
}

impl NodeRecord {
    /// The reason why a resource type is unavailable on the node; `None` if no problem is known.
    pub fn type_problem(&self, kind: &TypeName) -> Option<&TypeProblem> {
        self.types.get(kind)?.as_ref()
    }
}

/// The identity of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRecord {
    /// Generated by `init`.
    pub id: ClusterId,
    /// The name passed to `init`.
    pub name: ClusterName,
    /// The time when the cluster was formed.
    pub formed: Timestamp,
    /// The certificate of the cluster CA, PEM.
    pub ca_certificate: String,
    /// The private key of the cluster CA, PEM. Every node has it, so that any of them can admit a new member.
    pub ca_key: Secret,
    /// The key that authenticates heartbeat datagrams: 32 bytes in base64.
    pub heartbeat_key: Secret,
}

/// A member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    /// The node name.
    pub name: NodeName,
    /// The endpoints on which the node listens: one per network, in the order of its `networks`.
    pub endpoints: Vec<Endpoint>,
    /// The SHA-256 of its certificate (DER), in hexadecimal. No other certificate is accepted for this member.
    pub certificate: String,
    /// The supported protocol versions.
    pub protocol: ProtocolRange,
    /// The software version.
    pub software: SoftwareVersion,
    /// The time of admission.
    pub joined: Timestamp,
    /// Whether the join has completed. Until then the token is not consumed, and a new join with the same token
    /// replaces this record.
    pub confirmed: bool,
    /// The join token, while the member is unconfirmed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TokenId>,
    /// The incarnation that the cluster last accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<Incarnation>,
    /// The availability of resource types, as reported by the node. Registered plug-in types are listed with or without
    /// a problem; other configured types only if they have one. An unlisted type is available or has not been checked
    /// yet.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub types: BTreeMap<TypeName, Option<TypeProblem>>,
    /// The desired state, as set by the administrator.
    #[serde(default, skip_serializing_if = "NodeIntent::is_active")]
    pub intent: NodeIntent,
    /// The protection mechanisms, as reported by the node.
    #[serde(rename = "means", default, skip_serializing_if = "is_default")]
    pub capabilities: NodeCapabilities,
    /// The comparison of its components with the baseline, as reported by the node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub readiness: ReadinessRecord,
    /// Persistent node attributes set by agents.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, String>,
    /// Only for a file share, disk or cloud witness: the location of its vote record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<VotePlace>,
}

/// The reason for which a resource type cannot be used on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypeProblem {
    /// One or two sentences.
    pub reason: String,
    /// The id of the event that reported the problem on the node, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event: Option<u32>,
}

/// A former member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EvictedRecord {
    /// The former node name.
    pub name: NodeName,
    /// The fingerprint of its certificate.
    pub certificate: String,
    /// The time of the eviction.
    pub at: Timestamp,
    /// The actor that evicted the node.
    pub by: String,
    /// The protection mechanisms that the node had.
    #[serde(rename = "means", default, skip_serializing_if = "is_default")]
    pub capabilities: NodeCapabilities,
}

/// A join token, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenRecord {
    /// BLAKE3 of the secret, hexadecimal.
    pub secret_hash: String,
    /// The only node that may use the token; `None` until the first use binds it.
    pub node: Option<NodeName>,
    /// The creation time.
    pub created: Timestamp,
    /// The actor that created the token.
    pub by: String,
    /// The expiry time.
    pub expires: Timestamp,
    /// The node that consumed the token, and when.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used: Option<(NodeName, Timestamp)>,
    /// The token admits only a witness.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub witness: bool,
}

/// The privileges of a user or a program. Each role includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// Can read everything that contains no secret. Since protocol 2.
    Viewer,
    /// Can also move, start and stop groups, and drain and repair nodes. Since protocol 2.
    Operator,
    /// Has all privileges.
    Administrator,
}

impl Role {
    /// All roles, least privileged first.
    pub const ALL: [Self; 3] = [Self::Viewer, Self::Operator, Self::Administrator];

    /// The keyword in commands and JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Administrator => "administrator",
        }
    }
}

/// The kind of a credential.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CredentialKind {
    /// A bearer token; BLAKE3 of it, hexadecimal.
    Token {
        /// BLAKE3 of the token.
        hash: String,
    },
    /// A client certificate; SHA-256 of it (DER), hexadecimal.
    Certificate {
        /// SHA-256 of the certificate.
        fingerprint: String,
    },
}

/// An administrator's credential.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CredentialRecord {
    /// The authentication method.
    pub kind: CredentialKind,
    /// The role that the credential grants.
    pub role: Role,
    /// The creation time.
    pub created: Timestamp,
    /// The actor that created the credential.
    pub by: String,
    /// The expiry time.
    pub expires: Option<Timestamp>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
