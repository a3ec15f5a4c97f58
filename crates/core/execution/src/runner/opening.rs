//! Opens groups under the lease, renews their deadlines, and closes and releases them.

use super::local::{self, Local, Opened, Phase};
use super::{Clock, Effect, Notice, Refused, Runner, Target, WRITTEN};
use lease::Pair;
use model::{Generation, GroupName};

impl Runner {
    /// Determines, at this incarnation's first lease, which ownerships previous incarnations may have held. Every
    /// ownership that they knew of was committed before that lease was granted, and has been applied here.
    fn inherit(&mut self, clock: Clock) {
        if self.inherited.is_none() && !self.holder.remaining(clock.boot).is_zero() {
            self.spent.clone_from(&self.held);
            self.inherited = Some(self.held.clone());
        }
    }

    /// Repeats the release of ownerships that this or a previous incarnation may have released, but that the local
    /// database still assigns to this node. No other node gets the group until a release is committed.
    pub(super) fn give_back(&mut self, clock: Clock) {
        let needs_release = |(group, generation): &(&GroupName, &Generation)| {
            let is_released = self.spent.get(*group).is_some_and(|released| released >= *generation);
            let is_pending = self.released.get(*group).is_some_and(|at| at.plus(WRITTEN) > clock.boot);
            let is_active = |local: &Local| local.opened.is_some() || local.may_run();
            is_released && !is_pending && !self.groups.get(*group).is_some_and(is_active)
        };
        let to_release: Vec<Pair> = self.held.iter().filter(needs_release).map(pair).collect();
        for ownership in to_release {
            self.released.insert(ownership.group.clone(), clock.boot);
            self.closed(&ownership);
        }
    }

    /// Adopts groups found running, extends the gate deadlines of open groups, and retries releases.
    pub(super) fn go_on(&mut self, clock: Clock) {
        self.inherit(clock);
        self.look_for_orphans();
        self.close_revoked_in_maintenance(clock);
        // An owned group that was found running is opened as soon as there is a lease.
        let found: Vec<Pair> =
            self.held.iter().filter(|(name, _)| self.is_found_running(name)).map(pair).collect();
        for ownership in found {
            if self.open(clock, &ownership, true).is_err() {
                // Only the monitor or the gate may know the group's actual deadline. Adopt the group with the latest
                // deadline that a previous incarnation can have set.
                let deadline = self.latest_of_before.plus(self.restart_grace(&ownership.group));
                self.holder.adopt(clock.boot, ownership, deadline);
            }
        }
        for (ownership, until) in self.holder.refresh(clock.boot) {
            // An adopted deadline may include a grace period that has ended since.
            let until = until.min(self.holder.until().unwrap_or(until).plus(self.restart_grace(&ownership.group)));
            let Some(local) = self.groups.get_mut(&ownership.group) else { continue };
            if local.opened.is_some() && std::mem::take(&mut local.is_stop_order_outdated) {
                self.effects.push(Effect::StopOrder {
                    group: ownership.group.clone(),
                    until,
                    stops: local.stops(),
                });
            }
            let (targets, up) = (local.targets(), local.addresses_up());
            self.effects.push(Effect::Renew { group: ownership.group, targets, up, until });
        }
        self.give_back(clock);
    }

    fn is_found_running(&self, name: &GroupName) -> bool {
        let Some(local) = self.groups.get(name) else { return false };
        local.opened.is_none() && local.units.values().any(|resource| resource.state.serves())
    }

    /// Closes the gates of the groups whose lease has expired or whose ownership has ended, and stops these groups.
    pub(super) fn expire(&mut self, clock: Clock) {
        for ownership in self.holder.expire(clock.boot) {
            match self.groups.get_mut(&ownership.group) {
                None => self.closed(&ownership),
                Some(local) => {
                    let opened = local
                        .opened
                        .get_or_insert(Opened { generation: ownership.generation, phase: Phase::Open });
                    if opened.generation == ownership.generation && opened.phase != Phase::Closing {
                        opened.phase = Phase::Closing;
                        local.waiting.clear();
                        let targets = local.targets();
                        self.effects.push(Effect::CloseGate(targets));
                        self.effects.push(Effect::Notify(Notice::LeaseExpired(ownership.group.clone())));
                        self.touch(&ownership.group);
                    }
                    self.wind_down(&ownership.group);
                }
            }
        }
    }

    /// Opens a group unless it is already open or opening. Returns whether its gates are already open.
    pub(super) fn open(&mut self, clock: Clock, ownership: &Pair, found_running: bool) -> Result<bool, Refused> {
        let local = self.local_group(&ownership.group)?;
        match local.opened {
            Some(Opened { generation, phase: Phase::Open })
                if generation == ownership.generation && local.may_run() =>
            {
                Ok(true)
            }
            Some(Opened { generation, phase: Phase::Opening }) if generation == ownership.generation => Ok(false),
            Some(Opened { generation, phase }) if generation != ownership.generation || phase != Phase::Open => {
                Err(Refused::NotNow(format!("group {} is being stopped on this node", ownership.group)))
            }
            // The group is closed, or open with nothing running. An open group is opened again, because its deadline
            // may have passed in the monitors while this process stalled, and an expired deadline cannot be extended.
            opened => {
                let (targets, stop_order) = (local.targets(), local.stops());
                if !self.keeps_its_word {
                    return Err(Refused::NotNow(
                        "this node's current gate and watchdog are not recorded in the cluster database yet"
                            .to_owned(),
                    ));
                }
                if opened.is_none() {
                    self.not_spent(ownership, found_running)?;
                }
                let until = self.holder.open(clock.boot, ownership)?;
                let local = self.local_group(&ownership.group)?;
                local.renew_newcomers(found_running);
                local.is_stop_order_outdated = false;
                local.opened = Some(Opened { generation: ownership.generation, phase: Phase::Opening });
                self.effects.push(Effect::OpenGate { pair: ownership.clone(), targets, until, found: found_running, stops: stop_order });
                self.touch(&ownership.group);
                Ok(false)
            }
        }
    }

    /// Rejects a released generation, unless it was inherited from a previous incarnation and still runs.
    fn not_spent(&mut self, ownership: &Pair, found_running: bool) -> Result<(), Refused> {
        let inherited = self.inherited.as_mut().filter(|_| found_running);
        if inherited.and_then(|inherited| inherited.remove(&ownership.group)) == Some(ownership.generation) {
            return Ok(());
        }
        match self.spent.get(&ownership.group).is_some_and(|released| *released >= ownership.generation) {
            true => Err(Refused::NotNow(format!("this node has released {ownership}"))),
            false => Ok(()),
        }
    }

    /// Closes a group and releases its ownership. None of its resources may be running.
    pub(super) fn closed(&mut self, ownership: &Pair) {
        let targets = match self.groups.get_mut(&ownership.group) {
            Some(local) => {
                local.opened = None;
                local.units.values_mut().for_each(|resource| (resource.has_run, resource.stop_reason) = (false, None));
                local.primary = false;
                local.targets()
            }
            None => Vec::new(),
        };
        self.holder.closed(ownership);
        let released = self.spent.entry(ownership.group.clone()).or_default();
        *released = ownership.generation.max(*released);
        if let Some(inherited) = &mut self.inherited {
            inherited.remove(&ownership.group);
        }
        self.effects.push(Effect::Closed { group: ownership.group.clone(), targets });
        self.effects.push(Effect::Release(ownership.clone()));
        self.touch(&ownership.group);
    }

    pub(super) fn release(&mut self, ownership: &Pair) -> Result<(), Refused> {
        let local = self.local_group(&ownership.group)?;
        if let Some((name, resource)) = local.units.iter().find(|(_, resource)| resource.state.may_run()) {
            let (group, state) = (&ownership.group, local::word(resource.state));
            return Err(Refused::NotNow(format!("cannot release the group while {group}/{name} is {state}")));
        }
        match local.opened {
            Some(opened) if opened.generation != ownership.generation => {
                Err(Refused::NotNow(format!("group {} is open in another generation", ownership.group)))
            }
            _ => {
                self.closed(ownership);
                Ok(())
            }
        }
    }

    /// Stops the resources of a group in reverse dependency order, and closes the group once none is running.
    pub(super) fn wind_down(&mut self, group: &GroupName) {
        let Some(local) = self.groups.get(group) else { return };
        let Some(opened) = local.opened else { return };
        let next = local.next_to_stop();
        if next.is_empty() && !local.may_run() {
            let ownership = Pair { group: group.clone(), generation: opened.generation };
            self.closed(&ownership);
            return;
        }
        for name in next {
            // Cannot fail: the resource exists.
            let _ = self.stop(group, &name);
        }
    }

    /// The gates that are installed for a group; empty unless the group is open.
    pub(super) fn written_gates(&self, group: &GroupName) -> Vec<Target> {
        self.groups.get(group).filter(|local| local.opened.is_some()).map(Local::targets).unwrap_or_default()
    }

    /// Removes those of `gates` that no open group uses any longer. Left in place, the gate of a removed address would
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
