//! Executes this node's steps in live migrations. The node accepts no orders for a group that is being migrated.
//!
//! A resource can arrive on the target at any time while the source is sending, even after a stop on the target. The
//! target therefore defers its stop, and with it the release of its ownership, until the source can no longer send. If
//! its lease expires meanwhile, it stops feeding the watchdog.

use super::lifecycle::{Phase, Transition};
use super::local_migration::{CallEffect, Step};
use super::{Clock, Effect, Runner};
use lease::GroupGeneration;
use model::GroupName;
use model::stored::ClusterState;
use planner::State;
use resource_api::{Outcome, ResourceId, Verb};

impl Runner {
    /// Reads this node's migrations from the database.
    pub(super) fn load_migrations(&mut self, state: &ClusterState) {
        self.migrations.load(state, self.me, self.ownerships.is_inheritance_known());
        for group in self.migrations.list_groups() {
            self.restore_start_note(&group);
        }
    }

    /// Restores the start note of a target whose previous incarnation may have agreed to receive the resource. A probe
    /// deletes the note if it finishes before the local database contains the migration.
    fn restore_start_note(&mut self, group: &GroupName) {
        let Some(migration) = self.migrations.get(group) else { return };
        let name = migration.resource_name().clone();
        if migration.has_inherited_transfer()
            && self.notes.had_note(group)
            && let Some(mut control) = self.control(group, &name)
            && control.resource().state() == State::Offline
        {
            control.transition(Transition::AwaitArrival);
            control.save_start_note();
            self.groups.mark_changed(group);
        }
    }

    /// Takes the next step in every migration. Waits for the first lease, because the database may be stale until then.
    pub(super) fn advance_migrations(&mut self, clock: Clock) {
        let groups = self.migrations.list_groups();
        if groups.is_empty() || !self.ownerships.is_inheritance_known() {
            return;
        }
        self.stop_expired_groups(clock);
        for group in groups {
            let is_open = self.is_open_as_held(&group);
            let Some(migration) = self.migrations.get_mut(&group) else { continue };
            match migration.next_step(clock.boot, self.groups.get(&group), is_open, self.leaving) {
                Step::Wait => {}
                Step::Abort(why) => migration.abort(&why),
                Step::Call(verb) => self.call_for_migration(&group, verb),
                Step::Leave => self.leave_migration(clock, &group),
                Step::Open => {
                    if let Some(ownership) = self.ownerships.find(&group) {
                        // Without a lease, this is repeated at each heartbeat until the source gives up.
                        let _ = self.open_group(clock, &ownership, false);
                    }
                }
            }
            let migration = self.migrations.get_mut(&group);
            if let Some(command) = migration.and_then(|it| it.take_due_command(clock.boot, &group)) {
                self.outbox.push(Effect::Propose(command.into()));
            }
        }
    }

    fn is_open_as_held(&self, group: &GroupName) -> bool {
        self.ownerships.generation(group).map(Phase::Open) == Some(self.groups.phase(group))
    }

    fn call_for_migration(&mut self, group: &GroupName, verb: Verb) {
        let Some(name) = self.migrations.get(group).map(|it| it.resource_name().clone()) else { return };
        let Some(mut control) = self.control(group, &name) else { return };
        if verb == Verb::MigrateTo {
            // A health check would report the resource as failed as soon as it has left.
            control.set_health_checks(false);
        }
        let call = control.call(verb);
        if let Some(migration) = self.migrations.get_mut(group) {
            migration.record_call(call);
        }
    }

    /// Stops the group on this node and releases it.
    fn leave_migration(&mut self, clock: Clock, group: &GroupName) {
        let Some(generation) = self.migrations.get(group).and_then(|it| it.own_generation()) else { return };
        let ownership = GroupGeneration { group: group.clone(), generation };
        let is_held = self.ownerships.generation(group) == Some(generation);
        let deadline = if is_held { clock.boot.plus(self.lease_remaining(clock)) } else { clock.boot };
        let Some(local) = self.groups.get_mut(group) else { return };
        match local.phase() {
            Phase::Closing(_) => {}
            Phase::Opening(_) | Phase::Open(_) => {
                local.lifecycle.begin_closing();
                self.groups.mark_changed(group);
            }
            Phase::Closed if local.may_run() => {
                // The watchdog must cover what a previous incarnation has left here.
                local.lifecycle.enter(Phase::Closing(generation));
                self.holder.adopt_gate(clock.boot, ownership, deadline);
                self.groups.mark_changed(group);
            }
            Phase::Closed if self.ownerships.is_released(group, generation) => {}
            Phase::Closed => self.close_and_release(&ownership),
        }
        self.stop_and_close(group);
    }

    /// Processes the result of a call that a migration made. Returns whether it was such a call.
    pub(super) fn on_migration_call_finished(
        &mut self,
        id: &ResourceId,
        call: u64,
        verb: Verb,
        outcome: &Outcome,
    ) -> bool {
        let is_open = self.is_open_as_held(&id.group);
        let migration = self.migrations.get_mut(&id.group);
        let Some(effect) = migration.and_then(|it| it.record_result(call, verb, outcome, is_open)) else {
            return false;
        };
        let Some(mut control) = self.control(&id.group, &id.resource) else { return true };
        match effect {
            CallEffect::Nothing => {}
            CallEffect::AwaitArrival => {
                control.transition(Transition::AwaitArrival);
                control.save_start_note();
            }
            CallEffect::ConfirmRunning => control.mark_online(None, outcome),
            CallEffect::Verify(reason) => {
                let probe = control.call(Verb::Probe);
                if let Some(migration) = self.migrations.get_mut(&id.group) {
                    migration.record_verification(probe, reason);
                }
            }
        }
        true
    }
}
