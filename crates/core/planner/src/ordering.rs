//! Derives the steps from the current state to the chosen placement, and the dependencies between them.
//!
//! [`continuity`] first determines which resources keep running; a running resource whose dependency is interrupted is
//! stopped and started again. [`group_steps`] then creates the steps of each group on each node, [`group_edges`] orders
//! the steps of different groups, and [`primary_addresses`] keeps the virtual IP of a primary until it is demoted.
//! These edges are the only ordering, so no step waits unnecessarily.
//!
//! A stop never waits for a start, so no policy can produce a cycle of steps. Live migration is the exception: it
//! vacates one node by starting on another, so it can transitively wait for itself (when two `never_with` groups swap
//! nodes). In that case the group is stopped and started like any other.

mod continuity;
mod draft;
mod group_edges;
mod group_steps;
mod migration_steps;
mod primary_addresses;

pub(crate) use continuity::Continuity;
pub(crate) use draft::StepCause;

use crate::ids::{GroupIx, IndexVec};
use crate::placement::Placement;
use crate::plan::Step;
use crate::problem::Problem;
use draft::Draft;

/// The ordered steps, and their effect on each group.
pub(crate) struct OrderedSteps {
    pub(crate) steps: Vec<Step>,
    /// Whether the group has at least one step.
    pub(crate) has_steps: IndexVec<GroupIx, bool>,
    pub(crate) continuity: Continuity,
}

/// Creates the steps and sorts them by their dependencies.
pub(crate) fn build_steps(problem: &Problem<'_>, placement: &Placement) -> OrderedSteps {
    let cold = IndexVec::filled(problem.groups.len(), false);
    let mut continuity = continuity::compute_continuity(problem, placement, &cold);
    let mut draft = build_draft(problem, placement, &continuity, cold);
    while let Some(group) = draft.find_migration_cycle() {
        let mut cold = draft.cold;
        cold[group] = true;
        continuity = continuity::compute_continuity(problem, placement, &cold);
        draft = build_draft(problem, placement, &continuity, cold);
    }
    let mut is_touched = IndexVec::filled(problem.groups.len(), false);
    for step in &draft.steps {
        is_touched[step.group] = true;
    }
    let steps = draft.finish(problem, placement);
    OrderedSteps { steps, has_steps: is_touched, continuity }
}

fn build_draft<'a>(
    problem: &Problem<'a>,
    placement: &Placement,
    continuity: &Continuity,
    cold: IndexVec<GroupIx, bool>,
) -> Draft<'a> {
    let mut draft = Draft::new(problem.groups.len(), cold);
    for group in problem.groups.indices() {
        group_steps::add_group_steps(problem, placement, continuity, group, &mut draft);
    }
    group_edges::add_group_edges(problem, placement, continuity, &mut draft);
    primary_addresses::delay_address_stops(problem, &mut draft);
    draft
}
