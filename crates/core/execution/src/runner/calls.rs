//! Calls to resource monitors, and the handling of their results.

use super::local::{Phase, Unit, word};
use super::newcomers::Newcomer;
use super::obstacles::VALIDATE_WITHIN;
use super::reconfiguration::settle;
use super::{AGAIN, Clock, Effect, Notice, OFFLINE_WITHIN, ONLINE_WITHIN, Refused, Runner, TERMINATE_WITHIN};
use crate::order::{FailureSeen, reason_of_newcomer};
use lease::Pair;
use model::desired::{ExclusiveThing, ResourceSpec};
use model::{GroupName, ResourceName};
use planner::State;
use resource_api::outcome::{Role, Verdict};
use resource_api::{Checks, Outcome, ResourceId, Verb};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

/// The maximum length of a reason, in characters. Reasons are shown to users and stored in the database.
const REASON_MAX: usize = 300;

impl Runner {
    pub(super) fn probe(&mut self, group: &GroupName, name: &ResourceName) -> Result<(), Refused> {
        if self.unit(group, name)?.call.is_none() {
            self.call(group, name, Verb::Probe);
        }
        Ok(())
    }

    /// Probes offline resources of groups that this node does not own if their address is among the local addresses
    /// `here`. A resource found running produces [`Effect::StrayAddress`], and is reported to the leader.
    pub fn look_for_stray_addresses(&mut self, here: &BTreeSet<IpAddr>) {
        let mut found = Vec::new();
        for (group, local) in self.groups.iter_mut().filter(|(group, _)| !self.held.contains_key(*group)) {
            let is_idle = |resource: &Unit| resource.state == State::Offline && resource.call.is_none();
            for (name, resource) in &mut local.units {
                resource.stray = match resource.spec.exclusive_thing() {
                    Some((_, ExclusiveThing::Address(address))) if is_idle(resource) => {
                        here.contains(&address).then_some(address)
                    }
                    _ => None,
                };
                found.extend(resource.stray.map(|_| (group.clone(), name.clone())));
            }
        }
        for (group, name) in found {
            self.call(&group, &name, Verb::Probe);
        }
    }

    /// Emits [`Effect::StrayAddress`] if the probe for a stray address found the resource running.
    fn tell_of_stray(&mut self, group: &GroupName, name: &ResourceName) {
        let is_owned = self.held.contains_key(group);
        let Ok(resource) = self.unit(group, name) else { return };
        if let Some(address) = resource.stray.take()
            && resource.state.serves()
            && !is_owned
        {
            self.effects.push(Effect::StrayAddress(id(group, name), address));
        }
    }

    pub(super) fn start(&mut self, clock: Clock, ownership: &Pair, name: &ResourceName) -> Result<(), Refused> {
        let resource = self.unit(&ownership.group, name)?;
        match resource.state {
            State::Online | State::Starting => return Ok(()),
            State::Offline => {}
            state => {
                let text = format!("cannot start {}/{name} while it is {}", ownership.group, word(state));
                return Err(Refused::NotNow(text));
            }
        }
        if let Some(holder) = self.former_holder(&ownership.group, name) {
            return Err(Refused::NotNow(format!(
                "{holder} was removed or reconfigured, but has not stopped on this node yet"
            )));
        }
        let is_open = self.open(clock, ownership, false)?;
        let resource = self.unit(&ownership.group, name)?;
        resource.state = State::Starting;
        if resource.newcomer.as_ref().is_some_and(|newcomer| newcomer.waits(clock.boot)) {
            self.touch(&ownership.group);
            return Ok(());
        }
        let resource = self.unit(&ownership.group, name)?;
        resource.text.clear();
        if is_open {
            // Write the gates before the start, because a resource that is new in a running group needs its gate too.
            if let Some((ownership, until)) =
                self.holder.refresh(clock.boot).into_iter().find(|(other, _)| other == ownership)
            {
                let local = self.local_group(&ownership.group)?;
                let (targets, up) = (local.targets(), local.addresses_up());
                self.effects.push(Effect::Renew { group: ownership.group, targets, up, until });
            }
            self.begin(&ownership.group, name);
        } else {
            self.local_group(&ownership.group)?.waiting.push(name.clone());
        }
        self.touch(&ownership.group);
        Ok(())
    }

    /// A resource of another group that controls the same disk or address, and may still run here with an earlier
    /// configuration.
    fn former_holder(&self, group: &GroupName, name: &ResourceName) -> Option<ResourceId> {
        let wanted = &self.groups.get(group)?.units.get(name)?.spec;
        let holds =
            |resource: &Unit| resource.next.is_some() && resource.state.may_run() && resource.spec.is_same_thing(wanted);
        self.groups.iter().filter(|(other, _)| *other != group).find_map(|(other, local)| {
            local.units.iter().find(|(_, resource)| holds(resource)).map(|(former, _)| id(other, former))
        })
    }

    pub(super) fn stop(&mut self, group: &GroupName, name: &ResourceName) -> Result<(), Refused> {
        self.local_group(group)?.waiting.retain(|waiting| waiting != name);
        let resource = self.unit(group, name)?;
        match (resource.state, resource.call) {
            (State::Offline | State::Stopping, _) => return Ok(()),
            (State::StopFailed, Some(_)) => return Ok(()),
            (_, Some((call, _))) => self.effects.push(Effect::Cancel(call)),
            (_, None) => {}
        }
        let resource = self.unit(group, name)?;
        resource.state = State::Stopping;
        resource.suspect = None;
        resource.again = None;
        self.effects.push(Effect::Watch(id(group, name), false));
        self.call(group, name, Verb::Offline);
        self.touch(group);
        Ok(())
    }

    /// Promotes or demotes every running resource of the group. A failed resource cannot respond to a demotion, so it
    /// is stopped instead, which also ends its primary role.
    pub(super) fn turn(&mut self, ownership: &Pair, verb: Verb) -> Result<(), Refused> {
        if verb == Verb::Demote {
            let failed =
                |(_, resource): &(&ResourceName, &Unit)| resource.state == State::Failed && resource.call.is_none();
            let failed = self.local_group(&ownership.group)?.units.iter().filter(failed);
            let failed: Vec<ResourceName> = failed.map(|(name, _)| name.clone()).collect();
            failed.iter().try_for_each(|failed_name| self.stop(&ownership.group, failed_name))?;
        }
        let local = self.local_group(&ownership.group)?;
        let runs = |resource: &&Unit| resource.state.serves();
        if verb == Verb::Promote && !local.units.values().all(|resource| runs(&resource)) {
            return Err(Refused::NotNow(format!("cannot promote {} until it is fully online", ownership.group)));
        }
        let free = local.units.iter().filter(|(_, resource)| resource.state.serves() && resource.call.is_none());
        let all: Vec<ResourceName> = free.map(|(name, _)| name.clone()).collect();
        if all.is_empty() {
            return Ok(());
        }
        for name in all {
            self.call(&ownership.group, &name, verb);
        }
        // Report that the role change is in progress. Otherwise the leader would choose a primary again.
        self.touch(&ownership.group);
        Ok(())
    }

    /// Sends a call to the resource's monitor. A start is preceded by its start note.
    pub(super) fn call(&mut self, group: &GroupName, name: &ResourceName, verb: Verb) {
        if verb == Verb::Online {
            self.note_start(group, name);
        }
        let Some(resource) = self.groups.get_mut(group).and_then(|local| local.units.get_mut(name)) else {
            return;
        };
        self.last_call += 1;
        let call = self.last_call;
        resource.call = Some((call, verb));
        let timeout = within(&resource.spec, verb);
        let id = id(group, name);
        self.calls.insert(call, (id.clone(), verb));
        if let Some(reason) = resource.stop_reason.take_if(|_| verb == Verb::Online) {
            self.effects.push(Effect::Notify(Notice::Restarting(id.clone(), reason)));
        }
        let mut arguments = BTreeMap::new();
        // The check for an address conflict on the network is unnecessary if this node held the address until now.
        if verb == Verb::Online && (resource.has_run || self.following.contains(group)) {
            arguments.insert("skip-probe".to_owned(), "true".to_owned());
        }
        self.effects.push(Effect::Call { call, id, verb, within: timeout, arguments });
    }

    /// Records the promotion score that a resource agent has set. `None` means that the resource cannot be promoted.
    pub fn scored(&mut self, id: &ResourceId, score: Option<i64>) {
        if let Ok(resource) = self.unit(&id.group, &id.resource)
            && resource.score != score
        {
            resource.score = score;
            self.touch(&id.group);
        }
    }

    /// Marks a resource as failed at an administrator's request.
    ///
    /// # Errors
    /// Fails if the resource is not running on this node.
    pub fn fail_on_demand(&mut self, clock: Clock, id: &ResourceId, why: String) -> Result<(), Refused> {
        self.running(id)?;
        self.fail(clock, &id.group, &id.resource, false, why);
        self.touch(&id.group);
        Ok(())
    }

    /// Requests a restart of a resource on this node. It is reported as changed, so the leader stops and starts it.
    ///
    /// # Errors
    /// Fails if the resource is not running on this node.
    pub fn restart(&mut self, id: &ResourceId) -> Result<(), Refused> {
        let resource = self.running(id)?;
        resource.state = State::Changed;
        resource.note_stop_reason("an administrator requested the restart");
        self.touch(&id.group);
        Ok(())
    }

    fn running(&mut self, id: &ResourceId) -> Result<&mut Unit, Refused> {
        let resource = self.unit(&id.group, &id.resource)?;
        match resource.state.serves() {
            true => Ok(resource),
            false => Err(Refused::NotNow(format!("{id} is {} on this node", word(resource.state)))),
        }
    }

    /// Processes the result of an [`Effect::Call`].
    pub fn outcome(&mut self, clock: Clock, call: u64, outcome: &Outcome) {
        let Some((id, verb)) = self.calls.remove(&call) else { return };
        let (group, name) = (&id.group, &id.resource);
        let Ok(resource) = self.unit(group, name) else { return };
        // The call was cancelled, or superseded by a later one.
        if resource.call != Some((call, verb)) {
            return;
        }
        resource.call = None;
        match verb {
            Verb::Probe if resource.state == State::Starting => self.proven(clock, group, name, outcome),
            Verb::Probe => {
                self.probed(clock, group, name, outcome);
                self.tell_of_stray(group, name);
            }
            Verb::Online if outcome.is_good() => {
                resource.begin_probation(clock.boot);
                self.is_online(group, name, None, outcome);
            }
            Verb::Online => self.suspect(clock, group, name, true, outcome),
            Verb::Validate => self.validated(clock, group, name, outcome),
            Verb::Offline if stopped(outcome) => self.is_offline(group, name),
            Verb::Offline => self.call(group, name, Verb::Terminate),
            Verb::Terminate if stopped(outcome) => self.is_offline(group, name),
            Verb::Terminate => {
                resource.state = State::StopFailed;
                resource.text = outcome_text(outcome);
                resource.again = Some(clock.boot.plus(AGAIN));
            }
            Verb::Promote | Verb::Demote => self.turned(clock, group, name, verb, outcome),
            _ => {}
        }
        if let Ok(resource) = self.unit(group, name)
            && std::mem::take(&mut resource.look_again)
            && resource.state.serves()
            && resource.call.is_none()
        {
            self.call(group, name, Verb::Probe);
        }
        self.touch(group);
        self.after(group);
    }

    /// Processes a state change that a monitor detected outside a call, such as a failed health check.
    pub fn noticed(&mut self, clock: Clock, id: &ResourceId, outcome: &Outcome) {
        // Check the lease first: a resource that stopped because its lease expired has not failed.
        self.expire(clock);
        let (group, name, is_leaving) = (&id.group, &id.resource, self.leaving);
        let Ok(resource) = self.unit(group, name) else { return };
        // The result of a call in progress takes precedence. It may not cover this event, so probe again afterwards.
        if resource.call.is_some() {
            resource.look_again |= !outcome.is_good();
            return;
        }
        if resource.state.serves() && !outcome.is_good() {
            resource.fail_probation(clock.boot);
        }
        match (resource.state, outcome.verdict) {
            (State::Online | State::Changed, Verdict::Running { role }) => {
                let local = self.groups.get_mut(group);
                if let Some(local) = local.filter(|_| role != Role::Started) {
                    local.primary = role == Role::Primary;
                }
            }
            // During a system shutdown, services and this daemon are stopped at the same time.
            (State::Online | State::Changed, Verdict::NotRunning) if is_leaving => {
                resource.note_stop_reason("the resource exited while the daemon was shutting down");
                self.effects.push(Effect::Watch(id.clone(), false));
                self.is_offline(group, name);
            }
            (State::Online | State::Changed, Verdict::NotRunning) => {
                self.fail(clock, group, name, false, "the resource is no longer running".to_owned());
            }
            (State::Online | State::Changed, Verdict::Failed { .. }) => {
                self.suspect(clock, group, name, false, outcome);
            }
            (State::Offline | State::Unknown | State::StopFailed, _) => {
                self.probed(clock, group, name, outcome);
            }
            _ => return,
        }
        self.touch(group);
        self.after(group);
    }

    /// Retries the termination of resources that could not be stopped. The cause may be gone: for example, the monitor
    /// crashed during the stop, or an administrator has fixed the problem.
    pub(super) fn try_again(&mut self, clock: Clock) {
        let mut due = Vec::new();
        for (group, local) in &mut self.groups {
            for (name, resource) in &mut local.units {
                if resource.call.is_none() && resource.again.is_some_and(|again| again <= clock.boot) {
                    resource.again = Some(clock.boot.plus(AGAIN));
                    due.push((group.clone(), name.clone()));
                }
            }
        }
        for (group, name) in due {
            self.call(&group, &name, Verb::Terminate);
        }
    }

    /// Updates the state of a resource from the result of a probe.
    fn probed(&mut self, clock: Clock, group: &GroupName, name: &ResourceName, outcome: &Outcome) {
        if self.is_look_at_obstacle(clock, group, name, outcome) {
            return;
        }
        if outcome.is_good() && self.former_holder(group, name).is_some() {
            // The probe found the disk or address of the former resource, which is about to be stopped.
            self.is_offline(group, name);
            return;
        }
        let Ok(resource) = self.unit(group, name) else { return };
        match outcome.verdict {
            Verdict::Running { .. } | Verdict::Done if resource.state == State::StopFailed => {}
            Verdict::Running { role } => self.is_online(group, name, Some(role), outcome),
            Verdict::Done => self.is_online(group, name, None, outcome),
            Verdict::NotRunning if resource.state.serves() => {
                self.fail(clock, group, name, false, "the resource is no longer running".to_owned());
            }
            Verdict::NotRunning => {
                if resource.state == State::Unknown && resource.has_note {
                    self.effects.push(Effect::Notify(Notice::StoppedWithoutDaemon(id(group, name))));
                }
                self.is_offline(group, name);
            }
            // A resource that cannot run on this node at all counts as stopped, unless it has a start note.
            Verdict::Failed { failure } if failure.is_permanent_here() && !resource.has_note => {
                self.is_offline(group, name);
                self.refused(clock, group, name, outcome);
            }
            Verdict::Failed { .. } if resource.state == State::StopFailed => {}
            Verdict::Failed { .. } => {
                resource.state = State::Failed;
                resource.text = outcome_text(outcome);
            }
        }
    }

    fn is_online(&mut self, group: &GroupName, name: &ResourceName, role: Option<Role>, outcome: &Outcome) {
        let Some(local) = self.groups.get_mut(group) else { return };
        if role == Some(Role::Primary) {
            local.primary = true;
        }
        let Some(resource) = local.units.get_mut(name) else { return };
        resource.state = match &resource.next {
            Some(Some(next)) if !next.runs_like(&resource.spec) => State::Changed,
            _ => State::Online,
        };
        // Keep the status text from the resource type, such as whether the disk is reserved.
        resource.text = outcome.text.chars().take(REASON_MAX).collect();
        resource.again = None;
        resource.has_run = true;
        resource.unproven = false;
        resource.newcomer = None;
        resource.is_added = false;
        resource.forget_obstacle();
        let has_note = resource.has_note;
        self.effects.push(Effect::Watch(id(group, name), true));
        if !has_note {
            self.note_start(group, name);
        }
    }

    fn is_offline(&mut self, group: &GroupName, name: &ResourceName) {
        self.note_end(group, name);
        let gates = self.written_gates(group);
        let Some(local) = self.groups.get_mut(group) else { return };
        let group_is_running = local.runs_without(name);
        let Some(resource) = local.units.get_mut(name) else { return };
        resource.state = State::Offline;
        resource.again = None;
        resource.keeps_gate = false;
        match &resource.obstacle {
            Some(known) => known.cause.text().clone_into(&mut resource.text),
            // Keep reporting why the start is delayed until the resource is started.
            None if resource.newcomer.is_some() => {}
            None => resource.text.clear(),
        }
        if settle(group, resource, &mut self.effects) {
            resource.newcomer = group_is_running.then(Newcomer::default);
        }
        if !local.may_run() {
            local.primary = false;
        }
        self.sweep(group);
        self.remove_unused_gates(group, gates);
    }

    /// Marks a resource as failed, disables its health checks, and records the failure.
    pub(super) fn fail(
        &mut self,
        clock: Clock,
        group: &GroupName,
        name: &ResourceName,
        at_start: bool,
        reason: String,
    ) {
        let Some(local) = self.groups.get_mut(group) else { return };
        let Some(resource) = local.units.get_mut(name) else { return };
        resource.state = State::Failed;
        resource.text.clone_from(&reason);
        resource.note_stop_reason(&format!("a failure was detected ({reason})"));
        let reason = match resource.newcomer.as_mut() {
            Some(newcomer) => {
                newcomer.failed(clock.boot);
                reason_of_newcomer(&reason)
            }
            None => reason,
        };
        let failure = FailureSeen { resource: name.clone(), at: clock.wall, at_start, reason };
        local.failures.push(failure.clone());
        self.effects.push(Effect::Watch(id(group, name), false));
        self.effects.push(Effect::Record(group.clone(), failure));
    }

    fn turned(&mut self, clock: Clock, group: &GroupName, name: &ResourceName, verb: Verb, outcome: &Outcome) {
        let is_unsupported =
            matches!(outcome.verdict, Verdict::Failed { failure: resource_api::Failure::Unimplemented });
        if !outcome.is_good() && !is_unsupported {
            self.fail(clock, group, name, false, outcome_text(outcome));
            return;
        }
        let Some(local) = self.groups.get_mut(group) else { return };
        let is_finished =
            local.units.values().all(|resource| !matches!(resource.call, Some((_, other)) if other == verb));
        if is_finished && local.units.values().all(|resource| resource.state.serves()) {
            local.primary = verb == Verb::Promote;
        } else if verb == Verb::Demote && is_finished {
            local.primary = false;
        }
    }

    /// Continues stopping a group that is closing or was removed from the configuration.
    fn after(&mut self, group: &GroupName) {
        let Some(local) = self.groups.get(group) else { return };
        if local.opened.is_some_and(|opened| opened.phase == Phase::Closing) {
            self.wind_down(group);
        } else if local.spec.is_none() {
            self.take_away(&group.clone());
        }
    }

    pub(super) fn unit(&mut self, group: &GroupName, name: &ResourceName) -> Result<&mut Unit, Refused> {
        let unknown = || Refused::Unknown(format!("{group}/{name}"));
        self.groups.get_mut(group).and_then(|local| local.units.get_mut(name)).ok_or_else(unknown)
    }
}

pub(super) fn id(group: &GroupName, resource: &ResourceName) -> ResourceId {
    ResourceId { group: group.clone(), resource: resource.clone() }
}

fn stopped(outcome: &Outcome) -> bool {
    matches!(outcome.verdict, Verdict::Done | Verdict::NotRunning)
}

pub(super) fn outcome_text(outcome: &Outcome) -> String {
    outcome.to_string().chars().take(REASON_MAX).collect()
}

fn within(spec: &ResourceSpec, verb: Verb) -> Duration {
    let configured = |ms: Option<u64>, default| ms.map_or(default, Duration::from_millis);
    match verb {
        Verb::Online | Verb::Promote => configured(spec.policy.online_within_ms, ONLINE_WITHIN),
        Verb::Offline | Verb::Demote => configured(spec.policy.offline_within_ms, OFFLINE_WITHIN),
        Verb::Terminate => TERMINATE_WITHIN,
        Verb::Validate => VALIDATE_WITHIN,
        _ => Duration::from_millis(Checks::default().is_alive_deadline_ms),
    }
}
