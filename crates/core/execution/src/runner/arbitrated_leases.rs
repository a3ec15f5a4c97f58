//! The groups that are arbitrated, and the leases that this node has won for them.
//!
//! An arbitrated group is opened only under such a lease. With `without_quorum`, that lease is also sufficient, and the
//! group stays open while the database revokes or assigns its ownership. During a withdrawal, it needs both leases.

use super::dependencies::is_virtual_ip;
use super::lifecycle::Phase;
use super::local_group::LocalGroup;
use model::stored::ClusterState;
use model::{GroupName, Moment};
use std::collections::{BTreeMap, BTreeSet};

/// The relation of this node to a group, which decides whether it competes for the group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presence {
    Open,
    Closing,
    /// The group is closed, and the daemon is shutting down.
    Leaving,
    /// The group is closed, but one of its addresses or all of its resources were found running.
    LeftRunning,
    /// The group is closed, and may be opened under its ownership in the database.
    Assigned,
    Absent,
}

impl Presence {
    pub(super) fn new(local: &LocalGroup, is_leaving: bool, is_assigned: bool) -> Self {
        let managed = || local.resources.values().filter(|it| !it.spec.policy.unmanaged);
        let has_address = managed().any(|it| it.state().is_serving() && is_virtual_ip(&it.spec));
        let runs_all = managed().next().is_some() && managed().all(|it| it.state().is_serving());
        match local.phase() {
            Phase::Opening(_) | Phase::Open(_) => Self::Open,
            Phase::Closing(_) => Self::Closing,
            Phase::Closed if is_leaving => Self::Leaving,
            Phase::Closed if has_address || runs_all => Self::LeftRunning,
            Phase::Closed if is_assigned => Self::Assigned,
            Phase::Closed => Self::Absent,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct ArbitratedLeases {
    without_quorum: BTreeSet<GroupName>,
    withdrawn: BTreeSet<GroupName>,
    /// The result of the latest step for each group in whose arbitration this node takes part.
    results: BTreeMap<GroupName, Option<Moment>>,
}

impl ArbitratedLeases {
    pub(super) fn load(&mut self, state: &ClusterState) {
        self.without_quorum = state.spec.groups_without_quorum().map(|group| group.name.clone()).collect();
        self.withdrawn = state.withdrawals.keys().cloned().collect();
    }

    /// Returns the groups of the previous results.
    pub(super) fn replace_results(&mut self, results: BTreeMap<GroupName, Option<Moment>>) -> Vec<GroupName> {
        std::mem::replace(&mut self.results, results).into_keys().collect()
    }

    /// Whether the group needs an arbitrated lease, and has none.
    pub(super) fn is_missing(&self, now: Moment, group: &GroupName) -> bool {
        let is_arbitrated = self.without_quorum.contains(group) || self.withdrawn.contains(group);
        is_arbitrated && self.results.get(group).copied().flatten().is_none_or(|until| until <= now)
    }

    pub(super) fn needs_quorum(&self, group: &GroupName) -> bool {
        !self.without_quorum.contains(group)
    }

    /// The leases that replace that of the node.
    pub(super) fn list_sufficient(&self) -> BTreeMap<GroupName, Moment> {
        let sufficient = self.results.iter().filter(|(group, _)| !self.needs_quorum(group));
        sufficient.filter_map(|(group, lease)| Some((group.clone(), (*lease)?))).collect()
    }
}
