//! Opens groups under the lease, renews their deadlines, and closes and releases them.

use super::local::{self, Local, Opened, Phase};
use super::{Clock, Effect, Notice, Refused, Runner, Target, WRITTEN};
use lease::Pair;
use model::{Generation, GroupName};

impl Runner {
    /// With the first lease of this life it is known what lives before it may have had: whatever they knew of
    /// was written when that lease was granted, and is applied here.
    fn inherit(&mut self, clock: Clock) {
        if self.inherited.is_none() && !self.holder.remaining(clock.boot).is_zero() {
            self.spent.clone_from(&self.held);
            self.inherited = Some(self.held.clone());
        }
    }

    /// What is released, here or perhaps by a life before this one, and still this node's as far as it knows:
    /// it is released once more, until the database has it. Whatever became of the first time, nobody gets the
    /// group before.
    pub(super) fn give_back(&mut self, clock: Clock) {
        let over = |(group, generation): &(&GroupName, &Generation)| {
            let is_spent = self.spent.get(*group).is_some_and(|spent| spent >= *generation);
            let is_asked = self.released.get(*group).is_some_and(|at| at.plus(WRITTEN) > clock.boot);
            let is_here = |local: &Local| local.opened.is_some() || local.may_run();
            is_spent && !is_asked && !self.groups.get(*group).is_some_and(is_here)
        };
        let over: Vec<Pair> = self.held.iter().filter(over).map(pair).collect();
        for pair in over {
            self.released.insert(pair.group.clone(), clock.boot);
            self.closed(&pair);
        }
    }

    /// The deadlines of all that goes on are moved on.
    pub(super) fn go_on(&mut self, clock: Clock) {
        self.inherit(clock);
        self.look_for_orphans();
        self.close_revoked_in_maintenance(clock);
        // What was found running, and is this node's, is opened as soon as there is a lease.
        let found: Vec<Pair> =
            self.held.iter().filter(|(name, _)| self.is_found_running(name)).map(pair).collect();
        for pair in found {
            if self.open(clock, &pair, true).is_err() {
                // Somebody else may know the deadline that it had, its monitor or its gate; this one knows
                // when it has passed at the latest.
                let deadline = self.latest_of_before.plus(self.restart_grace(&pair.group));
                self.holder.adopt(clock.boot, pair, deadline);
            }
        }
        for (pair, until) in self.holder.refresh(clock.boot) {
            // An adopted deadline may include a grace period that has ended since.
            let until = until.min(self.holder.until().unwrap_or(until).plus(self.restart_grace(&pair.group)));
            let Some(local) = self.groups.get_mut(&pair.group) else { continue };
            if local.opened.is_some() && std::mem::take(&mut local.is_stop_order_outdated) {
                self.effects.push(Effect::StopOrder {
                    group: pair.group.clone(),
                    until,
                    stops: local.stops(),
                });
            }
            let (targets, up) = (local.targets(), local.addresses_up());
            self.effects.push(Effect::Renew { group: pair.group, targets, up, until });
        }
        self.give_back(clock);
    }

    fn is_found_running(&self, name: &GroupName) -> bool {
        let Some(local) = self.groups.get(name) else { return false };
        local.opened.is_none() && local.units.values().any(|unit| unit.state.serves())
    }

    /// What has to be closed is closed.
    pub(super) fn expire(&mut self, clock: Clock) {
        for pair in self.holder.expire(clock.boot) {
            match self.groups.get_mut(&pair.group) {
                None => self.closed(&pair),
                Some(local) => {
                    let known = local
                        .opened
                        .get_or_insert(Opened { generation: pair.generation, phase: Phase::Open });
                    if known.generation == pair.generation && known.phase != Phase::Closing {
                        known.phase = Phase::Closing;
                        local.waiting.clear();
                        let targets = local.targets();
                        self.effects.push(Effect::CloseGate(targets));
                        self.effects.push(Effect::Notify(Notice::LeaseExpired(pair.group.clone())));
                        self.touch(&pair.group);
                    }
                    self.wind_down(&pair.group);
                }
            }
        }
    }

    /// Opens a group, or sees that it is open. Whether its gates are open already.
    pub(super) fn open(&mut self, clock: Clock, pair: &Pair, found: bool) -> Result<bool, Refused> {
        let local = self.local_group(&pair.group)?;
        match local.opened {
            Some(Opened { generation, phase: Phase::Open })
                if generation == pair.generation && local.may_run() =>
            {
                Ok(true)
            }
            Some(Opened { generation, phase: Phase::Opening }) if generation == pair.generation => Ok(false),
            Some(Opened { generation, phase }) if generation != pair.generation || phase != Phase::Open => {
                Err(Refused::NotNow(format!("{} is being stopped here", pair.group)))
            }
            // Open, and nothing of it runs: it is opened anew. While this process did nothing, the monitors
            // may have seen the deadline pass, and a deadline that has passed is not prolonged.
            opened => {
                let (targets, stops) = (local.targets(), local.stops());
                if !self.keeps_its_word {
                    return Err(Refused::NotNow(
                        "the cluster is yet to hear what guards this node".to_owned(),
                    ));
                }
                if opened.is_none() {
                    self.not_spent(pair, found)?;
                }
                let until = self.holder.open(clock.boot, pair)?;
                let local = self.local_group(&pair.group)?;
                local.renew_newcomers(found);
                local.is_stop_order_outdated = false;
                local.opened = Some(Opened { generation: pair.generation, phase: Phase::Opening });
                self.effects.push(Effect::OpenGate { pair: pair.clone(), targets, until, found, stops });
                self.touch(&pair.group);
                Ok(false)
            }
        }
    }

    /// What was released is over; what a life before this one had goes on if it was found running.
    fn not_spent(&mut self, pair: &Pair, found: bool) -> Result<(), Refused> {
        let inherited = self.inherited.as_mut().filter(|_| found);
        if inherited.and_then(|inherited| inherited.remove(&pair.group)) == Some(pair.generation) {
            return Ok(());
        }
        match self.spent.get(&pair.group).is_some_and(|spent| *spent >= pair.generation) {
            true => Err(Refused::NotNow(format!("{pair} is given back by this node"))),
            false => Ok(()),
        }
    }

    /// Closes a group of which nothing runs.
    pub(super) fn closed(&mut self, pair: &Pair) {
        let targets = match self.groups.get_mut(&pair.group) {
            Some(local) => {
                local.opened = None;
                local.units.values_mut().for_each(|unit| (unit.has_run, unit.stop_reason) = (false, None));
                local.primary = false;
                local.targets()
            }
            None => Vec::new(),
        };
        self.holder.closed(pair);
        let spent = self.spent.entry(pair.group.clone()).or_default();
        *spent = pair.generation.max(*spent);
        if let Some(inherited) = &mut self.inherited {
            inherited.remove(&pair.group);
        }
        self.effects.push(Effect::Closed { group: pair.group.clone(), targets });
        self.effects.push(Effect::Release(pair.clone()));
        self.touch(&pair.group);
    }

    pub(super) fn release(&mut self, pair: &Pair) -> Result<(), Refused> {
        let local = self.local_group(&pair.group)?;
        if let Some((name, unit)) = local.units.iter().find(|(_, unit)| unit.state.may_run()) {
            let (group, state) = (&pair.group, local::word(unit.state));
            return Err(Refused::NotNow(format!("{group}/{name} is {state} here")));
        }
        match local.opened {
            Some(opened) if opened.generation != pair.generation => {
                Err(Refused::NotNow(format!("{} is open in another generation", pair.group)))
            }
            _ => {
                self.closed(pair);
                Ok(())
            }
        }
    }

    /// Stops all of a group, what nothing needs first; once nothing is left, closes it.
    pub(super) fn wind_down(&mut self, group: &GroupName) {
        let Some(local) = self.groups.get(group) else { return };
        let Some(opened) = local.opened else { return };
        let next = local.next_to_stop();
        if next.is_empty() && !local.may_run() {
            let pair = Pair { group: group.clone(), generation: opened.generation };
            self.closed(&pair);
            return;
        }
        for one in next {
            // It is known here.
            let _ = self.stop(group, &one);
        }
    }

    /// The gates that are written for a group.
    pub(super) fn written_gates(&self, group: &GroupName) -> Vec<Target> {
        self.groups.get(group).filter(|local| local.opened.is_some()).map(Local::targets).unwrap_or_default()
    }

    /// Removes those of these gates that no open group uses any more. Left in place, the gate of a removed address would
    /// close and block this node's traffic to the next user of the address.
    pub(super) fn remove_unused_gates(&mut self, group: &GroupName, mut gates: Vec<Target>) {
        let own = self.written_gates(group);
        gates.retain(|gate| {
            !own.contains(gate) && !self.groups.keys().any(|other| self.written_gates(other).contains(gate))
        });
        if !gates.is_empty() {
            self.effects.push(Effect::RemoveGates(gates));
        }
    }
}

fn pair((group, generation): (&GroupName, &Generation)) -> Pair {
    Pair { group: group.clone(), generation: *generation }
}
