//! Failure analysis: the groups that would be down after each single failure and, on request, after each pair of
//! failures.
//!
//! Each failure is applied to the view and the planner is run on the result. Only groups that are online, or that the
//! current plan brings online, can be lost; groups that are down anyway are not counted.

use crate::hypothesis::Hypothesis;
use crate::impact::{Baseline, Impact, TakeoverDoubt};
use crate::networks;
use crate::view::{GroupView, InstanceView, NodeAvailability, State, Takeover, View};
use crate::{Outcome, PlaceReport, Plan, plan};
use model::desired::{ClusterSpec, GroupSpec};
use model::{GroupName, NodeName};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A failure scenario and the groups that it would affect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureLoss {
    /// The failure, or two simultaneous failures.
    pub failures: Vec<String>,
    /// Groups that would be down, with the reason that the planner gives.
    pub down: Vec<AffectedGroup>,
    /// Groups that would stay online but be unreachable at one of their addresses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreachable: Vec<AffectedGroup>,
    /// For a network failure: a description of the remaining connectivity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leaves: Option<String>,
}

/// A group that would be down or unreachable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AffectedGroup {
    /// The name of the group.
    pub group: GroupName,
    pub reason: String,
}

/// Lists every single failure: each node, each resource, each configured resource type on each usable node, and each
/// network.
pub fn single_failures(spec: &ClusterSpec, view: &View) -> Vec<Hypothesis> {
    let up = view
        .nodes
        .iter()
        .filter(|node| matches!(node.availability, NodeAvailability::Up | NodeAvailability::Paused));
    let up: Vec<_> = up.map(|node| &node.name).collect();
    // A drained node runs nothing, but its vote may be needed.
    let running = view.nodes.iter().filter(|node| node.availability.is_available());
    let nodes = running.map(|node| Hypothesis::Node(node.name.clone(), NodeAvailability::Down));
    let resources = spec.groups.iter().flat_map(|group| {
        let failed =
            |name: &model::ResourceName| Hypothesis::Resource(Some(group.name.clone()), name.clone());
        group.resources.iter().map(move |resource| failed(&resource.name))
    });
    let kinds: BTreeSet<_> =
        spec.groups.iter().flat_map(|group| &group.resources).map(|resource| &resource.kind).collect();
    let kinds = kinds
        .into_iter()
        .flat_map(|kind| up.iter().map(move |node| Hypothesis::Type(kind.clone(), (*node).clone())));
    let networks = networks::network_names(view).into_iter().map(|name| Hypothesis::Network(name.to_owned()));
    nodes.chain(resources).chain(kinds).chain(networks).collect()
}

/// Returns the scenarios that would leave an otherwise online group down or unreachable. Each inner list is a set of
/// simultaneous failures.
pub fn find_losses(spec: &ClusterSpec, view: &View, scenarios: &[Vec<Hypothesis>]) -> Vec<FailureLoss> {
    let baseline = Baseline::new(spec, view);
    scenarios.iter().filter_map(|together| evaluate_scenario(spec, &baseline, together)).collect()
}

/// The loss of each failure domain that has a running node.
pub fn domain_failures(spec: &ClusterSpec, view: &View) -> Vec<Hypothesis> {
    let running = view.nodes.iter().filter(|node| node.availability.is_available());
    let domains: BTreeSet<_> = running.filter_map(|node| spec.failure_domain(&node.name)).collect();
    domains.into_iter().map(|domain| Hypothesis::Domain(domain.clone())).collect()
}

/// Evaluates one set of simultaneous failures; `None` if no group would be down or unreachable.
fn evaluate_scenario(
    spec: &ClusterSpec,
    baseline: &Baseline<'_>,
    together: &[Hypothesis],
) -> Option<FailureLoss> {
    let impacts = baseline.simulate(together)?.impacts;
    let lost = |(group, impact): (GroupName, Impact)| match impact {
        Impact::Down { reason } => Some(AffectedGroup { group, reason }),
        Impact::Takeover { to, doubt, .. } => {
            let reason = match doubt? {
                TakeoverDoubt::FailedRecently(_) => {
                    format!("the group would be retried on {to}, where it has recently failed")
                }
                TakeoverDoubt::NotReady(why) => {
                    format!("the group would be tried on {to}, which is not ready: {why}")
                }
            };
            Some(AffectedGroup { group, reason })
        }
        _ => None,
    };
    let down: Vec<AffectedGroup> = impacts.into_iter().filter_map(lost).collect();
    let networks: Vec<&str> = together
        .iter()
        .filter_map(|failure| match failure {
            Hypothesis::Network(text) => networks::resolve_network(&baseline.view, text),
            _ => None,
        })
        .collect();
    let addresses = networks.iter().flat_map(|name| networks::virtual_ips_on(spec, &baseline.view, name));
    let unreachable: Vec<AffectedGroup> = addresses
        .filter(|(group, ..)| {
            baseline.serving.contains_key(group) && down.iter().all(|lost| lost.group != **group)
        })
        .map(|(group, resource, address)| AffectedGroup {
            group: group.clone(),
            reason: format!("clients on that network cannot reach {address} (`{resource}`)"),
        })
        .collect();
    let leaves = networks.first().map(|name| networks::describe_remaining_connectivity(&baseline.view, name));
    let failures = together.iter().map(ToString::to_string).collect();
    (!down.is_empty() || !unreachable.is_empty()).then_some(FailureLoss {
        failures,
        down,
        unreachable,
        leaves,
    })
}

/// The groups that pairs of failures would leave down.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PairAnalysis {
    /// The number of pairs that were evaluated.
    pub tried: usize,
    /// The total number of pairs.
    pub of: usize,
    /// The pairs that take down a group that survives each of the two failures alone.
    pub losses: Vec<FailureLoss>,
}

/// Evaluates pairs of the failures in `all`, starting with pairs of whole nodes and networks. The number of pairs is
/// quadratic, so at most `max_pairs` are evaluated. `losses` are the results for single failures. `progress` is called
/// periodically with the number of pairs evaluated so far.
pub fn analyze_pairs(
    spec: &ClusterSpec,
    view: &View,
    all: &[Hypothesis],
    losses: &[FailureLoss],
    max_pairs: usize,
    progress: &mut dyn FnMut(usize),
) -> PairAnalysis {
    let baseline = Baseline::new(spec, view);
    let down_groups = |loss: &FailureLoss| loss.down.iter().map(|lost| lost.group.clone()).collect();
    let alone: BTreeMap<String, BTreeSet<GroupName>> =
        losses.iter().map(|loss| (loss.failures.concat(), down_groups(loss))).collect();
    let is_partial = |failure: &Hypothesis| !matches!(failure, Hypothesis::Node(..) | Hypothesis::Network(_));
    let small = |pair: [&Hypothesis; 2]| pair.into_iter().filter(|failure| is_partial(failure)).count();
    let both = (0..=2).flat_map(|count| {
        let pairs = all
            .iter()
            .enumerate()
            .flat_map(|(index, first)| all[index + 1..].iter().map(move |second| [first, second]));
        pairs.filter(move |pair| small(*pair) == count)
    });
    let mut found =
        PairAnalysis { of: all.len() * all.len().saturating_sub(1) / 2, ..PairAnalysis::default() };
    for pair in both.take(max_pairs) {
        if found.tried.is_multiple_of(PAIRS_PER_PROGRESS_REPORT) {
            progress(found.tried);
        }
        found.tried += 1;
        let Some(mut loss) = evaluate_scenario(spec, &baseline, &pair.map(Clone::clone)) else { continue };
        let is_single_loss = |lost: &AffectedGroup| {
            loss.failures
                .iter()
                .any(|failure| alone.get(failure).is_some_and(|groups| groups.contains(&lost.group)))
        };
        let down: Vec<AffectedGroup> =
            loss.down.iter().filter(|lost| !is_single_loss(lost)).cloned().collect();
        loss.down = down;
        // Unreachability follows from the network failure alone, so it is not reported again for the pair.
        loss.unreachable.clear();
        if !loss.down.is_empty() {
            found.losses.push(loss);
        }
    }
    found
}

/// Progress is reported after this many pairs, which take a few hundred milliseconds in a large cluster.
const PAIRS_PER_PROGRESS_REPORT: usize = 100;

/// The view after its own plan has been executed: every placed group is running.
pub fn settled_view(spec: &ClusterSpec, view: &View) -> View {
    view_after_plan(spec, view, &plan(spec, view))
}

/// The view after a plan. An instance of a clone that has failed and does not run is not assumed to recover, and only a
/// running instance keeps its promotion score.
pub(crate) fn view_after_plan(spec: &ClusterSpec, view: &View, plan: &Plan) -> View {
    let mut result = view.clone();
    for report in plan.report.groups.iter().filter(|report| report.outcome != Outcome::Frozen) {
        let Some(group) = spec.group(&report.group) else { continue };
        let known = result.groups.entry(report.group.clone()).or_default();
        let before = std::mem::take(&mut known.instances);
        let instance = |place: &PlaceReport| {
            let running =
                before.iter().find(|current| current.node == place.node && current.is_running(group));
            let has_failed = known.failures.iter().any(|failure| failure.node == place.node);
            (group.policy.clones.is_none() || running.is_some() || !has_failed).then(|| InstanceView {
                node: place.node.clone(),
                owned: true,
                takeover: Takeover::Now,
                primary: place.primary,
                chosen: false,
                promotion: running.and_then(|current| current.promotion),
                resources: group
                    .resources
                    .iter()
                    .map(|resource| (resource.name.clone(), State::Online))
                    .collect(),
            })
        };
        let instances = report.places.iter().filter_map(instance).collect();
        known.instances = instances;
        let stays = report.outcome == Outcome::Stays;
        known.migration.take_if(|migration| *migration != crate::Migration::Unavailable && !stays);
        known.added.clear();
        known.occupied.clear();
    }
    result
}

/// Like [`settled_view`], but assumes that all instances that the plan starts report the same promotion score. The
/// replicas of an asynchronous group have none.
pub fn settled_with_scores(spec: &ClusterSpec, view: &View) -> View {
    let mut result = settled_view(spec, view);
    for group in spec.groups.iter().filter(|group| group.has_primaries()) {
        let before = view.groups.get(&group.name).map_or(&[][..], |known| &known.instances);
        for instance in result.groups.get_mut(&group.name).into_iter().flat_map(|known| &mut known.instances)
        {
            if !before.iter().any(|was| was.node == instance.node && was.is_running(group)) {
                instance.promotion = Some(0);
            }
        }
        if let Some(known) = result.groups.get_mut(&group.name).filter(|_| group.is_asynchronous()) {
            veto_asynchronous_replicas(group, known);
        }
    }
    result
}

/// Once an asynchronous group has a primary, only the target of a move is in sync with it.
fn veto_asynchronous_replicas(group: &GroupSpec, known: &mut GroupView) {
    if !known.instances.iter().any(|instance| instance.primary) {
        return;
    }
    known.replication.last_resort.clear();
    for replica in &mut known.instances {
        if replica.primary || known.move_target.as_ref() == Some(&replica.node) {
            continue;
        }
        replica.promotion = None;
        let veto = format!("{} is never in sync (`synchronous_replicas = 0`)", replica.node);
        known.replication.vetoes.insert(replica.node.clone(), veto);
        known.replication.last_resort.extend(group.promotes_stale().then(|| replica.node.clone()));
    }
}

/// Lifts the veto on the instance on `node`, as an administrator's consent or its addition to the in-sync set would. It
/// gets the lowest promotion score, so that an instance that is in sync already is preferred.
pub fn assume_promotable(group: &mut GroupView, node: &NodeName) {
    group.replication.vetoes.remove(node);
    for instance in group.instances.iter_mut().filter(|instance| instance.node == *node) {
        instance.promotion = instance.promotion.max(Some(0));
    }
}

/// Each group in a chain that waits for another group's primary needs one more plan. Real configurations have two or
/// three.
const SETTLING_PLANS_MAX: usize = 64;

/// The view once everything runs. Only a running instance can be promoted, so this takes several plans.
pub fn fully_settled(spec: &ClusterSpec, mut view: View) -> View {
    for _ in 0..SETTLING_PLANS_MAX {
        let next = settled_with_scores(spec, &view);
        if next == view {
            break;
        }
        view = next;
    }
    view
}

#[cfg(test)]
crate::golden::formats!("foresight": FailureLoss, AffectedGroup, PairAnalysis);
