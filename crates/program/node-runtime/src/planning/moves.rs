//! Checks whether groups can move, for move requests and for rollouts before they drain a node.

use model::desired::{ClusterSpec, WhenNoneReady};
use model::{GroupName, NodeName};
use planner::{GroupView, NodeAvailability, View};

/// The reason why a request to move the group to `to` would fail; `None` if it would succeed.
pub fn move_obstacle(spec: &ClusterSpec, view: &View, group: &GroupName, to: &NodeName) -> Option<String> {
    let group = spec.volume_replicas_of(group).map_or(group, |replicas| &replicas.name);
    let facts = view.groups.get(group).map(|known| &known.replication);
    let facts = facts.filter(|facts| !facts.demotion_obstacles.contains_key(to));
    if let Some(held) = facts.and_then(planner::ReplicaFacts::describe_held_primary) {
        return Some(held);
    }
    let mut requested = view.clone();
    if view.groups.get(group).is_some_and(GroupView::is_migrating) {
        // The request takes effect when the migration has ended.
        requested = planner::foresight::settled_view(spec, view);
    }
    let known = requested.groups.entry(group.clone()).or_default();
    known.retry_migration();
    known.move_target = Some(to.clone());
    let report = planner::explain(spec, &requested, group)?;
    if let Some(place) = report.places.iter().find(|place| place.node == *to) {
        let has_roles = spec.group(group)?.policy.clones.is_some_and(|clones| clones.primaries > 0);
        let has_instance =
            view.groups.get(group)?.instances.iter().any(|copy| copy.owned && copy.node == *to);
        let reason = "the instance on that node cannot become primary: it is not online, its agent gives it no \
                   promotion score, a rule forbids it, or a group that runs with the primary cannot run there";
        // A healthy replica is not refused: the primary adds the target of a move to the in-sync set.
        let replication = &view.groups.get(group)?.replication;
        let will_join = replication.catching_up.contains(to);
        let reason = replication.vetoes.get(to).map_or(reason, String::as_str);
        return (has_roles && has_instance && !place.primary && !will_join).then(|| reason.to_owned());
    }
    let reason = report
        .considered
        .iter()
        .find(|candidate| candidate.node == *to)
        .map(|candidate| candidate.reason.clone());
    Some(reason.unwrap_or(report.reason))
}

/// Returns the cluster configuration, modified so that no group is placed on a node that is not ready for it.
pub fn only_ready_nodes(spec: &ClusterSpec) -> ClusterSpec {
    let mut spec = spec.clone();
    spec.when_none_ready = WhenNoneReady::Stay;
    spec
}

/// The groups that run on a node and could not run anywhere if it were drained.
pub fn groups_stranded_by_drain(spec: &ClusterSpec, view: &View, node: &NodeName) -> Vec<String> {
    let is_there = |(_, group): &(&GroupName, &GroupView)| {
        group.instances.iter().any(|copy| copy.owned && copy.node == *node)
    };
    let there: Vec<&GroupName> = view.groups.iter().filter(is_there).map(|(name, _)| name).collect();
    if there.is_empty() {
        return Vec::new();
    }
    let mut drained = view.clone();
    if let Some(node) = drained.nodes.iter_mut().find(|other| other.name == *node) {
        node.availability = NodeAvailability::Draining;
    }
    let plan = planner::plan(spec, &drained);
    let has_place = |name: &GroupName| {
        plan.report.groups.iter().any(|report| report.group == *name && !report.places.is_empty())
    };
    there.into_iter().filter(|name| !has_place(name)).map(ToString::to_string).collect()
}
