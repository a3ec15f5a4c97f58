//! This node's instances as the database records them, and the commands that keep those records accurate.
//!
//! The database makes the safe assumption about an instance: that it still runs earlier configurations, and that its
//! deadlines include a restart grace period. Only this node can tell when either has ended.
//!
//! A group in maintenance mode keeps running while the daemon restarts. Before the daemon exits, it records a
//! [`RestartGrace`] for the group, and only then extends its deadline. Gates and monitors enforce the extended deadline
//! like any other. The next incarnation finds the group running, and opens it under its own lease.

use super::groups::Groups;
use super::lifecycle::Phase;
use super::local_group::LocalGroup;
use crate::maintenance::Maintenance;
use crate::protection::awaits_confirmation;
use model::stored::{ClusterState, Command, OwnershipStage, RestartGrace};
use model::{Generation, GroupName, Incarnation, Moment, NodeId, Revision};
use planner::State;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A proposal whose result is not in the database after this time is repeated.
const PROPOSAL_RETRY_DELAY: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct Records {
    instances: BTreeMap<GroupName, InstanceRecord>,
    /// The revoked ownerships for which this node is recorded as a former disk owner.
    lost_disk_groups: BTreeSet<(GroupName, Generation)>,
    /// The groups whose withdrawal waits for this node.
    withdrawn: Vec<GroupName>,
    next_proposal: Moment,
    /// The expiry of this daemon's first lease, until which it ends no grace period. A lease can arrive before the leader
    /// has received a heartbeat, and the leader would revoke the ownership of a node that still counts as down.
    first_lease_expiry: Option<Moment>,
}

/// The database record of an instance on this node.
#[derive(Debug)]
struct InstanceRecord {
    generation: Generation,
    stage: OwnershipStage,
    /// The group is in maintenance mode or unmanaged.
    in_maintenance: bool,
    /// The incarnation that requested the instance's restart grace period, if there is one.
    grace_for: Option<Incarnation>,
    /// The instance may not be a primary; see [`crate::primaries`].
    is_superseded: bool,
    awaits_confirmation: bool,
}

impl Records {
    pub(super) fn load(&mut self, state: &ClusterState, me: NodeId) {
        let can_confirm = state.supports_protocol(3);
        let ownerships = state.spec.groups.iter().filter_map(|spec| {
            let group = state.groups.get(&spec.name)?;
            let copy = group.ownerships.get(&me)?;
            let record = InstanceRecord {
                generation: copy.generation,
                stage: copy.stage,
                in_maintenance: Maintenance::of_group(state, spec).is_some(),
                grace_for: group.restart_grace_of(me, copy.generation).map(|grace| grace.incarnation),
                is_superseded: crate::primaries::is_superseded(state, spec, me),
                awaits_confirmation: can_confirm && awaits_confirmation(spec, group, me, copy),
            };
            Some((spec.name.clone(), record))
        });
        self.instances = ownerships.collect();
        let withdrawn = state.withdrawals.iter().filter(|(_, withdrawal)| withdrawal.nodes.contains(&me));
        self.withdrawn = withdrawn.map(|(group, _)| group.clone()).collect();
        let lost = state.reservations.former_owners.iter().filter(|former| former.node == me);
        self.lost_disk_groups = lost.map(|former| (former.group.clone(), former.generation)).collect();
    }

    pub(super) fn record_lease(&mut self, expiry: Moment) {
        self.first_lease_expiry.get_or_insert(expiry);
    }

    pub(super) fn is_in_maintenance(&self, group: &GroupName) -> bool {
        self.instances.get(group).is_some_and(|record| record.in_maintenance)
    }

    /// Whether the group may not be opened with a running primary. In maintenance mode, the administrator decides.
    pub(super) fn must_be_replica(&self, group: &GroupName) -> bool {
        self.instances.get(group).is_some_and(|record| record.is_superseded && !record.in_maintenance)
    }

    /// The time by which the deadline of a group may exceed the lease.
    pub(super) fn restart_grace(&self, group: &GroupName) -> Duration {
        let grace = self.instances.get(group).and_then(|record| record.grace_for);
        grace.map_or(Duration::ZERO, |_| RestartGrace::PERIOD)
    }

    pub(super) fn in_maintenance(&self) -> impl Iterator<Item = (&GroupName, Generation)> {
        self.select(|record| record.in_maintenance)
    }

    pub(super) fn revoked_in_maintenance(&self) -> impl Iterator<Item = (&GroupName, Generation)> {
        self.select(|record| record.in_maintenance && record.stage == OwnershipStage::Revoked)
    }

    /// The ownerships that have a grace period of this incarnation.
    pub(super) fn with_grace(
        &self,
        incarnation: Incarnation,
    ) -> impl Iterator<Item = (&GroupName, Generation)> {
        self.select(move |record| record.grace_for == Some(incarnation))
    }

    fn select(
        &self,
        matches: impl Fn(&InstanceRecord) -> bool,
    ) -> impl Iterator<Item = (&GroupName, Generation)> {
        let matching = self.instances.iter().filter(move |(_, record)| matches(record));
        matching.map(|(group, record)| (group, record.generation))
    }

    /// Confirms the configuration of instances that run it, and ends the grace periods of previous incarnations. The node
    /// must have a lease, so that the gates of all open groups have been written as revision `as_of` configures them.
    pub(super) fn take_due_commands(
        &mut self,
        now: Moment,
        node: NodeId,
        incarnation: Incarnation,
        as_of: Revision,
        local_groups: &Groups,
    ) -> Vec<Command> {
        if now < self.next_proposal {
            return Vec::new();
        }
        let (mut ownerships, mut groups) = (Vec::new(), Vec::new());
        for (group, record) in self.instances.iter().filter(|(_, entry)| entry.stage == OwnershipStage::Held)
        {
            if record.awaits_confirmation
                && local_groups.get(group).is_some_and(|local| runs_as_configured(local, record.generation))
            {
                ownerships.push((group.clone(), record.generation));
            }
            if let Some(previous) = record.grace_for
                && previous != incarnation
                && self.first_lease_expiry.is_some_and(|expiry| now >= expiry)
                && local_groups.phase(group) == Phase::Open(record.generation)
            {
                groups.push((group.clone(), previous));
            }
        }
        let confirm =
            (!ownerships.is_empty()).then_some(Command::ConfirmConfiguration { node, ownerships, as_of });
        let end = (!groups.is_empty()).then_some(Command::EndRestartGrace { node, groups });
        let withdrawals = self
            .has_completed_withdrawals(local_groups)
            .then_some(Command::ConfirmWithdrawals { node, as_of });
        let commands: Vec<Command> = [confirm, end, self.confirm_stops(node, local_groups), withdrawals]
            .into_iter()
            .flatten()
            .collect();
        if !commands.is_empty() {
            self.next_proposal = now.plus(PROPOSAL_RETRY_DELAY);
        }
        commands
    }

    /// Whether a withdrawal waits for this node, and nothing that was withdrawn still runs here.
    fn has_completed_withdrawals(&self, groups: &Groups) -> bool {
        let is_current = |local: &LocalGroup| {
            !local.has_pending_change() && !local.has_state(State::Unknown) && !local.phase().is_closing()
        };
        !self.withdrawn.is_empty()
            && self.withdrawn.iter().filter_map(|name| groups.get(name)).all(is_current)
    }

    /// Confirms the revoked ownerships of which nothing is left on this node. Until a resource has been probed, it
    /// counts as running.
    fn confirm_stops(&self, node: NodeId, groups: &Groups) -> Option<Command> {
        let stopped = self
            .lost_disk_groups
            .iter()
            .filter(|(group, _)| groups.get(group).is_none_or(LocalGroup::is_inactive));
        let ownerships: Vec<_> = stopped.cloned().collect();
        (!ownerships.is_empty()).then_some(Command::ConfirmStopped { node, ownerships })
    }
}

/// Whether no resource can be running with an earlier configuration, and every running resource is behind its gate.
fn runs_as_configured(local: &LocalGroup, generation: Generation) -> bool {
    (local.phase() == Phase::Open(generation) || !local.may_run())
        && !local.has_pending_change()
        && !local.has_state(State::Unknown)
}
