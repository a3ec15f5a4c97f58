//! Whether the instances on this node serve clients, for the outage history. No decision depends on it.

use super::local::{LocalGroup, LocalResource, Phase};
use super::{Clock, Enforcement, Enforcer, Runner};
use crate::observation::Unavailability;
use model::desired::GroupSpec;
use model::stored::MigrationStage;
use model::{Generation, GroupName};
use planner::State;
use resource_api::Verb;
use std::time::Duration;

/// The state of an instance from the point of view of its clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceStatus {
    pub group: GroupName,
    /// The ownership in which all required resources are online. In a group with primaries, only a primary serves.
    pub serving: Option<Generation>,
    /// A start or, in a group with primaries, a promotion is in progress.
    pub is_starting: bool,
    /// The reason why the instance is stopping or has stopped.
    pub interruption: Option<Interruption>,
}

/// The reason why an instance does not serve.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Interruption {
    /// The lease expired this long ago, or the ownership was revoked.
    LeaseExpired(Duration),
    /// A deadline was enforced this long ago, although the lease was valid.
    DeadlineMissed(Duration, Enforcer),
    /// A resource failed. The text has its name and the reason.
    Failure(String),
    /// The daemon is shutting down.
    Shutdown,
    /// The leader ordered a stop or a demotion for this reason, which may be empty.
    Ordered(String),
    /// The group was live-migrated, and serves on the target.
    Migrated,
}

impl Interruption {
    fn from_enforcement(clock: Clock, enforcement: &Enforcement) -> Self {
        Self::DeadlineMissed(clock.boot.since(enforcement.at), enforcement.by.clone())
    }
}

impl LocalResource {
    /// Whether the resource is stopped because its last start failed. A start that the resource type rejects never
    /// reaches the state `Failed`, and a newcomer is reported as starting while it waits for its retry.
    fn is_start_blocked(&self, clock: Clock) -> bool {
        let is_backing_off =
            self.newcomer.as_ref().is_some_and(|newcomer| newcomer.is_backing_off(clock.boot));
        let is_rejected = self.obstacle.as_ref().is_some_and(|obstacle| !obstacle.cause.is_unconfirmed());
        (self.state == State::Offline || self.awaits_start_retry()) && (is_backing_off || is_rejected)
    }
}

impl LocalGroup {
    /// The resources that clients depend on: not the optional ones, and not those that are new or being removed.
    fn required_resources(&self) -> impl Iterator<Item = &LocalResource> {
        self.resources.values().filter(|resource| {
            let is_removed = self.spec.is_some() && matches!(resource.pending_spec, Some(None));
            !resource.spec.policy.optional && (!resource.is_added || resource.is_moved) && !is_removed
        })
    }

    /// A service that hangs or has lost its listeners is as unavailable as one that has failed.
    fn find_degradation(&self) -> Option<Interruption> {
        let (name, Unavailability::Degraded(reason)) = self.find_unavailability()? else { return None };
        Some(Interruption::Failure(format!("{name}: {reason}")))
    }

    fn has_call(&self, verb: Verb) -> bool {
        self.resources.values().any(|resource| resource.call.is_some_and(|(_, other)| other == verb))
    }
}

impl Runner {
    /// The state of the instances that have changed since report number `since`. An interruption that has already
    /// ended precedes the current state of its instance.
    pub fn service_changes(&self, clock: Clock, since: u64) -> impl Iterator<Item = ServiceStatus> {
        self.changed_groups(since).flat_map(move |local| {
            let current = self.service_status(clock, local);
            let gap = local
                .enforcement
                .gap
                .as_ref()
                .filter(|(_, report)| *report > since && current.serving.is_some());
            let gap = gap.map(|(enforcement, _)| ServiceStatus {
                serving: None,
                interruption: Some(Interruption::from_enforcement(clock, enforcement)),
                ..current.clone()
            });
            gap.into_iter().chain([current])
        })
    }

    fn service_status(&self, clock: Clock, local: &LocalGroup) -> ServiceStatus {
        let needs_primary = local.spec.as_deref().is_some_and(GroupSpec::has_primaries);
        let interruption = self.find_interruption(clock, local);
        let unavailability = local.find_unavailability().map(|(_, unavailability)| unavailability);
        let is_serving = interruption.is_none()
            && unavailability.is_none()
            && (local.primary || !needs_primary)
            && local.required_resources().all(|resource| resource.state.is_serving())
            && local.resources.values().any(|resource| resource.state.is_serving());
        let is_starting = match needs_primary {
            true => local.has_call(Verb::Promote),
            // The source of a live migration serves until the target does.
            false if self.is_migration_target(&local.name) => false,
            false if unavailability == Some(&Unavailability::Starting) => true,
            false => local.required_resources().any(|resource| resource.state == State::Starting),
        };
        let serving = local.opened.filter(|_| is_serving).map(|opened| opened.generation);
        ServiceStatus { group: local.name.clone(), serving, is_starting, interruption }
    }

    fn find_interruption(&self, clock: Clock, local: &LocalGroup) -> Option<Interruption> {
        match self.migration_stage(&local.name) {
            Some(MigrationStage::Completing) if !self.is_migration_target(&local.name) => {
                return Some(Interruption::Migrated);
            }
            Some(MigrationStage::Aborted) => {
                return Some(Interruption::Failure("the live migration was aborted".to_owned()));
            }
            _ => {}
        }
        let Some(opened) = local.opened else { return Some(Interruption::Ordered(String::new())) };
        if let Some(enforcement) = &local.enforcement.stop {
            return Some(Interruption::from_enforcement(clock, enforcement));
        }
        if opened.phase == Phase::Closing {
            let expired = self.holder.deadline(&local.name).filter(|deadline| *deadline <= clock.boot);
            return Some(match expired {
                Some(deadline) => Interruption::LeaseExpired(clock.boot.since(deadline)),
                None if self.leaving => Interruption::Shutdown,
                None => Interruption::LeaseExpired(Duration::ZERO),
            });
        }
        if let Some(expiry) = local.address_expiry() {
            return Some(Interruption::from_enforcement(clock, expiry));
        }
        let failure = local.required_resources().find_map(|resource| {
            let has_failed = matches!(resource.state, State::Failed | State::StopFailed)
                || resource.is_start_blocked(clock);
            let pending = resource.pending_failure.as_ref().map(|failure| &failure.reason);
            let reason = pending.or(has_failed.then_some(&resource.text))?;
            Some(Interruption::Failure(format!("{}: {reason}", resource.spec.name)))
        });
        let stopping = local.required_resources().find(|resource| resource.state == State::Stopping);
        let reason = match stopping {
            Some(resource) => Some(resource.stop_reason.clone().unwrap_or_default()),
            None if local.has_call(Verb::Demote) => Some("the primary was demoted".to_owned()),
            None => (local.required_resources().find(|resource| resource.is_added))
                .map(|resource| format!("{} is being moved from another group", resource.spec.name)),
        };
        let to_interruption =
            |reason| if self.leaving { Interruption::Shutdown } else { Interruption::Ordered(reason) };
        failure.or(reason.map(to_interruption)).or_else(|| local.find_degradation())
    }
}
