//! Opens groups under the lease, renews their deadlines, and closes and releases them.

use super::enforcement::EnforcementLog;
use super::local::{self, LocalGroup, OpenOwnership, Phase};
use super::{Clock, Effect, Notice, OrderError, RELEASE_RETRY_DELAY, Runner};
use lease::GroupGeneration;
use model::{Generation, GroupName};
use planner::State;

impl Runner {
    /// Determines, at this incarnation's first lease, which ownerships previous incarnations may have held. Every
    /// ownership that they knew of was committed before that lease was granted, and has been applied here.
    fn inherit_ownerships(&mut self, clock: Clock) {
        if self.inherited.is_none() && !self.holder.remaining(clock.boot).is_zero() {
            self.released_generations.clone_from(&self.held);
            self.inherited = Some(self.held.clone());
        }
    }

    /// Repeats the release of ownerships that this or a previous incarnation may have released, but that the local
    /// database still assigns to this node. No other node gets the group until a release is committed.
    pub(super) fn retry_releases(&mut self, clock: Clock) {
        let needs_release = |(group, generation): &(&GroupName, &Generation)| {
            let is_released =
                self.released_generations.get(*group).is_some_and(|released| released >= *generation);
            let is_pending = self
                .release_retried_at
                .get(*group)
                .is_some_and(|at| at.plus(RELEASE_RETRY_DELAY) > clock.boot);
            let is_active = |local: &LocalGroup| local.opened.is_some() || local.may_run();
            is_released && !is_pending && !self.groups.get(*group).is_some_and(is_active)
        };
        if self.released_generations.is_empty() {
            return;
        }
        let to_release: Vec<GroupGeneration> =
            self.held.iter().filter(needs_release).map(to_ownership).collect();
        for ownership in to_release {
            self.release_retried_at.insert(ownership.group.clone(), clock.boot);
            self.close_and_release(&ownership);
        }
    }

    /// Adopts groups found running, extends the gate deadlines of open groups, and retries releases.
    pub(super) fn reconcile_with_lease(&mut self, clock: Clock) {
        self.adopt_running_groups(clock);
        self.write_deadlines(clock);
        self.retry_releases(clock);
        self.advance_migrations(clock);
    }

    /// Returns whether an owned group was found running.
    pub(super) fn adopt_running_groups(&mut self, clock: Clock) -> bool {
        self.inherit_ownerships(clock);
        self.probe_orphans();
        self.close_revoked_in_maintenance(clock);
        // An owned group that was found running is opened as soon as there is a lease.
        let held = self.indexes.polled.iter().filter_map(|name| self.held.get_key_value(name));
        let found: Vec<GroupGeneration> =
            held.filter(|(name, _)| self.is_found_running(name)).map(to_ownership).collect();
        let has_found = !found.is_empty();
        for ownership in found {
            if self.runs_superseded_primary(&ownership.group) && !self.lease_remaining(clock).is_zero() {
                // Without a lease, the local database may be out of date. This deadline has passed, so the group stops.
                self.holder.adopt_gate(clock.boot, ownership, clock.boot);
            } else if self.open_group(clock, &ownership, true).is_err() {
                // Only the monitor or the gate may know the group's actual deadline. Adopt the group with the latest
                // deadline that a previous incarnation can have set.
                let deadline = self.previous_lease_bound.plus(self.restart_grace(&ownership.group));
                self.holder.adopt_gate(clock.boot, ownership, deadline);
            }
        }
        has_found
    }

    pub(super) fn write_deadlines(&mut self, clock: Clock) {
        self.has_written_deadlines = true;
        let extended = self.holder.extend_deadlines(clock.boot);
        self.effects.reserve(extended.len());
        // Both are in ascending order. Reading thousands of groups at each renewal would cost mostly cache misses.
        let (mut ungated, mut found_ungated) = (self.indexes.ungated.iter().peekable(), Vec::new());
        for (ownership, until) in extended {
            // An adopted deadline may include a grace period that has ended since.
            let lease = self.holder.lease_expiry().filter(|lease| *lease < until);
            let until =
                lease.map_or(until, |lease| until.min(lease.plus(self.restart_grace(&ownership.group))));
            let group = ownership.group;
            while ungated.next_if(|name| **name < group).is_some() {}
            if ungated.next_if_eq(&&group).is_some() {
                let (targets, addresses_up) = Default::default();
                self.effects.push(Effect::ExtendDeadline { group, targets, addresses_up, until });
                continue;
            }
            let Some(local) = self.groups.get(&group) else { continue };
            // The group may have been adopted before this node learned that it must be a replica.
            if self.awaits_role(local) {
                continue;
            }
            let (targets, addresses_up) = (self.gate_targets_of(local), local.addresses_up());
            found_ungated
                .extend((targets.is_empty() && local.is_open_without_gates()).then(|| group.clone()));
            if local.opened.is_some()
                && local.is_stop_order_outdated
                && let Some(local) = self.groups.get_mut(&group)
            {
                local.is_stop_order_outdated = false;
                self.effects.push(Effect::UpdateStopOrder {
                    group: group.clone(),
                    until,
                    stop_order: local.stop_order(),
                });
            }
            self.effects.push(Effect::ExtendDeadline { group, targets, addresses_up, until });
        }
        self.indexes.ungated.extend(found_ungated);
    }

    fn is_found_running(&self, name: &GroupName) -> bool {
        let Some(local) = self.groups.get(name) else { return false };
        let is_serving = local.resources.values().any(|resource| resource.state.is_serving());
        local.opened.is_none() && is_serving && !self.awaits_role(local)
    }

    /// Whether a closed group must be a replica, and has a resource that has not been probed yet.
    fn awaits_role(&self, local: &LocalGroup) -> bool {
        local.opened.is_none()
            && local.resources.values().any(|resource| resource.state == State::Unknown)
            && self.must_be_replica(&local.name)
    }

    /// Whether the group may not be opened with a running primary. In maintenance mode, the administrator decides.
    fn must_be_replica(&self, name: &GroupName) -> bool {
        self.records.instances.get(name).is_some_and(|record| record.is_superseded && !record.in_maintenance)
    }

    fn runs_superseded_primary(&self, name: &GroupName) -> bool {
        self.must_be_replica(name)
            && self.groups.get(name).is_some_and(|local| local.primary && local.opened.is_none())
    }

    /// Closes the gates of the groups whose lease has expired or whose ownership has ended, and stops these groups.
    pub(super) fn stop_expired_groups(&mut self, clock: Clock) {
        for ownership in self.holder.mark_for_closing(clock.boot) {
            match self.groups.get_mut(&ownership.group) {
                None => self.close_and_release(&ownership),
                Some(local) => {
                    let opened = local.opened.get_or_insert(OpenOwnership {
                        generation: ownership.generation,
                        phase: Phase::Open,
                    });
                    if opened.generation == ownership.generation && opened.phase != Phase::Closing {
                        opened.phase = Phase::Closing;
                        local.pending_starts.clear();
                        self.effects.push(Effect::CloseGate(self.gate_targets(&ownership.group)));
                        self.effects.push(Effect::Notify(Notice::LeaseExpired(ownership.group.clone())));
                        self.mark_changed(&ownership.group);
                    }
                    self.stop_and_close(&ownership.group);
                }
            }
        }
    }

    /// Calls [`Self::stop_expired_groups`] if this group has expired, and is not being stopped yet. When a lease expires,
    /// there is an input for each group, and only the first has to visit all of them.
    pub(super) fn stop_if_expired(&mut self, clock: Clock, group: &GroupName) {
        if self.holder.has_expired(clock.boot, group)
            && !self.groups.get(group).is_some_and(LocalGroup::is_closing)
        {
            self.stop_expired_groups(clock);
        }
    }

    /// Opens a group unless it is already open or opening. Returns whether its gates are already open.
    pub(super) fn open_group(
        &mut self,
        clock: Clock,
        ownership: &GroupGeneration,
        found_running: bool,
    ) -> Result<bool, OrderError> {
        self.ensure_no_superseded_primary(&ownership.group)?;
        let local = self.local_group(&ownership.group)?;
        let current = ownership.generation;
        match local.opened {
            Some(OpenOwnership { generation, phase: Phase::Open })
                if generation == current && local.may_run() =>
            {
                Ok(true)
            }
            Some(OpenOwnership { generation, phase: Phase::Opening }) if generation == current => Ok(false),
            Some(OpenOwnership { generation, phase }) if generation != current || phase != Phase::Open => {
                let group = &ownership.group;
                Err(OrderError::InvalidState(format!("group {group} is being stopped on this node")))
            }
            // The group is closed, or open with nothing running. An open group is opened again, because its deadline
            // may have passed in the monitors while this process stalled, and an expired deadline cannot be extended.
            opened => {
                let (stop_order, targets) = (local.stop_order(), self.gate_targets(&ownership.group));
                self.ensure_protection_recorded()?;
                if opened.is_none() {
                    self.ensure_not_released(ownership, found_running)?;
                }
                let until = self.holder.open(clock.boot, ownership)?;
                let local = self.local_group(&ownership.group)?;
                local.reset_newcomers(found_running);
                local.is_stop_order_outdated = false;
                local.enforcement = EnforcementLog::new(clock.boot);
                local.opened = Some(OpenOwnership { generation: current, phase: Phase::Opening });
                self.effects.push(Effect::OpenGate {
                    ownership: ownership.clone(),
                    targets,
                    until,
                    found_running,
                    stop_order,
                });
                if found_running {
                    self.verify_route_metrics(&ownership.group);
                }
                self.mark_changed(&ownership.group);
                Ok(false)
            }
        }
    }

    fn ensure_no_superseded_primary(&self, group: &GroupName) -> Result<(), OrderError> {
        match self.runs_superseded_primary(group) {
            true => Err(OrderError::InvalidState(format!("a former primary of {group} still runs"))),
            false => Ok(()),
        }
    }

    fn ensure_protection_recorded(&self) -> Result<(), OrderError> {
        if !self.protection_matches_record {
            return Err(OrderError::InvalidState(
                "this node's current gate and watchdog are not recorded in the cluster database yet"
                    .to_owned(),
            ));
        }
        Ok(())
    }

    /// Rejects a released generation, unless it was inherited from a previous incarnation and still runs.
    fn ensure_not_released(
        &mut self,
        ownership: &GroupGeneration,
        found_running: bool,
    ) -> Result<(), OrderError> {
        let inherited = self.inherited.as_mut().filter(|_| found_running);
        if inherited.and_then(|inherited| inherited.remove(&ownership.group)) == Some(ownership.generation) {
            return Ok(());
        }
        match self
            .released_generations
            .get(&ownership.group)
            .is_some_and(|released| *released >= ownership.generation)
        {
            true => Err(OrderError::InvalidState(format!("this node has released {ownership}"))),
            false => Ok(()),
        }
    }

    /// Closes a group and releases its ownership. None of its resources may be running.
    pub(super) fn close_and_release(&mut self, ownership: &GroupGeneration) {
        if let Some(local) = self.groups.get_mut(&ownership.group) {
            local.opened = None;
            local.enforcement.stop = None;
            local
                .resources
                .values_mut()
                .for_each(|resource| (resource.has_run, resource.stop_reason) = (false, None));
            local.primary = false;
        }
        let targets = self.gate_targets(&ownership.group);
        self.holder.confirm_closed(ownership);
        let released = self.released_generations.entry(ownership.group.clone()).or_default();
        *released = ownership.generation.max(*released);
        if let Some(inherited) = &mut self.inherited {
            inherited.remove(&ownership.group);
        }
        self.effects.push(Effect::GroupClosed { group: ownership.group.clone(), targets });
        self.effects.push(Effect::Release(ownership.clone()));
        self.mark_changed(&ownership.group);
    }

    pub(super) fn release_if_stopped(&mut self, ownership: &GroupGeneration) -> Result<(), OrderError> {
        let local = self.local_group(&ownership.group)?;
        if let Some((name, resource)) = local.resources.iter().find(|(_, resource)| resource.state.may_run())
        {
            let (group, state) = (&ownership.group, local::describe_state(resource.state));
            return Err(OrderError::InvalidState(format!(
                "cannot release the group while {group}/{name} is {state}"
            )));
        }
        match local.opened {
            Some(opened) if opened.generation != ownership.generation => Err(OrderError::InvalidState(
                format!("group {} is open in another generation", ownership.group),
            )),
            _ => {
                self.close_and_release(ownership);
                Ok(())
            }
        }
    }

    /// Stops the resources of a group in reverse dependency order, and closes the group once none is running.
    pub(super) fn stop_and_close(&mut self, group: &GroupName) {
        let Some(local) = self.groups.get(group) else { return };
        let Some(opened) = local.opened else { return };
        let next = local.next_to_stop();
        if next.is_empty() && !local.may_run() {
            let ownership = GroupGeneration { group: group.clone(), generation: opened.generation };
            self.close_and_release(&ownership);
            return;
        }
        for name in next {
            // Cannot fail: the resource exists.
            let _ = self.stop(group, &name);
        }
    }
}

fn to_ownership((group, generation): (&GroupName, &Generation)) -> GroupGeneration {
    GroupGeneration { group: group.clone(), generation: *generation }
}
