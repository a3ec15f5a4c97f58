//! Calls to monitors, and the consequences of their answers.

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

/// A reason is for people, and goes into the database.
const REASON_MAX: usize = 300;

impl Runner {
    pub(super) fn probe(&mut self, group: &GroupName, one: &ResourceName) -> Result<(), Refused> {
        if self.unit(group, one)?.call.is_none() {
            self.call(group, one, Verb::Probe);
        }
        Ok(())
    }

    /// Looks at what does not run here although its address is `here`. What is found is told by [`Effect::StrayAddress`],
    /// and reported to the leader.
    pub fn look_for_stray_addresses(&mut self, here: &BTreeSet<IpAddr>) {
        let mut found = Vec::new();
        for (group, local) in self.groups.iter_mut().filter(|(group, _)| !self.held.contains_key(*group)) {
            let is_idle = |unit: &Unit| unit.state == State::Offline && unit.call.is_none();
            for (one, unit) in &mut local.units {
                unit.stray = match unit.spec.exclusive_thing() {
                    Some((_, ExclusiveThing::Address(address))) if is_idle(unit) => {
                        here.contains(&address).then_some(address)
                    }
                    _ => None,
                };
                found.extend(unit.stray.map(|_| (group.clone(), one.clone())));
            }
        }
        for (group, one) in found {
            self.call(&group, &one, Verb::Probe);
        }
    }

    /// A resource was looked at because its address is here.
    fn tell_of_stray(&mut self, group: &GroupName, one: &ResourceName) {
        let is_owned = self.held.contains_key(group);
        let Ok(unit) = self.unit(group, one) else { return };
        if let Some(address) = unit.stray.take()
            && unit.state.serves()
            && !is_owned
        {
            self.effects.push(Effect::StrayAddress(id(group, one), address));
        }
    }

    pub(super) fn start(&mut self, clock: Clock, pair: &Pair, one: &ResourceName) -> Result<(), Refused> {
        let unit = self.unit(&pair.group, one)?;
        match unit.state {
            State::Online | State::Starting => return Ok(()),
            State::Offline => {}
            state => {
                let text = format!("{}/{one} is {} here", pair.group, word(state));
                return Err(Refused::NotNow(text));
            }
        }
        if let Some(holder) = self.former_holder(&pair.group, one) {
            return Err(Refused::NotNow(format!(
                "{holder}, which the file does not have any more, is still here"
            )));
        }
        let is_open = self.open(clock, pair, false)?;
        let unit = self.unit(&pair.group, one)?;
        unit.state = State::Starting;
        if unit.newcomer.as_ref().is_some_and(|newcomer| newcomer.waits(clock.boot)) {
            self.touch(&pair.group);
            return Ok(());
        }
        let unit = self.unit(&pair.group, one)?;
        unit.text.clear();
        if is_open {
            // A resource that is new in a group that runs has a gate as well.
            if let Some((pair, until)) =
                self.holder.refresh(clock.boot).into_iter().find(|(other, _)| other == pair)
            {
                let local = self.local_group(&pair.group)?;
                let (targets, up) = (local.targets(), local.addresses_up());
                self.effects.push(Effect::Renew { group: pair.group, targets, up, until });
            }
            self.begin(&pair.group, one);
        } else {
            self.local_group(&pair.group)?.waiting.push(one.clone());
        }
        self.touch(&pair.group);
        Ok(())
    }

    /// The resource that runs here as an earlier file had it, and is the same thing.
    fn former_holder(&self, group: &GroupName, one: &ResourceName) -> Option<ResourceId> {
        let wanted = &self.groups.get(group)?.units.get(one)?.spec;
        let holds =
            |unit: &Unit| unit.next.is_some() && unit.state.may_run() && unit.spec.is_same_thing(wanted);
        self.groups.iter().filter(|(name, _)| *name != group).find_map(|(name, local)| {
            local.units.iter().find(|(_, unit)| holds(unit)).map(|(one, _)| id(name, one))
        })
    }

    pub(super) fn stop(&mut self, group: &GroupName, one: &ResourceName) -> Result<(), Refused> {
        self.local_group(group)?.waiting.retain(|waiting| waiting != one);
        let unit = self.unit(group, one)?;
        match (unit.state, unit.call) {
            (State::Offline | State::Stopping, _) => return Ok(()),
            (State::StopFailed, Some(_)) => return Ok(()),
            (_, Some((call, _))) => self.effects.push(Effect::Cancel(call)),
            (_, None) => {}
        }
        let unit = self.unit(group, one)?;
        unit.state = State::Stopping;
        unit.suspect = None;
        unit.again = None;
        self.effects.push(Effect::Watch(id(group, one), false));
        self.call(group, one, Verb::Offline);
        self.touch(group);
        Ok(())
    }

    /// Every resource of the group that knows roles becomes a primary, or a replica. One that has failed answers no
    /// demotion: it is stopped, and is no primary then.
    pub(super) fn turn(&mut self, pair: &Pair, verb: Verb) -> Result<(), Refused> {
        if verb == Verb::Demote {
            let failed =
                |(_, unit): &(&ResourceName, &Unit)| unit.state == State::Failed && unit.call.is_none();
            let failed = self.local_group(&pair.group)?.units.iter().filter(failed);
            let failed: Vec<ResourceName> = failed.map(|(name, _)| name.clone()).collect();
            failed.iter().try_for_each(|one| self.stop(&pair.group, one))?;
        }
        let local = self.local_group(&pair.group)?;
        let runs = |unit: &&Unit| unit.state.serves();
        if verb == Verb::Promote && !local.units.values().all(|unit| runs(&unit)) {
            return Err(Refused::NotNow(format!("not all of {} is online here", pair.group)));
        }
        let free = local.units.iter().filter(|(_, unit)| unit.state.serves() && unit.call.is_none());
        let all: Vec<ResourceName> = free.map(|(name, _)| name.clone()).collect();
        if all.is_empty() {
            return Ok(());
        }
        for one in all {
            self.call(&pair.group, &one, verb);
        }
        // That it is at it is news: without it the leader would choose again.
        self.touch(&pair.group);
        Ok(())
    }

    /// Asks the monitor of a resource for something.
    pub(super) fn call(&mut self, group: &GroupName, one: &ResourceName, verb: Verb) {
        if verb == Verb::Online {
            self.note_start(group, one);
        }
        let Some(unit) = self.groups.get_mut(group).and_then(|local| local.units.get_mut(one)) else {
            return;
        };
        self.last_call += 1;
        let call = self.last_call;
        unit.call = Some((call, verb));
        let within = within(&unit.spec, verb);
        let id = id(group, one);
        self.calls.insert(call, (id.clone(), verb));
        if let Some(reason) = unit.stop_reason.take_if(|_| verb == Verb::Online) {
            self.effects.push(Effect::Notify(Notice::Restarting(id.clone(), reason)));
        }
        let mut arguments = BTreeMap::new();
        // Whoever asks the network whether somebody else has an address need not, where it was ours until now.
        if verb == Verb::Online && (unit.has_run || self.following.contains(group)) {
            arguments.insert("skip-probe".to_owned(), "true".to_owned());
        }
        self.effects.push(Effect::Call { call, id, verb, within, arguments });
    }

    /// An agent says how well its resource would do as the primary here; nothing: not at all.
    pub fn scored(&mut self, id: &ResourceId, score: Option<i64>) {
        if let Ok(unit) = self.unit(&id.group, &id.resource)
            && unit.score != score
        {
            unit.score = score;
            self.touch(&id.group);
        }
    }

    /// Somebody wants a resource to be taken for failed.
    ///
    /// # Errors
    /// It does not run here.
    pub fn fail_on_demand(&mut self, clock: Clock, id: &ResourceId, why: String) -> Result<(), Refused> {
        self.running(id)?;
        self.fail(clock, &id.group, &id.resource, false, why);
        self.touch(&id.group);
        Ok(())
    }

    /// Somebody wants a resource to be stopped and started where it is.
    ///
    /// # Errors
    /// It does not run here.
    pub fn restart(&mut self, id: &ResourceId) -> Result<(), Refused> {
        let unit = self.running(id)?;
        unit.state = State::Changed;
        unit.note_stop_reason("an administrator requested it");
        self.touch(&id.group);
        Ok(())
    }

    fn running(&mut self, id: &ResourceId) -> Result<&mut Unit, Refused> {
        let unit = self.unit(&id.group, &id.resource)?;
        match unit.state.serves() {
            true => Ok(unit),
            false => Err(Refused::NotNow(format!("{id} is {} here", word(unit.state)))),
        }
    }

    /// A monitor has answered.
    pub fn outcome(&mut self, clock: Clock, call: u64, outcome: &Outcome) {
        let Some((id, verb)) = self.calls.remove(&call) else { return };
        let (group, one) = (&id.group, &id.resource);
        let Ok(unit) = self.unit(group, one) else { return };
        // Cut short, and something else has been asked since.
        if unit.call != Some((call, verb)) {
            return;
        }
        unit.call = None;
        match verb {
            Verb::Probe if unit.state == State::Starting => self.proven(clock, group, one, outcome),
            Verb::Probe => {
                self.probed(clock, group, one, outcome);
                self.tell_of_stray(group, one);
            }
            Verb::Online if outcome.is_good() => {
                unit.begin_probation(clock.boot);
                self.is_online(group, one, None, outcome);
            }
            Verb::Online => self.suspect(clock, group, one, true, outcome),
            Verb::Validate => self.validated(clock, group, one, outcome),
            Verb::Offline if stopped(outcome) => self.is_offline(group, one),
            Verb::Offline => self.call(group, one, Verb::Terminate),
            Verb::Terminate if stopped(outcome) => self.is_offline(group, one),
            Verb::Terminate => {
                unit.state = State::StopFailed;
                unit.text = outcome_text(outcome);
                unit.again = Some(clock.boot.plus(AGAIN));
            }
            Verb::Promote | Verb::Demote => self.turned(clock, group, one, verb, outcome),
            _ => {}
        }
        if let Ok(unit) = self.unit(group, one)
            && std::mem::take(&mut unit.look_again)
            && unit.state.serves()
            && unit.call.is_none()
        {
            self.call(group, one, Verb::Probe);
        }
        self.touch(group);
        self.after(group);
    }

    /// A monitor has noticed something.
    pub fn noticed(&mut self, clock: Clock, id: &ResourceId, outcome: &Outcome) {
        // What ended with its lease did not fail.
        self.expire(clock);
        let (group, one, is_leaving) = (&id.group, &id.resource, self.leaving);
        let Ok(unit) = self.unit(group, one) else { return };
        // While something is being done, its outcome says more; but it may say nothing of this.
        if unit.call.is_some() {
            unit.look_again |= !outcome.is_good();
            return;
        }
        if unit.state.serves() && !outcome.is_good() {
            unit.fail_probation(clock.boot);
        }
        match (unit.state, outcome.verdict) {
            (State::Online | State::Changed, Verdict::Running { role }) => {
                let local = self.groups.get_mut(group);
                if let Some(local) = local.filter(|_| role != Role::Started) {
                    local.primary = role == Role::Primary;
                }
            }
            // A machine that shuts down ends its services and this daemon at the same time.
            (State::Online | State::Changed, Verdict::NotRunning) if is_leaving => {
                unit.note_stop_reason("it exited while the daemon was shutting down");
                self.effects.push(Effect::Watch(id.clone(), false));
                self.is_offline(group, one);
            }
            (State::Online | State::Changed, Verdict::NotRunning) => {
                self.fail(clock, group, one, false, "it does not run any more".to_owned());
            }
            (State::Online | State::Changed, Verdict::Failed { .. }) => {
                self.suspect(clock, group, one, false, outcome);
            }
            (State::Offline | State::Unknown | State::StopFailed, _) => {
                self.probed(clock, group, one, outcome);
            }
            _ => return,
        }
        self.touch(group);
        self.after(group);
    }

    /// What could not be stopped is ended once more: what stood in the way may be gone. The monitor may have
    /// died of it, or somebody has mended it.
    pub(super) fn try_again(&mut self, clock: Clock) {
        let mut due = Vec::new();
        for (group, local) in &mut self.groups {
            for (one, unit) in &mut local.units {
                if unit.call.is_none() && unit.again.is_some_and(|again| again <= clock.boot) {
                    unit.again = Some(clock.boot.plus(AGAIN));
                    due.push((group.clone(), one.clone()));
                }
            }
        }
        for (group, one) in due {
            self.call(&group, &one, Verb::Terminate);
        }
    }

    /// What a look at a resource has found of which nothing, or nothing good, was known.
    fn probed(&mut self, clock: Clock, group: &GroupName, one: &ResourceName, outcome: &Outcome) {
        if self.is_look_at_obstacle(clock, group, one, outcome) {
            return;
        }
        if outcome.is_good() && self.former_holder(group, one).is_some() {
            // Found is what that one has, and is about to end.
            self.is_offline(group, one);
            return;
        }
        let Ok(unit) = self.unit(group, one) else { return };
        match outcome.verdict {
            Verdict::Running { .. } | Verdict::Done if unit.state == State::StopFailed => {}
            Verdict::Running { role } => self.is_online(group, one, Some(role), outcome),
            Verdict::Done => self.is_online(group, one, None, outcome),
            Verdict::NotRunning if unit.state.serves() => {
                self.fail(clock, group, one, false, "it does not run any more".to_owned());
            }
            Verdict::NotRunning => {
                if unit.state == State::Unknown && unit.has_note {
                    self.effects.push(Effect::Notify(Notice::StoppedWithoutDaemon(id(group, one))));
                }
                self.is_offline(group, one);
            }
            // What cannot be there at all does not run, unless it was started.
            Verdict::Failed { failure } if failure.is_permanent_here() && !unit.has_note => {
                self.is_offline(group, one);
                self.refused(clock, group, one, outcome);
            }
            Verdict::Failed { .. } if unit.state == State::StopFailed => {}
            Verdict::Failed { .. } => {
                unit.state = State::Failed;
                unit.text = outcome_text(outcome);
            }
        }
    }

    fn is_online(&mut self, group: &GroupName, one: &ResourceName, role: Option<Role>, outcome: &Outcome) {
        let Some(local) = self.groups.get_mut(group) else { return };
        if role == Some(Role::Primary) {
            local.primary = true;
        }
        let Some(unit) = local.units.get_mut(one) else { return };
        unit.state = match &unit.next {
            Some(Some(next)) if !next.runs_like(&unit.spec) => State::Changed,
            _ => State::Online,
        };
        // What its type said of it, such as whether its disk is reserved.
        unit.text = outcome.text.chars().take(REASON_MAX).collect();
        unit.again = None;
        unit.has_run = true;
        unit.unproven = false;
        unit.newcomer = None;
        unit.is_added = false;
        unit.forget_obstacle();
        let has_note = unit.has_note;
        self.effects.push(Effect::Watch(id(group, one), true));
        if !has_note {
            self.note_start(group, one);
        }
    }

    fn is_offline(&mut self, group: &GroupName, one: &ResourceName) {
        self.note_end(group, one);
        let gates = self.written_gates(group);
        let Some(local) = self.groups.get_mut(group) else { return };
        let runs_on = local.runs_without(one);
        let Some(unit) = local.units.get_mut(one) else { return };
        unit.state = State::Offline;
        unit.again = None;
        unit.keeps_gate = false;
        match &unit.obstacle {
            Some(known) => known.cause.text().clone_into(&mut unit.text),
            // Why a resource waits to be started is told until it is.
            None if unit.newcomer.is_some() => {}
            None => unit.text.clear(),
        }
        if settle(group, unit, &mut self.effects) {
            unit.newcomer = runs_on.then(Newcomer::default);
        }
        if !local.may_run() {
            local.primary = false;
        }
        self.sweep(group);
        self.remove_unused_gates(group, gates);
    }

    /// A resource failed.
    pub(super) fn fail(
        &mut self,
        clock: Clock,
        group: &GroupName,
        one: &ResourceName,
        at_start: bool,
        reason: String,
    ) {
        let Some(local) = self.groups.get_mut(group) else { return };
        let Some(unit) = local.units.get_mut(one) else { return };
        unit.state = State::Failed;
        unit.text.clone_from(&reason);
        unit.note_stop_reason(&format!("it failed: {reason}"));
        let reason = match unit.newcomer.as_mut() {
            Some(newcomer) => {
                newcomer.failed(clock.boot);
                reason_of_newcomer(&reason)
            }
            None => reason,
        };
        let failure = FailureSeen { resource: one.clone(), at: clock.wall, at_start, reason };
        local.failures.push(failure.clone());
        self.effects.push(Effect::Watch(id(group, one), false));
        self.effects.push(Effect::Record(group.clone(), failure));
    }

    fn turned(&mut self, clock: Clock, group: &GroupName, one: &ResourceName, verb: Verb, outcome: &Outcome) {
        let unable =
            matches!(outcome.verdict, Verdict::Failed { failure: resource_api::Failure::Unimplemented });
        if !outcome.is_good() && !unable {
            self.fail(clock, group, one, false, outcome_text(outcome));
            return;
        }
        let Some(local) = self.groups.get_mut(group) else { return };
        let is_over =
            local.units.values().all(|unit| !matches!(unit.call, Some((_, other)) if other == verb));
        if is_over && local.units.values().all(|unit| unit.state.serves()) {
            local.primary = verb == Verb::Promote;
        } else if verb == Verb::Demote && is_over {
            local.primary = false;
        }
    }

    /// A group that is being closed goes on being closed.
    fn after(&mut self, group: &GroupName) {
        let Some(local) = self.groups.get(group) else { return };
        if local.opened.is_some_and(|opened| opened.phase == Phase::Closing) {
            self.wind_down(group);
        } else if local.spec.is_none() {
            self.take_away(&group.clone());
        }
    }

    pub(super) fn unit(&mut self, group: &GroupName, one: &ResourceName) -> Result<&mut Unit, Refused> {
        let unknown = || Refused::Unknown(format!("{group}/{one}"));
        self.groups.get_mut(group).and_then(|local| local.units.get_mut(one)).ok_or_else(unknown)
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
    let said = |ms: Option<u64>, usual| ms.map_or(usual, Duration::from_millis);
    match verb {
        Verb::Online | Verb::Promote => said(spec.policy.online_within_ms, ONLINE_WITHIN),
        Verb::Offline | Verb::Demote => said(spec.policy.offline_within_ms, OFFLINE_WITHIN),
        Verb::Terminate => TERMINATE_WITHIN,
        Verb::Validate => VALIDATE_WITHIN,
        _ => Duration::from_millis(Checks::default().is_alive_deadline_ms),
    }
}
