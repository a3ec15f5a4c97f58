//! Formatting helpers shared by the report's messages.

use crate::ids::{GroupIx, NodeIx, ResourceIx};
use crate::problem::{GroupTarget, Problem, RestartLimitReached};

/// Maximum number of nodes that a message lists by name.
const LISTED_NODES_MAX: usize = 4;

/// Formats a count as `once`, `twice` or `N times`.
pub(super) fn format_count(count: u32) -> String {
    match count {
        1 => "once".to_owned(),
        2 => "twice".to_owned(),
        more => format!("{more} times"),
    }
}

/// Names a target group, or its primary.
pub(super) fn describe_target(problem: &Problem<'_>, target: GroupTarget) -> String {
    let name = problem.groups[target.group].name();
    if target.primary { format!("the primary of `{name}`") } else { format!("`{name}`") }
}

/// States that a target group will be offline, or will have no primary.
pub(super) fn describe_missing_target(problem: &Problem<'_>, other: GroupTarget) -> String {
    match other.primary {
        true => "there will be no primary".to_owned(),
        false => format!("{} will be offline", describe_target(problem, other)),
    }
}

/// The reason for a group that stays offline because a `start_after` dependency is unmet.
pub(super) fn describe_unmet_dependency(problem: &Problem<'_>, other: GroupTarget) -> String {
    format!(
        "the group depends on {}, but {}",
        describe_target(problem, other),
        describe_missing_target(problem, other)
    )
}

/// Lists nodes by name: `n1, n2 and n3`. Longer lists are abbreviated.
pub(super) fn format_node_list(problem: &Problem<'_>, nodes: &[NodeIx]) -> String {
    let name = |node: &NodeIx| problem.nodes[*node].name.as_str();
    match nodes {
        [] => "no node".to_owned(),
        [node] => name(node).to_owned(),
        [all @ .., last] if nodes.len() <= LISTED_NODES_MAX => {
            let all: Vec<&str> = all.iter().map(name).collect();
            format!("{} and {}", all.join(", "), name(last))
        }
        many => {
            let some: Vec<&str> = many.iter().take(LISTED_NODES_MAX - 1).map(name).collect();
            format!("{} and {} more", some.join(", "), many.len() - some.len())
        }
    }
}

/// The name of a group's resource.
pub(super) fn resource_name<'a>(
    problem: &Problem<'a>,
    ix: GroupIx,
    resource: ResourceIx,
) -> &'a model::ResourceName {
    &problem.groups[ix].resource(resource).name
}

/// States when the next retry is due or the oldest failure expires, and the command that clears the failures.
pub(super) fn describe_retry(problem: &Problem<'_>, ix: GroupIx, limit: &RestartLimitReached) -> String {
    let wait = format_duration(limit.until_ms.saturating_sub(problem.now.unix_ms));
    let name = format!("{}/{}", problem.groups[ix].name(), resource_name(problem, ix, limit.resource));
    match limit.is_retry {
        true => format!("next retry in {wait}, or after `steadfast resource clear {name}`"),
        false => format!("oldest failure expires in {wait}, or run `steadfast resource clear {name}`"),
    }
}

/// Formats milliseconds with at most two units, rounded up to whole seconds.
pub(super) fn format_duration(ms: u64) -> String {
    let seconds = ms.div_ceil(1000);
    match (seconds / 3600, seconds / 60 % 60, seconds % 60) {
        (0, 0, seconds) => format!("{seconds} s"),
        (0, minutes, 0) => format!("{minutes} min"),
        (0, minutes, seconds) => format!("{minutes} min {seconds} s"),
        (hours, 0, _) => format!("{hours} h"),
        (hours, minutes, _) => format!("{hours} h {minutes} min"),
    }
}
