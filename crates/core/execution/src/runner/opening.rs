//! Opens groups under the lease, renews their deadlines, and closes and releases them.

use super::dependencies::{next_to_stop, stop_order};
use super::enforcement_log::EnforcementLog;
use super::gates::{Holders, addresses_up, is_open_without_gates};
use super::lifecycle::{Phase, Transition, describe_state};
use super::local_group::LocalGroup;
use super::local_resource::LocalResource;
use super::records::Records;
use super::{Clock, Effect, Notice, OrderError, Runner};
use crate::arbitrated::ArbitrationReport;
use lease::GroupGeneration;
use model::stored::{Command, RestartGrace};
use model::{Generation, GroupName, Moment};
use planner::State;
use resource_api::Verb;
use std::collections::{BTreeMap, BTreeSet};

impl Runner {
    /// Repeats the release of ownerships that this or a previous incarnation may have released.
    pub(super) fn retry_releases(&mut self, clock: Clock) {
        let is_inactive = |group: &GroupName| self.groups.get(group).is_none_or(LocalGroup::is_inactive);
        for ownership in self.ownerships.take_due_releases(clock.boot, is_inactive) {
            if self.ownerships.is_unrecorded(&ownership.group) {
                // The group runs in another generation.
                self.ownerships.record_release(&ownership);
                let ownerships = vec![(ownership.group, ownership.generation)];
                self.outbox.push(Effect::Propose(Command::Release { node: self.me, ownerships }.into()));
            } else {
                self.close_and_release(&ownership);
            }
        }
    }

    /// Processes a step of the arbitration: the lease and the report of each group in which this node takes part.
    pub(crate) fn apply_arbitration(
        &mut self,
        clock: Clock,
        results: &BTreeMap<GroupName, (Option<Moment>, ArbitrationReport)>,
    ) {
        let leases = results.iter().map(|(group, (lease, _))| (group.clone(), *lease)).collect();
        for group in self.arbitrated.replace_results(leases).iter().chain(results.keys()) {
            let report = results.get(group).map(|(_, report)| report);
            if let Some(local) =
                self.groups.get_mut(group).filter(|local| local.arbitration.as_deref() != report)
            {
                local.arbitration = report.cloned().map(Box::new);
                self.groups.mark_changed(group);
            }
        }
        if self.follow_arbitrated_leases(clock) {
            self.holder.apply_ownerships(self.revision(), self.ownerships.list_all());
            self.adopt_running_groups(clock);
        }
        for group in results.keys() {
            if self.arbitrated.is_missing(clock.boot, group) {
                self.expire_group(clock, group);
            }
            self.stop_if_expired(clock, group);
            // A deadline that is written here is not limited to the end of a restart grace period.
            let is_renewed =
                !self.arbitrated.needs_quorum(group) && self.records.restart_grace(group).is_zero();
            if let Some(generation) = self.groups.phase(group).generation().filter(|_| is_renewed) {
                self.extend_group_deadline(clock, &GroupGeneration { group: group.clone(), generation });
            }
        }
    }

    /// Gives each group with a sufficient arbitrated lease its generation in the database, or else the arbitrated one.
    /// Returns whether that has changed an ownership.
    pub(super) fn follow_arbitrated_leases(&mut self, clock: Clock) -> bool {
        let leases = self.arbitrated.list_sufficient();
        for group in self.holder.replace_arbitrated_leases(leases.clone()) {
            if self.ownerships.is_unrecorded(&group) || self.lease_remaining(clock).is_zero() {
                self.expire_group(clock, &group);
            }
        }
        let mut unrecorded = BTreeSet::new();
        for group in leases.into_keys() {
            let Some(local) = self.groups.get_mut(&group) else { continue };
            let generation = match local.phase() {
                Phase::Opening(generation) | Phase::Closing(generation) => generation,
                phase => {
                    self.ownerships.find_usable(&group, phase.generation()).unwrap_or(Generation::ARBITRATED)
                }
            };
            if local.phase().is_open() && local.phase().generation() != Some(generation) {
                local.lifecycle.renumber(generation);
                self.groups.mark_changed(&group);
            }
            unrecorded.extend((generation == Generation::ARBITRATED).then(|| group.clone()));
            self.holder.renumber_gate(&GroupGeneration { group, generation });
        }
        self.ownerships.set_unrecorded(unrecorded)
    }

    /// Ends the deadline of a group that is not closed.
    fn expire_group(&mut self, clock: Clock, group: &GroupName) {
        if let Some(generation) = self.groups.phase(group).generation()
            && !self.holder.has_expired(clock.boot, group)
        {
            self.holder.adopt_gate(
                clock.boot,
                GroupGeneration { group: group.clone(), generation },
                clock.boot,
            );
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
        let has_lease = !self.lease_remaining(clock).is_zero();
        if has_lease {
            self.ownerships.inherit();
        }
        // The local database may be out of date until the first lease.
        if self.ownerships.is_inheritance_known() {
            self.probe_orphans();
            self.close_revoked_in_maintenance(clock);
        }
        // An owned group that was found running is opened as soon as there is a lease.
        let running = self.groups.polled().filter(|local| is_found_running(local, &self.records));
        let found: Vec<GroupGeneration> =
            running.filter_map(|local| self.ownerships.find(&local.name)).collect();
        let has_found = !found.is_empty();
        for ownership in found {
            if self.runs_superseded_primary(&ownership.group) && has_lease {
                // Without a lease, the local database may be out of date. This deadline has passed, so the group stops.
                self.holder.adopt_gate(clock.boot, ownership, clock.boot);
            } else if self.open_group(clock, &ownership, true).is_err() {
                // Only the monitor or the gate may know the group's actual deadline. Adopt the group with the latest
                // deadline that a previous incarnation can have set.
                let deadline = self.previous_lease_bound.plus(self.records.restart_grace(&ownership.group));
                self.holder.adopt_gate(clock.boot, ownership, deadline);
            }
        }
        has_found
    }

    /// Closes the groups in maintenance mode that were revoked while no daemon ran. The leader sends no orders for
    /// them, so their remaining resources would be reported as online although their gates are closed.
    fn close_revoked_in_maintenance(&mut self, clock: Clock) {
        let is_probed_and_closed =
            |local: &LocalGroup| local.phase().is_closed() && !local.has_state(State::Unknown);
        for (group, generation) in self.records.revoked_in_maintenance() {
            if !self.ownerships.is_released(group, generation)
                && self.arbitrated.needs_quorum(group)
                && self.groups.get(group).is_some_and(is_probed_and_closed)
            {
                self.holder.adopt_gate(
                    clock.boot,
                    GroupGeneration { group: group.clone(), generation },
                    clock.boot,
                );
            }
        }
    }

    /// Extends the deadlines of the groups for which the database holds a grace period of this incarnation, and returns
    /// these groups. The period counts from `requested`, which must be read before the grace period was proposed.
    pub fn extend_for_restart(&mut self, clock: Clock, requested: Moment) -> BTreeMap<GroupName, Generation> {
        self.stop_expired_groups(clock);
        let until = requested.min(clock.boot).plus(RestartGrace::PERIOD);
        if self.holder.lease_expiry().is_none_or(|lease| lease <= clock.boot || lease >= until) {
            return BTreeMap::new();
        }
        let granted: BTreeMap<_, _> = (self.records.with_grace(self.incarnation))
            .filter(|(group, generation)| self.groups.phase(group) == Phase::Open(*generation))
            .map(|(group, generation)| (group.clone(), generation))
            .collect();
        for (group, generation) in &granted {
            self.holder.adopt_gate(
                clock.boot,
                GroupGeneration { group: group.clone(), generation: *generation },
                until,
            );
        }
        self.reconcile_with_lease(clock);
        granted
    }

    pub(super) fn write_deadlines(&mut self, clock: Clock) {
        self.has_written_deadlines = true;
        let extended = self.holder.extend_deadlines(clock.boot);
        self.outbox.reserve(extended.len());
        let holders = Holders { groups: &self.groups, notes: &self.notes };
        // Both are in ascending order. Reading thousands of groups at each renewal would cost mostly cache misses.
        let mut ungated = self.groups.ungated_names().peekable();
        let mut found_ungated = Vec::new();
        let mut reordered = Vec::new();
        for (GroupGeneration { group, .. }, until) in extended {
            // An adopted deadline may include a grace period that has ended since.
            let lease = self.holder.lease_expiry_of(&group).filter(|lease| *lease < until);
            let until =
                lease.map_or(until, |lease| until.min(lease.plus(self.records.restart_grace(&group))));
            while ungated.next_if(|name| **name < group).is_some() {}
            if ungated.next_if_eq(&&group).is_some() {
                let (targets, addresses_up) = Default::default();
                self.outbox.push(Effect::ExtendDeadline { group, targets, addresses_up, until });
                continue;
            }
            let Some(local) = self.groups.get(&group) else { continue };
            if self.is_adoption_unconfirmed(clock.boot, local) {
                continue;
            }
            let targets = holders.gate_targets_of(local);
            if targets.is_empty() && is_open_without_gates(local) {
                found_ungated.push(group.clone());
            }
            if !local.phase().is_closed() && local.is_stop_order_outdated {
                reordered.push(group.clone());
                let stop_order = stop_order(&local.resources);
                self.outbox.push(Effect::UpdateStopOrder { group: group.clone(), until, stop_order });
            }
            self.outbox.push(Effect::ExtendDeadline {
                group,
                targets,
                addresses_up: addresses_up(local),
                until,
            });
        }
        drop(ungated);
        self.groups.mark_ungated(found_ungated);
        for group in reordered {
            if let Some(local) = self.groups.get_mut(&group) {
                local.is_stop_order_outdated = false;
            }
        }
    }

    /// Whether the lease of the node must not extend a group that was found running. While no daemon ran here, the group may
    /// have lost its primary role, or another node may have won its arbitration without the leader's knowledge.
    fn is_adoption_unconfirmed(&self, now: Moment, local: &LocalGroup) -> bool {
        let awaits_arbitration = local.phase().is_closed() && self.arbitrated.is_missing(now, &local.name);
        awaits_arbitration || awaits_role(local, &self.records)
    }

    fn runs_superseded_primary(&self, name: &GroupName) -> bool {
        self.records.must_be_replica(name)
            && self.groups.get(name).is_some_and(|local| local.primary && local.phase().is_closed())
    }

    /// Closes the gates of the groups whose lease has expired or whose ownership has ended, and stops these groups.
    pub(super) fn stop_expired_groups(&mut self, clock: Clock) {
        for ownership in self.holder.mark_for_closing(clock.boot) {
            let (group, generation) = (&ownership.group, ownership.generation);
            let Some(local) = self.groups.get_mut(group) else {
                self.close_and_release(&ownership);
                continue;
            };
            // A closed group was adopted with a deadline, because it was found running.
            if [Phase::Closed, Phase::Opening(generation), Phase::Open(generation)].contains(&local.phase()) {
                local.lifecycle.enter(Phase::Closing(generation));
                self.outbox.push(Effect::CloseGate(self.holders().gate_targets(group)));
                self.outbox.push(Effect::Notify(Notice::LeaseExpired(group.clone())));
                self.groups.mark_changed(group);
            }
            self.stop_and_close(group);
        }
    }

    /// Calls [`Self::stop_expired_groups`] if this group has expired, and is not being stopped yet. When a lease expires,
    /// there is an input for each group, and only the first has to visit all of them.
    pub(super) fn stop_if_expired(&mut self, clock: Clock, group: &GroupName) {
        if self.holder.has_expired(clock.boot, group) && !self.groups.phase(group).is_closing() {
            self.stop_expired_groups(clock);
        }
    }

    /// Opens a group unless it is already open or opening.
    pub(super) fn open_group(
        &mut self,
        clock: Clock,
        ownership: &GroupGeneration,
        found_running: bool,
    ) -> Result<(), OrderError> {
        let (group, current) = (&ownership.group, ownership.generation);
        let refuse = |why: String| Err(OrderError::InvalidState(why));
        if self.runs_superseded_primary(group) {
            return refuse(format!("a former primary of {group} still runs"));
        }
        let local = self.require_group(group)?;
        let phase = local.phase();
        match phase {
            Phase::Closed => {}
            // The group is opened again, because its deadline may have passed in the monitors while this process stalled,
            // and an expired deadline cannot be extended.
            Phase::Open(generation) if generation == current && !local.may_run() => {}
            Phase::Opening(generation) | Phase::Open(generation) if generation == current => return Ok(()),
            _ => return refuse(format!("group {group} is being stopped on this node")),
        }
        self.ensure_protected(clock, group)?;
        if phase.is_closed() {
            self.ensure_not_released(ownership, found_running)?;
        }
        let until = self.holder.open(clock.boot, ownership)?;
        let targets = self.holders().gate_targets(group);
        let local = self.require_group(group)?;
        local.reset_newcomers(found_running);
        local.is_stop_order_outdated = false;
        local.enforcement = EnforcementLog::new(clock.boot);
        local.lifecycle.enter(Phase::Opening(current));
        let stop_order = stop_order(&local.resources);
        self.outbox.push(Effect::OpenGate {
            ownership: ownership.clone(),
            targets,
            until,
            found_running,
            stop_order,
        });
        self.save_established(group);
        if found_running {
            self.verify_route_metrics(group);
        }
        self.groups.mark_changed(group);
        Ok(())
    }

    fn ensure_protected(&self, clock: Clock, group: &GroupName) -> Result<(), OrderError> {
        if self.arbitrated.is_missing(clock.boot, group) {
            return Err(OrderError::InvalidState(format!(
                "another node may still run {group} without quorum"
            )));
        }
        if !self.protection_matches_record && self.arbitrated.needs_quorum(group) {
            let why = "this node's current gate and watchdog are not recorded in the cluster database yet";
            return Err(OrderError::InvalidState(why.to_owned()));
        }
        Ok(())
    }

    /// Rejects a released generation, unless it was inherited from a previous incarnation and still runs.
    fn ensure_not_released(
        &mut self,
        ownership: &GroupGeneration,
        found_running: bool,
    ) -> Result<(), OrderError> {
        let is_inherited = found_running && self.ownerships.take_inherited(ownership);
        if !is_inherited && self.ownerships.is_released(&ownership.group, ownership.generation) {
            return Err(OrderError::InvalidState(format!("this node has released {ownership}")));
        }
        Ok(())
    }

    /// Probes the routed addresses of a group that was found running and has just been opened. An address that remains
    /// from an earlier generation fails this probe, and is then restarted with the current metric.
    fn verify_route_metrics(&mut self, group: &GroupName) {
        let Some(local) = self.groups.get_mut(group) else { return };
        let mut due = Vec::new();
        for (name, resource) in
            local.resources.iter_mut().filter(|(_, resource)| resource.spec.is_routed_address())
        {
            if resource.call.is_some() {
                resource.needs_reprobe = true;
            } else if resource.state().is_serving() {
                due.push(name.clone());
            }
        }
        for name in due {
            self.call_monitor(group, &name, Verb::Probe);
        }
    }

    /// Processes the result of [`Effect::OpenGate`]: starts the waiting resources, or fails them and closes the group.
    pub fn on_gate_opened(&mut self, clock: Clock, ownership: &GroupGeneration, opened: Result<(), String>) {
        let (group, generation) = (&ownership.group, ownership.generation);
        let Some(local) = self.groups.get_mut(group) else { return };
        if local.phase() != Phase::Opening(generation) {
            return;
        }
        let waiting = local.lifecycle.take_pending_starts();
        match opened {
            Ok(()) => {
                local.lifecycle.enter(Phase::Open(generation));
                for name in &waiting {
                    if let Some(mut control) = self.control(group, name) {
                        control.start_or_probe();
                    }
                }
            }
            Err(why) => {
                for name in &waiting {
                    if let Some(mut control) = self.control(group, name) {
                        control.mark_failed(clock, true, format!("could not open the gate: {why}"));
                        if control.resource().call.is_none() {
                            control.transition(Transition::AbandonStart);
                        }
                    }
                }
                self.close_group(group);
            }
        }
        self.groups.mark_changed(group);
        self.advance_migrations(clock);
    }

    /// Stops and closes every open group.
    pub fn close_all(&mut self, clock: Clock) {
        self.close_all_except(clock, &BTreeMap::new());
    }

    /// As [`Self::close_all`], but these groups keep running.
    pub fn close_all_except(&mut self, clock: Clock, exempt: &BTreeMap<GroupName, Generation>) {
        let open: Vec<GroupName> = self.groups.open().map(|local| local.name.clone()).collect();
        for name in open.iter().filter(|name| !exempt.contains_key(*name)) {
            self.close_group(name);
        }
        self.stop_expired_groups(clock);
    }

    /// Begins to stop and close a group, unless it is closed.
    pub(super) fn close_group(&mut self, group: &GroupName) {
        if let Some(local) = self.groups.get_mut(group) {
            local.lifecycle.begin_closing();
        }
        self.stop_and_close(group);
    }

    /// Closes a group and releases its ownership. None of its resources may be running.
    pub(super) fn close_and_release(&mut self, ownership: &GroupGeneration) {
        let group = &ownership.group;
        if let Some(local) = self.groups.get_mut(group) {
            local.close(&mut self.outbox);
        }
        self.holder.confirm_closed(ownership);
        self.ownerships.record_release(ownership);
        self.outbox
            .push(Effect::GroupClosed { group: group.clone(), targets: self.holders().gate_targets(group) });
        if ownership.generation != Generation::ARBITRATED {
            self.outbox.push(Effect::Release(ownership.clone()));
        }
        self.groups.mark_changed(group);
    }

    pub(super) fn release_if_stopped(&mut self, ownership: &GroupGeneration) -> Result<(), OrderError> {
        let group = &ownership.group;
        let local = self.require_group(group)?;
        if let Some((name, resource)) =
            local.resources.iter().find(|(_, resource)| resource.state().may_run())
        {
            let state = describe_state(resource.state());
            return Err(OrderError::InvalidState(format!(
                "cannot release the group while {group}/{name} is {state}"
            )));
        }
        if local.phase().generation().is_some_and(|open| open != ownership.generation) {
            return Err(OrderError::InvalidState(format!("group {group} is open in another generation")));
        }
        self.close_and_release(ownership);
        Ok(())
    }

    /// Stops the resources of a group in reverse dependency order, and closes the group once none is running.
    pub(super) fn stop_and_close(&mut self, group: &GroupName) {
        let Some(local) = self.groups.get(group) else { return };
        let Some(generation) = local.phase().generation() else { return };
        if !local.may_run() {
            return self.close_and_release(&GroupGeneration { group: group.clone(), generation });
        }
        for name in next_to_stop(&local.resources) {
            self.stop(group, &name);
        }
    }
}

/// A stop that has not finished counts too: without a lease, the previous monitor would kill the resource before its stop
/// timeout. The ownership cannot have been released, because start notes are deleted first.
fn is_found_running(local: &LocalGroup, records: &Records) -> bool {
    let is_stopping = || local.resources.values().any(LocalResource::has_unfinished_stop);
    let may_be_former_primary = || records.must_be_replica(&local.name);
    local.phase().is_closed()
        && (local.has_serving_resource() || (is_stopping() && !may_be_former_primary()))
        && !awaits_role(local, records)
}

/// Whether a closed group must be a replica, and has a resource that has not been probed yet.
fn awaits_role(local: &LocalGroup, records: &Records) -> bool {
    local.phase().is_closed() && local.has_state(State::Unknown) && records.must_be_replica(&local.name)
}
