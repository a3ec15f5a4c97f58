//! Plans for a cluster in which no node has quorum. The groups with `without_quorum` are placed as if the running nodes
//! had it, and all other groups stop.

use crate::{NodeAvailability, Plan, Step, View};
use model::desired::{ClusterSpec, GroupSpec};

/// The view for the groups that run without quorum; `None` if it is the same as for the other groups.
pub(crate) fn view_of_survivors(spec: &ClusterSpec, view: &View) -> Option<View> {
    if view.nodes.iter().any(|node| node.availability.is_available()) {
        return None;
    }
    spec.groups_without_quorum().next()?;
    let mut survivors = view.clone();
    for node in survivors.nodes.iter_mut().filter(|node| node.availability == NodeAvailability::Isolated) {
        node.availability =
            *view.conditions.before_isolation.get(&node.name).unwrap_or(&NodeAvailability::Up);
    }
    Some(survivors)
}

/// Calls `plan` for each kind of group that has its own view, and combines the results.
pub(crate) fn plan_each_kind(
    spec: &ClusterSpec,
    view: &View,
    plan: impl Fn(&ClusterSpec, &View) -> Plan,
) -> Plan {
    let Some(survivors) = view_of_survivors(spec, view) else { return plan(spec, view) };
    let mut combined = plan(&spec.select_groups(|group| !group.runs_without_quorum()), view);
    let Plan { steps, report } = plan(&spec.select_groups(GroupSpec::runs_without_quorum), &survivors);
    let offset = combined.steps.len();
    let renumber = |step: Step| Step {
        id: step.id + offset,
        after: step.after.iter().map(|id| id + offset).collect(),
        ..step
    };
    combined.steps.extend(steps.into_iter().map(renumber));
    combined.report.groups.extend(report.groups);
    combined.report.groups.sort_by(|one, other| one.group.cmp(&other.group));
    combined.report.next_ms = combined.report.next_ms.into_iter().chain(report.next_ms).min();
    combined
}
