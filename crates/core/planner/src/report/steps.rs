//! The short reason attached to each step, derived from the decision that caused it.

use super::decision::Decision;
use super::formatting::resource_name;
use crate::ids::{GroupIx, NodeIx};
use crate::ordering::StepCause;
use crate::placement::Placement;
use crate::plan::Action;
use crate::problem::Problem;

/// Formats the reason for a step. The text must also read correctly after the word "because".
pub(crate) fn describe_step_cause(
    problem: &Problem<'_>,
    placement: &Placement,
    ix: GroupIx,
    node: NodeIx,
    action: Action,
    cause: StepCause,
) -> String {
    // The start of a restart carries the same cause as its stop.
    let is_restart = matches!(action, Action::Start | Action::Promote);
    match cause {
        StepCause::Placement => describe_placement_step(&Decision { problem, placement, ix }, node, action),
        StepCause::Failed => {
            if is_restart { "restart after a failure" } else { "the resource failed" }.to_owned()
        }
        StepCause::Changed => "the resource parameters have changed".to_owned(),
        StepCause::NotRunning => "the resource should be running but is not".to_owned(),
        StepCause::ResourceDependency(other) => {
            describe_interrupted_dependency(is_restart, resource_name(problem, ix, other).as_str())
        }
        StepCause::GroupDependency(other) => {
            describe_interrupted_dependency(is_restart, problem.groups[other].name().as_str())
        }
        StepCause::FoundTwice => "the group was found running on several nodes".to_owned(),
        StepCause::Orphaned => "the resource is no longer in the cluster configuration".to_owned(),
        StepCause::Migrating => "a live migration is in progress".to_owned(),
        StepCause::Unknown => "the resource state is unknown".to_owned(),
    }
}

fn describe_interrupted_dependency(is_restart: bool, other: &str) -> String {
    match is_restart {
        true => format!("restart after an interruption of dependency `{other}`"),
        false => format!("dependency `{other}` is interrupted"),
    }
}

fn describe_placement_step(decision: &Decision<'_>, node: NodeIx, action: Action) -> String {
    let places = &decision.placement.choices[decision.ix].places;
    let is_target = places.iter().any(|place| place.node == node);
    let is_clone = decision.problem.groups[decision.ix].is_clone();
    match (action, decision.vacated_node()) {
        _ if places.is_empty() => decision.explain_offline(node),
        (Action::Promote | Action::Demote, _) => decision.explain_role_change(),
        // The instances of a clone are placed independently, so none of them moves from another node.
        _ if is_target && is_clone => decision.explain_choice(&[node]),
        (Action::Migrate, _) => decision.explain_move(node),
        _ if !is_target => decision.explain_departure(node),
        (Action::Acquire, Some(from)) => decision.explain_move(from),
        _ => decision.explain_start(),
    }
}
