//! Decides whether a group can be drilled, and derives the steps of its drill.

use crate::DEFAULT_ONLINE_TIMEOUT;
use model::catalogue::DrillSupport;
use model::desired::{ClusterSpec, DrillPolicy, ExclusiveClaim, GroupSpec, ResourceSpec};
use model::{ResourceName, TypeName};
use resource_api::Instance;
use resource_api::drill::{DrillPlan, DrillStep};
use resource_api::listener::Listener;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Why a group is not drilled.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Undrillable {
    /// The configuration disables drills.
    #[error("the group has `drill = \"off\"`")]
    Disabled,
    /// The cluster does not start the group.
    #[error("the group is unmanaged")]
    Unmanaged,
    /// The instances of the group need each other.
    #[error("a group with primaries is not drilled")]
    HasPrimaries,
    /// The resource needs storage, or acts outside the node.
    #[error("{0} ({1}) cannot run in a drill")]
    Resource(ResourceName, TypeName),
    /// The group has only addresses and the like.
    #[error("the group has no service")]
    NoService,
}

/// How a drill treats a resource.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Treatment {
    Started,
    /// The services do not need it, or the copy provides it.
    Omitted,
    Unsupported,
}

fn treatment(resource: &ResourceSpec) -> Treatment {
    match resource.kind.facts().drill {
        _ if resource.policy.optional || resource.policy.unmanaged => Treatment::Omitted,
        _ if resource.storage_access().is_some() => Treatment::Unsupported,
        _ if resource.is_address() || resource.is_load_balancer_probe() => Treatment::Omitted,
        DrillSupport::Omitted => Treatment::Omitted,
        DrillSupport::Started => Treatment::Started,
        DrillSupport::StartedIfConfined if crate::protection::is_confined_agent(resource) => {
            Treatment::Started
        }
        DrillSupport::StartedIfConfined | DrillSupport::Unsupported => Treatment::Unsupported,
    }
}

/// Checks that a group can be drilled.
pub fn check_drillable(group: &GroupSpec) -> Result<(), Undrillable> {
    let find = |wanted| group.resources.iter().find(|resource| treatment(resource) == wanted);
    match (&group.policy.drill, find(Treatment::Unsupported)) {
        (DrillPolicy::Off, _) => Err(Undrillable::Disabled),
        _ if group.policy.unmanaged => Err(Undrillable::Unmanaged),
        (DrillPolicy::Command(_), _) => Ok(()),
        _ if group.has_primaries() => Err(Undrillable::HasPrimaries),
        (_, Some(resource)) => Err(Undrillable::Resource(resource.name.clone(), resource.kind.clone())),
        _ => find(Treatment::Started).map(drop).ok_or(Undrillable::NoService),
    }
}

/// The drill of a group. `cluster` provides the groups that it runs with, and the disks of all groups.
pub fn plan_drill(cluster: &ClusterSpec, group: &GroupSpec) -> Result<DrillPlan, Undrillable> {
    check_drillable(group)?;
    let step = |resource: &ResourceSpec| DrillStep::Resource {
        instance: Instance::from_spec(&group.name, resource),
        timeout_ms: resource.policy.online_within_ms.unwrap_or(DEFAULT_ONLINE_TIMEOUT.as_secs() * 1_000),
    };
    let steps = match &group.policy.drill {
        DrillPolicy::Command(command) => vec![DrillStep::Command(command.clone())],
        _ => started_resources(group).map(step).collect(),
    };
    let resources = cluster.groups.iter().chain([group]).flat_map(|group| &group.resources);
    Ok(DrillPlan {
        steps,
        addresses: virtual_ips(cluster, group),
        cluster_mounts: resources
            .flat_map(ResourceSpec::mounted_directories)
            .map(ToOwned::to_owned)
            .collect(),
        image_store: None,
        names: Default::default(),
        files: None,
        is_owner: false,
        is_control: false,
    })
}

/// The same drill, with at most this long for each start.
pub fn with_timeout_limit(mut plan: DrillPlan, limit_ms: u64) -> DrillPlan {
    for step in &mut plan.steps {
        if let DrillStep::Resource { timeout_ms, .. } = step {
            *timeout_ms = limit_ms.min(*timeout_ms);
        }
    }
    plan
}

/// The same drill, which passes only if the services open these listeners.
pub fn with_listeners(mut plan: DrillPlan, listeners: BTreeSet<Listener>) -> DrillPlan {
    plan.steps.extend((!listeners.is_empty()).then_some(DrillStep::Listeners(listeners)));
    plan
}

/// The number of steps without the wait for listeners, which not every drill of a group has.
pub fn count_start_steps(plan: &DrillPlan) -> usize {
    plan.steps.iter().filter(|step| !matches!(step, DrillStep::Listeners(_))).count()
}

/// The resources of a drill's steps, in order, unless a command replaces them.
pub(super) fn started_resources(group: &GroupSpec) -> impl Iterator<Item = &ResourceSpec> {
    start_order(group).into_iter().filter(|resource| treatment(resource) == Treatment::Started)
}

/// Dependencies come first. A health check waits for its service, so it follows all others that can start.
fn start_order(group: &GroupSpec) -> Vec<&ResourceSpec> {
    let mut left: Vec<&ResourceSpec> = group.resources.iter().collect();
    left.sort_by_key(|resource| resource.kind.facts().checks_services);
    let mut order = Vec::new();
    while !left.is_empty() {
        let is_ready = |resource: &&ResourceSpec| {
            let mut needed = resource.depends_on.iter().flat_map(|any| any.names());
            !needed.any(|name| left.iter().any(|other| other.name == *name))
        };
        order.push(left.remove(left.iter().position(is_ready).unwrap_or(0)));
    }
    order
}

/// The addresses of the group, and of the groups that it runs with, directly or indirectly.
pub(super) fn virtual_ips(cluster: &ClusterSpec, group: &GroupSpec) -> BTreeSet<IpAddr> {
    let (mut pending, mut visited, mut addresses) = (vec![group], BTreeSet::new(), BTreeSet::new());
    while let Some(next) = pending.pop() {
        addresses.extend(next.resources.iter().filter_map(|resource| match resource.exclusive_claim()? {
            (_, ExclusiveClaim::Address(address)) => Some(address),
            _ => None,
        }));
        let unvisited = next.policy.runs_with.iter().filter(|target| visited.insert(&target.group));
        pending.extend(unvisited.filter_map(|target| cluster.group(&target.group)));
    }
    addresses
}

/// A hash of the settings that decide what a drill starts. Results are comparable only under the same definition.
pub fn definition_hash(group: &GroupSpec) -> u64 {
    let mut hasher = blake3::Hasher::new();
    for resource in
        start_order(group).into_iter().filter(|it| treatment(it) != Treatment::Omitted || it.is_address())
    {
        hasher.update(format!("{} {:?}\n", resource.kind, resource.policy.online_within_ms).as_bytes());
        for (name, value) in &resource.parameters {
            hasher.update(format!("{name}={value}\n").as_bytes());
        }
    }
    hasher.update(group.policy.drill.to_string().as_bytes());
    crate::digest::to_short_digest(&hasher)
}
