//! Whether the instances on this node serve clients, for the outage history. No decision depends on it.

use super::lifecycle::Phase;
use super::local_group::LocalGroup;
use super::local_migration::LocalMigration;
use super::local_resource::{LocalResource, PendingChange};
use super::observations::find_unavailability;
use super::{Enforcement, Enforcer};
use crate::observation::Unavailability;
use model::stored::MigrationStage;
use model::{Generation, GroupName, Moment};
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
    fn from_enforcement(now: Moment, enforcement: &Enforcement) -> Self {
        Self::DeadlineMissed(now.since(enforcement.at), enforcement.by.clone())
    }
}

/// An instance, with the facts about this node that its status depends on.
pub(super) struct ServiceView<'r> {
    pub(super) now: Moment,
    pub(super) local: &'r LocalGroup,
    pub(super) migration: Option<&'r LocalMigration>,
    /// The deadline of the group's gates.
    pub(super) deadline: Option<Moment>,
    /// The daemon is shutting down.
    pub(super) is_leaving: bool,
}

impl ServiceView<'_> {
    /// The current state, preceded by an interruption that has ended since report number `since`.
    pub(super) fn list_changes(&self, since: u64) -> impl Iterator<Item = ServiceStatus> + use<> {
        let current = self.status();
        let gap =
            current.serving.and(self.local.enforcement.gap_since(since)).map(|enforcement| ServiceStatus {
                serving: None,
                interruption: Some(Interruption::from_enforcement(self.now, enforcement)),
                ..current.clone()
            });
        gap.into_iter().chain([current])
    }

    pub(super) fn status(&self) -> ServiceStatus {
        let local = self.local;
        let needs_primary = local.has_primaries();
        let interruption = self.find_interruption();
        let unavailability = find_unavailability(local).map(|(_, unavailability)| unavailability);
        let is_serving = interruption.is_none()
            && unavailability.is_none()
            && (local.primary || !needs_primary)
            && required_resources(local).all(|resource| resource.state().is_serving())
            && local.resources.values().any(|resource| resource.state().is_serving());
        let is_starting = match needs_primary {
            true => local.has_call(Verb::Promote),
            // The source of a live migration serves until the target does.
            false if self.migration.is_some_and(LocalMigration::is_target) => false,
            false if unavailability == Some(&Unavailability::Starting) => true,
            false => required_resources(local).any(|resource| resource.state() == State::Starting),
        };
        // The generation of a group that runs without quorum can change while it serves.
        let is_arbitrated = local.spec.as_ref().is_some_and(|spec| spec.runs_without_quorum());
        let open = local.phase().generation().filter(|_| is_serving);
        let serving = open.map(|generation| if is_arbitrated { Generation::ARBITRATED } else { generation });
        ServiceStatus { group: local.name.clone(), serving, is_starting, interruption }
    }

    fn find_interruption(&self) -> Option<Interruption> {
        let (local, now) = (self.local, self.now);
        match self.migration.map(|migration| (migration.stage(), migration.is_target())) {
            Some((MigrationStage::Completing, false)) => return Some(Interruption::Migrated),
            Some((MigrationStage::Aborted, _)) => {
                return Some(Interruption::Failure("the live migration was aborted".to_owned()));
            }
            _ => {}
        }
        match (local.phase(), local.enforcement.stop()) {
            (Phase::Closed, _) => Some(Interruption::Ordered(String::new())),
            (_, Some(enforcement)) => Some(Interruption::from_enforcement(now, enforcement)),
            (Phase::Closing(_), None) => Some(match self.deadline.filter(|deadline| *deadline <= now) {
                Some(deadline) => Interruption::LeaseExpired(now.since(deadline)),
                None if self.is_leaving => Interruption::Shutdown,
                None => Interruption::LeaseExpired(Duration::ZERO),
            }),
            (Phase::Opening(_) | Phase::Open(_), None) => self.find_resource_interruption(),
        }
    }

    fn find_resource_interruption(&self) -> Option<Interruption> {
        let (local, now) = (self.local, self.now);
        if let Some(expiry) = local.enforcement.address_expiry(&local.resources) {
            return Some(Interruption::from_enforcement(now, expiry));
        }
        let failure = required_resources(local).find_map(|resource| {
            let has_failed = matches!(resource.state(), State::Failed | State::StopFailed)
                || is_start_blocked(resource, now);
            let pending = resource.pending_failure.as_ref().map(|failure| &failure.reason);
            let reason = pending.or(has_failed.then_some(&resource.text))?;
            Some(Interruption::Failure(format!("{}: {reason}", resource.spec.name)))
        });
        let stopping = required_resources(local).find(|resource| resource.state() == State::Stopping);
        let reason = match stopping {
            Some(resource) => Some(resource.history.interruption().unwrap_or_default().to_owned()),
            None if local.has_call(Verb::Demote) => Some("the primary was demoted".to_owned()),
            None => (required_resources(local).find(|resource| resource.admission.is_from_other_group()))
                .map(|resource| format!("{} is being moved from another group", resource.spec.name)),
        };
        let to_interruption =
            |reason| if self.is_leaving { Interruption::Shutdown } else { Interruption::Ordered(reason) };
        failure.or(reason.map(to_interruption)).or_else(|| find_degradation(local))
    }
}

/// Whether the resource is stopped because its last start failed. A start that the resource type rejects never
/// reaches the state `Failed`, and a newcomer is reported as starting while it waits for its retry.
fn is_start_blocked(resource: &LocalResource, now: Moment) -> bool {
    (resource.state() == State::Offline || resource.awaits_start_retry())
        && (resource.admission.is_backing_off(now) || resource.obstacle.is_confirmed())
}

/// The resources that clients depend on: not the optional ones, and not those that are new or being removed.
fn required_resources(local: &LocalGroup) -> impl Iterator<Item = &LocalResource> {
    local.resources.values().filter(|resource| {
        let is_removed = local.spec.is_some() && resource.pending_change == PendingChange::Removal;
        !resource.spec.policy.optional && !resource.admission.is_new_to_clients() && !is_removed
    })
}

/// A service that hangs or has lost its listeners is as unavailable as one that has failed.
fn find_degradation(local: &LocalGroup) -> Option<Interruption> {
    let (name, Unavailability::Degraded(reason)) = find_unavailability(local)? else { return None };
    Some(Interruption::Failure(format!("{name}: {reason}")))
}
