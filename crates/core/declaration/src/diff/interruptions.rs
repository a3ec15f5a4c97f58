//! Determines which running resources a configuration change would interrupt.

use model::desired::{ClusterSpec, GroupSpec, ResourceSpec};
use model::{GroupName, ResourceName};
use std::collections::{BTreeMap, BTreeSet};

/// The reason why a running resource is stopped. It is restarted immediately unless it was removed.
#[derive(Debug, Clone, PartialEq, Eq)]
enum StopReason {
    Removed,
    MovedTo(GroupName),
    Changed,
    DependsOn(ResourceName),
    RunsAfter(GroupName),
    /// The prerequisite has new instances or only new resources, or waits for such a group. It may be up before this
    /// resource's stop is due.
    Awaits(GroupName),
}

impl StopReason {
    fn describe(&self) -> String {
        match self {
            Self::Removed => "is stopped: it was removed from the configuration".to_owned(),
            Self::MovedTo(group) => format!("is restarted: it moves to group {group}"),
            Self::Changed => "is restarted: its type or parameters change".to_owned(),
            Self::DependsOn(other) => format!("is restarted: it depends on {other}"),
            Self::RunsAfter(group) => format!("is restarted: its group starts after {group}"),
            Self::Awaits(group) => format!("may be restarted: its group starts after {group}"),
        }
    }
}

type Stopped = BTreeMap<ResourceName, StopReason>;

/// Describes each resource that the new configuration interrupts, one per line. Moves are shown by `plan` instead.
pub fn interruptions(before: &ClusterSpec, after: &ClusterSpec) -> Vec<String> {
    let mut stopped: BTreeMap<&GroupName, Stopped> = BTreeMap::new();
    for old in &before.groups {
        stopped.insert(&old.name, stopped_in_group(old, after.group(&old.name)));
    }
    stop_dependent_groups(before, after, &mut stopped);
    explain_moves(before, after, &mut stopped);
    let lines = before.groups.iter().flat_map(|group| {
        let stopped = &stopped[&group.name];
        let all =
            group.resources.iter().filter_map(|resource| Some((resource, stopped.get(&resource.name)?)));
        all.map(|(resource, cause)| format!("{}/{} {}", group.name, resource.name, cause.describe()))
    });
    lines.collect()
}

/// Replaces the reason of each removed resource that another group acquires.
fn explain_moves(before: &ClusterSpec, after: &ClusterSpec, stopped: &mut BTreeMap<&GroupName, Stopped>) {
    let moves = continuity::find_moves(before, after);
    for (group, reasons) in stopped {
        for (resource, reason) in reasons.iter_mut().filter(|(_, reason)| **reason == StopReason::Removed) {
            if let Some(target) = moves.get(&(*group, resource)) {
                *reason = StopReason::MovedTo((*target).clone());
            }
        }
    }
}

fn stopped_in_group(old: &GroupSpec, new: Option<&GroupSpec>) -> Stopped {
    let cause = |resource: &ResourceSpec| {
        let next = new.and_then(|new| new.resources.iter().find(|next| next.name == resource.name));
        match next {
            None => Some(StopReason::Removed),
            Some(next) => (!next.runs_like(resource)).then_some(StopReason::Changed),
        }
    };
    let mut stopped: Stopped =
        old.resources.iter().filter_map(|resource| Some((resource.name.clone(), cause(resource)?))).collect();
    let Some(new) = new else { return stopped };
    let ran: BTreeSet<&ResourceName> = old.resources.iter().map(|resource| &resource.name).collect();
    loop {
        let waits =
            |resource: &&ResourceSpec| ran.contains(&resource.name) && !stopped.contains_key(&resource.name);
        let next = new.resources.iter().filter(waits).find_map(|resource| {
            let needs = find_stopped_dependency(new, resource, &stopped)?;
            Some((resource.name.clone(), StopReason::DependsOn(needs)))
        });
        let Some((name, cause)) = next else { return stopped };
        stopped.insert(name, cause);
    }
}

/// Returns a dependency of `resource` that is stopped together with all of its alternatives.
fn find_stopped_dependency(
    group: &GroupSpec,
    resource: &ResourceSpec,
    stopped: &Stopped,
) -> Option<ResourceName> {
    let named = resource.depends_on.iter().map(|any| any.names().iter().collect::<Vec<_>>());
    let implied = group.implied_order(resource).required.into_iter().map(|disk| vec![disk]);
    let broken = named
        .chain(implied)
        .find(|any| !any.is_empty() && any.iter().all(|name| stopped.contains_key(*name)));
    broken.and_then(|any| any.first().map(|name| (*name).clone()))
}

/// Whether a group does not count as running at some point after the change: it is new, one of its resources restarts,
/// or none of them remains. The removal of some resources leaves the group running.
fn is_prerequisite_down(old: Option<&GroupSpec>, stopped: Option<&Stopped>) -> bool {
    let Some((old, stopped)) = old.zip(stopped) else { return true };
    stopped.values().any(|reason| *reason != StopReason::Removed)
        || (!stopped.is_empty() && stopped.len() == old.resources.len())
}

/// Restarts every group whose `start_after` prerequisite is interrupted, transitively.
fn stop_dependent_groups<'b>(
    before: &'b ClusterSpec,
    after: &ClusterSpec,
    stopped: &mut BTreeMap<&'b GroupName, Stopped>,
) {
    loop {
        let next = before.groups.iter().find_map(|old| {
            let new = after.group(&old.name)?;
            let broken = new.policy.start_after.iter().find(|any| {
                let is_down = |group| is_prerequisite_down(before.group(group), stopped.get(group));
                !any.names().is_empty() && any.names().iter().all(|target| is_down(&target.group))
            })?;
            let still_running =
                old.resources.iter().any(|resource| !stopped[&old.name].contains_key(&resource.name));
            still_running.then(|| (old, broken.names()[0].group.clone()))
        });
        let Some((group, needed)) = next else { return };
        let awaits = |reason: &StopReason| matches!(reason, StopReason::Awaits(_));
        let clones = |spec: &ClusterSpec| spec.group(&needed).map(|group| group.policy.clones);
        let is_certain = clones(before) == clones(after)
            && stopped.get(&needed).is_some_and(|reasons| {
                reasons.values().any(|reason| *reason != StopReason::Removed) && !reasons.values().any(awaits)
            });
        let reason = if is_certain { StopReason::RunsAfter(needed) } else { StopReason::Awaits(needed) };
        let stopped = stopped.entry(&group.name).or_default();
        for resource in &group.resources {
            stopped.entry(resource.name.clone()).or_insert_with(|| reason.clone());
        }
    }
}
