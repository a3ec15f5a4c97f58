//! Decides whether a failed call shows a failure of the resource or an [obstacle](super::obstacles) on this node.

use super::Clock;
use super::control::ResourceControl;
use super::dependencies::{are_dependencies_running, is_independent};
use super::lifecycle::Transition;
use super::obstacles::PendingFailure;
use super::outcomes::{is_rejection, may_be_external, outcome_text};
use super::standby_checks::{is_checked_service, is_idle_address, is_validation_conclusive};
use model::Moment;
use planner::State;
use resource_api::{CallVerdict, Failure, Outcome, Verb};

impl ResourceControl<'_> {
    /// Handles a failed start or health check. Validates the resource first if the cause may be external.
    pub(super) fn diagnose_failure(&mut self, clock: Clock, at_start: bool, outcome: &Outcome) {
        let is_conclusive = are_dependencies_running(&self.local.resources, self.name);
        let resource = self.resource_mut();
        // A leader of an older version does not know of obstacles, and moves a group only for failures. So a start that
        // is ordered despite a confirmed obstacle must count as a failure.
        let was_start_forced = at_start && resource.obstacle.is_confirmed();
        let blames_target = !at_start
            && matches!(
                outcome.verdict,
                CallVerdict::Failed { failure: Failure::Generic | Failure::TimedOut }
            );
        let failure = PendingFailure { at_start, blames_target, reason: outcome_text(outcome) };
        if !is_conclusive || was_start_forced || resource.admission.is_newcomer() || !may_be_external(outcome)
        {
            return self.confirm_failure(clock, failure);
        }
        resource.pending_failure = Some(failure);
        self.call(Verb::Validate);
    }

    fn confirm_failure(&mut self, clock: Clock, failure: PendingFailure) {
        if failure.blames_target {
            self.fail_checked_services(clock, &failure.reason);
        }
        self.mark_failed(clock, failure.at_start, failure.reason);
    }

    pub(super) fn on_validate_result(&mut self, clock: Clock, outcome: &Outcome) {
        match self.resource_mut().pending_failure.take() {
            None if self.resource().obstacle.is_present() => self.on_recheck_result(clock.boot, outcome),
            None => self.on_standby_check_result(clock.boot, outcome),
            Some(_) if may_be_external(outcome) => {
                // The resource may be partly running, so it must be stopped like any failed resource.
                self.transition(Transition::Fail);
                self.set_health_checks(false);
                self.record_obstacle(clock.boot, Verb::Validate, outcome);
            }
            Some(failure) => self.confirm_failure(clock, failure),
        }
    }

    fn on_standby_check_result(&mut self, now: Moment, outcome: &Outcome) {
        if !may_be_external(outcome) {
            return;
        }
        let resource = self.resource();
        let is_generic = outcome.verdict == CallVerdict::Failed { failure: Failure::Generic };
        let is_link_down = is_generic && is_idle_address(resource);
        if !is_generic && is_checked_service(self.local, resource, self.facts.has_cluster_storage) {
            self.resource_mut().obstacle.record_unconfirmed(now, outcome);
            self.report_obstacle();
        } else if is_link_down || (resource.is_idle() && is_validation_conclusive(self.local, self.name)) {
            self.record_obstacle(now, Verb::Validate, outcome);
        }
    }

    /// Processes the result of the probe that precedes a start.
    pub(super) fn on_start_probe_result(&mut self, clock: Clock, outcome: &Outcome) {
        // Never start a resource behind a gate that has closed during the probe, or is not open yet.
        if !self.local.phase().is_open() || self.resource().state() != State::Starting {
            return;
        }
        if !is_rejection(outcome) || !are_dependencies_running(&self.local.resources, self.name) {
            self.resource_mut().needs_start_probe = false;
            self.call(Verb::Online);
            return;
        }
        let is_newcomer = self.resource().admission.is_newcomer();
        let was_start_forced = self.resource().obstacle.is_confirmed();
        if was_start_forced || is_newcomer {
            self.mark_failed(clock, true, outcome_text(outcome));
        }
        self.transition(Transition::AbandonStart);
        if !is_newcomer {
            self.record_obstacle(clock.boot, Verb::Probe, outcome);
        }
    }

    /// Handles a probe that failed permanently for a resource that has no start note.
    pub(super) fn on_probe_rejected(&mut self, now: Moment, outcome: &Outcome) {
        self.resource_mut().needs_start_probe = true;
        match is_rejection(outcome) && is_independent(&self.local.resources, self.name) {
            true => self.record_obstacle(now, Verb::Probe, outcome),
            false => self.resource_mut().text = outcome_text(outcome),
        }
    }

    /// Handles a probe result if it confirms or clears the obstacle of an offline resource. Returns whether it did.
    pub(super) fn handle_obstacle_probe(&mut self, now: Moment, outcome: &Outcome) -> bool {
        let resource = self.resource();
        let is_recheck =
            resource.state() == State::Offline && resource.obstacle.detected_by() == Some(Verb::Probe);
        let is_conclusive = is_rejection(outcome) || outcome.verdict == CallVerdict::NotRunning;
        if is_recheck && is_conclusive {
            self.on_recheck_result(now, outcome);
        }
        is_recheck && is_conclusive
    }

    fn on_recheck_result(&mut self, now: Moment, outcome: &Outcome) {
        self.resource_mut().obstacle.record_recheck(now, outcome);
        self.report_obstacle();
    }

    fn record_obstacle(&mut self, now: Moment, detected_by: Verb, outcome: &Outcome) {
        let is_always_conclusive = is_independent(&self.local.resources, self.name)
            || is_validation_conclusive(self.local, self.name);
        self.resource_mut().obstacle.record(now, detected_by, outcome, is_always_conclusive);
        self.report_obstacle();
    }

    fn report_obstacle(&mut self) {
        let resource = self.resource_mut();
        resource.obstacle.text().clone_into(&mut resource.text);
    }
}
