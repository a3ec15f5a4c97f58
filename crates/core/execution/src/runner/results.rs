//! Processes what the monitors report: the results of calls, and the state changes that they detect outside a call. Also
//! repeats the calls that need no order.

use super::admission::AdmissionEvent;
use super::groups::select_resources;
use super::lifecycle::Transition;
use super::outcomes::{exit_reason, is_stopped, outcome_text, status_text};
use super::rechecks;
use super::role_recovery::Recovery;
use super::{Clock, Effect, Notice, Runner};
use crate::protection::is_confined_agent;
use model::desired::Exclusive;
use model::{GroupName, Moment, ResourceName};
use planner::State;
use resource_api::outcome::{CallVerdict, Role};
use resource_api::{Outcome, ResourceId, Verb};
use std::time::Duration;

/// The delay before a failed termination is retried.
const TERMINATE_RETRY_DELAY: Duration = Duration::from_secs(10);

impl Runner {
    /// Processes the result of an [`Effect::Call`].
    pub fn on_call_finished(&mut self, clock: Clock, call: u64, outcome: &Outcome) {
        let Some((id, verb)) = self.outbox.finish_call(call) else { return };
        let group = &id.group;
        let Some(resource) = self.groups.resource_mut(group, &id.resource) else { return };
        // The call was cancelled, or superseded by a later one.
        if resource.call != Some((call, verb)) {
            return;
        }
        resource.call = None;
        // Standbys validate resources all the time, and each reported change makes the leader plan.
        let is_uneventful = verb == Verb::Validate
            && outcome.is_success()
            && resource.is_idle()
            && !resource.obstacle.is_present()
            && resource.pending_failure.is_none()
            && !resource.has_pending_change()
            && !self.ownerships.is_held(group);
        if !self.on_migration_call_finished(&id, call, verb, outcome) {
            self.apply_call_result(clock, &id, verb, outcome);
            self.reprobe(&id);
        }
        // A stopped resource may have been removed during a check.
        self.drop_removed_resources_and_gates(group);
        self.save_established(group);
        if !is_uneventful {
            self.groups.mark_changed(group);
        }
        self.continue_closing(group);
        self.advance_migrations(clock);
    }

    fn apply_call_result(&mut self, clock: Clock, id: &ResourceId, verb: Verb, outcome: &Outcome) {
        let next_report = self.groups.report_number() + 1;
        let Some(mut control) = self.control(&id.group, &id.resource) else { return };
        let state = control.resource().state();
        if verb == Verb::Online {
            control.finish_start();
        }
        match verb {
            Verb::Demote | Verb::Offline if control.resource().recovery == Recovery::InProgress => {
                self.continue_recovery(clock, id, verb, outcome);
            }
            Verb::Probe if state == State::Starting => {
                self.stop_if_expired(clock, &id.group);
                if let Some(mut control) = self.control(&id.group, &id.resource) {
                    control.on_start_probe_result(clock, outcome);
                }
            }
            Verb::Probe => {
                self.on_probe_result(clock, id, outcome);
                self.report_stray_address(id);
            }
            Verb::Online if outcome.is_success() => {
                control.resource_mut().admission.apply(AdmissionEvent::Started(clock.boot));
                control.local.enforcement.record_start(
                    clock.boot,
                    &id.resource,
                    state.is_serving(),
                    next_report,
                );
                control.mark_online(None, outcome);
                control.finish_recovery();
            }
            Verb::Online => control.diagnose_failure(clock, true, outcome),
            Verb::IsAlive => control.on_is_alive_result(clock.boot, outcome),
            Verb::Validate => control.on_validate_result(clock, outcome),
            Verb::Offline | Verb::Terminate if is_stopped(outcome) => self.mark_offline(id),
            Verb::Offline => control.continue_failed_stop(outcome),
            Verb::Terminate => {
                if state == State::Unknown {
                    control.transition(Transition::Stop);
                }
                control.transition(Transition::FailStop(clock.boot.plus(TERMINATE_RETRY_DELAY)));
                control.resource_mut().text = outcome_text(outcome);
            }
            Verb::Promote | Verb::Demote => control.on_role_changed(clock, verb, outcome),
            _ => {}
        }
    }

    /// Probes a running resource whose monitor has reported a problem during the last call.
    fn reprobe(&mut self, id: &ResourceId) {
        let Some(mut control) = self.control(&id.group, &id.resource) else { return };
        let resource = control.resource_mut();
        if std::mem::take(&mut resource.needs_reprobe)
            && resource.state().is_serving()
            && resource.call.is_none()
        {
            control.call(Verb::Probe);
        }
    }

    /// Processes a state change that a monitor detected outside a call, such as a failed health check.
    pub fn on_monitor_event(&mut self, clock: Clock, id: &ResourceId, outcome: &Outcome) {
        // Check the lease first: a resource that stopped because its lease expired has not failed.
        self.stop_if_expired(clock, &id.group);
        let is_closing = self.groups.phase(&id.group).is_closing();
        let Some(resource) = self.groups.resource_mut(&id.group, &id.resource) else { return };
        let state = resource.state();
        if is_closing && !self.leaving && state.is_serving() {
            // The resource is stopped in its turn, and its monitor may be ahead of the runner.
            return;
        }
        // The result of a call in progress takes precedence. It may not cover this event, so probe again afterwards.
        if resource.call.is_some() {
            resource.needs_reprobe |= !outcome.is_success() || affects_degradation(&resource.text, outcome);
            return;
        }
        match (state, outcome.verdict) {
            (State::Starting | State::Stopping | State::Failed, _) => return,
            (State::Online | State::Changed, CallVerdict::Done) => return,
            (State::Online | State::Changed, _) => self.on_health_check_result(clock, id, outcome),
            (State::Offline | State::Unknown | State::StopFailed, _) => {
                self.on_probe_result(clock, id, outcome);
            }
        }
        self.save_established(&id.group);
        self.groups.mark_changed(&id.group);
        self.continue_closing(&id.group);
    }

    fn on_health_check_result(&mut self, clock: Clock, id: &ResourceId, outcome: &Outcome) {
        let is_leaving = self.leaving;
        let Some(mut control) = self.control(&id.group, &id.resource) else { return };
        let resource = control.resource_mut();
        if !outcome.is_success() {
            resource.admission.apply(AdmissionEvent::FailedWhileRunning(clock.boot));
        }
        match outcome.verdict {
            CallVerdict::Done => {}
            CallVerdict::Running { role } => {
                if affects_degradation(&resource.text, outcome) {
                    resource.text = status_text(outcome);
                }
                if role != Role::Started {
                    control.local.primary = role == Role::Primary;
                }
            }
            // During a system shutdown, services and this daemon are stopped at the same time.
            CallVerdict::NotRunning if is_leaving => {
                resource
                    .history
                    .record_interruption("the resource exited while the daemon was shutting down");
                control.set_health_checks(false);
                self.mark_offline(id);
            }
            CallVerdict::NotRunning => control.mark_failed(clock, false, exit_reason(outcome)),
            CallVerdict::Failed { failure } => {
                control.note_failure_in_role(failure);
                control.diagnose_failure(clock, false, outcome);
            }
        }
    }

    /// Updates the state of a resource from the result of a probe.
    fn on_probe_result(&mut self, clock: Clock, id: &ResourceId, outcome: &Outcome) {
        let may_see_other =
            outcome.is_success() && self.holders().former_holder(&id.group, &id.resource).is_some();
        let Some(mut control) = self.control(&id.group, &id.resource) else { return };
        if control.handle_obstacle_probe(clock.boot, outcome) {
            return;
        }
        let state = control.resource().state();
        let was_started = control.resource().has_start_note();
        match outcome.verdict {
            // The probe found the disk or address of the former resource, which is about to be stopped.
            _ if may_see_other && !was_started => self.mark_offline(id),
            CallVerdict::Running { .. } | CallVerdict::Done if state == State::StopFailed => {}
            CallVerdict::Running { role } => control.mark_online(Some(role), outcome),
            CallVerdict::Done => control.mark_online(None, outcome),
            CallVerdict::NotRunning if state.is_serving() => {
                control.mark_failed(clock, false, exit_reason(outcome));
            }
            CallVerdict::NotRunning if state == State::Unknown && was_started => self.on_found_stopped(id),
            // The leader orders the stop.
            CallVerdict::NotRunning if state == State::Failed && control.resource().may_have_remnants() => {}
            CallVerdict::NotRunning => self.mark_offline(id),
            // A resource that cannot run on this node at all counts as stopped, unless it has a start note.
            CallVerdict::Failed { failure } if failure.is_permanent_here() && !was_started => {
                self.mark_offline(id);
                if let Some(mut control) = self.control(&id.group, &id.resource) {
                    control.on_probe_rejected(clock.boot, outcome);
                }
            }
            CallVerdict::Failed { .. } if state == State::StopFailed => {}
            CallVerdict::Failed { .. } => {
                control.transition(Transition::Fail);
                control.resource_mut().text = outcome_text(outcome);
            }
        }
        if let Some(mut control) = self.control(&id.group, &id.resource) {
            control.resume_stop();
        }
    }

    /// Handles a resource that a previous incarnation has started, and that does not run.
    fn on_found_stopped(&mut self, id: &ResourceId) {
        self.outbox.push(Effect::Notify(Notice::StoppedWithoutDaemon(id.clone())));
        let Some(mut control) = self.control(&id.group, &id.resource) else { return };
        let resource = control.resource();
        // After a takeover, a late stop could undo an external effect of the new owner, such as a route.
        let may_be_taken_over =
            is_confined_agent(&resource.spec) || resource.spec.exclusive == Exclusive::None;
        if resource.may_have_remnants() && !may_be_taken_over && !control.may_still_receive() {
            // The state stays unknown, so the leader does not count the resource as found running.
            control.call(Verb::Offline);
        } else {
            self.mark_offline(id);
        }
    }

    /// Emits [`Effect::StrayAddress`] if the probe for a stray address found the resource running.
    fn report_stray_address(&mut self, id: &ResourceId) {
        if let Some(resource) = self.groups.resource_mut(&id.group, &id.resource)
            && let Some(address) = resource.standby_check.take_suspected_stray()
            && resource.state().is_serving()
            && !self.ownerships.is_held(&id.group)
        {
            self.outbox.push(Effect::StrayAddress(id.clone(), address));
        }
    }

    fn mark_offline(&mut self, id: &ResourceId) {
        let Some(mut control) = self.control(&id.group, &id.resource) else { return };
        if control.may_still_receive() {
            // A restarted daemon has found that the resource has not arrived yet.
            return control.transition(Transition::AwaitArrival);
        }
        control.delete_start_note();
        let gates = self.holders().installed_gates(&id.group);
        if let Some(control) = self.control(&id.group, &id.resource) {
            control.mark_stopped();
        }
        self.remove_unused_gates(&id.group, gates);
    }

    /// Runs the action that follows the demotion or the stop of a [recovery](super::role_recovery).
    fn continue_recovery(&mut self, clock: Clock, id: &ResourceId, verb: Verb, outcome: &Outcome) {
        let (group, name) = (&id.group, &id.resource);
        let goes_on = match verb {
            Verb::Demote => {
                self.stop(group, name);
                // Every stop cancels a recovery, but this one is a step of it.
                if let Some(resource) = self.groups.resource_mut(group, name) {
                    resource.recovery.enter(Recovery::Possible);
                }
                outcome.is_success()
            }
            _ if is_stopped(outcome) => {
                // Only the leader knows whether another group still holds what new parameters name.
                let is_changed = self.groups.resource(group, name).is_some_and(|it| it.has_pending_change());
                self.mark_offline(id);
                !is_changed && self.restart_as_primary(clock, group, name)
            }
            _ => {
                if let Some(mut control) = self.control(group, name) {
                    control.continue_failed_stop(outcome);
                }
                false
            }
        };
        if let Some(resource) = self.groups.resource_mut(group, name) {
            resource.recovery.enter(if goes_on { Recovery::InProgress } else { Recovery::None });
        }
    }

    /// Starts the stopped resource if its agent still allows a promotion. Returns whether the start has begun.
    fn restart_as_primary(&mut self, clock: Clock, group: &GroupName, name: &ResourceName) -> bool {
        if self.groups.resource(group, name).is_none_or(|resource| resource.score < Some(0)) {
            return false;
        }
        let Some(ownership) = self.ownerships.find(group) else { return false };
        let is_starting = self.start(clock, &ownership, name).is_ok();
        if let Some(local) = self.groups.get_mut(group) {
            local.primary = is_starting;
        }
        is_starting
    }

    /// Cancels the recoveries of the groups for which the database no longer names this node as primary. Another
    /// instance may be promoted from then on, so a later promotion here is an ordinary one.
    pub fn cancel_recoveries_unless(&mut self, is_primary: impl Fn(&GroupName) -> bool) {
        for local in self.groups.all_mut() {
            for resource in local.resources.values_mut() {
                if resource.recovery != Recovery::None && !is_primary(&local.name) {
                    resource.recovery.enter(Recovery::None);
                }
            }
        }
    }

    /// Continues stopping a group that is closing or was removed from the configuration.
    fn continue_closing(&mut self, group: &GroupName) {
        let Some(local) = self.groups.get(group) else { return };
        if local.phase().is_closing() {
            self.stop_and_close(group);
        } else if local.spec.is_none() {
            self.remove_group(group);
        }
    }

    /// Retries the termination of resources that could not be stopped. The cause may be gone: for example, the monitor
    /// crashed during the stop, or an administrator has fixed the problem.
    pub(super) fn retry_terminations(&mut self, now: Moment) {
        let due = select_resources(self.groups.polled(), |_, _, resource| {
            resource.call.is_none() && resource.lifecycle.is_termination_due(now)
        });
        for id in due {
            if let Some(mut control) = self.control(&id.group, &id.resource) {
                control.transition(Transition::FailStop(now.plus(TERMINATE_RETRY_DELAY)));
                control.call(Verb::Terminate);
            }
        }
    }

    /// Repeats the check of every obstacle that is due.
    pub(super) fn recheck_obstacles(&mut self, now: Moment) {
        for id in
            select_resources(self.groups.polled(), |_, _, it| it.is_idle() && it.obstacle.is_check_due(now))
        {
            if let Some(mut control) = self.control(&id.group, &id.resource)
                && let Some(verb) = control.resource().obstacle.detected_by()
            {
                control.call(verb);
            }
        }
    }

    pub(super) fn recheck_failed_resources(&mut self, now: Moment) {
        let groups = self.records.in_maintenance().filter_map(|(name, _)| self.groups.get(name));
        for id in rechecks::select_due(groups, now) {
            self.call_monitor(&id.group, &id.resource, Verb::IsAlive);
        }
    }

    /// Stops added resources that failed, and starts the newcomers whose retry is due.
    pub(super) fn retry_newcomers(&mut self, now: Moment) {
        let running = || {
            let open = self.groups.polled().filter(|local| local.phase().is_open());
            open.filter(|local| !self.records.is_in_maintenance(&local.name))
        };
        let failed = select_resources(running(), |local, _, it| {
            it.state() == State::Failed && local.recovers_locally(it)
        });
        let due = select_resources(running(), |_, _, it| {
            it.awaits_start_retry() && !it.admission.is_backing_off(now) && !it.has_pending_change()
        });
        for id in failed {
            self.stop(&id.group, &id.resource);
        }
        for id in due {
            if let Some(mut control) = self.control(&id.group, &id.resource) {
                control.resource_mut().text.clear();
                control.start_or_probe();
            }
            self.groups.mark_changed(&id.group);
        }
    }

    /// Resets the backoff of newcomers whose failures were cleared, so that they are retried immediately.
    pub fn reset_cleared_backoffs(&mut self, has_failures: impl Fn(&GroupName, &ResourceName) -> bool) {
        let cleared = select_resources(self.groups.polled(), |local, name, resource| {
            resource.admission.has_failed()
                && local.failures.iter().all(|unrecorded| unrecorded.resource != *name)
                && !has_failures(&local.name, name)
        });
        for id in cleared {
            if let Some(resource) = self.groups.resource_mut(&id.group, &id.resource) {
                resource.admission.reset_backoff();
            }
        }
    }
}

/// Whether a degradation begins, changes or ends. `text` is the resource's current one.
fn affects_degradation(text: &str, outcome: &Outcome) -> bool {
    [text, &outcome.text].into_iter().any(|text| Outcome::parse_degradation(text).is_some())
}
