//! What keeps a resource from running on this node, whatever is tried: a network without carrier, a missing
//! program, a parameter that its type refuses. No failure of the resource is recorded for it.
//!
//! * After a failure the type is asked whether the resource could run here (`validate`). If it says why not,
//!   that is the cause; otherwise the resource has failed.
//! * A resource whose parameters are new here is looked at before its first start. A type that refuses to look
//!   would refuse to stop as well, so nothing is started.
//! * The addresses of groups on other nodes are validated whenever an interface goes down or comes up here, so that
//!   this node is not chosen, or forecast, as a successor that cannot start them.
//! * The type is asked again until the cause is gone. The leader learns of both from the text of the report.
//! * A type can judge only while everything runs that the resource may need of its group. Where that is stopped
//!   meanwhile, the obstacle becomes a doubtful one after a pause: the resource is tried here if no other node
//!   can run it.

use super::local::{Local, Phase, Unit};
use super::{Clock, Effect, Runner};
use crate::order::Cause;
use model::{GroupName, Moment, ResourceName};
use planner::State;
use resource_api::{Failure, Outcome, Verb, Verdict};
use std::time::Duration;

/// Something that keeps a resource from running here.
#[derive(Debug)]
pub(super) struct Obstacle {
    pub(super) cause: Cause,
    /// The question whose answer told of it, and that is asked again.
    seen_by: Verb,
    since: Moment,
    next_look: Moment,
    /// From then on it is doubtful; none: the type can judge at any time.
    doubtful_from: Option<Moment>,
}

/// A failure whose cause is being looked for.
#[derive(Debug)]
pub(super) struct Suspect {
    at_start: bool,
    reason: String,
}

/// A cause is looked for again after a quarter of the time for which it has lasted, within these bounds.
const LOOKS: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(10));

/// For so long an obstacle that cannot be judged keeps the resource away: twice as long each time.
const PAUSES: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(300));

/// How long the search for a cause may delay the recovery from a failure.
pub(super) const VALIDATE_WITHIN: Duration = Duration::from_secs(2);

/// Whether something outside the resource may be the cause.
fn may_be_outside(outcome: &Outcome) -> bool {
    matches!(
        outcome.verdict,
        Verdict::Failed {
            failure: Failure::Generic
                | Failure::Arguments
                | Failure::Permission
                | Failure::NotInstalled
                | Failure::NotConfigured
                | Failure::NotLoadable
        }
    )
}

/// Whether a type refuses even to look: it would refuse every other call as well.
fn refuses(outcome: &Outcome) -> bool {
    matches!(outcome.verdict, Verdict::Failed { failure }
        if failure.is_permanent_here() && !matches!(failure, Failure::Corrupt | Failure::Unimplemented))
}

/// Whether a type has nothing against a resource any more.
fn is_clear(outcome: &Outcome) -> bool {
    let cannot_say = Verdict::Failed { failure: Failure::Unimplemented };
    outcome.is_good() || outcome.verdict == Verdict::NotRunning || outcome.verdict == cannot_say
}

impl Runner {
    /// A start failed, or a resource that ran: looks for a cause outside, if there may be one.
    pub(super) fn suspect(
        &mut self,
        clock: Clock,
        group: &GroupName,
        one: &ResourceName,
        at_start: bool,
        outcome: &Outcome,
    ) {
        let reason = super::calls::outcome_text(outcome);
        let can_judge = self.groups.get(group).is_some_and(|local| local.has_what_it_may_need(one));
        let Ok(unit) = self.unit(group, one) else { return };
        // A leader of an older version does not know of obstacles, and moves a group only for failures.
        let is_insisted_on =
            at_start && unit.obstacle.as_ref().is_some_and(|known| !known.cause.is_doubtful());
        if !can_judge || is_insisted_on || unit.newcomer.is_some() || !may_be_outside(outcome) {
            self.fail(clock, group, one, at_start, reason);
            return;
        }
        unit.suspect = Some(Suspect { at_start, reason });
        self.call(group, one, Verb::Validate);
    }

    /// A type has said whether a resource could run here.
    pub(super) fn validated(
        &mut self,
        clock: Clock,
        group: &GroupName,
        one: &ResourceName,
        outcome: &Outcome,
    ) {
        let Ok(unit) = self.unit(group, one) else { return };
        let Some(suspect) = unit.suspect.take() else {
            let is_link_down = outcome.verdict == Verdict::Failed { failure: Failure::Generic };
            if is_link_down && unit.is_idle_address() && unit.obstacle.is_none() {
                return self.keep_away(clock, group, one, Verb::Validate, outcome);
            }
            self.looked_again(clock, group, one, outcome);
            return;
        };
        if !may_be_outside(outcome) {
            self.fail(clock, group, one, suspect.at_start, suspect.reason);
            return;
        }
        // Something of it may be there: it is stopped like anything else that failed.
        unit.state = State::Failed;
        self.effects.push(Effect::Watch(super::calls::id(group, one), false));
        self.keep_away(clock, group, one, Verb::Validate, outcome);
    }

    /// A resource is started, or looked at first if its type may refuse it.
    pub(super) fn begin(&mut self, group: &GroupName, one: &ResourceName) {
        let is_unproven = self.unit(group, one).is_ok_and(|unit| unit.unproven);
        self.call(group, one, if is_unproven { Verb::Probe } else { Verb::Online });
    }

    /// The look before a start has an answer.
    pub(super) fn proven(&mut self, clock: Clock, group: &GroupName, one: &ResourceName, outcome: &Outcome) {
        // Nothing is started behind a gate that was closed meanwhile, or is not open yet.
        self.expire(clock);
        let Some(local) = self.groups.get(group) else { return };
        let is_open = local.opened.is_some_and(|opened| opened.phase == Phase::Open);
        if !is_open
            || local.waiting.contains(one)
            || local.units.get(one).is_none_or(|unit| unit.state != State::Starting)
        {
            return;
        }
        let can_judge = self.groups.get(group).is_some_and(|local| local.has_what_it_may_need(one));
        let Ok(unit) = self.unit(group, one) else { return };
        if !refuses(outcome) || !can_judge {
            unit.unproven = false;
            self.call(group, one, Verb::Online);
            return;
        }
        let is_newcomer = unit.newcomer.is_some();
        let is_insisted_on = unit.obstacle.as_ref().is_some_and(|known| !known.cause.is_doubtful());
        if is_insisted_on || is_newcomer {
            self.fail(clock, group, one, true, super::calls::outcome_text(outcome));
        }
        // No start was called.
        let Ok(unit) = self.unit(group, one) else { return };
        unit.state = State::Offline;
        if !is_newcomer {
            self.keep_away(clock, group, one, Verb::Probe, outcome);
        }
    }

    /// A type refused to look at a resource of which nothing was known.
    pub(super) fn refused(&mut self, clock: Clock, group: &GroupName, one: &ResourceName, outcome: &Outcome) {
        let is_by_itself = self.groups.get(group).is_some_and(|local| local.may_need(one).next().is_none());
        let Ok(unit) = self.unit(group, one) else { return };
        unit.unproven = true;
        match refuses(outcome) && is_by_itself {
            true => self.keep_away(clock, group, one, Verb::Probe, outcome),
            false => unit.text = super::calls::outcome_text(outcome),
        }
    }

    fn keep_away(
        &mut self,
        clock: Clock,
        group: &GroupName,
        one: &ResourceName,
        seen_by: Verb,
        outcome: &Outcome,
    ) {
        let is_by_itself = self.groups.get(group).is_some_and(|local| local.may_need(one).next().is_none());
        let Ok(unit) = self.unit(group, one) else { return };
        let pause = unit.pause.map_or(PAUSES.0, |pause| (pause * 2).min(PAUSES.1));
        unit.pause = Some(pause);
        let cause = Cause::certain(&super::calls::outcome_text(outcome));
        unit.text = cause.text().to_owned();
        unit.obstacle = Some(Obstacle {
            cause,
            seen_by,
            since: clock.boot,
            next_look: clock.boot.plus(LOOKS.0),
            doubtful_from: (!is_by_itself).then(|| clock.boot.plus(pause)),
        });
    }

    /// What stood in the way is looked for once more.
    fn looked_again(&mut self, clock: Clock, group: &GroupName, one: &ResourceName, outcome: &Outcome) {
        let Ok(unit) = self.unit(group, one) else { return };
        let Some(obstacle) = &mut unit.obstacle else { return };
        let lasted = clock.boot.since(obstacle.since);
        obstacle.next_look = clock.boot.plus((lasted / 4).clamp(LOOKS.0, LOOKS.1));
        if is_clear(outcome) {
            unit.obstacle = None;
            unit.text.clear();
            return;
        }
        let is_doubtful = obstacle.doubtful_from.is_some_and(|from| from <= clock.boot);
        // A look that was cut short says nothing new.
        let text = match may_be_outside(outcome) {
            true => super::calls::outcome_text(outcome),
            false => obstacle.cause.reason().to_owned(),
        };
        obstacle.cause = if is_doubtful { Cause::doubtful(&text) } else { Cause::certain(&text) };
        unit.text = obstacle.cause.text().to_owned();
    }

    /// Validates the addresses of groups on other nodes if the interfaces that are down here have changed.
    pub fn check_standby_addresses(&mut self, links_down: &[String]) {
        let mut due = Vec::new();
        for (group, local) in self.groups.iter().filter(|(group, _)| !self.held.contains_key(*group)) {
            let is_due = |(one, unit): &(&ResourceName, &Unit)| {
                let is_refused = unit.obstacle.as_ref().is_some_and(|known| known.seen_by == Verb::Probe);
                // Another resource of the group may be the one that sets the interface up.
                let is_independent = || local.may_need(one).next().is_none();
                unit.links_down != links_down && unit.is_idle_address() && !is_refused && is_independent()
            };
            due.extend(local.units.iter().filter(is_due).map(|(one, _)| (group.clone(), one.clone())));
        }
        for (group, one) in due {
            if let Ok(unit) = self.unit(&group, &one) {
                unit.links_down = links_down.to_vec();
            }
            self.call(&group, &one, Verb::Validate);
        }
    }

    /// Asks again for every obstacle whose time has come.
    pub(super) fn look_for_obstacles(&mut self, clock: Clock) {
        let mut due = Vec::new();
        for (group, local) in &self.groups {
            for (one, unit) in &local.units {
                let is_idle = unit.call.is_none() && unit.state == State::Offline;
                let obstacle =
                    unit.obstacle.as_ref().filter(|known| is_idle && known.next_look <= clock.boot);
                due.extend(obstacle.map(|known| (group.clone(), one.clone(), known.seen_by)));
            }
        }
        for (group, one, verb) in due {
            self.call(&group, &one, verb);
        }
    }

    /// A look that refuses, or no more, at a resource that an obstacle keeps away. Whether it was one.
    pub(super) fn is_look_at_obstacle(
        &mut self,
        clock: Clock,
        group: &GroupName,
        one: &ResourceName,
        outcome: &Outcome,
    ) -> bool {
        let Ok(unit) = self.unit(group, one) else { return false };
        let is_look = unit.state == State::Offline
            && unit.obstacle.as_ref().is_some_and(|known| known.seen_by == Verb::Probe);
        let is_settled = refuses(outcome) || outcome.verdict == Verdict::NotRunning;
        if is_look && is_settled {
            self.looked_again(clock, group, one, outcome);
        }
        is_look && is_settled
    }
}

impl Unit {
    fn is_address(&self) -> bool {
        self.spec.kind.as_str() == "ip-address"
    }

    fn is_idle_address(&self) -> bool {
        self.is_address() && self.state == State::Offline && self.call.is_none()
    }

    /// It runs, or is another one now: whatever stood in its way does not count any more.
    pub(super) fn forget_obstacle(&mut self) {
        self.obstacle = None;
        self.suspect = None;
        self.pause = None;
    }
}

impl Local {
    /// The other resources of the group, without those that need this one themselves.
    fn may_need<'a>(&'a self, one: &ResourceName) -> impl Iterator<Item = &'a Unit> + use<'a> {
        let mut after = vec![one.clone()];
        let mut next = 0;
        while let Some(needed) = after.get(next).cloned() {
            let needing = self.units.iter().filter(|(name, unit)| {
                !after.contains(name) && unit.spec.depends_on.iter().any(|any| any.names().contains(&needed))
            });
            let needing: Vec<ResourceName> = needing.map(|(name, _)| name.clone()).collect();
            after.extend(needing);
            next += 1;
        }
        // An address needs no disk, no other address, and nothing that starts after it by default.
        let address = self.units.get(one).is_some_and(Unit::is_address).then(|| one.clone());
        let is_unrelated = move |unit: &&Unit| {
            address.as_ref().is_some_and(|address| {
                unit.is_address()
                    || unit.spec.kind.as_str() == "physical-disk"
                    || unit.after.contains(address)
            })
        };
        let others = self.units.iter().filter(move |(name, _)| !after.contains(name)).map(|(_, unit)| unit);
        others.filter(move |unit| !is_unrelated(unit))
    }

    /// Whether everything runs that a resource may need of its group, so that its type can judge.
    fn has_what_it_may_need(&self, one: &ResourceName) -> bool {
        self.may_need(one).all(|unit| unit.state.serves())
    }
}
