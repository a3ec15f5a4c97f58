//! Obstacles: external causes that keep a resource from running on this node, such as a link without carrier, a missing
//! program, or a parameter that the resource type rejects. An obstacle is not recorded as a resource failure.
//!
//! * After a failure, the resource is validated (`validate`). If validation also fails, its error is the obstacle;
//!   otherwise the resource has failed.
//! * A resource whose parameters are new on this node is probed before its first start. A type that rejects the probe
//!   would also reject the stop, so the resource is not started.
//! * The addresses of groups on other nodes are validated whenever an interface goes down or comes up here, so that
//!   this node is not chosen, or forecast, as a successor that cannot start them.
//! * The disks and load balancer probes of groups on other nodes are validated periodically, for the same reason.
//!   So are their services (`standby_services`).
//! * The check is repeated until the obstacle is gone. The leader learns of both from the text of the report.
//! * A check is conclusive only while all resources of the group that the resource may need are running. Since they may
//!   be stopped in the meantime, the obstacle of such a resource becomes *unconfirmed* after a delay. The resource is
//!   then tried here if no other node can run it.

use super::local::{LocalGroup, LocalResource, Phase};
use super::{Clock, Effect, Runner};
use crate::order::ObstacleCause;
use model::catalogue::Feature;
use model::desired::Value;
use model::{GroupName, Moment, ResourceName};
use planner::State;
use resource_api::{CallVerdict, Failure, Outcome, Verb};
use std::time::Duration;

/// An external cause that keeps a resource from running on this node.
#[derive(Debug)]
pub(super) struct Obstacle {
    pub(super) cause: ObstacleCause,
    /// The operation that detected the obstacle, and that is repeated to check it.
    detected_by: Verb,
    since: Moment,
    next_check: Moment,
    /// When the obstacle becomes unconfirmed; `None` if the check is always conclusive.
    unconfirmed_from: Option<Moment>,
}

/// A failure that is not recorded until validation has ruled out an external cause.
#[derive(Debug)]
pub(super) struct PendingFailure {
    at_start: bool,
    /// If the resource is a health check, it has failed because its target did.
    blames_target: bool,
    pub(super) reason: String,
}

/// An obstacle is checked again after a quarter of its age, within these bounds.
const RECHECK_INTERVAL_BOUNDS: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(10));

/// The initial and maximum delay until an obstacle that cannot be verified becomes unconfirmed. It doubles each time.
const UNCONFIRMED_DELAY_BOUNDS: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(300));

/// The timeout of a validation, which limits how long it delays the recovery from a failure.
pub(super) const VALIDATE_TIMEOUT: Duration = Duration::from_secs(2);

/// The interval at which a standby validates a disk or a load balancer probe.
const STANDBY_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Whether the outcome is a failure that may have an external cause.
fn may_be_external(outcome: &Outcome) -> bool {
    matches!(
        outcome.verdict,
        CallVerdict::Failed {
            failure: Failure::Generic
                | Failure::Arguments
                | Failure::Permission
                | Failure::NotInstalled
                | Failure::NotConfigured
                | Failure::NotLoadable
        }
    )
}

/// Whether the resource type rejected the call outright, in which case it would reject every other call too.
fn is_rejection(outcome: &Outcome) -> bool {
    matches!(outcome.verdict, CallVerdict::Failed { failure }
        if failure.is_permanent_here() && !matches!(failure, Failure::Corrupt | Failure::Unimplemented))
}

/// Whether the outcome of a check shows no obstacle. A type that does not implement the check reports none.
fn shows_no_obstacle(outcome: &Outcome) -> bool {
    let unsupported = CallVerdict::Failed { failure: Failure::Unimplemented };
    outcome.is_success() || outcome.verdict == CallVerdict::NotRunning || outcome.verdict == unsupported
}

impl Runner {
    /// Handles a failed start or health check. Validates the resource first if the cause may be external.
    pub(super) fn diagnose_failure(
        &mut self,
        clock: Clock,
        group: &GroupName,
        name: &ResourceName,
        at_start: bool,
        outcome: &Outcome,
    ) {
        let reason = super::calls::outcome_text(outcome);
        let is_conclusive = self.groups.get(group).is_some_and(|local| local.are_dependencies_running(name));
        let Ok(resource) = self.resource_mut(group, name) else { return };
        // A leader of an older version does not know of obstacles, and moves a group only for failures. So a start that
        // is ordered despite a confirmed obstacle must count as a failure.
        let was_start_forced =
            at_start && resource.obstacle.as_ref().is_some_and(|obstacle| !obstacle.cause.is_unconfirmed());
        let blames_target = !at_start
            && matches!(
                outcome.verdict,
                CallVerdict::Failed { failure: Failure::Generic | Failure::TimedOut }
            );
        let failure = PendingFailure { at_start, blames_target, reason };
        if !is_conclusive || was_start_forced || resource.newcomer.is_some() || !may_be_external(outcome) {
            self.confirm_failure(clock, group, name, failure);
            return;
        }
        resource.pending_failure = Some(failure);
        self.call_monitor(group, name, Verb::Validate);
    }

    fn confirm_failure(
        &mut self,
        clock: Clock,
        group: &GroupName,
        name: &ResourceName,
        failure: PendingFailure,
    ) {
        if failure.blames_target {
            self.fail_checked_services(clock, group, name, &failure.reason);
        }
        self.mark_failed(clock, group, name, failure.at_start, failure.reason);
    }

    /// Processes the result of a validation.
    pub(super) fn on_validate_result(
        &mut self,
        clock: Clock,
        group: &GroupName,
        name: &ResourceName,
        outcome: &Outcome,
    ) {
        let is_standby = self.groups.get(group).is_some_and(|local| local.is_checked_on_standby(name));
        let is_generic = outcome.verdict == CallVerdict::Failed { failure: Failure::Generic };
        let lacks_files = may_be_external(outcome) && !is_generic && self.is_standby_service(group, name);
        let Ok(resource) = self.resource_mut(group, name) else { return };
        let Some(failure) = resource.pending_failure.take() else {
            if lacks_files && resource.obstacle.is_none() {
                let cause = ObstacleCause::unconfirmed(&super::calls::outcome_text(outcome));
                return resource.set_obstacle(clock, cause, Verb::Validate, Some(clock.boot));
            }
            // A generic failure of an address is a link that is down.
            let is_unusable =
                (is_generic && resource.is_idle_address()) || (is_standby && may_be_external(outcome));
            if is_unusable && resource.obstacle.is_none() {
                return self.record_obstacle(clock, group, name, Verb::Validate, outcome);
            }
            self.on_recheck_result(clock, group, name, outcome);
            return;
        };
        if !may_be_external(outcome) {
            self.confirm_failure(clock, group, name, failure);
            return;
        }
        // The resource may be partly running, so it must be stopped like any failed resource.
        resource.state = State::Failed;
        self.effects.push(Effect::SetHealthChecks(super::calls::resource_id(group, name), false));
        self.record_obstacle(clock, group, name, Verb::Validate, outcome);
    }

    /// Starts a resource, or probes it first if its type may reject the parameters.
    pub(super) fn start_or_probe(&mut self, group: &GroupName, name: &ResourceName) {
        let needs_probe = self.resource_mut(group, name).is_ok_and(|resource| resource.needs_start_probe);
        self.call_monitor(group, name, if needs_probe { Verb::Probe } else { Verb::Online });
    }

    /// Processes the result of the probe that precedes a start.
    pub(super) fn on_start_probe_result(
        &mut self,
        clock: Clock,
        group: &GroupName,
        name: &ResourceName,
        outcome: &Outcome,
    ) {
        // Never start a resource behind a gate that has closed during the probe, or is not open yet.
        self.stop_if_expired(clock, group);
        let Some(local) = self.groups.get(group) else { return };
        let is_open = local.opened.is_some_and(|opened| opened.phase == Phase::Open);
        if !is_open
            || local.pending_starts.contains(name)
            || local.resources.get(name).is_none_or(|resource| resource.state != State::Starting)
        {
            return;
        }
        let is_conclusive = self.groups.get(group).is_some_and(|local| local.are_dependencies_running(name));
        let Ok(resource) = self.resource_mut(group, name) else { return };
        if !is_rejection(outcome) || !is_conclusive {
            resource.needs_start_probe = false;
            self.call_monitor(group, name, Verb::Online);
            return;
        }
        let is_newcomer = resource.newcomer.is_some();
        let was_start_forced =
            resource.obstacle.as_ref().is_some_and(|obstacle| !obstacle.cause.is_unconfirmed());
        if was_start_forced || is_newcomer {
            self.mark_failed(clock, group, name, true, super::calls::outcome_text(outcome));
        }
        // The resource was never started, so it needs no stop.
        let Ok(resource) = self.resource_mut(group, name) else { return };
        resource.state = State::Offline;
        if !is_newcomer {
            self.record_obstacle(clock, group, name, Verb::Probe, outcome);
        }
    }

    /// Handles a probe that failed permanently for a resource that has no start note.
    pub(super) fn on_probe_rejected(
        &mut self,
        clock: Clock,
        group: &GroupName,
        name: &ResourceName,
        outcome: &Outcome,
    ) {
        let is_independent =
            self.groups.get(group).is_some_and(|local| local.possible_dependencies(name).next().is_none());
        let Ok(resource) = self.resource_mut(group, name) else { return };
        resource.needs_start_probe = true;
        match is_rejection(outcome) && is_independent {
            true => self.record_obstacle(clock, group, name, Verb::Probe, outcome),
            false => resource.text = super::calls::outcome_text(outcome),
        }
    }

    fn record_obstacle(
        &mut self,
        clock: Clock,
        group: &GroupName,
        name: &ResourceName,
        detected_by: Verb,
        outcome: &Outcome,
    ) {
        let is_independent = self.groups.get(group).is_some_and(|local| {
            local.possible_dependencies(name).next().is_none() || local.is_validation_conclusive(name)
        });
        let Ok(resource) = self.resource_mut(group, name) else { return };
        let delay = resource
            .obstacle_backoff
            .map_or(UNCONFIRMED_DELAY_BOUNDS.0, |delay| (delay * 2).min(UNCONFIRMED_DELAY_BOUNDS.1));
        resource.obstacle_backoff = Some(delay);
        let cause = ObstacleCause::confirmed(&super::calls::outcome_text(outcome));
        resource.set_obstacle(clock, cause, detected_by, (!is_independent).then(|| clock.boot.plus(delay)));
    }

    /// Clears or updates an obstacle from the result of a repeated check, and schedules the next check.
    fn on_recheck_result(&mut self, clock: Clock, group: &GroupName, name: &ResourceName, outcome: &Outcome) {
        let Ok(resource) = self.resource_mut(group, name) else { return };
        let Some(obstacle) = &mut resource.obstacle else { return };
        let age = clock.boot.since(obstacle.since);
        obstacle.next_check =
            clock.boot.plus((age / 4).clamp(RECHECK_INTERVAL_BOUNDS.0, RECHECK_INTERVAL_BOUNDS.1));
        if shows_no_obstacle(outcome) {
            resource.obstacle = None;
            resource.text.clear();
            return;
        }
        let is_unconfirmed = obstacle.unconfirmed_from.is_some_and(|from| from <= clock.boot);
        // An inconclusive check, such as one that timed out, keeps the previous reason.
        let text = match may_be_external(outcome) {
            true => super::calls::outcome_text(outcome),
            false => obstacle.cause.reason().to_owned(),
        };
        obstacle.cause =
            if is_unconfirmed { ObstacleCause::unconfirmed(&text) } else { ObstacleCause::confirmed(&text) };
        resource.text = obstacle.cause.text().to_owned();
    }

    /// Validates the addresses of groups on other nodes if the interfaces that are down here have changed.
    pub fn check_standby_addresses(&mut self, links_down: &[String]) {
        let mut due = Vec::new();
        for (group, local) in
            self.groups_with_addresses().filter(|(group, _)| !self.held.contains_key(*group))
        {
            let is_due = |(name, resource): &(&ResourceName, &LocalResource)| {
                let is_refused =
                    resource.obstacle.as_ref().is_some_and(|obstacle| obstacle.detected_by == Verb::Probe);
                // Another resource of the group may be the one that sets the interface up.
                let is_independent = || local.possible_dependencies(name).next().is_none();
                resource.links_down != links_down
                    && resource.is_idle_address()
                    && !is_refused
                    && is_independent()
            };
            due.extend(local.resources.iter().filter(is_due).map(|(name, _)| (group.clone(), name.clone())));
        }
        for (group, name) in due {
            if let Ok(resource) = self.resource_mut(&group, &name) {
                resource.links_down = links_down.to_vec();
            }
            self.call_monitor(&group, &name, Verb::Validate);
        }
    }

    /// Validates the disks and probes of groups on other nodes when they are due. An obstacle has its own schedule.
    pub(super) fn check_standby_resources(&mut self, clock: Clock) {
        let mut due = Vec::new();
        for (group, local) in self.polled_groups() {
            let is_due = |(name, resource): &(&ResourceName, &LocalResource)| {
                resource.has_standby_checks()
                    && resource.next_standby_check <= clock.boot
                    && resource.obstacle.is_none()
                    && !self.held.contains_key(group)
                    && local.is_checked_on_standby(name)
            };
            due.extend(local.resources.iter().filter(is_due).map(|(name, _)| (group.clone(), name.clone())));
        }
        for (group, name) in due {
            if let Ok(resource) = self.resource_mut(&group, &name) {
                resource.next_standby_check = clock.boot.plus(STANDBY_CHECK_INTERVAL);
            }
            self.call_monitor(&group, &name, Verb::Validate);
        }
    }

    /// Repeats the check of every obstacle that is due.
    pub(super) fn recheck_obstacles(&mut self, clock: Clock) {
        let mut due = Vec::new();
        for (group, local) in self.polled_groups() {
            for (name, resource) in local.resources.iter() {
                let is_idle = resource.call.is_none() && resource.state == State::Offline;
                let obstacle =
                    resource.obstacle.as_ref().filter(|known| is_idle && known.next_check <= clock.boot);
                due.extend(obstacle.map(|known| (group.clone(), name.clone(), known.detected_by)));
            }
        }
        for (group, name, verb) in due {
            self.call_monitor(&group, &name, verb);
        }
    }

    /// Handles a probe result if it confirms or clears the obstacle of an offline resource. Returns whether it did.
    pub(super) fn handle_obstacle_probe(
        &mut self,
        clock: Clock,
        group: &GroupName,
        name: &ResourceName,
        outcome: &Outcome,
    ) -> bool {
        let Ok(resource) = self.resource_mut(group, name) else { return false };
        let is_recheck = resource.state == State::Offline
            && resource.obstacle.as_ref().is_some_and(|obstacle| obstacle.detected_by == Verb::Probe);
        let is_conclusive = is_rejection(outcome) || outcome.verdict == CallVerdict::NotRunning;
        if is_recheck && is_conclusive {
            self.on_recheck_result(clock, group, name, outcome);
        }
        is_recheck && is_conclusive
    }
}

impl LocalResource {
    fn is_address(&self) -> bool {
        self.spec.kind.has(Feature::VirtualIp)
    }

    fn is_block_device(&self) -> bool {
        self.spec.kind.has(Feature::PhysicalDisk)
            && matches!(self.spec.parameters.get("device"), Some(Value::Text(device)) if device.starts_with("/dev/"))
    }

    /// Whether [`Runner::check_standby_resources`] applies to the resource.
    pub(super) fn has_standby_checks(&self) -> bool {
        self.is_block_device() || self.spec.is_load_balancer_probe()
    }

    /// Whether a successful validation changes nothing.
    pub(super) fn is_idle_without_findings(&self) -> bool {
        self.state == State::Offline
            && self.obstacle.is_none()
            && self.pending_failure.is_none()
            && self.pending_spec.is_none()
    }

    fn is_idle_address(&self) -> bool {
        self.is_address() && self.state == State::Offline && self.call.is_none()
    }

    fn set_obstacle(
        &mut self,
        clock: Clock,
        cause: ObstacleCause,
        detected_by: Verb,
        unconfirmed_from: Option<Moment>,
    ) {
        cause.text().clone_into(&mut self.text);
        let next_check = clock.boot.plus(RECHECK_INTERVAL_BOUNDS.0);
        self.obstacle =
            Some(Obstacle { cause, detected_by, since: clock.boot, next_check, unconfirmed_from });
    }

    /// Clears the obstacle and the related state, because the resource is running or its parameters have changed.
    pub(super) fn clear_obstacle(&mut self) {
        self.obstacle = None;
        self.pending_failure = None;
        self.obstacle_backoff = None;
    }
}

impl LocalGroup {
    /// Whether the group depends on no other group.
    pub(super) fn is_unlinked(&self) -> bool {
        self.spec.as_deref().is_some_and(super::standby_services::is_unlinked)
    }

    /// Whether the resource is a disk whose device no other resource or group may provide, so that it must exist even
    /// while the group runs elsewhere.
    fn is_independent_disk(&self, name: &ResourceName) -> bool {
        let is_other_storage = |other: &LocalResource| other.spec.is_disk() && !other.is_block_device();
        self.is_unlinked()
            && !self.resources.values().any(is_other_storage)
            && self
                .resources
                .get(name)
                .is_some_and(|disk| disk.is_block_device() && disk.spec.depends_on.is_empty())
    }

    /// Whether the validation of the resource is conclusive while the group runs elsewhere.
    fn is_validation_conclusive(&self, name: &ResourceName) -> bool {
        self.is_independent_disk(name)
            || self.resources.get(name).is_some_and(|resource| resource.spec.is_load_balancer_probe())
    }

    /// Whether the resource is idle, and its validation is conclusive.
    fn is_checked_on_standby(&self, name: &ResourceName) -> bool {
        let is_idle = |resource: &LocalResource| resource.state == State::Offline && resource.call.is_none();
        self.resources.get(name).is_some_and(is_idle) && self.is_validation_conclusive(name)
    }

    /// The resources that this one may need: the rest of the group, except for its own direct and indirect dependents.
    fn possible_dependencies<'a>(
        &'a self,
        name: &ResourceName,
    ) -> impl Iterator<Item = &'a LocalResource> + use<'a> {
        let mut dependents = vec![name.clone()];
        let mut next = 0;
        while let Some(needed) = dependents.get(next).cloned() {
            let needing = self.resources.iter().filter(|(other, resource)| {
                !dependents.contains(other)
                    && resource.spec.depends_on.iter().any(|any| any.names().contains(&needed))
            });
            let needing: Vec<ResourceName> = needing.map(|(other, _)| other.clone()).collect();
            dependents.extend(needing);
            next += 1;
        }
        // An address needs no disk, no other address, and no resource that implicitly depends on it.
        let address = self.resources.get(name).is_some_and(LocalResource::is_address).then(|| name.clone());
        // A load balancer probe needs only its port, and provides nothing that another resource could need.
        let is_probe = self.resources.get(name).is_some_and(|own| own.spec.is_load_balancer_probe());
        let is_unrelated = move |resource: &&LocalResource| {
            is_probe
                || resource.spec.is_load_balancer_probe()
                || address.as_ref().is_some_and(|address| {
                    resource.is_address()
                        || resource.spec.kind.has(Feature::PhysicalDisk)
                        || resource.implicit_dependencies.contains(address)
                })
        };
        let others = self
            .resources
            .iter()
            .filter(move |(other, _)| !dependents.contains(other))
            .map(|(_, resource)| resource);
        others.filter(move |resource| !is_unrelated(resource))
    }

    /// Whether all resources that this one may need are running, so that a check of it is conclusive.
    fn are_dependencies_running(&self, name: &ResourceName) -> bool {
        self.possible_dependencies(name).all(|resource| resource.state.is_serving())
    }
}
