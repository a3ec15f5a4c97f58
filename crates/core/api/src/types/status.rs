//! `GET /v1/status`: the cluster status as seen by one node. It is available without quorum.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// The cluster status as seen by one node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Status {
    /// The cluster name; null if the node is not a member of a cluster.
    pub cluster: Option<String>,
    /// The revision of this node's copy of the cluster database: the number of accepted changes.
    pub revision: u64,
    /// The responding node.
    pub node: String,
    /// The leader, if one is known.
    pub leader: Option<String>,
    /// The time of this status according to the responding node's clock (RFC 3339).
    pub as_of: String,
    /// The timer profile: `default`, `fast` or `patient`.
    pub profile: String,
    /// The software version of the responding node.
    pub version: String,
    /// The membership status of the responding node.
    pub standing: MembershipStatus,
    /// The quorum status.
    pub quorum: Quorum,
    /// The state of the responding node's copy of the cluster database.
    pub database: Database,
    /// The validated set of components.
    pub baseline: Baseline,
    /// The members.
    pub nodes: Vec<NodeStatus>,
    /// The groups.
    pub groups: Vec<GroupStatus>,
    /// Conditions that need an administrator's attention.
    pub alarms: Vec<Alarm>,
}

/// The membership status of the responding node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Standing)]
pub struct MembershipStatus {
    /// The machine-readable phase.
    pub phase: Phase,
    /// A human-readable description of the phase, such as the votes that are missing for quorum.
    pub text: String,
    /// The suggested next command, if there is one.
    pub next: Option<String>,
}

/// The membership phase of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// The node is not a member of a cluster yet.
    NoCluster,
    /// The node is joining or rejoining the cluster.
    Joining,
    /// The node is a member, and the cluster has quorum.
    Member,
    /// The node is a member but sees no quorum.
    NoQuorum,
    /// The node is a witness: it votes but runs no resources.
    Witness,
    /// The node was evicted from the cluster.
    Evicted,
    /// Another process with the same node identity was started earlier and is still running.
    Duplicate,
    /// The node's copy of the cluster database is unusable.
    DatabaseUnusable,
    /// The node and the cluster have no protocol version in common.
    Incompatible,
}

/// The quorum status.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Quorum {
    /// Whether this node currently sees a majority.
    pub has: bool,
    /// The total number of votes.
    pub votes: u32,
    /// The number of votes needed for quorum.
    pub needed: u32,
    /// The number of votes that this node currently sees, including its own.
    pub present: u32,
    /// The voters that are not present.
    pub missing: Vec<String>,
    /// The tiebreaker, if one is configured.
    pub witness: Option<String>,
}

/// The state of the responding node's copy of the cluster database.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Database {
    /// `ok`, `none`, `stopped` or `unusable`.
    pub state: String,
    /// The reason why the state is not `ok`.
    pub reason: Option<String>,
    /// The free space on the database's file system, in bytes.
    pub free_bytes: Option<u64>,
}

/// The validated set of components.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Baseline {
    /// The baseline generation; null if none has been captured.
    pub generation: Option<u64>,
    /// The rollout in progress.
    pub rollout: Option<String>,
}

/// The status of a node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = NodeShown)]
pub struct NodeStatus {
    /// The node name.
    pub name: String,
    /// The node ID.
    pub id: u64,
    /// The state of the node as seen by the responding node.
    pub state: NodeState,
    /// Whether the node is a voter.
    pub voter: bool,
    /// The remaining lease time in milliseconds; null while leases are not in use.
    pub lease_remaining_ms: Option<u64>,
    /// Milliseconds since the last contact; null for the responding node and for a node that was never seen.
    pub last_seen_ms: Option<u64>,
    /// The node's network addresses and their states.
    pub networks: Vec<NetworkStatus>,
    /// The resources and types that the node is not ready to run, with reasons.
    pub not_ready: Vec<NotReady>,
    /// The resources and types for which other nodes are preferred, with reasons.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lowered: Vec<NotReady>,
    /// The node attributes set by agents, which rules can test.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, String>,
    /// The software version of the node.
    pub version: String,
    /// The failure domain of the node.
    pub failure_domain: Option<String>,
    /// The time at which the node was admitted.
    pub joined: String,
}

/// The state of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum NodeState {
    /// Heartbeats from the node are arriving.
    Up,
    /// No heartbeats from the node are arriving.
    Down,
    /// The node was admitted but is not a full member yet.
    Joining,
    /// The node keeps its groups but receives no new ones.
    Paused,
    /// The node's groups are moved to other nodes.
    Draining,
    /// The node is a member but runs nothing until it is repaired.
    Maintenance,
    /// The node is the responding node and cannot reach a majority.
    Isolated,
}

/// One address of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = NetworkShown)]
pub struct NetworkStatus {
    /// The address.
    pub address: String,
    /// Whether heartbeats arrive from this address.
    pub state: UpDown,
}

/// The state of a network address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum UpDown {
    /// Heartbeats are arriving.
    Up,
    /// No heartbeats are arriving.
    Down,
}

/// A resource or resource type that a node is not ready to run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NotReady {
    /// The resource type.
    #[serde(rename = "type")]
    pub kind: String,
    /// The resource, if the entry concerns a single resource.
    pub resource: Option<String>,
    /// The group of that resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// The severity of the restriction.
    #[serde(default)]
    pub degree: ReadinessLevel,
    /// The reason for the restriction.
    pub reason: String,
}

/// The severity of a readiness restriction on a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = Degree)]
pub enum ReadinessLevel {
    /// The resource can run on the node, but other nodes are preferred.
    Lowered,
    /// The resource's components differ from the baseline. It is not started here while another node is ready.
    NotReady,
    /// The resource cannot run on the node.
    #[default]
    Unable,
}

/// The status of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = GroupShown)]
pub struct GroupStatus {
    /// The group name.
    pub name: String,
    /// `online`, `offline`, `pending`, `partial` or `failed`.
    pub state: String,
    /// The node that owns the group.
    pub owner: Option<String>,
    /// The ownership generation.
    pub generation: u64,
    /// The reason for the current placement.
    pub reason: String,
    /// The mechanism that prevents the group from running on two nodes at once.
    pub protected_by: Option<String>,
    /// The upper bound of the takeover time, in milliseconds.
    pub takeover_bound_ms: Option<u64>,
    /// A human-readable breakdown of the takeover time and of the protection of each resource, on several lines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub takeover: Option<String>,
    /// The expected takeover after the owner is lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub if_lost: Option<super::ExpectedTakeover>,
    /// Whether the group survives the loss of any one node. Absent while no leader is reachable, or if the leader
    /// runs an older release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protection: Option<super::Protection>,
    /// Why a running clone is degraded: it lacks a primary or an instance. Absent otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub degraded: Option<String>,
    /// The resources of the group.
    pub resources: Vec<ResourceStatus>,
    /// The nodes whose instances are promoted. Present only for a clone with roles.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primaries: Option<Vec<String>>,
}

/// The status of a resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ResourceShown)]
pub struct ResourceStatus {
    /// The resource name.
    pub name: String,
    /// The resource type.
    #[serde(rename = "type")]
    pub kind: String,
    /// `online`, `offline`, `pending` or `failed`.
    pub state: String,
    /// The cause of the failure, or the latest status message from the resource type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// A condition that needs an administrator's attention.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Alarm {
    /// The event ID. Pass it to `steadfast explain` for details.
    pub event: u32,
    /// The affected node.
    pub node: String,
    /// A description of the problem.
    pub text: String,
}
