//! The short reason attached to each step, derived from the decision that caused it.

use super::decision::Decision;
use super::words::resource;
use crate::ids::{GroupIx, NodeIx};
use crate::ordering::Because;
use crate::placement::Placement;
use crate::plan::Action;
use crate::problem::Problem;

/// Formats the reason for a step. The text must also read correctly after the word "because".
pub(crate) fn because(
    problem: &Problem<'_>,
    placement: &Placement,
    ix: GroupIx,
    node: NodeIx,
    action: Action,
    cause: Because,
) -> String {
    // The start of a restart carries the same cause as its stop.
    let is_restart = matches!(action, Action::Start | Action::Promote);
    match cause {
        Because::Placed => placed(&Decision { problem, placement, ix }, node, action),
        Because::Failed => if is_restart { "restart after a failure" } else { "the resource failed" }.to_owned(),
        Because::Changed => "the resource parameters have changed".to_owned(),
        Because::NotRunning => "the resource should be running but is not".to_owned(),
        Because::NeedsResource(other) => needs(is_restart, resource(problem, ix, other).as_str()),
        Because::NeedsGroup(other) => needs(is_restart, problem.groups[other].name().as_str()),
        Because::FoundTwice => "the group was found running on several nodes".to_owned(),
        Because::Stranger => "the resource is no longer in the cluster configuration".to_owned(),
        Because::Unknown => "the resource state is unknown".to_owned(),
    }
}

fn needs(is_restart: bool, other: &str) -> String {
    match is_restart {
        true => format!("restart after an interruption of dependency `{other}`"),
        false => format!("dependency `{other}` is interrupted"),
    }
}

fn placed(decision: &Decision<'_>, node: NodeIx, action: Action) -> String {
    let places = &decision.placement.choices[decision.ix].places;
    let is_target = places.iter().any(|place| place.node == node);
    let is_clone = decision.problem.groups[decision.ix].is_clone();
    match (action, decision.left()) {
        _ if places.is_empty() => decision.offline(node),
        (Action::Promote | Action::Demote, _) => decision.primary(),
        // The instances of a clone are placed independently, so none of them moves from another node.
        _ if is_target && is_clone => decision.comes(&[node]),
        (Action::Migrate, _) => decision.moves(node),
        _ if !is_target => decision.leaves(node),
        (Action::Acquire, Some(from)) => decision.moves(from),
        _ => decision.starts(),
    }
}
