//! Formatting helpers shared by the report's messages.

use crate::ids::{GroupIx, NodeIx, ResourceIx};
use crate::problem::{Aim, Problem, Worn};

/// Maximum number of nodes that a message lists by name.
const NAMED_MAX: usize = 4;

/// Formats a count as `once`, `twice` or `N times`.
pub(super) fn times(count: u32) -> String {
    match count {
        1 => "once".to_owned(),
        2 => "twice".to_owned(),
        more => format!("{more} times"),
    }
}

/// Names a target group, or its primary.
pub(super) fn aim(problem: &Problem<'_>, target: Aim) -> String {
    let name = problem.groups[target.group].name();
    if target.primary { format!("the primary of `{name}`") } else { format!("`{name}`") }
}

/// States that a target group will be offline, or will have no primary.
pub(super) fn missing(problem: &Problem<'_>, other: Aim) -> String {
    match other.primary {
        true => "there will be no primary".to_owned(),
        false => format!("{} will be offline", aim(problem, other)),
    }
}

/// The reason for a group that stays offline because a `start_after` dependency is unmet.
pub(super) fn needs(problem: &Problem<'_>, other: Aim) -> String {
    format!("the group depends on {}, but {}", aim(problem, other), missing(problem, other))
}

/// Lists nodes by name: `n1, n2 and n3`. Longer lists are abbreviated.
pub(super) fn names(problem: &Problem<'_>, nodes: &[NodeIx]) -> String {
    let name = |node: &NodeIx| problem.nodes[*node].name.as_str();
    match nodes {
        [] => "no node".to_owned(),
        [node] => name(node).to_owned(),
        [all @ .., last] if nodes.len() <= NAMED_MAX => {
            let all: Vec<&str> = all.iter().map(name).collect();
            format!("{} and {}", all.join(", "), name(last))
        }
        many => {
            let some: Vec<&str> = many.iter().take(NAMED_MAX - 1).map(name).collect();
            format!("{} and {} more", some.join(", "), many.len() - some.len())
        }
    }
}

/// The name of a group's resource.
pub(super) fn resource<'a>(
    problem: &Problem<'a>,
    ix: GroupIx,
    resource: ResourceIx,
) -> &'a model::ResourceName {
    &problem.groups[ix].resource(resource).name
}

/// States when the next retry is due or the oldest failure expires, and the command that clears the failures.
pub(super) fn forgotten(problem: &Problem<'_>, ix: GroupIx, limit: &Worn) -> String {
    let wait = span(limit.until_ms.saturating_sub(problem.now.unix_ms));
    let name = resource(problem, ix, limit.resource);
    match limit.is_tried_again {
        true => format!("next retry in {wait}, or after `steadfast resource clear {name}`"),
        false => format!("oldest failure expires in {wait}, or run `steadfast resource clear {name}`"),
    }
}

/// Formats milliseconds with at most two units, rounded up to whole seconds.
pub(super) fn span(ms: u64) -> String {
    let seconds = ms.div_ceil(1000);
    match (seconds / 3600, seconds / 60 % 60, seconds % 60) {
        (0, 0, seconds) => format!("{seconds} s"),
        (0, minutes, 0) => format!("{minutes} min"),
        (0, minutes, seconds) => format!("{minutes} min {seconds} s"),
        (hours, 0, _) => format!("{hours} h"),
        (hours, minutes, _) => format!("{hours} h {minutes} min"),
    }
}
