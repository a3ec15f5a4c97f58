//! Calls the monitor of one resource, and records the states that follow.
//!
//! A [`ResourceControl`] reaches only the resource's group and the outbox. It cannot open a group, extend a deadline or
//! release an ownership.

use super::admission::AdmissionEvent;
use super::effects::{Effect, Notice, Outbox};
use super::failed_checks::{UNRESPONSIVE_STOP_TIMEOUT, is_killed_early};
use super::lifecycle::{RunHistory, Transition};
use super::local_group::LocalGroup;
use super::local_migration::{LocalMigration, PREPARE_TIMEOUT};
use super::local_resource::{LocalResource, resource_id};
use super::notes::Intent;
use super::observations::ObservedRun;
use super::outcomes::{outcome_text, status_text};
use super::role_recovery::Recovery;
use super::{Clock, DEFAULT_OFFLINE_TIMEOUT, DEFAULT_ONLINE_TIMEOUT};
use crate::order::{ObservedFailure, RECOVERY_ARGUMENT, newcomer_failure_reason};
use model::{Generation, ResourceName, Timestamp};
use planner::State;
use resource_api::outcome::{CallVerdict, Role};
use resource_api::{Checks, Failure, Outcome, ResourceId, Verb};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The timeout of a forced termination, which sends a signal and then checks that it took effect.
const TERMINATE_TIMEOUT: Duration = Duration::from_secs(20);

/// The timeout of a validation, which limits how long it delays the recovery from a failure.
const VALIDATE_TIMEOUT: Duration = Duration::from_secs(2);

/// The facts about a group that the other parts of the runner keep.
#[derive(Clone, Copy)]
pub(super) struct GroupFacts<'r> {
    pub(super) migration: Option<&'r LocalMigration>,
    /// The ownership directly follows an earlier one on this node.
    pub(super) follows_own_ownership: bool,
    pub(super) is_in_maintenance: bool,
    pub(super) has_cluster_storage: bool,
    pub(super) listening_services: &'r BTreeSet<ResourceId>,
    pub(super) leader_clock_offset_ms: i64,
}

/// One resource while an input is processed. Its caller reports the changes.
pub(super) struct ResourceControl<'r> {
    /// Has the resource. Only [`Self::mark_stopped`] can remove it, and that consumes the control.
    pub(super) local: &'r mut LocalGroup,
    pub(super) name: &'r ResourceName,
    pub(super) facts: GroupFacts<'r>,
    outbox: &'r mut Outbox,
}

impl<'r> ResourceControl<'r> {
    /// `None` if the group has no such resource.
    pub(super) fn new(
        local: &'r mut LocalGroup,
        name: &'r ResourceName,
        facts: GroupFacts<'r>,
        outbox: &'r mut Outbox,
    ) -> Option<Self> {
        local.resources.get(name)?;
        Some(Self { local, name, facts, outbox })
    }

    /// Another resource of the same group.
    pub(super) fn sibling<'s>(&'s mut self, name: &'s ResourceName) -> Option<ResourceControl<'s>> {
        ResourceControl::new(self.local, name, self.facts, self.outbox)
    }

    pub(super) fn resource(&self) -> &LocalResource {
        self.local.resources.get(self.name).expect("`new` has found the resource")
    }

    pub(super) fn resource_mut(&mut self) -> &mut LocalResource {
        self.local.resources.get_mut(self.name).expect("`new` has found the resource")
    }

    fn id(&self) -> ResourceId {
        resource_id(&self.local.name, self.name)
    }

    pub(super) fn transition(&mut self, transition: Transition) {
        self.resource_mut().lifecycle.apply(transition);
    }

    /// See [`LocalMigration::may_still_receive`].
    pub(super) fn may_still_receive(&self) -> bool {
        self.facts.migration.is_some_and(|migration| migration.may_still_receive(self.local))
    }

    pub(super) fn set_health_checks(&mut self, is_enabled: bool) {
        self.outbox.push(Effect::SetHealthChecks(self.id(), is_enabled));
    }

    /// Saves the start note of a resource that is about to be started or was found running.
    pub(super) fn save_start_note(&mut self) {
        if self.resource().intent != Some(Intent::Restart) {
            self.save_intent(Intent::Run);
        }
    }

    pub(super) fn save_intent(&mut self, intent: Intent) {
        if let Some(resource) = self.local.resources.get_mut(self.name) {
            resource.save_start_note(&self.local.name, intent, self.outbox);
        }
    }

    /// Deletes the start note of a resource that is confirmed stopped.
    pub(super) fn delete_start_note(&mut self) {
        let resource = self.resource_mut();
        resource.run = ObservedRun::default();
        if resource.intent.take().is_some() {
            self.outbox.push(Effect::DeleteStartNote(self.id()));
        }
    }

    /// Sends a call to the resource's monitor, and returns its id. A start is preceded by its start note.
    pub(super) fn call(&mut self, verb: Verb) -> u64 {
        let is_recovery_step = self.resource_mut().recovery.take_step(verb);
        self.send_call(verb, is_recovery_step)
    }

    fn send_call(&mut self, verb: Verb, is_recovery_step: bool) -> u64 {
        let id = self.id();
        let call = self.outbox.register_call(id.clone(), verb);
        if verb == Verb::Online {
            self.begin_run(call);
        }
        self.resource_mut().call = Some((call, verb));
        let mut arguments = self.list_arguments(verb);
        if is_recovery_step {
            arguments.insert(RECOVERY_ARGUMENT.to_owned(), "true".to_owned());
        }
        self.outbox.push(Effect::Call { call, id, verb, timeout: self.call_timeout(verb), arguments });
        call
    }

    /// Records that a start has returned, with any result.
    pub(super) fn finish_start(&mut self) {
        if self.resource().intent == Some(Intent::Start) {
            self.save_intent(Intent::Run);
        }
    }

    fn begin_run(&mut self, call: u64) {
        if self.resource().spec.kind.is_agent() && self.resource().state() == State::Starting {
            self.save_intent(Intent::Start);
        } else {
            self.save_start_note();
        }
        let has_listeners = self.facts.listening_services.contains(&self.id());
        let resource = self.resource_mut();
        resource.run = ObservedRun::from_start(call, has_listeners);
        if let Some(reason) = resource.history.record_start() {
            self.outbox.push(Effect::Notify(Notice::Restarting(self.id(), reason)));
        }
    }

    fn list_arguments(&self, verb: Verb) -> BTreeMap<String, String> {
        let resource = self.resource();
        let mut arguments =
            self.facts.migration.map(|migration| migration.arguments(verb)).unwrap_or_default();
        // A routed address derives the metric of its route from the generation.
        if let Some(generation) = self.local.phase().generation()
            && matches!(verb, Verb::Online | Verb::Probe)
            && resource.spec.is_routed_address()
        {
            arguments.insert(Generation::ARGUMENT.to_owned(), generation.0.to_string());
        }
        // The check for an address conflict on the network is unnecessary if this node held the address until now.
        if verb == Verb::Online
            && (resource.history != RunHistory::NotRun || self.facts.follows_own_ownership)
        {
            arguments.insert("skip-probe".to_owned(), "true".to_owned());
        }
        arguments
    }

    fn call_timeout(&self, verb: Verb) -> Duration {
        let resource = self.resource();
        let spec = &resource.spec;
        let configured = |ms: Option<u64>, default| ms.map_or(default, Duration::from_millis);
        match verb {
            Verb::Online | Verb::Promote | Verb::MigrateTo | Verb::MigrateFrom => {
                configured(spec.policy.online_within_ms, DEFAULT_ONLINE_TIMEOUT)
            }
            Verb::Offline if is_killed_early(resource) => UNRESPONSIVE_STOP_TIMEOUT,
            Verb::Offline | Verb::Demote => {
                configured(spec.policy.offline_within_ms, DEFAULT_OFFLINE_TIMEOUT)
            }
            Verb::Terminate => TERMINATE_TIMEOUT,
            Verb::Validate if self.facts.migration.is_some_and(LocalMigration::is_target) => {
                PREPARE_TIMEOUT / 2
            }
            Verb::Validate => VALIDATE_TIMEOUT,
            _ => configured(
                spec.policy.check_within_ms,
                Duration::from_millis(Checks::default().is_alive_deadline_ms),
            ),
        }
    }

    /// Cancels the call in progress, if there is one. Another call must follow.
    pub(super) fn cancel_call(&mut self) {
        if let Some((call, _)) = self.resource().call {
            self.outbox.push(Effect::CancelCall(call));
        }
    }

    /// Starts the resource, or probes it first if its type may reject the parameters.
    pub(super) fn start_or_probe(&mut self) {
        self.call(if self.resource().needs_start_probe { Verb::Probe } else { Verb::Online });
    }

    /// Returns whether a stop has begun.
    pub(super) fn stop(&mut self) -> bool {
        if self.may_still_receive() {
            return false;
        }
        self.local.lifecycle.cancel_start(self.name);
        let resource = self.resource_mut();
        resource.recovery.enter(Recovery::None);
        let state = resource.state();
        match (state, resource.call) {
            (State::Offline | State::Stopping, _) | (State::StopFailed, Some(_)) => return false,
            _ => resource.pending_failure = None,
        }
        self.cancel_call();
        self.transition(Transition::Stop);
        // All groups close at once when the lease expires, and thousands of writes would delay their stops.
        if self.resource().has_start_note() && !self.is_stop_urgent() {
            self.save_intent(Intent::Stop);
        }
        self.set_health_checks(false);
        self.send_call(Verb::Offline, state == State::Failed && self.is_recovered_as_replica());
        true
    }

    /// Whether the group closes for another reason than its removal, so that its lease may have expired.
    fn is_stop_urgent(&self) -> bool {
        self.local.phase().is_closing() && self.local.spec.is_some()
    }

    /// Continues the stop that a previous incarnation has begun, if a probe has found remains of the resource.
    pub(super) fn resume_stop(&mut self) {
        let resource = self.resource();
        // The leader demotes a failed instance first, because its role is unknown.
        let has_failed = resource.state() == State::Failed && !self.local.has_primaries();
        if resource.has_unfinished_stop() && (resource.state().is_serving() || has_failed) {
            self.resource_mut().history.record_interruption("the previous daemon had begun to stop it");
            self.stop();
        }
    }

    /// Repeats a stop that was killed, for example together with its monitor, and otherwise terminates the resource. A
    /// termination would keep a service from flushing its data, and leave the address or mount of an agent behind. A
    /// plug-in has probably caused the crash itself.
    pub(super) fn continue_failed_stop(&mut self, outcome: &Outcome) {
        let is_urgent = self.is_stop_urgent();
        let resource = self.resource_mut();
        let was_killed = outcome.verdict == CallVerdict::Failed { failure: Failure::Crashed };
        let kind = &resource.spec.kind;
        let is_plugin = !kind.is_agent() && kind.built_in().is_none() && kind.unit().is_none();
        let may_repeat = kind.is_agent() || (!is_plugin && !is_urgent);
        let is_repeated = was_killed && may_repeat && resource.lifecycle.take_stop_repetition();
        self.call(if is_repeated { Verb::Offline } else { Verb::Terminate });
    }

    pub(super) fn mark_online(&mut self, role: Option<Role>, outcome: &Outcome) {
        if role == Some(Role::Primary) {
            self.local.primary = true;
        }
        let resource = self.resource_mut();
        resource.lifecycle.apply(Transition::ConfirmRunning);
        if resource.pending_change.replacement().is_some_and(|next| !next.runs_like(&resource.spec)) {
            resource.lifecycle.apply(Transition::Outdate);
        }
        resource.admission.apply(AdmissionEvent::JoinedGroup);
        resource.history.record_run();
        resource.request_due_restart();
        // Keep the status text from the resource type, such as whether the disk is reserved.
        resource.text = status_text(outcome);
        resource.needs_start_probe = false;
        resource.is_unresponsive = false;
        resource.clear_obstacle();
        self.set_health_checks(true);
        if !self.resource().has_start_note() {
            self.save_start_note();
        }
    }

    /// Records that nothing runs, and applies the pending change, which may remove the resource. The start note must have
    /// been deleted.
    pub(super) fn mark_stopped(self) {
        let is_group_running = self.local.runs_other_than(self.name);
        let Some(resource) = self.local.resources.get_mut(self.name) else { return };
        resource.lifecycle.apply(Transition::ConfirmStopped);
        resource.keeps_gate = false;
        resource.is_unresponsive = false;
        resource.replication = None;
        // A newcomer keeps reporting why its start is delayed until it is started.
        if resource.obstacle.is_present() || !resource.admission.is_newcomer() {
            resource.obstacle.text().clone_into(&mut resource.text);
        }
        if resource.apply_pending_change(&self.local.name, self.outbox) {
            resource.admission.apply(match is_group_running {
                true => AdmissionEvent::ChangedInRunningGroup,
                false => AdmissionEvent::ChangedInStoppedGroup,
            });
            if self.local.phase().is_closed() {
                // The previous incarnation ran it with other parameters.
                self.local.established.remove(&self.local.name, self.name, self.outbox);
            }
        }
        if !self.local.may_run() {
            self.local.primary = false;
        }
        self.local.drop_removed_resources(self.outbox);
    }

    /// Marks the resource as failed, disables its health checks, and records the failure.
    pub(super) fn mark_failed(&mut self, clock: Clock, at_start: bool, reason: String) {
        self.set_health_checks(false);
        let is_closing = self.local.phase().is_closing();
        let resource = self.resource_mut();
        resource.lifecycle.apply(Transition::Fail);
        resource.text.clone_from(&reason);
        if is_closing {
            // The monitor cancels the calls of an expired group. That must not count against the restart limit.
            return;
        }
        resource.history.record_interruption(&format!("a failure was detected ({reason})"));
        resource.admission.record_failure(clock.boot);
        let reason = if resource.admission.is_newcomer() { newcomer_failure_reason(&reason) } else { reason };
        let leader_time = clock.wall.unix_ms().saturating_add_signed(self.facts.leader_clock_offset_ms);
        let at = Timestamp::from_unix_ms(leader_time);
        let failure = ObservedFailure { resource: self.name.clone(), at, at_start, reason };
        self.local.failures.push(failure.clone());
        self.outbox.push(Effect::RecordFailure(self.local.name.clone(), failure));
    }

    /// Processes the result of a promotion or a demotion.
    pub(super) fn on_role_changed(&mut self, clock: Clock, verb: Verb, outcome: &Outcome) {
        // The resource has refused the demotion and is unchanged. Its replication report has the reason.
        if verb == Verb::Demote && outcome.verdict == (CallVerdict::Running { role: Role::Primary }) {
            return;
        }
        let is_unsupported = outcome.verdict == CallVerdict::Failed { failure: Failure::Unimplemented };
        if !outcome.is_success() && !is_unsupported {
            return self.mark_failed(clock, false, outcome_text(outcome));
        }
        let is_running = self.local.resources.values().all(|resource| resource.state().is_serving());
        if !self.local.has_call(verb) && (is_running || verb == Verb::Demote) {
            self.local.primary = verb == Verb::Promote;
        }
    }
}
