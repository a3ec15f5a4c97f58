//! Validates the services of groups on other nodes, so that the forecast does not count on a standby that lacks a
//! program, a systemd unit or a document root. Also takes the results of the drills for the report.
//!
//! Something that the cluster does not know of may provide those files when the group starts. The resulting obstacle is
//! therefore unconfirmed from the beginning: the node is still tried if no other one is ready.

use super::local::{LocalGroup, LocalResource};
use super::{Clock, Runner};
use crate::drill::StandbyReport;
use model::desired::{GroupSpec, ResourceSpec};
use model::{GroupName, Moment, ResourceName};
use planner::State;
use std::collections::BTreeSet;
use std::time::Duration;

/// The delay before the first check of a service. A new group is placed during this time.
const FIRST_CHECK_DELAY: Duration = Duration::from_secs(3);

const CHECK_INTERVAL: Duration = Duration::from_secs(15);

/// The minimum time between the checks of any two services. A check may start a process, so this limits the CPU usage
/// of a node with many groups, whose checks are less frequent.
const CHECK_SPACING: Duration = Duration::from_millis(500);

impl Runner {
    /// Sets the results of this node's drills, for the next report.
    pub fn set_standby_reports<'a>(
        &mut self,
        reports: impl Iterator<Item = (&'a GroupName, Option<StandbyReport>)>,
    ) {
        for (group, report) in reports {
            if let Some(local) = self.groups.get_mut(group).filter(|local| local.standby != report) {
                local.standby = report;
                self.mark_changed(group);
            }
        }
    }

    /// The open groups whose required resources all run. Such a start replaces the result of a drill.
    pub fn online_groups(&self) -> BTreeSet<GroupName> {
        let is_online = |local: &&LocalGroup| {
            let mut required = local.resources.values().filter(|it| !it.spec.policy.optional);
            required.all(|resource| resource.state.is_serving())
        };
        let open = self.indexes.open.iter().filter_map(|name| self.groups.get(name));
        open.filter(is_online).map(|local| local.name.clone()).collect()
    }

    /// Validates the service whose check is most overdue.
    pub(super) fn check_standby_services(&mut self, clock: Clock) {
        if clock.boot < self.next_service_check {
            return;
        }
        self.next_service_check = clock.boot.plus(CHECK_SPACING);
        let mut most_overdue: Option<(Moment, &GroupName, ResourceName)> = None;
        for group in self.indexes.with_services.iter().filter(|group| !self.held.contains_key(*group)) {
            let local = self.groups.get_mut(group).filter(|local| local.is_self_contained(self.has_storage));
            let Some(local) = local else { continue };
            for (name, resource) in local.resources.iter_mut().filter(|(_, it)| it.is_idle_service()) {
                if resource.next_standby_check == Moment::default() {
                    resource.next_standby_check = clock.boot.plus(FIRST_CHECK_DELAY);
                }
                let due = resource.next_standby_check;
                let is_first = most_overdue.as_ref().is_none_or(|(earliest, ..)| due < *earliest);
                // An obstacle has its own schedule.
                if due <= clock.boot && is_first && resource.obstacle.is_none() {
                    most_overdue = Some((due, group, name.clone()));
                }
            }
        }
        let Some((group, name)) = most_overdue.map(|(_, group, name)| (group.clone(), name)) else {
            return;
        };
        if let Ok(resource) = self.resource_mut(&group, &name) {
            resource.next_standby_check = clock.boot.plus(CHECK_INTERVAL);
        }
        self.call_monitor(&group, &name, resource_api::Verb::Validate);
    }

    /// Whether a validation that has just ended was one of [`Self::check_standby_services`].
    pub(super) fn is_standby_service(&self, group: &GroupName, name: &ResourceName) -> bool {
        self.groups.get(group).is_some_and(|local| {
            local.resources.get(name).is_some_and(LocalResource::is_idle_service)
                && local.is_self_contained(self.has_storage)
        })
    }
}

pub(crate) fn provides_storage(group: &GroupSpec) -> bool {
    group.resources.iter().any(|resource| resource.storage_access().is_some())
}

/// Whether the group depends on no other group.
pub(super) fn is_unlinked(group: &GroupSpec) -> bool {
    let policy = &group.policy;
    policy.prerequisites().next().is_none() && policy.prefer_after.is_empty()
}

/// Whether the files of the group's services cannot be on a disk that the cluster mounts.
pub(crate) fn is_self_contained(group: &GroupSpec, has_cluster_storage: bool) -> bool {
    !has_cluster_storage || is_unlinked(group) && !provides_storage(group)
}

fn is_service(resource: &ResourceSpec) -> bool {
    resource.kind.facts().is_service
}

impl LocalGroup {
    fn is_self_contained(&self, has_cluster_storage: bool) -> bool {
        self.spec.as_ref().is_some_and(|spec| is_self_contained(spec, has_cluster_storage))
    }
}

impl LocalResource {
    fn is_idle_service(&self) -> bool {
        self.state == State::Offline
            && self.call.is_none()
            && !self.spec.policy.optional
            && is_service(&self.spec)
    }
}
