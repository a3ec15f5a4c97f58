//! The steps of a live migration: one that the plan begins, or the rest of one that is in progress.

use super::draft::{Draft, StepCause};
use crate::Migration;
use crate::ids::{GroupIx, NodeIx};
use crate::placement::{Placement, is_available};
use crate::plan::Action;
use crate::problem::{Instance, Problem};
use crate::view::State;

/// The steps of a group's migration to which other groups are ordered.
#[derive(Debug, Clone, Copy)]
pub(super) struct MigrationSteps {
    /// The step `migrate`.
    pub(super) migrate: usize,
    /// The source's release. Until then, the group may need its dependencies on both nodes.
    pub(super) release: usize,
    pub(super) from: NodeIx,
    pub(super) to: NodeIx,
}

/// The source and the target, if the group is being migrated, or has to move and can be migrated: it is online on an
/// available node, and not known to be present on another.
pub(super) fn find_migration(
    problem: &Problem<'_>,
    placement: &Placement,
    ix: GroupIx,
) -> Option<(NodeIx, NodeIx)> {
    let group = &problem.groups[ix];
    if group.migrating.is_some() || !group.permits_migration || group.frozen.is_some() {
        return group.migrating;
    }
    let is_permitted = match &group.view.migration {
        None => true,
        // A failed migration is repeated only on request.
        Some(Migration::Failed { .. }) => {
            group.move_target.is_some_and(|node| !group.pinned_on.contains(&node))
        }
        Some(_) => false,
    };
    let mut present = group.instances.iter().filter(|instance| instance.is_known_present());
    let ([to], Some(source), None) =
        (placement.choices[ix].places.as_slice(), present.next(), present.next())
    else {
        return None;
    };
    let runs = source.view.owned
        && source.orphans.is_empty()
        && source.states.values().all(|state| matches!(state, State::Online | State::Unknown))
        && is_available(problem.nodes[source.node].availability);
    (is_permitted && runs && source.node != to.node).then_some((source.node, to.node))
}

pub(super) fn add_migration_steps<'a>(
    problem: &Problem<'a>,
    ix: GroupIx,
    (from, to): (NodeIx, NodeIx),
    draft: &mut Draft<'a>,
) {
    let group = &problem.groups[ix];
    let resource = group.resources().next().map(|(_, spec)| &spec.name);
    let is_new = group.migrating.is_none();
    let cause = if is_new { StepCause::Placement } else { StepCause::Migrating };
    let is_unprobed = |instance: &&Instance<'_>| {
        is_new
            && is_available(problem.nodes[instance.node].availability)
            && instance.states.values().any(|state| *state == State::Unknown)
    };
    let probe = |instance: &Instance<'_>| {
        draft.add_step(Action::Probe, ix, resource, instance.node, StepCause::Unknown)
    };
    let probes: Vec<usize> = group.instances.iter().filter(is_unprobed).map(probe).collect();
    let migrate = draft.add_step(Action::Migrate, ix, resource, from, cause);
    draft.steps[migrate].to = Some(to);
    draft.steps[migrate].after = probes;
    let release = draft.add_group_step(Action::Release, ix, from, cause);
    draft.add_edge(release, migrate);
    let mut last = release;
    // A migration in progress waits for nothing, and its target already owns the group.
    if is_new {
        last = draft.add_group_step(Action::Acquire, ix, to, cause);
        draft.add_edge(last, release);
        draft.bounds[ix].up_first.push((to, migrate));
    }
    draft.bounds[ix].up_last.push((to, last));
    draft.bounds[ix].migration = Some(MigrationSteps { migrate, release, from, to });
}
