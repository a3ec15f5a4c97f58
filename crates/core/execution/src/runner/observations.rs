//! Lists the services that the daemon observes, and adds its findings to the report. The runner acts on none of them.

use super::DEFAULT_ONLINE_TIMEOUT;
use super::groups::Groups;
use super::local_group::LocalGroup;
use super::local_resource::resource_id;
use crate::observation::{Observation, Origin, RunningService, ServiceKind, Unavailability};
use model::ResourceName;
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

    /// The run that this monitor call starts. A service that is known to have listeners is starting until it has one.
    pub(super) fn from_start(call: u64, has_listeners: bool) -> Self {
        let unavailability = has_listeners.then_some(Unavailability::Starting);
        Self {
            origin: Origin::Started(call),
            observation: Observation { unavailability, ..Default::default() },
        }
    }

    /// Sets the findings, unless they belong to an earlier run. Returns whether they have changed.
    pub(super) fn update(&mut self, origin: Origin, observation: Observation) -> bool {
        let is_new = self.origin == origin && self.observation != observation;
        if is_new {
            self.observation = observation;
        }
        is_new
    }
}

/// The findings about the resources that serve, unless they are empty.
pub(super) fn list_observations(local: &LocalGroup) -> impl Iterator<Item = (&ResourceName, &Observation)> {
    let serving = local.resources.iter().filter(|(_, resource)| resource.state().is_serving());
    let all = serving.map(|(name, resource)| (name, &resource.run.observation));
    all.filter(|(_, observation)| **observation != Observation::default())
}

/// Why a resource that serves is unavailable to clients.
pub(super) fn find_unavailability(local: &LocalGroup) -> Option<(&ResourceName, &Unavailability)> {
    let is_required = |name| local.resources.get(name).is_some_and(|it| !it.spec.policy.optional);
    let mut required = list_observations(local).filter(|(name, _)| is_required(*name));
    required.find_map(|(name, observation)| Some((name, observation.unavailability.as_ref()?)))
}

/// The observed services that may run in the open groups.
pub(super) fn list_running_services(groups: &Groups) -> Vec<RunningService> {
    let mut services = Vec::new();
    for local in groups.with_services().filter(|local| !local.phase().is_closed()) {
        let has_primaries = local.has_primaries();
        for (name, resource) in local.resources.iter().filter(|(_, resource)| resource.state().may_run()) {
            let Some(kind) = ServiceKind::from_spec(&resource.spec) else { continue };
            let timeout = resource.spec.policy.online_within_ms.map(Duration::from_millis);
            services.push(RunningService {
                id: resource_id(&local.name, name),
                kind,
                origin: resource.run.origin,
                state: resource.state(),
                listen_timeout: (!has_primaries).then(|| timeout.unwrap_or(DEFAULT_ONLINE_TIMEOUT)),
            });
        }
    }
    services
}
