//! Failure analysis: the groups that would be down after every single failure, and after pairs of them on
//! request.
//!
//! Asks the planner itself, with a view in which the failure has happened. Only what is online now, or
//! will be by the plan, can be lost; what is down anyway is not counted.

use crate::hypothesis::Hypothesis;
use crate::impact::{Baseline, Impact};
use crate::networks;
use crate::view::{CopyView, Standing, State, Takeover, View};
use crate::{Outcome, PlaceReport, Plan, plan};
use model::GroupName;
use model::desired::ClusterSpec;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Something that could happen, and what would be down then.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// What happens: one thing, or two at once.
    pub failures: Vec<String>,
    /// Groups that would be down, with the reason that the planner gives.
    pub down: Vec<Lost>,
    /// Groups that would be online, and would not be reached at an address of theirs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreachable: Vec<Lost>,
    /// Of a network: what its loss would leave of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leaves: Option<String>,
}

/// A group that would be down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lost {
    /// The group that would be down.
    pub group: GroupName,
    /// The reason.
    pub reason: String,
}

/// Everything that can fail, once each: nodes, resources, resource types on nodes where they are used, and
/// networks.
#[must_use]
pub fn failures(spec: &ClusterSpec, view: &View) -> Vec<Hypothesis> {
    let up = view.nodes.iter().filter(|node| matches!(node.standing, Standing::Up | Standing::Paused));
    let up: Vec<_> = up.map(|node| &node.name).collect();
    // A drained node runs nothing, but its vote may be needed.
    let running = view.nodes.iter().filter(|node| node.standing.is_available());
    let nodes = running.map(|node| Hypothesis::Node(node.name.clone(), Standing::Down));
    let resources = spec.groups.iter().flat_map(|group| {
        let failed =
            |name: &model::ResourceName| Hypothesis::Resource(Some(group.name.clone()), name.clone());
        group.resources.iter().map(move |one| failed(&one.name))
    });
    let kinds: BTreeSet<_> =
        spec.groups.iter().flat_map(|group| &group.resources).map(|one| &one.kind).collect();
    let kinds = kinds
        .into_iter()
        .flat_map(|kind| up.iter().map(move |node| Hypothesis::Type(kind.clone(), (*node).clone())));
    let networks = networks::names(view).into_iter().map(|name| Hypothesis::Network(name.to_owned()));
    nodes.chain(resources).chain(kinds).chain(networks).collect()
}

/// Those of these failures that would leave a group down that is online without them, or out of reach. Each
/// list is what happens at once.
#[must_use]
pub fn losses(spec: &ClusterSpec, view: &View, suppose: &[Vec<Hypothesis>]) -> Vec<Loss> {
    let baseline = Baseline::new(spec, view);
    suppose.iter().filter_map(|together| loss(spec, &baseline, together)).collect()
}

/// The loss of each failure domain that has a running node.
#[must_use]
pub fn domain_failures(spec: &ClusterSpec, view: &View) -> Vec<Hypothesis> {
    let running = view.nodes.iter().filter(|node| node.standing.is_available());
    let domains: BTreeSet<_> = running.filter_map(|node| spec.failure_domain(&node.name)).collect();
    domains.into_iter().map(|domain| Hypothesis::Domain(domain.clone())).collect()
}

/// What would be lost if all of these failures happened at once.
fn loss(spec: &ClusterSpec, baseline: &Baseline<'_>, together: &[Hypothesis]) -> Option<Loss> {
    let impacts = baseline.after(together)?.impacts;
    let lost = |(group, impact): (GroupName, Impact)| match impact {
        Impact::Down { reason } => Some(Lost { group, reason }),
        Impact::Takeover { to, is_retry: true, .. } => {
            Some(Lost { group, reason: format!("it would be tried on {to}, where it has failed repeatedly") })
        }
        _ => None,
    };
    let down: Vec<Lost> = impacts.into_iter().filter_map(lost).collect();
    let networks: Vec<&str> = together
        .iter()
        .filter_map(|one| match one {
            Hypothesis::Network(text) => networks::named(&baseline.view, text),
            _ => None,
        })
        .collect();
    let in_it = networks.iter().flat_map(|name| networks::addresses(spec, &baseline.view, name));
    let unreachable: Vec<Lost> = in_it
        .filter(|(group, ..)| {
            baseline.serving.contains_key(group) && down.iter().all(|lost| lost.group != **group)
        })
        .map(|(group, resource, address)| Lost {
            group: group.clone(),
            reason: format!("whoever comes over that network does not reach {address} (`{resource}`)"),
        })
        .collect();
    let leaves = networks.first().map(|name| networks::leaves(&baseline.view, name));
    let failures = together.iter().map(ToString::to_string).collect();
    (!down.is_empty() || !unreachable.is_empty()).then_some(Loss { failures, down, unreachable, leaves })
}

/// The groups that pairs of failures would leave down.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pairs {
    /// So many pairs were tried,
    pub tried: usize,
    /// of so many.
    pub of: usize,
    /// What they would leave down that neither of the two does alone.
    pub losses: Vec<Loss>,
}

/// Lets every two of these failures happen together, whole nodes and networks first, and no more than
/// `most` pairs: there are as many as the square of what can fail. `losses` are those of each
/// alone. `tell` is called now and then with how many were tried.
#[must_use]
pub fn pairs(
    spec: &ClusterSpec,
    view: &View,
    all: &[Hypothesis],
    losses: &[Loss],
    most: usize,
    tell: &mut dyn FnMut(usize),
) -> Pairs {
    let baseline = Baseline::new(spec, view);
    let of = |loss: &Loss| loss.down.iter().map(|lost| lost.group.clone()).collect();
    let alone: BTreeMap<String, BTreeSet<GroupName>> =
        losses.iter().map(|loss| (loss.failures.concat(), of(loss))).collect();
    let is_small = |one: &Hypothesis| !matches!(one, Hypothesis::Node(..) | Hypothesis::Network(_));
    let small = |pair: [&Hypothesis; 2]| pair.into_iter().filter(|one| is_small(one)).count();
    let both = (0..=2).flat_map(|count| {
        let pairs = all
            .iter()
            .enumerate()
            .flat_map(|(place, one)| all[place + 1..].iter().map(move |other| [one, other]));
        pairs.filter(move |pair| small(*pair) == count)
    });
    let mut found = Pairs { of: all.len() * all.len().saturating_sub(1) / 2, ..Pairs::default() };
    for pair in both.take(most) {
        if found.tried.is_multiple_of(TOLD_EVERY) {
            tell(found.tried);
        }
        found.tried += 1;
        let Some(mut loss) = loss(spec, &baseline, &pair.map(Clone::clone)) else { continue };
        let does_alone = |lost: &Lost| {
            loss.failures.iter().any(|one| alone.get(one).is_some_and(|groups| groups.contains(&lost.group)))
        };
        let down: Vec<Lost> = loss.down.iter().filter(|lost| !does_alone(lost)).cloned().collect();
        loss.down = down;
        // Who is not reached over a network is not reached, whatever else happens.
        loss.unreachable.clear();
        if !loss.down.is_empty() {
            found.losses.push(loss);
        }
    }
    found
}

/// After so many pairs it is told how many were tried: some hundred milliseconds in a large cluster.
const TOLD_EVERY: usize = 100;

/// The view after the plan that it leads to: what is to run runs.
#[must_use]
pub fn settled(spec: &ClusterSpec, view: &View) -> View {
    settled_by(spec, view, &plan(spec, view))
}

/// The view after a plan. An instance of a clone that has failed and does not run is not assumed to recover, and only a
/// running instance keeps its promotion score.
pub(crate) fn settled_by(spec: &ClusterSpec, view: &View, plan: &Plan) -> View {
    let mut then = view.clone();
    for report in plan.report.groups.iter().filter(|report| report.outcome != Outcome::Frozen) {
        let Some(group) = spec.group(&report.group) else { continue };
        let known = then.groups.entry(report.group.clone()).or_default();
        let before = std::mem::take(&mut known.copies);
        let instance = |place: &PlaceReport| {
            let running = before.iter().find(|copy| copy.node == place.node && copy.is_running(group));
            let has_failed = known.failures.iter().any(|failure| failure.node == place.node);
            (group.policy.clones.is_none() || running.is_some() || !has_failed).then(|| CopyView {
                node: place.node.clone(),
                owned: true,
                takeover: Takeover::Now,
                primary: place.primary,
                chosen: false,
                promotion: running.and_then(|copy| copy.promotion),
                resources: group.resources.iter().map(|one| (one.name.clone(), State::Online)).collect(),
            })
        };
        let copies = report.places.iter().filter_map(instance).collect();
        known.copies = copies;
        known.added.clear();
    }
    then
}

/// As [`settled`], assuming that all instances that the plan starts report the same promotion score.
#[must_use]
pub fn settled_with_scores(spec: &ClusterSpec, view: &View) -> View {
    let mut then = settled(spec, view);
    for group in spec.groups.iter().filter(|group| group.has_primaries()) {
        let before = view.groups.get(&group.name).map_or(&[][..], |known| &known.copies);
        for copy in then.groups.get_mut(&group.name).into_iter().flat_map(|known| &mut known.copies) {
            if !before.iter().any(|was| was.node == copy.node && was.is_running(group)) {
                copy.promotion = Some(0);
            }
        }
    }
    then
}

/// Each group in a chain that waits for another group's primary needs one more plan. Real configurations have two or three.
const SETTLING_PLANS_MAX: usize = 64;

/// The view once everything runs. Only a running instance can be promoted, so this takes several plans.
#[must_use]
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
