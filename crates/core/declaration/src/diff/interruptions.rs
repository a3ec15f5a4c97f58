//! Determines which running resources a configuration change would interrupt.

use super::groups_by_name;
use model::catalogue::RestartSettings;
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
    let new_groups = groups_by_name(after);
    for old in &before.groups {
        stopped.insert(&old.name, stopped_in_group(old, new_groups.get(&old.name).copied()));
    }
    stop_dependent_groups(before, after, &mut stopped);
    explain_moves(before, after, &mut stopped);
    let lines = before.groups.iter().flat_map(|group| {
        let (stopped, new) = (&stopped[&group.name], new_groups.get(&group.name).copied());
        group.resources.iter().filter_map(move |resource| {
            let stop = stopped.get(&resource.name).map(StopReason::describe);
            let text = stop.or_else(|| describe_rolling_restart(resource, new?))?;
            Some(format!("{}/{} {text}", group.name, resource.name))
        })
    });
    lines.collect()
}

/// The restart with which a resource applies its new settings by itself, if it needs one.
fn describe_rolling_restart(old: &ResourceSpec, new_group: &GroupSpec) -> Option<String> {
    let find_restart_settings = old.kind.facts().find_restart_settings?;
    let new = new_group.resources.iter().find(|new| new.name == old.name)?;
    let (verb, names) = match find_restart_settings(old, new)? {
        RestartSettings::Certain(names) => ("is", names.join(", ")),
        RestartSettings::Possible(names) => ("may be", names.join(", ")),
    };
    Some(format!("{verb} restarted for {names}: the replicas one at a time, then the primary"))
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
    let successors: BTreeMap<_, _> =
        new.iter().flat_map(|new| &new.resources).map(|next| (&next.name, next)).collect();
    let cause = |resource: &ResourceSpec| match successors.get(&resource.name) {
        None => Some(StopReason::Removed),
        Some(next) => (!next.runs_like(resource)).then_some(StopReason::Changed),
    };
    let mut stopped: Stopped =
        old.resources.iter().filter_map(|resource| Some((resource.name.clone(), cause(resource)?))).collect();
    let Some(new) = new.filter(|_| !stopped.is_empty()) else { return stopped };
    let ran: BTreeSet<&ResourceName> = old.resources.iter().map(|resource| &resource.name).collect();
    let running =
        new.resources.iter().filter(|next| ran.contains(&next.name) && !stopped.contains_key(&next.name));
    let running: Vec<_> = running.map(|resource| (&resource.name, dependencies_of(new, resource))).collect();
    propagate_stops(&running, |name, dependencies| {
        let broken = dependencies
            .iter()
            .find(|any| !any.is_empty() && any.iter().all(|name| stopped.contains_key(*name)));
        stopped.extend(broken.map(|any| (name.clone(), StopReason::DependsOn(any[0].clone()))));
        broken.is_some()
    });
    stopped
}

/// The dependencies of a resource or group. Each is a list of alternatives.
type Dependencies<'s, N> = Vec<Vec<&'s N>>;

fn dependencies_of<'s>(group: &'s GroupSpec, resource: &'s ResourceSpec) -> Dependencies<'s, ResourceName> {
    let named = resource.depends_on.iter().map(|any| any.names().iter().collect());
    named.chain(group.implied_order(resource).required.into_iter().map(|disk| vec![disk])).collect()
}

/// Calls `try_stop` for each item, and again after each stop of one of its dependencies, until it returns `true`. The
/// earliest pending item goes first, which determines the reason given for an item with several stopped dependencies.
fn propagate_stops<N: Ord>(
    items: &[(&N, Dependencies<'_, N>)],
    mut try_stop: impl FnMut(&N, &[Vec<&N>]) -> bool,
) {
    let mut dependents: BTreeMap<&N, Vec<usize>> = BTreeMap::new();
    for (index, (_, dependencies)) in items.iter().enumerate() {
        for name in dependencies.iter().flatten() {
            dependents.entry(*name).or_default().push(index);
        }
    }
    let mut pending: BTreeSet<usize> = (0..items.len()).collect();
    let mut is_stopped = vec![false; items.len()];
    while let Some(index) = pending.pop_first() {
        let (name, dependencies) = &items[index];
        if !is_stopped[index] && try_stop(name, dependencies) {
            is_stopped[index] = true;
            pending.extend(dependents.remove(name).unwrap_or_default());
        }
    }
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
    let (old_groups, new_groups) = (groups_by_name(before), groups_by_name(after));
    let running = before.groups.iter().filter(|old| stopped[&old.name].len() < old.resources.len());
    let running = running.filter_map(|old| {
        let start_after = new_groups.get(&old.name)?.policy.start_after.iter();
        let prerequisites = start_after.map(|any| any.names().iter().map(|target| &target.group).collect());
        Some((&old.name, prerequisites.collect()))
    });
    let running: Vec<(_, Dependencies<'_, GroupName>)> = running.collect();
    propagate_stops(&running, |name, prerequisites| {
        let is_down =
            |group: &&GroupName| is_prerequisite_down(old_groups.get(*group).copied(), stopped.get(*group));
        let Some(broken) = prerequisites.iter().find(|any| !any.is_empty() && any.iter().all(is_down)) else {
            return false;
        };
        let (group, needed) = (old_groups[name], broken[0].clone());
        let awaits = |reason: &StopReason| matches!(reason, StopReason::Awaits(_));
        let [old_clones, new_clones] =
            [&old_groups, &new_groups].map(|groups| groups.get(&needed).map(|group| group.policy.clones));
        let is_certain = old_clones == new_clones
            && stopped.get(&needed).is_some_and(|reasons| {
                reasons.values().any(|reason| *reason != StopReason::Removed) && !reasons.values().any(awaits)
            });
        let reason = if is_certain { StopReason::RunsAfter(needed) } else { StopReason::Awaits(needed) };
        let stopped = stopped.entry(&group.name).or_default();
        for resource in &group.resources {
            stopped.entry(resource.name.clone()).or_insert_with(|| reason.clone());
        }
        true
    });
}
