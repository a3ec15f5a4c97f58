//! Calls to resource monitors, and the handling of their results.

use super::failed_checks::UNRESPONSIVE_STOP_TIMEOUT;
use super::local::{LocalResource, describe_state};
use super::migration::PREPARE_TIMEOUT;
use super::newcomers::Newcomer;
use super::obstacles::VALIDATE_TIMEOUT;
use super::reconfiguration::apply_pending_spec;
use super::{
    Clock, DEFAULT_OFFLINE_TIMEOUT, DEFAULT_ONLINE_TIMEOUT, Effect, Notice, OrderError, Runner,
    TERMINATE_RETRY_DELAY, TERMINATE_TIMEOUT,
};
use crate::order::{ObservedFailure, RECOVERY_ARGUMENT, newcomer_failure_reason};
use lease::GroupGeneration;
use model::{GroupName, ResourceName, Timestamp};
use planner::State;
use resource_api::error_quote::with_error_quote;
use resource_api::outcome::{CallVerdict, Role};
use resource_api::{Checks, Outcome, ResourceId, Verb};
use std::collections::BTreeMap;
use std::time::Duration;

/// The maximum length of a reason, in characters. Reasons are shown to users and stored in the database.
const REASON_LEN_MAX: usize = 300;

impl Runner {
    pub(super) fn probe(&mut self, group: &GroupName, name: &ResourceName) -> Result<(), OrderError> {
        // A new leader orders probes until it has this node's report. A running instance needs none, and `pgsql`
        // withdraws the promotion score of a replica in a probe, which would delay the failover.
        let is_agent = self.groups.get(group).is_some_and(|local| local.is_promotable_agent(name));
        let resource = self.resource_mut(group, name)?;
        if resource.call.is_none() && !(is_agent && resource.state.is_serving()) {
            self.call_monitor(group, name, Verb::Probe);
        }
        Ok(())
    }

    pub(super) fn start(
        &mut self,
        clock: Clock,
        ownership: &GroupGeneration,
        name: &ResourceName,
    ) -> Result<(), OrderError> {
        let resource = self.resource_mut(&ownership.group, name)?;
        match resource.state {
            State::Online | State::Starting => return Ok(()),
            State::Offline => {}
            state => {
                let text =
                    format!("cannot start {}/{name} while it is {}", ownership.group, describe_state(state));
                return Err(OrderError::InvalidState(text));
            }
        }
        // The leader may not know of the shutdown yet, and the daemon may already have stopped its groups.
        if self.leaving {
            return Err(OrderError::InvalidState("the daemon on this node is shutting down".to_owned()));
        }
        if let Some(holder) = self.former_holder(&ownership.group, name) {
            return Err(OrderError::InvalidState(format!(
                "{holder} was removed or reconfigured, but has not stopped on this node yet"
            )));
        }
        if let Some(primary) = self.find_demoting_primary(&ownership.group) {
            return Err(OrderError::InvalidState(format!("the primary of {primary} is being demoted")));
        }
        let is_open = self.open_group(clock, ownership, false)?;
        let resource = self.resource_mut(&ownership.group, name)?;
        resource.state = State::Starting;
        if resource.newcomer.as_ref().is_some_and(|newcomer| newcomer.is_backing_off(clock.boot)) {
            self.mark_changed(&ownership.group);
            return Ok(());
        }
        let resource = self.resource_mut(&ownership.group, name)?;
        resource.text.clear();
        if is_open {
            // Write the gates before the start, because a resource that is new in a running group needs its gate too.
            self.extend_group_deadline(clock, ownership)?;
            self.start_or_probe(&ownership.group, name);
        } else {
            self.local_group(&ownership.group)?.pending_starts.push(name.clone());
        }
        self.mark_changed(&ownership.group);
        Ok(())
    }

    /// A primary that the group runs with, during its demotion. The report does not show that, so a new plan may keep it.
    fn find_demoting_primary(&self, group: &GroupName) -> Option<&GroupName> {
        let targets = self.groups.get(group)?.spec.as_ref()?.policy.runs_with.iter();
        let is_demoting = |resource: &LocalResource| matches!(resource.call, Some((_, Verb::Demote)));
        let mut primaries = targets.filter(|target| target.primary).map(|target| &target.group);
        primaries.find(|name| {
            self.groups.get(*name).is_some_and(|local| local.resources.values().any(is_demoting))
        })
    }

    /// Extends the deadline of an open group, which writes the gates of all its resources.
    fn extend_group_deadline(&mut self, clock: Clock, ownership: &GroupGeneration) -> Result<(), OrderError> {
        if let Some(until) = self.holder.extend_deadline(clock.boot, ownership) {
            let addresses_up = self.local_group(&ownership.group)?.addresses_up();
            let (targets, group) = (self.gate_targets(&ownership.group), ownership.group.clone());
            self.effects.push(Effect::ExtendDeadline { group, targets, addresses_up, until });
        }
        Ok(())
    }

    pub(super) fn stop(&mut self, group: &GroupName, name: &ResourceName) -> Result<(), OrderError> {
        if self.may_still_receive(group) {
            return Ok(());
        }
        self.local_group(group)?.pending_starts.retain(|waiting| waiting != name);
        let resource = self.resource_mut(group, name)?;
        resource.recovery = None;
        let has_failed = resource.state == State::Failed;
        match (resource.state, resource.call) {
            (State::Offline | State::Stopping, _) => return Ok(()),
            (State::StopFailed, Some(_)) => return Ok(()),
            (_, Some((call, _))) => self.effects.push(Effect::CancelCall(call)),
            (_, None) => {}
        }
        let resource = self.resource_mut(group, name)?;
        resource.state = State::Stopping;
        resource.pending_failure = None;
        resource.terminate_retry_at = None;
        self.effects.push(Effect::SetHealthChecks(resource_id(group, name), false));
        self.call_monitor(group, name, Verb::Offline);
        if has_failed {
            self.mark_replica_recovery(group, name);
        }
        self.mark_changed(group);
        Ok(())
    }

    /// Promotes or demotes every running resource of the group. A failed resource cannot respond to a demotion, so it
    /// is stopped instead, which also ends its primary role.
    pub(super) fn change_role(&mut self, ownership: &GroupGeneration, verb: Verb) -> Result<(), OrderError> {
        if verb == Verb::Demote {
            let failed = |(_, resource): &(&ResourceName, &LocalResource)| {
                resource.state == State::Failed && resource.call.is_none()
            };
            let failed = self.local_group(&ownership.group)?.resources.iter().filter(failed);
            let failed: Vec<ResourceName> = failed.map(|(name, _)| name.clone()).collect();
            failed.iter().try_for_each(|failed_name| self.stop(&ownership.group, failed_name))?;
        }
        let local = self.local_group(&ownership.group)?;
        // A resource that awaits its restart may still have the data of its previous configuration.
        if verb == Verb::Promote && local.resources.values().any(|resource| resource.state != State::Online) {
            return Err(OrderError::InvalidState(format!(
                "cannot promote {} until it is fully online",
                ownership.group
            )));
        }
        let free = local
            .resources
            .iter()
            .filter(|(_, resource)| resource.state.is_serving() && resource.call.is_none());
        let all: Vec<ResourceName> = free.map(|(name, _)| name.clone()).collect();
        if all.is_empty() {
            return Ok(());
        }
        for name in all {
            self.call_monitor(&ownership.group, &name, verb);
        }
        // Report that the role change is in progress. Otherwise the leader would choose a primary again.
        self.mark_changed(&ownership.group);
        Ok(())
    }

    /// Sends a call to the resource's monitor. A start is preceded by its start note.
    pub(super) fn call_monitor(&mut self, group: &GroupName, name: &ResourceName, verb: Verb) {
        if verb == Verb::Online {
            self.save_start_note(group, name);
            self.begin_run(group, name);
        }
        let mut arguments = BTreeMap::from_iter(self.migration_arguments(group, verb));
        arguments.extend(self.generation_argument(group, name, verb));
        let Some(resource) = self.groups.get_mut(group).and_then(|local| local.resources.get_mut(name))
        else {
            return;
        };
        self.last_call_id += 1;
        let call = self.last_call_id;
        resource.call = Some((call, verb));
        let is_preparation = verb == Verb::Validate && !arguments.is_empty();
        let timeout = if is_preparation { PREPARE_TIMEOUT / 2 } else { call_timeout(resource, verb) };
        let id = resource_id(group, name);
        self.calls.insert(call, (id.clone(), verb));
        if let Some(reason) = resource.stop_reason.take_if(|_| verb == Verb::Online) {
            self.effects.push(Effect::Notify(Notice::Restarting(id.clone(), reason)));
        }
        // The check for an address conflict on the network is unnecessary if this node held the address until now.
        if verb == Verb::Online && (resource.has_run || self.following.contains(group)) {
            arguments.insert("skip-probe".to_owned(), "true".to_owned());
        }
        if resource.take_recovery_step(verb) {
            arguments.insert(RECOVERY_ARGUMENT.to_owned(), "true".to_owned());
        }
        self.effects.push(Effect::Call { call, id, verb, timeout, arguments });
    }

    /// Records the promotion score that a resource agent has set. `None` means that the resource cannot be promoted.
    pub fn set_promotion_score(&mut self, id: &ResourceId, score: Option<i64>) {
        if let Ok(resource) = self.resource_mut(&id.group, &id.resource)
            && resource.score != score
        {
            resource.score = score;
            self.mark_changed(&id.group);
        }
    }

    /// Marks a resource as failed at an administrator's request.
    pub fn fail_on_demand(&mut self, clock: Clock, id: &ResourceId, why: String) -> Result<(), OrderError> {
        self.running_resource(id)?;
        self.mark_failed(clock, &id.group, &id.resource, false, why);
        self.mark_changed(&id.group);
        Ok(())
    }

    /// Requests a restart of a resource on this node. It is reported as changed, so the leader stops and starts it.
    pub fn restart(&mut self, id: &ResourceId) -> Result<(), OrderError> {
        let resource = self.running_resource(id)?;
        resource.state = State::Changed;
        resource.record_stop_reason("an administrator requested the restart");
        self.mark_changed(&id.group);
        Ok(())
    }

    fn running_resource(&mut self, id: &ResourceId) -> Result<&mut LocalResource, OrderError> {
        let resource = self.resource_mut(&id.group, &id.resource)?;
        match resource.state.is_serving() {
            true => Ok(resource),
            false => Err(OrderError::InvalidState(format!(
                "{id} is {} on this node",
                describe_state(resource.state)
            ))),
        }
    }

    /// Processes the result of an [`Effect::Call`].
    pub fn on_call_finished(&mut self, clock: Clock, call: u64, outcome: &Outcome) {
        let Some((id, verb)) = self.calls.remove(&call) else { return };
        let (group, name) = (&id.group, &id.resource);
        let Ok(resource) = self.resource_mut(group, name) else { return };
        // The call was cancelled, or superseded by a later one.
        if resource.call != Some((call, verb)) {
            return;
        }
        resource.call = None;
        // Standbys validate resources all the time, and each reported change makes the leader plan.
        let is_uneventful = verb == Verb::Validate
            && outcome.is_success()
            && resource.is_idle_without_findings()
            && !self.held.contains_key(group);
        if !self.on_migration_call_finished(group, call, verb, outcome) {
            self.apply_call_result(clock, &id, verb, outcome);
        }
        // A stopped resource may have been removed during a check.
        self.drop_removed_resources_and_gates(group);
        if !is_uneventful {
            self.mark_changed(group);
        }
        self.continue_closing(group);
        self.advance_migrations(clock);
    }

    fn apply_call_result(&mut self, clock: Clock, id: &ResourceId, verb: Verb, outcome: &Outcome) {
        let (group, name) = (&id.group, &id.resource);
        let Ok(resource) = self.resource_mut(group, name) else { return };
        match verb {
            Verb::Demote | Verb::Offline if resource.is_recovering() => {
                self.continue_recovery(clock, group, name, verb, outcome);
            }
            Verb::Probe if resource.state == State::Starting => {
                self.on_start_probe_result(clock, group, name, outcome);
            }
            Verb::Probe => {
                self.on_probe_result(clock, group, name, outcome);
                self.report_stray_address(group, name);
            }
            Verb::Online if outcome.is_success() => {
                resource.begin_probation(clock.boot);
                self.finish_address_restore(clock, group, name);
                self.mark_online(group, name, None, outcome);
                self.finish_recovery(group, name);
            }
            Verb::Online => self.diagnose_failure(clock, group, name, true, outcome),
            Verb::Validate => self.on_validate_result(clock, group, name, outcome),
            Verb::Offline if is_stopped(outcome) => self.mark_offline(group, name),
            Verb::Offline => self.call_monitor(group, name, Verb::Terminate),
            Verb::Terminate if is_stopped(outcome) => self.mark_offline(group, name),
            Verb::Terminate => {
                resource.state = State::StopFailed;
                resource.text = outcome_text(outcome);
                resource.terminate_retry_at = Some(clock.boot.plus(TERMINATE_RETRY_DELAY));
            }
            Verb::Promote | Verb::Demote => self.on_role_changed(clock, group, name, verb, outcome),
            _ => {}
        }
        if let Ok(resource) = self.resource_mut(group, name)
            && std::mem::take(&mut resource.needs_reprobe)
            && resource.state.is_serving()
            && resource.call.is_none()
        {
            self.call_monitor(group, name, Verb::Probe);
        }
    }

    /// Retries the termination of resources that could not be stopped. The cause may be gone: for example, the monitor
    /// crashed during the stop, or an administrator has fixed the problem.
    pub(super) fn retry_terminations(&mut self, clock: Clock) {
        let mut due = Vec::new();
        for (group, local) in self.polled_groups() {
            for (name, resource) in local.resources.iter() {
                if resource.call.is_none()
                    && resource.terminate_retry_at.is_some_and(|retry_at| retry_at <= clock.boot)
                {
                    due.push((group.clone(), name.clone()));
                }
            }
        }
        for (group, name) in due {
            if let Ok(resource) = self.resource_mut(&group, &name) {
                resource.terminate_retry_at = Some(clock.boot.plus(TERMINATE_RETRY_DELAY));
            }
            self.call_monitor(&group, &name, Verb::Terminate);
        }
    }

    /// Updates the state of a resource from the result of a probe.
    pub(super) fn on_probe_result(
        &mut self,
        clock: Clock,
        group: &GroupName,
        name: &ResourceName,
        outcome: &Outcome,
    ) {
        if self.handle_obstacle_probe(clock, group, name, outcome) {
            return;
        }
        let was_started = self.resource_mut(group, name).is_ok_and(|resource| resource.has_start_note);
        if outcome.is_success() && !was_started && self.former_holder(group, name).is_some() {
            // The probe found the disk or address of the former resource, which is about to be stopped.
            self.mark_offline(group, name);
            return;
        }
        let Ok(resource) = self.resource_mut(group, name) else { return };
        match outcome.verdict {
            CallVerdict::Running { .. } | CallVerdict::Done if resource.state == State::StopFailed => {}
            CallVerdict::Running { role } => self.mark_online(group, name, Some(role), outcome),
            CallVerdict::Done => self.mark_online(group, name, None, outcome),
            CallVerdict::NotRunning if resource.state.is_serving() => {
                self.mark_failed(clock, group, name, false, exit_reason(outcome));
            }
            CallVerdict::NotRunning => {
                if resource.state == State::Unknown && resource.has_start_note {
                    self.effects.push(Effect::Notify(Notice::StoppedWithoutDaemon(resource_id(group, name))));
                }
                self.mark_offline(group, name);
            }
            // A resource that cannot run on this node at all counts as stopped, unless it has a start note.
            CallVerdict::Failed { failure } if failure.is_permanent_here() && !resource.has_start_note => {
                self.mark_offline(group, name);
                self.on_probe_rejected(clock, group, name, outcome);
            }
            CallVerdict::Failed { .. } if resource.state == State::StopFailed => {}
            CallVerdict::Failed { .. } => {
                resource.state = State::Failed;
                resource.text = outcome_text(outcome);
            }
        }
    }

    pub(super) fn mark_online(
        &mut self,
        group: &GroupName,
        name: &ResourceName,
        role: Option<Role>,
        outcome: &Outcome,
    ) {
        let Some(local) = self.groups.get_mut(group) else { return };
        if role == Some(Role::Primary) {
            local.primary = true;
        }
        let Some(resource) = local.resources.get_mut(name) else { return };
        resource.state = match &resource.pending_spec {
            Some(Some(next)) if !next.runs_like(&resource.spec) => State::Changed,
            _ => State::Online,
        };
        // Keep the status text from the resource type, such as whether the disk is reserved.
        resource.text = status_text(outcome);
        resource.terminate_retry_at = None;
        resource.has_run = true;
        resource.needs_start_probe = false;
        resource.newcomer = None;
        resource.is_added = false;
        resource.is_unresponsive = false;
        resource.clear_obstacle();
        let has_note = resource.has_start_note;
        self.effects.push(Effect::SetHealthChecks(resource_id(group, name), true));
        if !has_note {
            self.save_start_note(group, name);
        }
    }

    pub(super) fn mark_offline(&mut self, group: &GroupName, name: &ResourceName) {
        if self.may_still_receive(group) {
            // A restarted daemon has found that the resource has not arrived yet.
            self.resource_mut(group, name).into_iter().for_each(|resource| resource.state = State::Starting);
            return;
        }
        self.delete_start_note(group, name);
        let gates = self.installed_gates(group);
        let Some(local) = self.groups.get_mut(group) else { return };
        let group_is_running = local.runs_other_than(name);
        let Some(resource) = local.resources.get_mut(name) else { return };
        resource.state = State::Offline;
        resource.terminate_retry_at = None;
        resource.keeps_gate = false;
        resource.is_unresponsive = false;
        resource.replication = None;
        match &resource.obstacle {
            Some(known) => known.cause.text().clone_into(&mut resource.text),
            // Keep reporting why the start is delayed until the resource is started.
            None if resource.newcomer.is_some() => {}
            None => resource.text.clear(),
        }
        if apply_pending_spec(group, resource, &mut self.effects) {
            resource.newcomer = group_is_running.then(Newcomer::default);
        }
        if !local.may_run() {
            local.primary = false;
        }
        self.drop_removed_resources(group);
        self.remove_unused_gates(group, gates);
    }

    /// Marks a resource as failed, disables its health checks, and records the failure.
    pub(super) fn mark_failed(
        &mut self,
        clock: Clock,
        group: &GroupName,
        name: &ResourceName,
        at_start: bool,
        reason: String,
    ) {
        self.effects.push(Effect::SetHealthChecks(resource_id(group, name), false));
        let Some(local) = self.groups.get_mut(group) else { return };
        let is_closing = local.is_closing();
        let Some(resource) = local.resources.get_mut(name) else { return };
        resource.state = State::Failed;
        resource.text.clone_from(&reason);
        if is_closing {
            // The monitor cancels the calls of an expired group. That must not count against the restart limit.
            return;
        }
        resource.record_stop_reason(&format!("a failure was detected ({reason})"));
        let reason = match resource.newcomer.as_mut() {
            Some(newcomer) => {
                newcomer.record_failure(clock.boot);
                newcomer_failure_reason(&reason)
            }
            None => reason,
        };
        let at =
            Timestamp::from_unix_ms(clock.wall.unix_ms().saturating_add_signed(self.leader_clock_offset_ms));
        let failure = ObservedFailure { resource: name.clone(), at, at_start, reason };
        local.failures.push(failure.clone());
        self.effects.push(Effect::RecordFailure(group.clone(), failure));
    }

    fn on_role_changed(
        &mut self,
        clock: Clock,
        group: &GroupName,
        name: &ResourceName,
        verb: Verb,
        outcome: &Outcome,
    ) {
        // The resource has refused the demotion and is unchanged. Its replication report has the reason.
        if verb == Verb::Demote && outcome.verdict == (CallVerdict::Running { role: Role::Primary }) {
            return;
        }
        let is_unsupported =
            matches!(outcome.verdict, CallVerdict::Failed { failure: resource_api::Failure::Unimplemented });
        if !outcome.is_success() && !is_unsupported {
            self.mark_failed(clock, group, name, false, outcome_text(outcome));
            return;
        }
        let Some(local) = self.groups.get_mut(group) else { return };
        let is_finished = local
            .resources
            .values()
            .all(|resource| !matches!(resource.call, Some((_, other)) if other == verb));
        if is_finished && local.resources.values().all(|resource| resource.state.is_serving()) {
            local.primary = verb == Verb::Promote;
        } else if verb == Verb::Demote && is_finished {
            local.primary = false;
        }
    }

    /// Continues stopping a group that is closing or was removed from the configuration.
    pub(super) fn continue_closing(&mut self, group: &GroupName) {
        let Some(local) = self.groups.get(group) else { return };
        if local.is_closing() {
            self.stop_and_close(group);
        } else if local.spec.is_none() {
            self.remove_group(&group.clone());
        }
    }

    pub(super) fn resource_mut(
        &mut self,
        group: &GroupName,
        name: &ResourceName,
    ) -> Result<&mut LocalResource, OrderError> {
        let unknown = || OrderError::Unknown(format!("{group}/{name}"));
        self.groups.get_mut(group).and_then(|local| local.resources.get_mut(name)).ok_or_else(unknown)
    }
}

pub(super) fn resource_id(group: &GroupName, resource: &ResourceName) -> ResourceId {
    ResourceId { group: group.clone(), resource: resource.clone() }
}

pub(super) fn is_stopped(outcome: &Outcome) -> bool {
    matches!(outcome.verdict, CallVerdict::Done | CallVerdict::NotRunning)
}

/// The message of a successful outcome.
pub(super) fn status_text(outcome: &Outcome) -> String {
    outcome.text.chars().take(REASON_LEN_MAX).collect()
}

pub(super) fn outcome_text(outcome: &Outcome) -> String {
    with_error_quote(&outcome.to_string(), &outcome.output, REASON_LEN_MAX)
}

/// The failure reason of a resource that has stopped by itself, with the exit status if the monitor reports it.
pub(super) fn exit_reason(outcome: &Outcome) -> String {
    let separator = if outcome.text.is_empty() { "" } else { ": " };
    let reason = format!("the resource is no longer running{separator}{}", outcome.text);
    with_error_quote(&reason, &outcome.output, REASON_LEN_MAX)
}

fn call_timeout(resource: &LocalResource, verb: Verb) -> Duration {
    let spec = &resource.spec;
    let configured = |ms: Option<u64>, default| ms.map_or(default, Duration::from_millis);
    match verb {
        Verb::Online | Verb::Promote | Verb::MigrateTo | Verb::MigrateFrom => {
            configured(spec.policy.online_within_ms, DEFAULT_ONLINE_TIMEOUT)
        }
        Verb::Offline if resource.is_killed_early() => UNRESPONSIVE_STOP_TIMEOUT,
        Verb::Offline | Verb::Demote => configured(spec.policy.offline_within_ms, DEFAULT_OFFLINE_TIMEOUT),
        Verb::Terminate => TERMINATE_TIMEOUT,
        Verb::Validate => VALIDATE_TIMEOUT,
        _ => configured(
            spec.policy.check_within_ms,
            Duration::from_millis(Checks::default().is_alive_deadline_ms),
        ),
    }
}
