//! Live migration in the view, and its effect on placement.
//!
//! The planner decides whether a migration begins. It cannot change one that is in progress: the group is placed on the
//! target, and the other groups are ordered around the remaining steps.

use crate::ids::{GroupIx, NodeIx};
use crate::problem::{Group, Problem};
use crate::view::{GroupView, State, View};
use model::NodeName;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The state of a group's live migration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Migration {
    /// The group is stopped and started if it moves, for example because a member runs an older version.
    Unavailable,
    /// Both nodes own the group.
    InProgress {
        /// The source.
        from: NodeName,
        /// The target.
        to: NodeName,
    },
    /// The last migration failed. The group stays on its node, even if that node is drained.
    Failed {
        /// The target.
        to: NodeName,
        /// Why the migration failed.
        reason: String,
    },
    /// The migration was aborted. The group must be down on both nodes before it starts again.
    Aborted,
}

impl GroupView {
    /// Whether a live migration is in progress.
    pub fn is_migrating(&self) -> bool {
        matches!(self.migration, Some(Migration::InProgress { .. }))
    }

    /// Assumes that an administrator has repeated the request whose migration failed.
    pub fn retry_migration(&mut self) {
        self.migration.take_if(|migration| matches!(migration, Migration::Failed { .. }));
    }

    /// Marks the migration as aborted. An available node stops the group and releases it without an order, so it needs
    /// a new ownership like any other node.
    pub fn abort_migration(&mut self, is_available: impl Fn(&NodeName) -> bool) {
        self.migration = Some(Migration::Aborted);
        for instance in self.instances.iter_mut().filter(|instance| is_available(&instance.node)) {
            instance.owned = false;
            let stopping = instance.resources.values_mut().filter(|state| state.may_run());
            stopping.filter(|state| **state != State::StopFailed).for_each(|state| *state = State::Stopping);
        }
        self.instances.retain(|instance| instance.owned || !instance.resources.is_empty());
    }
}

impl View {
    /// Aborts the migrations of which a node is unavailable.
    pub fn abort_interrupted_migrations(&mut self) {
        let Self { nodes, groups, .. } = self;
        let is_available =
            |name: &NodeName| nodes.iter().any(|node| node.name == *name && node.availability.is_available());
        for group in groups.values_mut() {
            if let Some(Migration::InProgress { from, to }) = &group.migration
                && !(is_available(from) && is_available(to))
            {
                group.abort_migration(is_available);
            }
        }
    }

    /// Assumes that an administrator has drained a node again, which retries the failed migrations of its groups.
    pub fn retry_migrations_from(&mut self, node: &NodeName) {
        let here =
            self.groups.values_mut().filter(|group| group.instances.iter().any(|copy| copy.node == *node));
        here.for_each(GroupView::retry_migration);
    }
}

/// The source and the target of a group's migration in progress.
pub(crate) fn migration_in_progress(problem: &Problem<'_>, group: &Group<'_>) -> Option<(NodeIx, NodeIx)> {
    let Some(Migration::InProgress { from, to }) = &group.view.migration else { return None };
    problem.node_index(from).zip(problem.node_index(to))
}

/// The node on which a group stays because its migration failed, unless a move to another node was requested since.
fn node_after_failure(problem: &Problem<'_>, group: &Group<'_>) -> Option<NodeIx> {
    let Some(Migration::Failed { .. }) = &group.view.migration else { return None };
    let is_running = |instance: &&crate::problem::Instance<'_>| {
        instance.view.owned
            && instance.states.values().all(|state| matches!(state, State::Online | State::Unknown))
    };
    let node = group.instances.iter().find(is_running)?.node;
    let stays =
        group.move_target.is_none_or(|target| target == node) && group.spec.migratable_resource().is_some();
    (stays && problem.nodes[node].availability.is_available()).then_some(node)
}

/// Keeps each group whose migration failed on its node.
pub(crate) fn pin_failed_migrations(problem: &mut Problem<'_>) {
    let failed =
        problem.groups.iter().filter_map(|(ix, group)| Some((ix, node_after_failure(problem, group)?)));
    for (guest, node) in failed.collect::<Vec<_>>() {
        pin_with_related_groups(problem, guest, node);
    }
}

/// Keeps a group on a node, together with the groups that it needs there and those that must run with it. A drain would
/// otherwise stop the storage of a running guest.
pub(crate) fn pin_with_related_groups(problem: &mut Problem<'_>, pinned: GroupIx, node: NodeIx) {
    let needed_by = |ix: GroupIx| {
        let group = &problem.groups[ix];
        let targets = group.runs_with.iter().chain(group.start_after.iter().flatten());
        let here = targets.filter(|target| problem.groups[target.group].instance_on(node).is_some());
        here.map(|target| target.group).collect()
    };
    let followers = transitive_closure(pinned, |ix| problem.groups[ix].colocated.clone());
    for ix in transitive_closure(pinned, needed_by).into_iter().chain(followers) {
        problem.groups[ix].pinned_on.push(node);
    }
    problem.groups[pinned].may_fail_back = false;
}

fn transitive_closure(first: GroupIx, neighbors: impl Fn(GroupIx) -> Vec<GroupIx>) -> BTreeSet<GroupIx> {
    let (mut found, mut queue) = (BTreeSet::from([first]), vec![first]);
    while let Some(current) = queue.pop() {
        queue.extend(neighbors(current).into_iter().filter(|other| found.insert(*other)));
    }
    found
}

/// The reason for a group's placement, if its migration decides or delays it. `ordinary` is the reason otherwise.
pub(crate) fn describe_migration(
    group: &Group<'_>,
    stays: bool,
    ordinary: impl FnOnce() -> String,
) -> String {
    match &group.view.migration {
        Some(Migration::InProgress { from, to }) => {
            format!("a live migration from {from} to {to} is in progress")
        }
        Some(Migration::Failed { to, reason }) if stays => format!(
            "the live migration to {to} failed ({reason}); to retry, run `steadfast group move {}` or drain the node \
             again",
            group.name()
        ),
        Some(Migration::Aborted) => {
            format!(
                "the live migration was aborted, so the group must be down on both nodes first; {}",
                ordinary()
            )
        }
        _ => ordinary(),
    }
}

#[cfg(test)]
crate::golden::formats!("migration": Migration);
