//! The configuration of groups and resources.

use super::placing::{AnyOf, FailureLimit, GroupPolicy, is_default};
use crate::{GroupName, NodeName, ResourceName, TypeName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// A group: the resources that fail over together.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSpec {
    /// The group name, unique in the cluster.
    pub name: GroupName,
    /// A one-line description.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// The preferred nodes, best first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub preferred_owners: Vec<NodeName>,
    /// The nodes on which the group may run; empty means all nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub possible_owners: Vec<NodeName>,
    /// Groups with which it should not share a node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub anti_affinity: Vec<GroupName>,
    /// When the group returns to a preferred owner that has rejoined.
    #[serde(default, skip_serializing_if = "Failback::is_never")]
    pub failback: Failback,
    /// The remaining placement and recovery settings.
    #[serde(default, skip_serializing_if = "is_default")]
    pub policy: GroupPolicy,
    /// The resources, in the order of the file.
    #[serde(default)]
    pub resources: Vec<ResourceSpec>,
}

impl GroupSpec {
    /// Whether `without_quorum` lets the group run.
    pub fn runs_without_quorum(&self) -> bool {
        self.policy.without_quorum != super::WithoutQuorum::Stop
    }

    /// Whether `possible_owners` allows the node.
    pub fn is_possible_owner(&self, node: &NodeName) -> bool {
        self.possible_owners.is_empty() || self.possible_owners.contains(node)
    }

    /// Whether the group is a clone with primary instances.
    pub fn has_primaries(&self) -> bool {
        self.policy.clones.is_some_and(|clones| clones.primaries > 0)
    }
}

/// When a group returns to a preferred owner that has rejoined.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Failback {
    /// The group stays on its current node.
    #[default]
    Never,
    /// As soon as the preferred owner is ready.
    Immediate,
    /// Only between the hours `first` (inclusive) and `until` (exclusive), in local time.
    Window {
        /// The first hour of the window, 0 to 23.
        first: u8,
        /// The hour at which the window closes, 0 to 23. If it is less than `first`, the window spans midnight.
        until: u8,
    },
}

impl Failback {
    fn is_never(&self) -> bool {
        *self == Self::Never
    }
}

impl fmt::Display for Failback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Never => f.write_str("never"),
            Self::Immediate => f.write_str("immediate"),
            Self::Window { first, until } => write!(f, "{first:02}-{until:02}"),
        }
    }
}

/// A resource of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceSpec {
    /// The resource name, unique in the group.
    pub name: ResourceName,
    /// Type of the resource.
    #[serde(rename = "type")]
    pub kind: TypeName,
    /// Resources of the same group that must be online first. Every entry is required; within an entry, any one
    /// alternative is enough.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub depends_on: Vec<AnyOf<ResourceName>>,
    /// The protection required against running on two nodes at once.
    pub exclusive: Exclusive,
    /// Recovery and monitoring settings.
    #[serde(default, skip_serializing_if = "is_default")]
    pub policy: ResourcePolicy,
    /// The type-specific parameters.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub parameters: BTreeMap<String, Value>,
}

impl ResourceSpec {
    /// The value of a parameter, if it is set to a string that contains no secret.
    pub fn text_parameter(&self, name: &str) -> Option<&str> {
        match self.parameters.get(name)? {
            Value::Text(text) => Some(text),
            _ => None,
        }
    }
}

/// The recovery and health check settings of a resource. Durations are in milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ResourcePolicy {
    /// The action taken when the resource fails.
    #[serde(skip_serializing_if = "is_default")]
    pub on_fail: OnFail,
    /// The group continues without the resource if it cannot be kept running.
    #[serde(skip_serializing_if = "is_default")]
    pub optional: bool,
    /// The limit on restarts on the same node; `None` uses the group's limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restarts: Option<FailureLimit>,
    /// The cluster monitors the resource and reports its state, but takes no action on it.
    #[serde(skip_serializing_if = "is_default")]
    pub unmanaged: bool,
    /// The configuration has an empty `depends_on`, which disables the implied dependencies on disks and addresses
    /// ([`GroupSpec::implied_order`]). Since protocol 2.
    #[serde(skip_serializing_if = "is_default")]
    pub unordered: bool,
    /// The configuration omits `exclusive`, and the type defaults to [`Exclusive::Process`]. A gate on the resource's
    /// processes is sufficient if the node shares no storage with other machines. Since protocol 2. Since protocol 4,
    /// such a resource has [`Exclusive::None`] if it [allows concurrent instances](ResourceSpec::allows_concurrent_instances).
    #[serde(skip_serializing_if = "is_default")]
    pub default_exclusive: bool,
    /// The resource supports live migration to another node.
    #[serde(skip_serializing_if = "is_default")]
    pub live_migration: bool,
    /// The interval of the quick health check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub looks_alive_ms: Option<u64>,
    /// The interval of the thorough health check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub is_alive_ms: Option<u64>,
    /// The timeout of one health check or probe. Since protocol 3.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check_within_ms: Option<u64>,
    /// The name by which an OCF agent knows the resource; `None` means `GROUP.RESOURCE`. Since protocol 3.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instance_name: Option<String>,
    /// The start timeout.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub online_within_ms: Option<u64>,
    /// The stop timeout.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offline_within_ms: Option<u64>,
    /// The name of the resource in the previous configuration. Since protocol 4.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub renamed_from: Option<super::FormerName>,
    /// The action after the group's files have changed. Since protocol 4.
    #[serde(skip_serializing_if = "is_default")]
    pub on_publish: super::OnPublish,
}

/// The action taken when a resource fails.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnFail {
    /// Restart on the same node up to the `restarts` limit, then fail the group over.
    #[default]
    Restart,
    /// Fail the group over immediately.
    Failover,
    /// Demote the primary to a replica. Same as `restart` for a resource without roles.
    Demote,
    /// Treat the resource as still running.
    Ignore,
    /// Stop the group until an administrator clears the failure.
    Stop,
    /// Take no further action on the group until an administrator clears the failure.
    Block,
    /// Drain the node, which also moves all other groups away.
    Drain,
}

impl OnFail {
    /// All variants, for messages.
    pub const ALL: [Self; 7] =
        [Self::Restart, Self::Failover, Self::Demote, Self::Ignore, Self::Stop, Self::Block, Self::Drain];

    /// The keyword in the cluster configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Restart => "restart",
            Self::Failover => "failover",
            Self::Demote => "demote",
            Self::Ignore => "ignore",
            Self::Stop => "stop",
            Self::Block => "block",
            Self::Drain => "drain",
        }
    }
}

/// How a resource is prevented from being active on two nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Exclusive {
    /// All of its effects outside the node pass through the lease gate.
    Gate,
    /// Its processes must have stopped before another node starts it.
    Process,
    /// Running on two nodes at once is harmless.
    None,
}

impl Exclusive {
    /// The keyword in the cluster configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Gate => "gate",
            Self::Process => "process",
            Self::None => "none",
        }
    }
}

/// The value of a parameter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Value {
    /// `true` or `false`.
    Flag(bool),
    /// An integer.
    Number(i64),
    /// A string.
    Text(String),
    /// A list of strings.
    List(Vec<String>),
    /// A string that contains a secret. Since protocol 3.
    Secret(super::SecretReference),
    /// A list of strings of which at least one contains a secret. Since protocol 3.
    ListWithSecrets(Vec<super::TextOrSecret>),
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flag(flag) => write!(f, "{flag}"),
            Self::Number(number) => write!(f, "{number}"),
            Self::Text(text) => write!(f, "{text:?}"),
            Self::List(list) => write!(f, "{list:?}"),
            Self::Secret(reference) => reference.fmt(f),
            Self::ListWithSecrets(list) => {
                write!(f, "[{}]", list.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
            }
        }
    }
}
