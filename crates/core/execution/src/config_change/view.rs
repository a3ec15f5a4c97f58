//! Adapts the planner's view to an edit that has not been stored yet.

use crate::overview::{data_node, node_name};
use continuity::{Edit, NameMap};
use model::GroupName;
use model::stored::{ClusterState, OwnershipStage};
use planner::{GroupView, View};

/// Gives the groups in `view` the names, data locations and move requests that they have in `next`. `edit` and `next`
/// are the results of [`continuity::follow_edit`].
pub fn follow_edit_in_view(view: &mut View, edit: &Edit, next: &ClusterState) {
    let names = edit.renames.name_map();
    view.groups.iter_mut().for_each(|(group, known)| rename_resources(known, group, names));
    names.rename_groups(&mut view.groups);
    names.rename_groups(&mut view.conditions.takeover_waits_ms);
    view.failback_due = view.failback_due.iter().map(|group| names.map_group(group)).collect();
    let problems = view.nodes.iter_mut().flat_map(|node| &mut node.not_ready);
    problems.filter_map(|problem| problem.resource.as_mut()).for_each(|path| *path = names.map_path(path));
    for group in &next.spec.groups {
        let Some(record) = next.groups.get(&group.name) else { continue };
        let known = view.groups.entry(group.name.clone()).or_default();
        known.data_on = data_node(next, group, record);
        known.move_target.take_if(|_| record.move_target.is_none());
    }
}

/// One line for each resource that is interrupted because its group has acquired data on another node.
pub fn describe_moves_to_data(next: &ClusterState) -> Vec<String> {
    let moves = next.spec.groups.iter().filter_map(|group| {
        let record = next.groups.get(&group.name).filter(|record| record.move_target.is_none())?;
        let (owner, copy) = record.ownerships.iter().find(|(_, copy)| copy.stage == OwnershipStage::Held)?;
        let data_on = data_node(next, group, record)
            .filter(|data_on| node_name(next, *owner).as_ref() != Some(data_on))?;
        let running =
            group.resources.iter().filter(|spec| copy.needs.iter().any(|need| need.resource == spec.name));
        Some(running.map(move |spec| {
            format!(
                "{}/{} is restarted: its group moves to {data_on}, which has the data",
                group.name, spec.name
            )
        }))
    });
    moves.flatten().collect()
}

/// One line for each group that is stopped because it cannot run with the new configuration. `view` is the leader's.
pub fn describe_outages(mut view: View, edit: &Edit, next: &ClusterState) -> Vec<String> {
    follow_edit_in_view(&mut view, edit, next);
    let reports = planner::plan(&next.spec, &view).report.groups.into_iter();
    let stopped =
        reports.filter(|it| it.outcome == planner::Outcome::Stops && !next.is_wanted_offline(&it.group));
    stopped.map(|report| format!("group {} is stopped: {}", report.group, report.reason)).collect()
}

fn rename_resources(known: &mut GroupView, group: &GroupName, names: &NameMap) {
    known.instances.iter_mut().for_each(|instance| names.rename_resources(group, &mut instance.resources));
    known.added.values_mut().for_each(|added| *added = names.map_resources(group, added));
    known.occupied = names.map_resources(group, &known.occupied);
    for failure in &mut known.failures {
        failure.resource = names.map_resource(group, &failure.resource);
    }
}
