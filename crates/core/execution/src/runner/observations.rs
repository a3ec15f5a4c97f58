//! Lists the services that the daemon observes, and adds its findings to the report. The runner acts on none of them.

use super::local::LocalGroup;
use super::{DEFAULT_ONLINE_TIMEOUT, Runner};
use crate::observation::{Observation, Origin, RunningService, ServiceKind, Unavailability};
use model::desired::GroupSpec;
use model::{GroupName, ResourceName};
use resource_api::ResourceId;
use std::collections::BTreeSet;
use std::time::Duration;

/// The current run of a resource.
#[derive(Debug, Default)]
pub(super) struct ObservedRun {
    origin: Origin,
    observation: Observation,
}

impl ObservedRun {
    pub(super) fn from_previous_daemon() -> Self {
        Self { origin: Origin::Inherited, ..Self::default() }
    }
}

impl LocalGroup {
    /// The findings about the resources that serve, unless they are empty.
    pub(super) fn list_observations(&self) -> impl Iterator<Item = (&ResourceName, &Observation)> {
        let serving = self.resources.iter().filter(|(_, resource)| resource.state.is_serving());
        let all = serving.map(|(name, resource)| (name, &resource.run.observation));
        all.filter(|(_, observation)| **observation != Observation::default())
    }

    /// Why a resource that serves is unavailable to clients.
    pub(super) fn find_unavailability(&self) -> Option<(&ResourceName, &Unavailability)> {
        let is_required = |name| self.resources.get(name).is_some_and(|it| !it.spec.policy.optional);
        let mut required = self.list_observations().filter(|(name, _)| is_required(*name));
        required.find_map(|(name, observation)| Some((name, observation.unavailability.as_ref()?)))
    }
}

impl Runner {
    /// The observed services that may run in the open groups.
    pub fn list_running_services(&self) -> Vec<RunningService> {
        let mut services = Vec::new();
        for local in self.indexes.open.iter().filter_map(|name| self.groups.get(name)) {
            let has_primaries = local.spec.as_deref().is_some_and(GroupSpec::has_primaries);
            for (name, resource) in local.resources.iter().filter(|(_, resource)| resource.state.may_run()) {
                let Some(kind) = ServiceKind::from_spec(&resource.spec) else { continue };
                let timeout = resource.spec.policy.online_within_ms.map(Duration::from_millis);
                services.push(RunningService {
                    id: ResourceId { group: local.name.clone(), resource: name.clone() },
                    kind,
                    origin: resource.run.origin,
                    state: resource.state,
                    listen_timeout: (!has_primaries).then(|| timeout.unwrap_or(DEFAULT_ONLINE_TIMEOUT)),
                });
            }
        }
        services
    }

    /// Sets the services that are known to have listeners. After a start, they are starting until they have one.
    pub fn set_listening_services(&mut self, services: BTreeSet<ResourceId>) {
        self.listening_services = services;
    }

    /// Sets the findings about a service, unless they belong to an earlier run.
    pub fn set_observation(&mut self, id: &ResourceId, origin: Origin, observation: Observation) {
        let Ok(resource) = self.resource_mut(&id.group, &id.resource) else { return };
        if resource.run.origin == origin && resource.run.observation != observation {
            resource.run.observation = observation;
            self.mark_changed(&id.group);
        }
    }

    /// Begins the run that the next monitor call starts.
    pub(super) fn begin_run(&mut self, group: &GroupName, name: &ResourceName) {
        let id = ResourceId { group: group.clone(), resource: name.clone() };
        let unavailability = self.listening_services.contains(&id).then_some(Unavailability::Starting);
        let origin = Origin::Started(self.last_call_id + 1);
        if let Ok(resource) = self.resource_mut(group, name) {
            resource.run =
                ObservedRun { origin, observation: Observation { unavailability, ..Default::default() } };
        }
    }
}
