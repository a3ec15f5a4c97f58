//! Groups in maintenance mode, which keep running while the daemon restarts.
//!
//! Before the daemon exits, it records a [`RestartGrace`] for each of them in the database, and only then extends their
//! deadlines. Gates and monitors enforce the extended deadline like any other. The next incarnation finds the groups
//! running, and opens them under its own lease.

use super::{Clock, Runner};
use lease::GroupGeneration;
use model::stored::{OwnershipStage, RestartGrace};
use model::{Generation, GroupName, Moment};
use planner::State;
use std::collections::BTreeMap;
use std::time::Duration;

impl Runner {
    pub(super) fn is_in_maintenance(&self, group: &GroupName) -> bool {
        self.records.instances.get(group).is_some_and(|record| record.in_maintenance)
    }

    /// The time by which the deadline of a group may exceed the lease.
    pub(super) fn restart_grace(&self, group: &GroupName) -> Duration {
        let grace = self.records.instances.get(group).and_then(|record| record.grace_for);
        grace.map_or(Duration::ZERO, |_| RestartGrace::PERIOD)
    }

    /// The open groups that are in maintenance mode and are not being migrated.
    pub fn open_in_maintenance(&self) -> BTreeMap<GroupName, Generation> {
        let ownerships =
            self.records.instances.iter().filter(|(group, _)| !self.migrations.contains_key(*group));
        let open = ownerships
            .filter(|(group, record)| record.in_maintenance && self.is_open(group, record.generation));
        open.map(|(group, record)| (group.clone(), record.generation)).collect()
    }

    /// Whether no group is open except these.
    pub fn is_all_closed_except(&self, exempt: &BTreeMap<GroupName, Generation>) -> bool {
        self.indexes.open.iter().all(|group| exempt.contains_key(group))
    }

    /// Extends the deadlines of the groups for which the database holds a grace period of this incarnation, and returns
    /// these groups. The period counts from `requested`, which must be read before the grace period was proposed.
    pub fn extend_for_restart(&mut self, clock: Clock, requested: Moment) -> BTreeMap<GroupName, Generation> {
        self.stop_expired_groups(clock);
        let until = requested.min(clock.boot).plus(RestartGrace::PERIOD);
        if self.holder.lease_expiry().is_none_or(|lease| lease <= clock.boot || lease >= until) {
            return BTreeMap::new();
        }
        let granted = self.records.instances.iter().filter(|(group, record)| {
            record.grace_for == Some(self.incarnation) && self.is_open(group, record.generation)
        });
        let granted: BTreeMap<_, _> =
            granted.map(|(group, record)| (group.clone(), record.generation)).collect();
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

    /// Closes the groups in maintenance mode that were revoked while no daemon ran. The leader sends no orders for
    /// them, so their remaining resources would be reported as online although their gates are closed.
    pub(super) fn close_revoked_in_maintenance(&mut self, clock: Clock) {
        if self.inherited.is_none() {
            return;
        }
        for (group, record) in &self.records.instances {
            let needs_closing = || {
                let is_released =
                    self.released_generations.get(group).is_some_and(|spent| *spent >= record.generation);
                !is_released
                    && self.groups.get(group).is_some_and(|local| {
                        local.opened.is_none()
                            && local.resources.values().all(|resource| resource.state != State::Unknown)
                    })
            };
            if record.in_maintenance && record.stage == OwnershipStage::Revoked && needs_closing() {
                let ownership = GroupGeneration { group: group.clone(), generation: record.generation };
                self.holder.adopt_gate(clock.boot, ownership, clock.boot);
            }
        }
    }
}
