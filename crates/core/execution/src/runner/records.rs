//! This node's instances as the database records them, and the commands that keep those records accurate.
//!
//! The database makes the safe assumption about an instance: that it still runs earlier configurations, and that its
//! deadlines include a restart grace period. Only this node can tell when either has ended.

use super::local::Phase;
use super::{Clock, Effect, Runner};
use crate::protection::awaits_confirmation;
use model::stored::{ClusterState, Command, OwnershipStage};
use model::{Generation, GroupName, Incarnation, Moment};
use planner::State;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A proposal whose result is not in the database after this time is repeated.
const PROPOSAL_RETRY_DELAY: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct Records {
    pub(super) instances: BTreeMap<GroupName, InstanceState>,
    /// The revoked ownerships for which this node is recorded as a former disk owner.
    pub(super) lost_disk_groups: BTreeSet<(GroupName, Generation)>,
    next_proposal: Moment,
}

/// The database record of an instance on this node.
#[derive(Debug)]
pub(super) struct InstanceState {
    pub(super) generation: Generation,
    pub(super) stage: OwnershipStage,
    /// The group is in maintenance mode or unmanaged.
    pub(super) in_maintenance: bool,
    /// The incarnation that requested the instance's restart grace period, if there is one.
    pub(super) grace_for: Option<Incarnation>,
    /// The instance may not be a primary; see [`crate::primaries`].
    pub(super) is_superseded: bool,
    awaits_confirmation: bool,
}

impl Runner {
    /// Records the replication state that the monitor of a resource has reported.
    pub fn set_replication_report(
        &mut self,
        id: &resource_api::ResourceId,
        report: model::stored::ReplicationReport,
    ) {
        if let Ok(resource) = self.resource_mut(&id.group, &id.resource)
            && resource.state.may_run()
            && resource.replication.as_ref() != Some(&report)
        {
            resource.replication = Some(report);
            self.mark_changed(&id.group);
        }
    }

    /// Whether the latest report of a resource names an obstacle to its demotion.
    pub fn has_demotion_obstacle(&self, id: &resource_api::ResourceId) -> bool {
        let resource = self.groups.get(&id.group).and_then(|local| local.resources.get(&id.resource));
        resource.and_then(|it| it.replication.as_ref()).is_some_and(|it| it.demotion_obstacle.is_some())
    }

    /// Whether a resource runs the data that its group's replica record describes, and so may change that record. An
    /// edit moves the record with the data, before the resource has restarted.
    pub fn has_configured_data(&self, id: &resource_api::ResourceId) -> bool {
        let resource = self.groups.get(&id.group).and_then(|local| local.resources.get(&id.resource));
        resource.is_some_and(|resource| match &resource.pending_spec {
            None => true,
            Some(None) => false,
            Some(Some(next)) => continuity::control_the_same(&resource.spec, next),
        })
    }

    /// Reads this node's instances from the database. Call it directly before [`Self::apply_revision`], with the same
    /// state.
    pub fn load_records(&mut self, state: &ClusterState) {
        if state.revision < self.revision {
            return;
        }
        self.load_migrations(state);
        let (can_confirm, all_in_maintenance) =
            (state.supports_protocol(3), state.maintenance || state.spec.maintenance);
        let ownerships = state.spec.groups.iter().filter_map(|spec| {
            let group = state.groups.get(&spec.name)?;
            let copy = group.ownerships.get(&self.me)?;
            let record = InstanceState {
                generation: copy.generation,
                stage: copy.stage,
                in_maintenance: all_in_maintenance || group.maintenance || spec.policy.unmanaged,
                grace_for: group.restart_grace_of(self.me, copy.generation).map(|grace| grace.incarnation),
                is_superseded: crate::primaries::is_superseded(state, spec, self.me),
                awaits_confirmation: can_confirm && awaits_confirmation(spec, group, self.me, copy),
            };
            Some((spec.name.clone(), record))
        });
        self.records.instances = ownerships.collect();
        let lost = state.reservations.former_owners.iter().filter(|former| former.node == self.me);
        self.records.lost_disk_groups =
            lost.map(|former| (former.group.clone(), former.generation)).collect();
    }

    /// Confirms the configuration of instances that run it, and ends the grace periods of previous incarnations.
    pub(super) fn update_records(&mut self, clock: Clock) {
        // With a lease, the gates of all open groups have been written as this revision configures them.
        if clock.boot < self.records.next_proposal || self.lease_remaining(clock).is_zero() {
            return;
        }
        let (mut ownerships, mut groups) = (Vec::new(), Vec::new());
        for (group, record) in
            self.records.instances.iter().filter(|(_, entry)| entry.stage == OwnershipStage::Held)
        {
            if record.awaits_confirmation && self.runs_as_configured(group, record.generation) {
                ownerships.push((group.clone(), record.generation));
            }
            let previous = record.grace_for.filter(|incarnation| *incarnation != self.incarnation);
            let previous = previous.filter(|_| self.is_open(group, record.generation));
            groups.extend(previous.map(|incarnation| (group.clone(), incarnation)));
        }
        let (node, as_of) = (self.me, self.revision);
        let confirm =
            (!ownerships.is_empty()).then_some(Command::ConfirmConfiguration { node, ownerships, as_of });
        let end = (!groups.is_empty()).then_some(Command::EndRestartGrace { node, groups });
        for command in confirm.into_iter().chain(end).chain(self.stop_confirmation()) {
            self.records.next_proposal = clock.boot.plus(PROPOSAL_RETRY_DELAY);
            self.effects.push(Effect::Propose(command.into()));
        }
    }

    pub(super) fn is_open(&self, group: &GroupName, generation: Generation) -> bool {
        let opened = self.groups.get(group).and_then(|local| local.opened);
        opened.is_some_and(|opened| opened.generation == generation && opened.phase == Phase::Open)
    }

    /// Whether no resource can be running with an earlier configuration, and every running resource is behind its gate.
    fn runs_as_configured(&self, group: &GroupName, generation: Generation) -> bool {
        self.groups.get(group).is_some_and(|local| {
            (self.is_open(group, generation) || !local.may_run())
                && local
                    .resources
                    .values()
                    .all(|resource| resource.pending_spec.is_none() && resource.state != State::Unknown)
        })
    }
}
