//! The identity and configuration of a resource, as passed to a monitor.

use model::desired::{ResourceSpec, Value};
use model::stored::RuntimeNames;
use model::{GroupName, ResourceName, TypeName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

/// The cluster-wide identifier of a resource. Monitors know resources by their runtime names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ResourceId {
    /// The group.
    pub group: GroupName,
    /// The resource.
    pub resource: ResourceName,
}

/// The parent slice of all resource slices.
const PARENT_SLICE: &str = "steadfast";

impl ResourceId {
    /// The runtime names of the resource with these configured names.
    #[must_use]
    pub fn to_runtime(&self, names: &RuntimeNames) -> Self {
        let resource = names.runtime_resource(&self.group, &self.resource).clone();
        Self { group: names.runtime_group(&self.group).clone(), resource }
    }

    /// The configured names of the resource with these runtime names, for messages and commands.
    #[must_use]
    pub fn to_configured(&self, names: &RuntimeNames) -> Self {
        let resource = names.configured_resource(&self.group, &self.resource).clone();
        Self { group: names.configured_group(&self.group).clone(), resource }
    }

    /// A name that is unique on a node and safe as a path component: group and resource names cannot contain a slash or
    /// `+`, or start with a dot.
    pub fn file_name(&self) -> String {
        format!("{}+{}", self.group, self.resource)
    }

    /// The file that holds the output of the resource's program or agent. Its backup has the additional extension `.1`.
    pub fn log_file(&self, run_dir: &Path) -> PathBuf {
        run_dir.join("log").join(self.file_name())
    }

    /// The systemd slice in which a unit of this resource runs. Dashes are escaped because they denote nested slices.
    pub fn slice_name(&self) -> String {
        let escaped = |name: &str| name.replace('-', "\\x2d");
        format!("{PARENT_SLICE}-{}:{}.slice", escaped(self.group.as_str()), escaped(self.resource.as_str()))
    }

    /// The cgroup directory of that slice, relative to systemd's root cgroup.
    pub fn slice_dir(&self) -> PathBuf {
        Path::new(&format!("{PARENT_SLICE}.slice")).join(self.slice_name())
    }

    /// The default name for agents: `GROUP.RESOURCE`. Agents use it in regular expressions and in the names of files,
    /// containers and attributes, so it contains only letters, digits, `_`, `-` and `.`. Dots in the group name are
    /// doubled. This keeps names unique, because no resource name starts with a dot.
    pub fn agent_name(&self) -> String {
        format!("{}.{}", self.group.as_str().replace('.', ".."), self.resource)
    }
}

impl fmt::Display for ResourceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.group, self.resource)
    }
}

/// The configuration that a monitor needs before it accepts calls for a resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    /// Id of the resource.
    pub id: ResourceId,
    /// Type of the resource.
    #[serde(rename = "type")]
    pub kind: TypeName,
    /// The parameters, with the type's defaults filled in.
    #[serde(default)]
    pub parameters: BTreeMap<String, Value>,
    /// The health checks that run while the resource is watched.
    #[serde(default)]
    pub checks: Checks,
    /// Only the cluster may start the resource, as far as its type can enforce that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reserved: bool,
}

/// The parameter that carries `instance_name`. Like every `CRM_meta_` parameter, it is exempt from validation.
const NAME_PARAMETER: &str = "CRM_meta_instance_name";

impl Instance {
    /// The instance of a configured resource.
    pub fn from_spec(group: &GroupName, spec: &ResourceSpec) -> Self {
        let (policy, defaults) = (&spec.policy, Checks::default());
        let checks = Checks {
            looks_alive_ms: policy.looks_alive_ms.unwrap_or(defaults.looks_alive_ms),
            is_alive_ms: policy.is_alive_ms.unwrap_or(defaults.is_alive_ms),
            looks_alive_deadline_ms: policy.check_within_ms.unwrap_or(defaults.looks_alive_deadline_ms),
            is_alive_deadline_ms: policy.check_within_ms.unwrap_or(defaults.is_alive_deadline_ms),
        };
        let id = ResourceId { group: group.clone(), resource: spec.name.clone() };
        Self {
            id,
            kind: spec.kind.clone(),
            parameters: Self::parameters_of(spec),
            checks,
            reserved: !policy.unmanaged,
        }
    }

    /// The parameters that a monitor receives for a resource.
    pub fn parameters_of(spec: &ResourceSpec) -> BTreeMap<String, Value> {
        let mut parameters = spec.parameters.clone();
        parameters.remove(NAME_PARAMETER);
        let name = spec.policy.instance_name.clone();
        parameters.extend(name.map(|name| (NAME_PARAMETER.to_owned(), Value::Text(name))));
        parameters
    }

    /// The name by which an agent knows the resource: its `instance_name`, or else [`ResourceId::agent_name`].
    pub fn agent_name(&self) -> String {
        self.text(NAME_PARAMETER).unwrap_or_else(|| self.id.agent_name())
    }

    /// Returns a parameter as the string that agents and plug-ins receive. List items are joined with spaces.
    pub fn text(&self, name: &str) -> Option<String> {
        self.parameters.get(name).map(as_text)
    }
}

/// Converts a parameter value to a string.
pub fn as_text(value: &Value) -> String {
    match value {
        Value::Flag(flag) => flag.to_string(),
        Value::Number(number) => number.to_string(),
        Value::Text(text) => text.clone(),
        Value::List(list) => list.join(" "),
        // Monitors never receive these: the daemon resolves references first.
        Value::Secret(_) | Value::ListWithSecrets(_) => value.to_string(),
    }
}

/// The intervals and timeouts of a resource's health checks, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checks {
    /// The interval of the quick check; 0 disables it.
    pub looks_alive_ms: u64,
    /// The timeout of the quick check.
    pub looks_alive_deadline_ms: u64,
    /// The interval of the thorough check; 0 disables it.
    pub is_alive_ms: u64,
    /// The timeout of the thorough check.
    pub is_alive_deadline_ms: u64,
}

impl Default for Checks {
    /// The intervals of 5 s and 60 s are those of Windows failover clusters. The timeouts are common among OCF agents.
    fn default() -> Self {
        Self {
            looks_alive_ms: 5_000,
            looks_alive_deadline_ms: 20_000,
            is_alive_ms: 60_000,
            is_alive_deadline_ms: 30_000,
        }
    }
}

#[cfg(test)]
crate::golden::formats!("instance": ResourceId, Instance, Checks);
