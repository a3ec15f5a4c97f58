//! The impact of a failure on each group: whether it keeps running, where it goes, and how long it waits.
//!
//! `check`, the console and the forecast in `status` all call [`Baseline::simulate`], which runs the planner itself.

use crate::foresight::view_after_plan;
use crate::hypothesis::Hypothesis;
use crate::placement::is_available;
use crate::view::{Degree, NotReady, View};
use crate::{Action, GroupReport, Outcome, Plan, plan, problem};
use model::desired::{ClusterSpec, GroupSpec};
use model::{GroupName, NodeName, ResourceName};
use std::collections::{BTreeMap, BTreeSet};

/// The effect of a failure on a group that would otherwise provide its service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Impact {
    /// A clone loses an instance, and its service continues.
    Continues,
    /// Another node starts the group, or becomes its primary.
    Takeover {
        /// The node that takes over.
        to: NodeName,
        /// Milliseconds from the failure until the takeover may begin.
        after_ms: u64,
        /// The reason why the attempt is likely to fail, if there is one.
        doubt: Option<TakeoverDoubt>,
    },
    /// The group is stopped, and started again on the same node.
    Interrupted {
        /// Milliseconds from the failure until the start may begin.
        after_ms: u64,
    },
    /// The group stays down, or without a primary.
    Down {
        /// The planner's reason.
        reason: String,
    },
}

/// Why a takeover cannot be relied on. The node is chosen only because no better one remains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TakeoverDoubt {
    /// The group has exceeded its failure limit on the node. This resource failed there last.
    FailedRecently(ResourceName),
    /// The node is not ready for the group, for this reason.
    NotReady(String),
}

/// The cluster after a failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailureOutcome {
    /// Whether any node still has quorum.
    pub has_quorum: bool,
    /// The groups that are affected.
    pub impacts: BTreeMap<GroupName, Impact>,
}

/// The cluster without a failure, after its current plan has been executed.
#[derive(Debug)]
pub struct Baseline<'a> {
    spec: &'a ClusterSpec,
    groups: BTreeMap<&'a GroupName, &'a GroupSpec>,
    /// The view to which failures are applied.
    pub view: View,
    /// For each group that provides its service: the serving nodes. For a clone with roles, these are its primaries.
    pub serving: BTreeMap<GroupName, Vec<NodeName>>,
    /// The planner's reason for the placement of each group.
    pub reasons: BTreeMap<GroupName, String>,
}

impl<'a> Baseline<'a> {
    /// Computes the baseline. Runs the planner once.
    pub fn new(spec: &'a ClusterSpec, view: &View) -> Self {
        let groups: BTreeMap<_, _> = spec.groups.iter().map(|group| (&group.name, group)).collect();
        let (plan, available) = (plan(spec, view), available_nodes(view));
        let serving = plan.report.groups.iter().filter_map(|report| {
            let nodes = serving_nodes(groups.get(&report.group)?, report, view, &available);
            (!nodes.is_empty()).then(|| (report.group.clone(), nodes.into_iter().cloned().collect()))
        });
        // During a live migration, the loss of either node interrupts the group.
        let migrating = view.groups.iter().filter(|(_, known)| known.is_migrating());
        let (serving, mut view) = (serving.collect(), view_after_plan(spec, view, &plan));
        view.groups.extend(migrating.map(|(name, known)| (name.clone(), known.clone())));
        let reasons = plan.report.groups.into_iter().map(|report| (report.group, report.reason)).collect();
        Self { spec, groups, view, serving, reasons }
    }

    /// Simulates simultaneous failures; `None` if one of them names an unknown object. Runs the planner once.
    pub fn simulate(&self, failures: &[Hypothesis]) -> Option<FailureOutcome> {
        let mut view = self.view.clone();
        for failure in failures {
            failure.apply(self.spec, &mut view).ok()?;
        }
        let (plan, available) = (plan(self.spec, &view), available_nodes(&view));
        let changes = start_delays_ms(&plan, view.now.unix_ms);
        let gap_ms = failures.iter().filter_map(|failure| failure.quorum_gap_ms(&view)).max().unwrap_or(0);
        let survivors = crate::without_quorum::view_of_survivors(self.spec, &view);
        let running = available_nodes(survivors.as_ref().unwrap_or(&view));
        let impact = |report: &GroupReport| {
            let (group, before) = (self.groups.get(&report.group)?, self.serving.get(&report.group)?);
            let (available, gap_ms) =
                if group.runs_without_quorum() { (&running, 0) } else { (&available, gap_ms) };
            let serving = serving_nodes(group, report, &view, available);
            let change = |node: &NodeName| changes.get(&(&report.group, node)).map(|ms| gap_ms.max(*ms));
            if serving.iter().any(|node| before.contains(node) && change(node).is_none()) {
                let mut instances = self.view.groups.get(&report.group)?.instances.iter();
                return instances
                    .any(|instance| !available.contains(&instance.node))
                    .then_some(Impact::Continues);
            }
            let Some(node) = serving.iter().min_by_key(|node| before.contains(node)) else {
                return Some(Impact::Down { reason: report.reason.clone() });
            };
            let after_ms = change(node).unwrap_or(gap_ms);
            Some(match before.contains(node) {
                true => Impact::Interrupted { after_ms },
                false => {
                    let doubt = find_doubt(self.spec, &view, group, node);
                    Impact::Takeover { to: (*node).clone(), after_ms, doubt }
                }
            })
        };
        let impacts =
            plan.report.groups.iter().filter_map(|report| Some((report.group.clone(), impact(report)?)));
        Some(FailureOutcome { has_quorum: !available.is_empty(), impacts: impacts.collect() })
    }
}

fn available_nodes(view: &View) -> BTreeSet<&NodeName> {
    view.nodes.iter().filter(|node| is_available(node.availability)).map(|node| &node.name).collect()
}

/// The nodes on which a group provides its service after a plan. A frozen group (in maintenance mode, for example)
/// keeps its placement even on a lost node or with nothing running; neither case counts as serving.
fn serving_nodes<'r>(
    group: &GroupSpec,
    report: &'r GroupReport,
    view: &View,
    available: &BTreeSet<&NodeName>,
) -> Vec<&'r NodeName> {
    let instances = view.groups.get(&group.name).map_or(&[][..], |known| &known.instances);
    let runs_on = |node: &NodeName| {
        instances.iter().any(|instance| instance.node == *node && instance.is_running(group))
    };
    let places = report.places.iter().filter(|place| place.primary || !group.has_primaries());
    let nodes = places.map(|place| &place.node).filter(|node| available.contains(node));
    nodes.filter(|node| report.outcome != Outcome::Frozen || runs_on(node)).collect()
}

/// The groups and nodes on which a plan starts or promotes something, each with the milliseconds until the last of
/// these steps may begin, counting only waits for leases.
fn start_delays_ms(plan: &Plan, now_ms: u64) -> BTreeMap<(&GroupName, &NodeName), u64> {
    let mut waits_ms: BTreeMap<usize, u64> = BTreeMap::new();
    let mut changes = BTreeMap::new();
    for step in &plan.steps {
        let own_ms = step.not_before_ms.map_or(0, |at_ms| at_ms.saturating_sub(now_ms));
        let wait_ms = step.after.iter().filter_map(|id| waits_ms.get(id).copied()).fold(own_ms, u64::max);
        waits_ms.insert(step.id, wait_ms);
        if matches!(step.action, Action::Acquire | Action::Start | Action::Promote) {
            let longest_ms = changes.entry((&step.group, &step.node)).or_insert(0);
            *longest_ms = wait_ms.max(*longest_ms);
        }
    }
    changes
}

/// The reason to doubt that a group starts on a node. An instance that already runs there removes all doubt.
fn find_doubt(spec: &ClusterSpec, view: &View, group: &GroupSpec, node: &NodeName) -> Option<TakeoverDoubt> {
    let known = view.groups.get(&group.name)?;
    if known.instances.iter().any(|instance| instance.node == *node && instance.is_running(group)) {
        return None;
    }
    let is_required = |entry: &&NotReady| {
        let mut required = group.resources.iter().filter(|resource| !resource.policy.optional);
        matches!(entry.degree, Degree::Doubtful | Degree::NotReady)
            && required.any(|resource| entry.applies_to(&group.name, resource))
    };
    let member = view.nodes.iter().find(|member| member.name == *node)?;
    if let Some(entry) = member.not_ready.iter().find(is_required) {
        return Some(TakeoverDoubt::NotReady(entry.reason.clone()));
    }
    let failure = known.failures.iter().rfind(|failure| failure.node == *node)?;
    is_retry(spec, view, &group.name, node).then(|| TakeoverDoubt::FailedRecently(failure.resource.clone()))
}

/// Whether a node is chosen only because its retry delay has passed.
fn is_retry(spec: &ClusterSpec, view: &View, group: &GroupName, node: &NodeName) -> bool {
    let problem = problem::build_problem(spec, view);
    let group = problem.groups.values().find(|candidate| candidate.name() == group);
    let node = problem.nodes.iter().find(|(_, candidate)| candidate.name == node);
    group.zip(node).is_some_and(|(group, (ix, _))| problem::is_retried(&problem, group, ix))
}
