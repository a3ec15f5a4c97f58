//! Whether groups could move: asked by people, and by rollouts before they drain a node.

use model::desired::{ClusterSpec, WhenNoneReady};
use model::{GroupName, NodeName};
use planner::{GroupView, Standing, View};

/// Why a group would not come to a node if that were asked for; nothing, if it would.
pub fn refusal(spec: &ClusterSpec, view: &View, group: &GroupName, to: &NodeName) -> Option<String> {
    let mut asked = view.clone();
    asked.groups.entry(group.clone()).or_default().asked = Some(to.clone());
    let report = planner::explain(spec, &asked, group)?;
    if let Some(place) = report.places.iter().find(|place| place.node == *to) {
        let has_roles = spec.group(group)?.policy.clones.is_some_and(|clones| clones.primaries > 0);
        let has_copy = view.groups.get(group)?.copies.iter().any(|copy| copy.owned && copy.node == *to);
        let why = "its copy there cannot become primary: it is not up, its agent gives it no promotion score, or a rule forbids it";
        return (has_roles && has_copy && !place.primary).then(|| why.to_owned());
    }
    let why = report.considered.iter().find(|one| one.node == *to).map(|one| one.reason.clone());
    Some(why.unwrap_or(report.reason))
}

/// The file, changed so that no group goes to a node that is not ready for it.
pub fn only_ready_nodes(spec: &ClusterSpec) -> ClusterSpec {
    let mut spec = node_data::spec_without_live_migration(spec).into_owned();
    spec.when_none_ready = WhenNoneReady::Stay;
    spec
}

/// The groups that run on a node, and would run nowhere if it were drained.
pub fn irreplaceable(spec: &ClusterSpec, view: &View, node: &NodeName) -> Vec<String> {
    let is_there = |(_, group): &(&GroupName, &GroupView)| {
        group.copies.iter().any(|copy| copy.owned && copy.node == *node)
    };
    let there: Vec<&GroupName> = view.groups.iter().filter(is_there).map(|(name, _)| name).collect();
    if there.is_empty() {
        return Vec::new();
    }
    let mut drained = view.clone();
    if let Some(node) = drained.nodes.iter_mut().find(|other| other.name == *node) {
        node.standing = Standing::Draining;
    }
    let plan = planner::plan(spec, &drained);
    let has_place =
        |name: &GroupName| plan.report.groups.iter().any(|it| it.group == *name && !it.places.is_empty());
    there.into_iter().filter(|name| !has_place(name)).map(ToString::to_string).collect()
}
