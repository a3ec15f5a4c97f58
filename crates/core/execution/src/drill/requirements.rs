//! Derives the static checks of a standby from a group's definition.

use super::plan::{check_drillable, started_resources, virtual_ips};
use model::ResourceName;
use model::catalogue::Prerequisite;
use model::desired::{
    ClusterSpec, DrillPolicy, FileScope, GroupSpec, PublishedPort, ResourceSpec, StorageAccess, Value,
};
use resource_api::drill::Requirement;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

/// The directories that no resource is expected to provide.
const SYSTEM_DIRS: [&str; 6] = ["/bin", "/etc", "/lib", "/lib64", "/sbin", "/usr"];

/// The checks of one group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupChecks {
    /// The resources that a start requires.
    pub resources: Vec<ResourceChecks>,
    /// Whether the group mounts a file system, whose files have the same numeric owners on every node.
    pub has_disk: bool,
    /// Whether a resource may provide files anywhere outside the system's directories.
    has_unknown_mounts: bool,
    /// The paths that a takeover installs.
    pub published: FileScope,
    /// The addresses that the node has when it runs the group.
    pub virtual_ips: BTreeSet<IpAddr>,
    /// Whether probes are enabled, and no hook or resource of the group may change routes or firewall rules.
    pub allows_probes: bool,
}

/// The checks of one resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResourceChecks {
    pub name: ResourceName,
    /// The requirements that its parameters show.
    pub requirements: Vec<Requirement>,
    /// The step of the group's drill that starts it.
    pub step: Option<usize>,
    /// Whether its environment changes the search for libraries.
    pub has_own_libraries: bool,
    /// Whether its listeners are in a network namespace of its own.
    pub is_container: bool,
}

impl GroupChecks {
    /// Derives the checks. A group that stays with its data has none, because no node takes it over.
    pub fn of(cluster: &ClusterSpec, group: &GroupSpec) -> Self {
        if group.policy.unmanaged || !group.has_primaries() && group.local_database().is_some() {
            return Self::default();
        }
        let policy = &group.policy;
        let is_linked = policy.prerequisites().next().is_some();
        let others: &[GroupSpec] = if is_linked { &cluster.groups } else { &[] };
        let providers = || others.iter().chain([group]).flat_map(|it| &it.resources);
        let has_own_interfaces =
            providers().any(|it| it.kind.agent().is_some_and(|(_, agent)| agent.0.starts_with("iface-")));
        let is_started = check_drillable(group).is_ok() && !matches!(policy.drill, DrillPolicy::Command(_));
        let started = is_started.then(|| started_resources(group)).into_iter().flatten();
        let steps: BTreeMap<&ResourceName, usize> = started.map(|it| &it.name).zip(0..).collect();
        let checks = |resource: &ResourceSpec| ResourceChecks {
            name: resource.name.clone(),
            requirements: requirements(resource, has_own_interfaces),
            step: steps.get(&resource.name).copied(),
            has_own_libraries: (resource.parameters.get("environment"))
                .is_some_and(|variables| variables.to_string().contains("LD_LIBRARY_PATH")),
            is_container: resource.is_container(),
        };
        let required = group.resources.iter().filter(|it| !it.policy.optional && !it.policy.unmanaged);
        let mut resources: Vec<ResourceChecks> = required.map(checks).collect();
        // A drill whose command is missing on all nodes would only be inconclusive.
        if let (DrillPolicy::Command(command), Some(last)) = (&policy.drill, resources.last_mut()) {
            last.requirements.extend(command.first().map(|program| Requirement::Program(program.into())));
        }
        Self {
            resources,
            has_disk: group.resources.iter().any(|resource| resource.mounted_directories().next().is_some()),
            has_unknown_mounts: providers().any(provides_unknown_files),
            published: group.file_scope(),
            virtual_ips: virtual_ips(cluster, group),
            allows_probes: policy.network_probes != Some(false)
                && policy.hooks.is_empty()
                && !providers().any(may_change_network),
        }
    }

    /// Whether the requirement must hold before the group's resources have started.
    pub fn applies(&self, requirement: &Requirement) -> bool {
        match requirement {
            Requirement::Program(path) | Requirement::Path(path) => self.is_node_path(path),
            _ => true,
        }
    }

    /// Whether no resource may provide the path.
    pub fn is_node_path(&self, path: &Path) -> bool {
        path.is_absolute()
            && (!self.has_unknown_mounts || SYSTEM_DIRS.iter().any(|dir| path.starts_with(dir)))
    }
}

fn provides_unknown_files(resource: &ResourceSpec) -> bool {
    let is_storage = resource.storage_access() == Some(StorageAccess::Storage);
    resource.mounted_directories().next().is_none()
        && resource.kind.agent().map_or(is_storage, |(_, agent)| agent.provides_files())
}

/// An agent that runs no service and provides no storage may be a route, a port filter or an interface.
fn may_change_network(resource: &ResourceSpec) -> bool {
    let is_known = resource.is_address()
        || resource.is_database()
        || resource.storage_access().is_some()
        || crate::protection::is_confined_agent(resource);
    let has_routes =
        matches!(resource.parameters.get("routes"), Some(Value::List(routes)) if !routes.is_empty());
    has_routes || resource.kind.is_agent() && !is_known
}

fn requirements(resource: &ResourceSpec, has_own_interfaces: bool) -> Vec<Requirement> {
    let list = |key: &str| match resource.parameters.get(key) {
        Some(Value::Text(text)) if !text.is_empty() => std::slice::from_ref(text),
        Some(Value::List(items)) => items.as_slice(),
        _ => &[],
    };
    let text = |key: &str| list(key).first();
    let path = |key| text(key).map(|path| Requirement::Path(PathBuf::from(path)));
    let program = |key| text(key).map(|path| Requirement::Program(PathBuf::from(path)));
    let user = |key| text(key).filter(|it| it.parse::<u32>().is_err()).cloned().map(Requirement::User);
    let port = |key| text(key).and_then(|address| address.parse().ok()).map(require_tcp_port);
    let interface = |key| text(key).filter(|_| !has_own_interfaces).cloned().map(Requirement::Interface);
    let facts = resource.kind.facts();
    let found = match (facts.container, facts.virtual_ip) {
        (Some(keys), _) => {
            let sources = resource.container_volumes().map(|it| it.host_path().map(Path::to_owned));
            let ports =
                list(keys.ports).iter().map(|it| it.parse::<PublishedPort>().ok().filter(|it| !it.is_udp));
            let ports = ports.map(|port| Some(require_tcp_port(SocketAddr::V4(port?.host))));
            sources.map(|source| source.map(Requirement::Path)).chain(ports).collect()
        }
        (_, Some(keys)) if text(keys.interface).is_some() => vec![interface(keys.interface)],
        (_, Some(keys)) if !has_own_interfaces && !resource.is_routed_address() => {
            let (address, prefix_len) =
                text(keys.address).and_then(|it| it.split_once('/')).unwrap_or_default();
            let subnet = address.parse().ok().zip(prefix_len.parse().ok());
            vec![subnet.map(|(address, prefix_len)| Requirement::Subnet(address, prefix_len))]
        }
        // The parameter may include a label, as in `eth0:1`.
        _ if resource.is_address() => {
            vec![interface("nic").filter(|_| !text("nic").is_some_and(|it| it.contains(':')))]
        }
        _ => {
            let required = facts.prerequisites.iter().map(|&(key, prerequisite)| match prerequisite {
                Prerequisite::Path => path(key),
                Prerequisite::ProgramOrCommandLine if text(key)?.contains(' ') => None,
                Prerequisite::Program | Prerequisite::ProgramOrCommandLine => program(key),
                Prerequisite::User => user(key),
                Prerequisite::Port => port(key),
            });
            required.collect()
        }
    };
    found.into_iter().flatten().collect()
}

fn require_tcp_port(address: SocketAddr) -> Requirement {
    Requirement::Port(resource_api::listener::Listener::from_tcp_address(address))
}
