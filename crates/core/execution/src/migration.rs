//! Live migration as the leader sees it: its state in the planner's view, and the request that begins it.
//!
//! The leader only begins a migration, and releases the ownerships of lost nodes. It sends no orders for the group while
//! the migration exists; the two nodes follow its record in the database (`runner::migration`).

use crate::Dispatch;
use crate::order::Reports;
use crate::overview::node_name;
use model::desired::GroupSpec;
use model::stored::{ClusterState, GroupRecord, MigrationRecord, MigrationStage};
use model::{NodeId, NodeName};
use planner::{Action, GroupView, Migration, State, Step};
use std::collections::BTreeMap;

/// The request that begins the migration of a `migrate` step.
pub(crate) fn dispatch_begin(
    state: &ClusterState,
    record: &GroupRecord,
    step: &Step,
    source: NodeId,
) -> Option<Dispatch> {
    let (target, _) = state.node_named(step.to.as_ref()?)?;
    Some(Dispatch::Migrate { group: step.group.clone(), source, target, if_generation: record.generation })
}

/// Whether a step on `node` must wait for the end of the group's migration. A third node may probe and stop a stray
/// instance meanwhile.
pub(crate) fn defers_step(record: &GroupRecord, step: &Step, node: NodeId) -> bool {
    record.migration.as_ref().is_some_and(|migration| {
        node == migration.source
            || node == migration.target
            || !matches!(step.action, Action::Probe | Action::Stop)
    })
}

/// Adds the state of a group's migration to its view. `is_up` returns whether a node is up.
pub(crate) fn add_to_view(
    state: &ClusterState,
    reports: &Reports,
    (spec, record): (&GroupSpec, &GroupRecord),
    is_up: impl Fn(&NodeName) -> bool,
    view: &mut GroupView,
) {
    match &record.migration {
        Some(migration) if migration.stage == MigrationStage::Aborted => return view.abort_migration(is_up),
        Some(migration) if migration.stage == MigrationStage::Cancelled => {
            // The target releases its ownership without an order. Only a failed stop there concerns the planner.
            let target = node_name(state, migration.target);
            view.instances.retain(|instance| {
                Some(&instance.node) != target.as_ref()
                    || instance.resources.values().any(|state| *state == State::StopFailed)
            });
        }
        Some(migration) => return show_in_progress(state, migration, is_up, view),
        None => {}
    }
    if spec.migratable_resource().is_none() {
        return;
    }
    let is_leaving =
        record.ownerships.keys().any(|node| reports.latest(*node).is_some_and(|report| report.leaving));
    view.migration = match &record.failed_migration {
        _ if !state.supports_protocol(3) => Some(Migration::Unavailable),
        // A daemon that is shutting down cannot keep the group.
        Some(_) if is_leaving => Some(Migration::Unavailable),
        Some(failed) => {
            node_name(state, failed.target).map(|to| Migration::Failed { to, reason: failed.reason.clone() })
        }
        None => None,
    };
}

/// Shows the resource as online on the source, whatever the stage: it runs throughout, and the states that the two nodes
/// report meanwhile call for no action.
fn show_in_progress(
    state: &ClusterState,
    migration: &MigrationRecord,
    is_up: impl Fn(&NodeName) -> bool,
    view: &mut GroupView,
) {
    let Some((from, to)) = node_name(state, migration.source).zip(node_name(state, migration.target)) else {
        return;
    };
    if !(is_up(&from) && is_up(&to)) {
        // The revocation of the lost node is about to abort the migration.
        return view.abort_migration(is_up);
    }
    view.instances.retain(|instance| instance.node == from || instance.node == to);
    view.instances.sort_by_key(|instance| instance.node != from);
    for instance in &mut view.instances {
        instance.resources = BTreeMap::new();
        instance
            .resources
            .extend((instance.node == from).then(|| (migration.resource.clone(), State::Online)));
    }
    view.migration = Some(Migration::InProgress { from, to });
}
