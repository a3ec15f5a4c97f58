//! The decisions about what a running service is observed to do (docs/design/observation.md).
//!
//! * [`listeners`]: whether the service listens and accepts connections.
//! * [`holes`]: whether its gate covers it.
//! * [`files`], [`network`]: whether a standby has the files and the network access that the service has on its owner.
//!
//! The owner reports an [`Observation`] with the state of the group. The other nodes fetch a [`ServiceFootprint`], which
//! therefore outlives the owner.

pub mod files;
pub mod holes;
pub mod listeners;
pub mod network;

use crate::protection::{GateScope, needs_confirmation};
use model::Timestamp;
use model::catalogue::Confinement;
use model::desired::{GroupSpec, ResourceSpec};
use model::stored::ClusterState;
use planner::State;
use resource_api::ResourceId;
use resource_api::listener::Listener;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub use model::stored::OBSERVATION_PROTOCOL;

/// The kinds of resources that are observed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServiceKind {
    Process,
    Unit,
    Agent,
    /// An agent that is known to run a database server, and whose monitor does not confirm where that runs.
    DatabaseAgent,
    /// Only its sockets are observed, in its own network namespace.
    Container,
}

impl ServiceKind {
    /// Returns `None` for the types that check themselves.
    pub fn from_spec(spec: &ResourceSpec) -> Option<Self> {
        let facts = spec.kind.facts();
        match facts.gate {
            _ if spec.is_container() => Some(Self::Container),
            GateScope::Unit => Some(Self::Unit),
            GateScope::Processes if facts.confinement == Confinement::DependsOnCommand => Some(Self::Process),
            GateScope::Processes
                if spec.kind.is_agent() && spec.is_database() && !needs_confirmation(spec) =>
            {
                Some(Self::DatabaseAgent)
            }
            GateScope::Processes if spec.kind.is_agent() => Some(Self::Agent),
            _ => None,
        }
    }

    /// Whether an agent starts the service, which may then be anywhere. The cluster itself puts any other in its cgroup.
    pub fn is_agent(self) -> bool {
        matches!(self, Self::Agent | Self::DatabaseAgent)
    }
}

/// How a service came to run on its node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Origin {
    /// It was running although the cluster had not started it.
    #[default]
    Adopted,
    /// It was running under a previous daemon.
    Inherited,
    /// This daemon has started it, with the monitor call that has this ID.
    Started(u64),
}

/// A service that may run in an open group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunningService {
    pub id: ResourceId,
    pub kind: ServiceKind,
    /// Also identifies the run: it changes with each start.
    pub origin: Origin,
    pub state: State,
    /// The time in which the service must open its listeners. `None` in a group with primaries, where they depend on
    /// the role.
    pub listen_timeout: Option<Duration>,
}

/// Why a running service serves no clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Unavailability {
    /// It has not opened its listeners yet.
    Starting,
    /// It has no listeners although it should, or it hangs. Contains the description.
    Degraded(String),
}

/// The owner's findings about a running service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Observation {
    /// Absent if the service listens and accepts, and if it is not known to have listeners.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unavailability: Option<Unavailability>,
    /// The directories on the node's own disks in which the service keeps state.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub state_dirs: BTreeSet<PathBuf>,
}

impl Observation {
    /// The reason why the service is degraded.
    pub fn degradation_reason(&self) -> Option<&str> {
        match &self.unavailability {
            Some(Unavailability::Degraded(reason)) => Some(reason),
            _ => None,
        }
    }

    /// The state that a move or a takeover would leave behind, unless the configuration has accepted that.
    pub fn state_left_behind<'o>(&'o self, group: &'o GroupSpec) -> impl Iterator<Item = &'o Path> {
        let stays = group.possible_owners.len() == 1 || group.local_database().is_some();
        let moves = !stays && group.policy.clones.is_none();
        let is_disposable =
            |dir: &Path| group.policy.disposable.iter().any(|it| dir.starts_with(it.as_path()));
        self.state_dirs.iter().map(PathBuf::as_path).filter(move |dir| moves && !is_disposable(dir))
    }
}

/// The needs of a service that have been observed, on any node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceFootprint {
    /// The [`footprint_version`] under which it was recorded.
    pub version: u64,
    /// The listeners that it does not share with another program.
    pub listeners: BTreeSet<Listener>,
    /// When the cluster started the current run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    /// The user of its unprivileged processes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The programs, modules and configuration that it has read from the node's own disks.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<PathBuf, files::UsedFile>,
    /// The private addresses that it connects to, or that its configuration names.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub backends: BTreeSet<SocketAddr>,
    /// Why `files` is incomplete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gap: Option<files::FootprintGap>,
}

/// A hash of the resource's definition. A footprint holds only under the same version, but outlasts a publication:
/// files with which the service no longer listens are an outage.
///
/// `None` if the resource is not configured, or if its group is offline, which is how an administrator discards one.
pub fn footprint_version(state: &ClusterState, id: &ResourceId) -> Option<u64> {
    let group = state.spec.group(&id.group).filter(|group| !state.is_wanted_offline(&group.name))?;
    let resource = group.resources.iter().find(|resource| resource.name == id.resource)?;
    let mut hasher = blake3::Hasher::new();
    hasher.update(format!("{}\n", resource.kind).as_bytes());
    for (name, value) in &resource.parameters {
        hasher.update(format!("{name}={value}\n").as_bytes());
    }

    Some(crate::digest::to_short_digest(&hasher))
}

#[cfg(test)]
crate::golden::formats!("observation": Unavailability, Observation, ServiceFootprint);

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn state_is_left_behind_unless_the_group_stays_or_declares_it_disposable() {
        let observation =
            Observation { state_dirs: ["/var/lib/kea".into()].into(), ..Observation::default() };
        let is_left =
            |group| observation.state_left_behind(&serde_json::from_value(group).unwrap()).count() == 1;
        assert!(is_left(json!({"name": "dhcp"})));
        assert!(is_left(
            json!({"name": "dhcp", "policy": {"disposable": ["/var/lib/ke", "/var/lib/kea/a"]}})
        ));
        assert!(!is_left(json!({"name": "dhcp", "policy": {"disposable": ["/var/lib/kea"]}})));
        assert!(!is_left(json!({"name": "dhcp", "possible_owners": ["n1"]})));
    }

    #[test]
    fn footprint_is_discarded_by_an_edit_of_its_resource() {
        let version = |name: &str, port: &str| {
            let resource = json!({
                "name": name, "type": "process", "exclusive": "process", "parameters": {"command": ["/a", port]}
            });
            let state = json!({"spec": {"groups": [{"name": "web", "resources": [resource]}]}});
            let id = ResourceId { group: "web".parse().unwrap(), resource: "app".parse().unwrap() };
            footprint_version(&serde_json::from_value(state).unwrap(), &id)
        };
        assert_eq!(version("app", "80"), version("app", "80"));
        assert_ne!(version("app", "80"), version("app", "81"));
        assert_eq!(version("other", "80"), None);
    }
}
