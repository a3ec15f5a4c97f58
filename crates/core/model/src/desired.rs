//! The desired state: the validated contents of the cluster configuration.
//!
//! These types hold the meaning of the configuration. Its syntax (spans, comments, diagnostics) belongs to the
//! `declaration` crate, and the observed state belongs to the component that observes it. Values are created only by
//! validating constructors.

mod command_words;
mod container;
mod container_options;
mod device;
mod drill_policy;
mod exclusive_claims;
mod files;
mod former_name;
mod gate_gap;
mod group;
mod group_hook;
mod health_checks;
mod hooks;
mod implied;
mod initial_attribute;
mod load_balancer_probe;
mod local_data;
mod migration;
mod name_index;
mod placing;
mod policy;
mod postgresql;
mod replicated;
mod route;
mod routed;
mod rule;
mod secret_reference;
mod storage_access;
mod viewers;
mod virtual_mac;
mod volume;
mod volume_groups;
mod without_quorum;

pub use command_words::programs_of_command;
pub use container::{ContainerValueError, ImageName, PublishedPort, Volume, container_name};
pub use container_options::{
    ByteSize, Capability, ContainerOptionError, CpuLimit, DENIED_CAPABILITIES, Ulimit,
};
pub use device::device_path;
pub use drill_policy::DrillPolicy;
pub use exclusive_claims::{ExclusiveClaim, normalize_path};
pub use files::{FileScope, OnPublish};
pub use former_name::FormerName;
pub use gate_gap::{GateGap, gate_gap, is_confined_agent, needs_confirmation};
pub use group::{Exclusive, Failback, GroupSpec, OnFail, ResourcePolicy, ResourceSpec, Value};
pub use group_hook::{GroupHook, HookState};
pub use hooks::{BuiltinCheck, Channel, CheckSpec, NotifySpec, WebhookFormat, WebhookSpec};
pub use implied::{ImpliedOrder, StartOrder};
pub use initial_attribute::InitialAttribute;
pub use migration::storage_preventing_migration;
pub use name_index::GroupNameIndex;
pub use placing::{
    AnyOf, Clones, FailureLimit, GroupPolicy, MultipleActivePolicy, ParseLimitError, ParseTargetError,
    SCORE_MAX, Score, SeparationScope, Target,
};
pub use policy::{ParseStallPolicyError, Profile, StallPolicy, WhenNoneReady, parse_duration};
pub use postgresql::{
    PostgresqlServer, PostgresqlSetting, ServerSyntaxError, SettingError, postgresql_bin_dirs,
};
pub use replicated::ReplicaTracking;
pub use route::{ParseRouteError, Route, RouteKind};
pub use rule::{Condition, Date, Day, Effect, ParseConditionError, ParseDateError, Rule, TimeWindow};
pub use secret_reference::{PLACEMENT_PARAMETERS, SecretReference, SecretUser, TextOrSecret};
pub use storage_access::{StorageAccess, UnsafeGate};
pub use virtual_mac::{ParseMacError, VirtualMac};
pub use volume::{Backing, VolumeSettings};
pub use volume_groups::logical_volume_name;
pub use without_quorum::{OnLinkAddress, QuorumNeed, WithoutQuorum};

use crate::{AbsolutePath, FailureDomain, GroupName, NodeName, TypeName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The complete cluster configuration. Lists keep the order of the file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSpec {
    /// The timer profile of the cluster.
    #[serde(default)]
    pub profile: Profile,
    /// The takeover policy for groups whose exclusivity is not otherwise protected.
    #[serde(default)]
    pub stall_policy: StallPolicy,
    /// The longest hypervisor pause of a virtual machine node, in milliseconds, as asserted by the administrator. A
    /// takeover from such a node waits this much longer. If unset, only the usual allowance for in-flight traffic
    /// applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assume_pause_below_ms: Option<u64>,
    /// Maintenance mode: running resources are monitored, but nothing is started, stopped or moved.
    #[serde(default, skip_serializing_if = "placing::is_default")]
    pub maintenance: bool,
    /// The policy for groups for which no node is ready.
    #[serde(default, skip_serializing_if = "placing::is_default")]
    pub when_none_ready: WhenNoneReady,
    /// Sets of groups of which only one may be starting at a time, regardless of their dependents.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub one_at_a_time: Vec<Vec<GroupName>>,
    /// Per-node settings. A node does not have to be listed to be a member.
    #[serde(default)]
    pub nodes: Vec<NodeSpec>,
    /// The resource types provided by native plug-ins.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub types: Vec<TypeSpec>,
    /// The groups.
    #[serde(default)]
    pub groups: Vec<GroupSpec>,
    /// The recipients of events.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notify: Vec<NotifySpec>,
    /// The node checks, which run on every node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<CheckSpec>,
    /// The initial values of attributes that agents store. Since protocol 3.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub initial_attributes: Vec<InitialAttribute>,
    /// An index of `groups` by name.
    #[serde(skip)]
    pub places: GroupNameIndex,
}

impl ClusterSpec {
    /// Removes every `renamed_from`, which affects only the edit that introduces it.
    #[must_use]
    pub fn without_former_names(mut self) -> Self {
        for group in &mut self.groups {
            group.policy.renamed_from = None;
            group.resources.iter_mut().for_each(|resource| resource.policy.renamed_from = None);
        }
        self
    }

    /// Looks up a group by name.
    pub fn group(&self, name: &GroupName) -> Option<&GroupSpec> {
        self.places.find(&self.groups, name)
    }

    /// Removes the settings that members limited to protocol `version` would drop, and restores their defaults, so that
    /// all members interpret the configuration identically.
    #[must_use]
    pub fn for_protocol(mut self, version: u32) -> Self {
        if version < 4 {
            self.groups.iter_mut().for_each(|group| group.policy.drill = DrillPolicy::Start);
            let resources = self.groups.iter_mut().flat_map(|group| &mut group.resources);
            for resource in resources.filter(|resource| resource.policy.default_exclusive) {
                resource.exclusive = Exclusive::Process;
            }
        }
        if version < 2 {
            for resource in self.groups.iter_mut().flat_map(|group| &mut group.resources) {
                resource.policy.unordered = false;
                resource.policy.default_exclusive = false;
            }
            self.nodes.iter_mut().for_each(|node| node.fence.clear());
            (self.notify, self.checks) = Default::default();
        }
        self
    }

    /// The plug-in library that provides a type; `None` for built-in types, OCF agents and systemd units.
    pub fn library(&self, kind: &TypeName) -> Option<&AbsolutePath> {
        self.types.iter().find(|registered| registered.name == *kind).map(|registered| &registered.library)
    }

    /// The configuration files of a node's fence devices.
    pub fn fence_devices(&self, node: &NodeName) -> &[AbsolutePath] {
        self.nodes.iter().find(|spec| spec.name == *node).map_or(&[], |spec| &spec.fence)
    }

    /// The failure domain declared for a node.
    pub fn failure_domain(&self, node: &NodeName) -> Option<&FailureDomain> {
        self.nodes.iter().find(|spec| spec.name == *node)?.failure_domain.as_ref()
    }
}

/// The `[[node]]` section of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSpec {
    /// Name of the node.
    pub name: NodeName,
    /// The node's failure domain. Voters are spread across failure domains.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure_domain: Option<FailureDomain>,
    /// Attributes that placement rules can test.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, String>,
    /// The capacity available to groups, by kind. Kinds that are not listed are unlimited.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub capacity: BTreeMap<String, u64>,
    /// The configuration files of the node's fence devices, in the order in which they are tried. Since protocol 2.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fence: Vec<AbsolutePath>,
}

/// A resource type provided by a native plug-in. It stays registered as long as the cluster configuration lists it,
/// regardless of the state of the library.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypeSpec {
    /// The type name: a single word that is not the name of a built-in type.
    pub name: TypeName,
    /// The plug-in's library, at the same path on every node.
    pub library: AbsolutePath,
}
