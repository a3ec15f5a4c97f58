//! Schedules the checks of resources whose groups run on other nodes, so that this node is not chosen, or forecast, as a
//! successor that cannot start them.
//!
//! * Addresses are validated whenever an interface goes down or comes up here.
//! * Disks and load balancer probes are validated periodically.
//! * So are services, which may lack a program, a systemd unit or a document root. Something that the cluster does not
//!   know of may provide those files when the group starts. The resulting obstacle is therefore unconfirmed from the
//!   beginning: the node is still tried if no other one is ready.
//! * An address that is present here is probed. It is *stray* if it was assigned to this node externally.

use super::dependencies::{is_independent, is_virtual_ip};
use super::groups::{Groups, select_resources};
use super::local_group::LocalGroup;
use super::local_resource::{LocalResource, resource_id};
use super::ownerships::Ownerships;
use model::desired::{ExclusiveClaim, GroupSpec, ResourceSpec};
use model::{Moment, ResourceName};
use resource_api::{ResourceId, Verb};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

/// The interval at which a standby validates a disk or a load balancer probe.
const DEVICE_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The delay before the first check of a service. A new group is placed during this time.
const FIRST_CHECK_DELAY: Duration = Duration::from_secs(3);

const SERVICE_CHECK_INTERVAL: Duration = Duration::from_secs(15);

/// The minimum time between the checks of any two services. A check may start a process, so this limits the CPU usage
/// of a node with many groups, whose checks are less frequent.
const CHECK_SPACING: Duration = Duration::from_millis(500);

/// The checks of one resource.
#[derive(Debug, Default)]
pub(super) struct StandbyCheck {
    /// When this disk, service or load balancer probe is next validated. `None` before the first check is scheduled.
    due: Option<Moment>,
    /// The interfaces that were down when this address was last validated.
    links_down: Vec<String>,
    /// The resource is being probed because this address is present on the node although the resource is offline.
    suspected_stray: Option<IpAddr>,
}

impl StandbyCheck {
    pub(super) fn take_suspected_stray(&mut self) -> Option<IpAddr> {
        self.suspected_stray.take()
    }
}

/// The addresses to validate, because the interfaces that are down have changed since their last check.
pub(super) fn take_due_addresses(
    groups: &mut Groups,
    ownerships: &Ownerships,
    links_down: &[String],
) -> Vec<ResourceId> {
    let elsewhere = groups.with_addresses().filter(|local| !ownerships.is_held(&local.name));
    let due = select_resources(elsewhere, |local, name, resource| {
        resource.standby_check.links_down != links_down
            && is_idle_address(resource)
            && resource.obstacle.detected_by() != Some(Verb::Probe)
            // Another resource of the group may be the one that sets the interface up.
            && is_independent(&local.resources, name)
    });
    update_checks(groups, &due, |check| check.links_down = links_down.to_vec());
    due
}

/// The disks and load balancer probes to validate. An obstacle has its own schedule.
pub(super) fn take_due_devices(groups: &mut Groups, ownerships: &Ownerships, now: Moment) -> Vec<ResourceId> {
    let due = select_resources(groups.polled(), |local, name, resource| {
        has_periodic_check(&resource.spec)
            && resource.standby_check.due.is_none_or(|due| due <= now)
            && !resource.obstacle.is_present()
            && !ownerships.is_held(&local.name)
            && resource.is_idle()
            && is_validation_conclusive(local, name)
    });
    update_checks(groups, &due, |check| check.due = Some(now.plus(DEVICE_CHECK_INTERVAL)));
    due
}

/// The offline resources to probe, because their address is among the local addresses `here`.
pub(super) fn take_suspected_strays(
    groups: &mut Groups,
    ownerships: &Ownerships,
    here: &BTreeSet<IpAddr>,
) -> Vec<ResourceId> {
    let mut found = Vec::new();
    for local in groups.all_mut().filter(|local| !ownerships.is_held(&local.name)) {
        for (name, resource) in local.resources.iter_mut() {
            let suspect = match resource.spec.exclusive_claim() {
                Some((_, ExclusiveClaim::Address(address))) if resource.is_idle() => {
                    here.get(&address).copied()
                }
                _ => None,
            };
            resource.standby_check.suspected_stray = suspect;
            found.extend(suspect.map(|_| resource_id(&local.name, name)));
        }
    }
    found
}

/// Spaces the checks of all services.
#[derive(Debug, Default)]
pub(super) struct ServiceSchedule {
    /// The earliest time for the next check.
    next_check: Moment,
}

impl ServiceSchedule {
    /// The service whose check is most overdue. An obstacle has its own schedule.
    pub(super) fn take_due(
        &mut self,
        groups: &mut Groups,
        ownerships: &Ownerships,
        has_cluster_storage: bool,
        now: Moment,
    ) -> Vec<ResourceId> {
        if now < self.next_check {
            return Vec::new();
        }
        self.next_check = now.plus(CHECK_SPACING);
        let (mut unscheduled, mut overdue) = (Vec::new(), Vec::new());
        for local in groups.with_services().filter(|local| !ownerships.is_held(&local.name)) {
            let services =
                local.resources.iter().filter(|(_, it)| is_checked_service(local, it, has_cluster_storage));
            for (name, service) in services {
                match service.standby_check.due {
                    None => unscheduled.push(resource_id(&local.name, name)),
                    Some(due) if due <= now && !service.obstacle.is_present() => {
                        overdue.push((due, &local.name, name));
                    }
                    Some(_) => {}
                }
            }
        }
        let due = Vec::from_iter(overdue.into_iter().min().map(|(_, group, name)| resource_id(group, name)));
        update_checks(groups, &unscheduled, |check| check.due = Some(now.plus(FIRST_CHECK_DELAY)));
        update_checks(groups, &due, |check| check.due = Some(now.plus(SERVICE_CHECK_INTERVAL)));
        due
    }
}

fn update_checks(groups: &mut Groups, ids: &[ResourceId], update: impl Fn(&mut StandbyCheck)) {
    for id in ids {
        if let Some(resource) = groups.resource_mut(&id.group, &id.resource) {
            update(&mut resource.standby_check);
        }
    }
}

/// Whether [`ServiceSchedule`] may validate the resource now.
pub(super) fn is_checked_service(
    local: &LocalGroup,
    resource: &LocalResource,
    has_cluster_storage: bool,
) -> bool {
    resource.is_idle()
        && !resource.spec.policy.optional
        && resource.spec.kind.facts().is_service
        && local.spec.as_ref().is_some_and(|spec| is_self_contained(spec, has_cluster_storage))
}

pub(super) fn is_idle_address(resource: &LocalResource) -> bool {
    is_virtual_ip(&resource.spec) && resource.is_idle()
}

/// Whether [`take_due_devices`] applies to the resource.
pub(super) fn has_periodic_check(spec: &ResourceSpec) -> bool {
    is_block_device(spec) || spec.is_load_balancer_probe()
}

fn is_block_device(spec: &ResourceSpec) -> bool {
    let device = spec.kind.facts().device.and_then(|key| spec.text_parameter(key));
    device.is_some_and(|device| device.starts_with("/dev/"))
}

/// Whether the validation of the resource is conclusive while the group runs elsewhere.
pub(super) fn is_validation_conclusive(local: &LocalGroup, name: &ResourceName) -> bool {
    let Some(resource) = local.resources.get(name) else { return false };
    resource.spec.is_load_balancer_probe() || is_independent_disk(local, &resource.spec)
}

/// Whether the resource is a disk whose device no other resource or group may provide, so that it must exist even
/// while the group runs elsewhere.
fn is_independent_disk(local: &LocalGroup, disk: &ResourceSpec) -> bool {
    let is_other_storage = |other: &LocalResource| other.spec.is_disk() && !is_block_device(&other.spec);
    is_block_device(disk)
        && disk.depends_on.is_empty()
        && local.spec.as_deref().is_some_and(is_unlinked)
        && !local.resources.values().any(is_other_storage)
}

pub(crate) fn provides_storage(group: &GroupSpec) -> bool {
    group.resources.iter().any(|resource| resource.storage_access().is_some())
}

/// Whether the group depends on no other group.
fn is_unlinked(group: &GroupSpec) -> bool {
    let policy = &group.policy;
    policy.prerequisites().next().is_none() && policy.prefer_after.is_empty()
}

/// Whether the files of the group's services cannot be on a disk that the cluster mounts.
pub(crate) fn is_self_contained(group: &GroupSpec, has_cluster_storage: bool) -> bool {
    !has_cluster_storage || is_unlinked(group) && !provides_storage(group)
}
