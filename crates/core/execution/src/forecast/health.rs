//! Determines whether a group runs as configured.

use super::design::Design;
use crate::maintenance::with_maintenance_remedy;
use crate::replicas::describe_untracked_devices;
use model::NodeName;
use model::desired::{ClusterSpec, GroupSpec, TimeWindow};
use model::stored::ClusterState;
use planner::impact::Baseline;
use planner::{InstanceView, View};
use std::collections::BTreeSet;

/// The state of a group compared with its configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Health {
    /// The group runs as configured.
    Healthy,
    /// The group is intentionally not running.
    Stopped,
    /// The group should be running but is not, for this reason.
    Down(String),
    /// A clone with roles runs without any primary, for this reason.
    NoPrimary(String),
    /// A resource is degraded, or a clone has fewer instances or primaries than configured, for this reason.
    Degraded(String),
}

impl Health {
    /// Whether clients can use the group.
    pub fn provides_service(&self) -> bool {
        matches!(self, Self::Healthy | Self::Degraded(_))
    }

    /// Why a group that should be running is not.
    pub fn down_reason(&self) -> Option<&str> {
        if let Self::Down(reason) = self { Some(reason) } else { None }
    }

    /// Why a running group is degraded.
    pub fn degradation_reason(&self) -> Option<&str> {
        match self {
            Self::NoPrimary(reason) | Self::Degraded(reason) => Some(reason),
            Self::Healthy | Self::Stopped | Self::Down(_) => None,
        }
    }
}

pub(super) fn evaluate_health(
    group: &GroupSpec,
    state: &ClusterState,
    view: &View,
    baseline: &Baseline<'_>,
    design: &Design<'_>,
) -> Health {
    let known = view.groups.get(&group.name);
    let is_available = |copy: &&InstanceView| {
        view.nodes.iter().any(|n| n.name == copy.node && n.availability.is_available())
    };
    let instances = known.into_iter().flat_map(|known| &known.instances).filter(is_available);
    let running: Vec<&InstanceView> = instances.filter(|copy| copy.is_running(group)).collect();
    let reason = baseline.reasons.get(&group.name).map_or("", String::as_str);
    if running.is_empty() {
        if is_intentionally_stopped(group, view, design) {
            return Health::Stopped;
        }
        let is_planned = baseline.serving.contains_key(&group.name);
        return evaluate_absence(group, state, known, is_planned, reason);
    }
    let degradations = known.map(|known| known.degradations.join("; ")).filter(|text| !text.is_empty());
    let Some(clones) = group.policy.clones.filter(|_| !view.is_wanted_offline(&group.name)) else {
        return degradations.map_or(Health::Healthy, Health::Degraded);
    };
    let (instances, primaries) =
        (design.instance_count(&group.name), running.iter().filter(|copy| copy.primary).count());
    // A lost instance must not hide that another one hangs.
    let with_degradations = |reason| {
        Health::Degraded(degradations.iter().fold(reason, |reason, more| format!("{reason}; {more}")))
    };
    let configured_primaries = if state.follows_source(group) { 0 } else { clones.primaries as usize };
    let desired_primaries = instances.min(configured_primaries);
    if primaries == 0 && configured_primaries > 0 {
        Health::NoPrimary(describe_missing_primary(known, reason))
    } else if running.len() < instances {
        with_degradations(describe_missing_instances(known, &running, instances))
    } else if primaries < desired_primaries {
        with_degradations(format!("{primaries} of {desired_primaries} primaries running"))
    } else if let Some(known) = known.filter(|known| !known.replication.problems.is_empty()) {
        let blocked = describe_blocked_switchover(group, design.spec(), view);
        let problems: Vec<_> = known.replication.problems.iter().cloned().chain(blocked).collect();
        Health::Degraded(problems.join("; "))
    } else {
        describe_untracked_devices(state, group).or(degradations).map_or(Health::Healthy, Health::Degraded)
    }
}

/// The health of a group that should run, and does so on no available node.
fn evaluate_absence(
    group: &GroupSpec,
    state: &ClusterState,
    known: Option<&planner::GroupView>,
    is_planned: bool,
    reason: &str,
) -> Health {
    let mut instances = known.into_iter().flat_map(|known| &known.instances);
    // A resource that still runs, such as a full volume, may be the cause.
    let degradations = known.into_iter().flat_map(|known| &known.degradations);
    let causes = String::from_iter(degradations.map(|degradation| format!("; {degradation}")));
    if let Some(instance) = instances.find(|it| group.runs_without_quorum() && it.is_running(group)) {
        Health::Degraded(format!(
            "it runs without quorum on {}, which the leader cannot reach",
            instance.node
        ))
    } else if state.groups.get(&group.name).is_some_and(|record| !record.restart_grace.is_empty()) {
        Health::Down("the group's state is unknown while the daemon on its node restarts".to_owned())
    } else if is_planned {
        Health::Down(format!("the group is not online yet ({reason}){causes}"))
    } else {
        Health::Down(with_maintenance_remedy(state, group, &format!("{reason}{causes}")))
    }
}

fn describe_missing_instances(
    known: Option<&planner::GroupView>,
    running: &[&InstanceView],
    desired: usize,
) -> String {
    let mut failures = known.into_iter().flat_map(|known| &known.failures);
    let failed = failures.rfind(|failure| running.iter().all(|copy| copy.node != failure.node));
    let cause = failed.map(|failure| format!("; `{}` failed on {}", failure.resource, failure.node));
    let count = format!("{} of {desired} instances running{}", running.len(), cause.unwrap_or_default());
    with_replication_problems(known, count)
}

fn with_replication_problems(known: Option<&planner::GroupView>, text: String) -> String {
    let all = known.into_iter().flat_map(|known| &known.replication.problems);
    all.fold(text, |text, problem| format!("{text}; {problem}"))
}

/// The failure of a dependent group that keeps the role on a primary without a disk, although a replica is in sync.
fn describe_blocked_switchover(group: &GroupSpec, spec: &ClusterSpec, view: &View) -> Option<String> {
    let known = view.groups.get(&group.name)?;
    let primary = known.replication.diskless_primary.as_ref()?;
    let is_successor = |node: &NodeName| {
        node != primary && known.instances.iter().any(|it| it.node == *node && it.promotion.is_some())
    };
    let follows = |other: &&GroupSpec| other.policy.runs_with.iter().any(|target| target.group == group.name);
    spec.groups.iter().filter(follows).find_map(|follower| {
        let failure = view.groups.get(&follower.name)?.failures.iter().rfind(|it| is_successor(&it.node))?;
        let (node, resource) = (&failure.node, format!("{}/{}", follower.name, failure.resource));
        Some(format!(
            "the primary has not moved to {node}, where {resource} has failed; after a repair, run `steadfast \
             resource clear {resource}`"
        ))
    })
}

/// The planner's reason names the vetoes of a replicated group, and then needs no introduction.
fn describe_missing_primary(known: Option<&planner::GroupView>, reason: &str) -> String {
    let has_vetoes = known.is_some_and(|known| !known.replication.vetoes.is_empty());
    let cause = with_replication_problems(known, reason.to_owned());
    if has_vetoes { cause } else { format!("no instance is primary ({cause})") }
}

/// Whether an administrator or a schedule keeps the group offline, directly or through a group that it depends on.
fn is_intentionally_stopped(group: &GroupSpec, view: &View, design: &Design<'_>) -> bool {
    let is_offline = |group: &GroupSpec| group.policy.unmanaged || view.is_wanted_offline(&group.name);
    if is_offline(group) {
        return true;
    }
    let (mut pending, mut visited) = (vec![group], BTreeSet::new());
    while let Some(next) = pending.pop() {
        if is_offline(next) || next.policy.rules.iter().any(|rule| rule.when != TimeWindow::default()) {
            return design.instance_count(&group.name) == 0;
        }
        let unvisited = next.policy.prerequisites().filter(|name| visited.insert(*name));
        pending.extend(unvisited.filter_map(|name| design.spec().group(name)));
    }
    false
}
