//! Decides whether two resources with the same claim can ever conflict.

use super::Claimant;
use super::claim::Claim;
use crate::read::LocatedGroup;
use model::NodeName;
use model::desired::{Day, Effect, TimeWindow};
use std::collections::BTreeSet;

/// Returns whether both resources can hold the claimed item at the same time.
pub(super) fn can_conflict(claim: &Claim, first: &Claimant<'_>, second: &Claimant<'_>) -> bool {
    let (this, other) = (first.group, second.group);
    if matches!(claim, Claim::DataDirectory(_)) {
        return !share_no_node(this, other);
    }
    // A load balancer probes every node, and cannot tell which resource answers.
    if first.is_probe() && second.is_probe() {
        // Both claim both address families, and one error is enough.
        return matches!(claim, Claim::Port(at) if at.is_ipv4());
    }
    if first.is_probe() || second.is_probe() {
        return !share_no_node(this, other);
    }
    if !claim.is_cluster_wide() {
        return !share_no_node(this, other) && !exclude_each_other(this, other);
    }
    if is_guarded(first) && is_guarded(second) {
        return true;
    }
    let is_device = matches!(claim, Claim::Device(_));
    // `/dev/sdb` may be a different disk on each node, and one node can mount a disk at several mount points.
    let is_harmless = is_device && (share_no_node(this, other) || always_together(first, second));
    !is_harmless && !have_disjoint_schedules(this, other)
}

/// Returns whether anti-affinity can separate the groups. It cannot if either is a clone or they are colocated.
pub(super) fn may_be_kept_apart(first: &Claimant<'_>, second: &Claimant<'_>) -> bool {
    let (this, other) = (first.group, second.group);
    let is_clone = this.policy.clones.is_some() || other.policy.clones.is_some();
    first.group_index != second.group_index && !is_clone && !runs_with(this, other) && !runs_with(other, this)
}

/// Returns whether the type starts only if nothing else holds the item, so that a second resource never works.
fn is_guarded(claimant: &Claimant<'_>) -> bool {
    claimant.resource.spec.as_ref().is_some_and(|spec| spec.kind.facts().is_single_instance)
}

fn share_no_node(this: &LocatedGroup, other: &LocatedGroup) -> bool {
    let owners = |group: &LocatedGroup| -> BTreeSet<NodeName> {
        group.possible.iter().map(|node| node.value.clone()).collect()
    };
    let (this, other) = (owners(this), owners(other));
    !this.is_empty() && !other.is_empty() && this.is_disjoint(&other)
}

fn exclude_each_other(this: &LocatedGroup, other: &LocatedGroup) -> bool {
    let refuses = |group: &LocatedGroup, excluded: &LocatedGroup| {
        let name = excluded.name.as_ref().map(|name| &name.value);
        group.policy.never_with.iter().any(|target| Some(&target.value.group) == name)
    };
    refuses(this, other) || refuses(other, this)
}

fn always_together(first: &Claimant<'_>, second: &Claimant<'_>) -> bool {
    let (this, other) = (first.group, second.group);
    let is_clone = this.policy.clones.is_some() || other.policy.clones.is_some();
    let is_mounted_by_agents = !is_guarded(first) && !is_guarded(second);
    let together =
        first.group_index == second.group_index || runs_with(this, other) || runs_with(other, this);
    is_mounted_by_agents && !is_clone && together
}

fn runs_with(this: &LocatedGroup, other: &LocatedGroup) -> bool {
    let name = other.name.as_ref().map(|name| &name.value);
    this.policy.runs_with.iter().any(|target| Some(&target.value.group) == name)
}

/// Returns whether the groups' rules never allow both to run in the same hour of the week.
fn have_disjoint_schedules(this: &LocatedGroup, other: &LocatedGroup) -> bool {
    let hours = Day::ALL.into_iter().flat_map(|day| (0..24).map(move |hour| (day, hour)));
    let mut both = hours.filter(|(day, hour)| may_run(this, *day, *hour) && may_run(other, *day, *hour));
    both.next().is_none()
}

/// Returns whether the group's purely time-based rules allow it to run in this hour.
fn may_run(group: &LocatedGroup, day: Day, hour: u8) -> bool {
    let rules = group.policy.rules.iter().map(|rule| &rule.at.value);
    let mut time_rules = rules
        .filter(|rule| rule.node.is_empty() && !rule.primary && rule.when.from.or(rule.when.until).is_none());
    time_rules.all(|rule| match rule.then {
        Effect::Only => matches_time(&rule.when, day, hour),
        Effect::Never => !matches_time(&rule.when, day, hour),
        Effect::Score(_) => true,
    })
}

fn matches_time(when: &TimeWindow, day: Day, hour: u8) -> bool {
    let is_day = when.days.is_empty() || when.days.contains(&day);
    let is_hour = when.hours.is_none_or(|(first, until)| match first < until {
        true => (first..until).contains(&hour),
        false => hour >= first || hour < until,
    });
    is_day && is_hour
}
