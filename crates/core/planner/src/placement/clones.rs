//! Placement of a clone, which runs on several nodes.

use super::criteria::{self, RankKey};
use super::pass::PlacementPass;
use super::primaries;
use super::single::check_constraints;
use super::{Choice, ChosenNode, Exclusion, PlacementReason, Suitability};
use crate::ids::{GroupIx, NodeIx};
use crate::problem::GroupTarget;
use model::desired::SeparationScope;
use std::collections::BTreeSet;

/// The eligible nodes for `desired` instances, with their sort keys. Excluded nodes are appended to `verdicts`.
fn eligible_nodes(
    pass: &PlacementPass<'_>,
    ix: GroupIx,
    desired: usize,
    verdicts: &mut Vec<(NodeIx, Suitability)>,
) -> Vec<(NodeIx, RankKey)> {
    let mut eligible = Vec::new();
    for node in pass.problem.nodes.indices() {
        let eligibility = match dependency_exclusion(pass, ix, node) {
            Some(exclusion) => Err(exclusion),
            None => check_constraints(pass, ix, node),
        };
        match eligibility {
            Err(exclusion) => verdicts.push((node, Suitability::Excluded(exclusion))),
            Ok(displaces) => eligible.push((node, displaces)),
        }
    }
    let domain_of = |(node, _): &(NodeIx, _)| pass.problem.nodes[*node].domain;
    let locations = match pass.problem.groups[ix].spec.policy.apart_by {
        SeparationScope::Node => eligible.len(),
        SeparationScope::FailureDomain => eligible.iter().map(domain_of).collect::<BTreeSet<_>>().len(),
    };
    criteria::rank_nodes(pass, ix, &eligible, desired.min(locations))
}

/// Chooses the best nodes for the instances of a clone, and the primaries among them.
pub(super) fn place_clone(pass: &mut PlacementPass<'_>, ix: GroupIx) -> Choice {
    let problem = pass.problem;
    let group = &problem.groups[ix];
    let clones = group.clones.unwrap_or_default();
    let desired = clones.max.map_or(problem.nodes.len(), |max| max as usize);
    let mut verdicts = Vec::with_capacity(problem.nodes.len());
    let mut eligible = eligible_nodes(pass, ix, desired, &mut verdicts);
    let mut places: Vec<ChosenNode> = Vec::new();
    let mut worst = None;
    while places.len() < desired {
        let in_domain = |node: NodeIx| {
            let domain = problem.nodes[node].domain;
            places.iter().filter(|place| problem.nodes[place.node].domain == domain).count()
        };
        let best = eligible.iter().map(|(node, key)| (key.with_domain_count(in_domain(*node)), *node)).min();
        let Some((key, node)) = best else { break };
        eligible.retain(|(other, _)| *other != node);
        worst = Some(key);
        places.push(ChosenNode { node, primary: false });
        verdicts.push((node, Suitability::Chosen));
        if group.spec.policy.apart_by == SeparationScope::FailureDomain {
            let same = |other: &NodeIx| problem.nodes[*other].domain == problem.nodes[node].domain;
            let barred = eligible.iter().filter(|(other, _)| same(other));
            verdicts.extend(barred.map(|(other, _)| (*other, Suitability::Excluded(Exclusion::SameDomain))));
            eligible.retain(|(other, _)| !same(other));
        }
    }
    for (node, key) in &eligible {
        let domain = problem.nodes[*node].domain;
        let in_domain_count =
            places.iter().filter(|place| problem.nodes[place.node].domain == domain).count();
        let lost = |worst: RankKey| {
            Suitability::Outranked(worst.first_difference(&key.with_domain_count(in_domain_count)))
        };
        verdicts.push((*node, worst.map_or(Suitability::InstanceLimitReached, lost)));
    }
    verdicts.sort_unstable_by_key(|(node, _)| *node);
    places.sort_unstable_by_key(|place| place.node);
    primaries::choose_primaries(pass, ix, &mut places);
    let why = match places.as_slice() {
        [] => PlacementReason::NoEligibleNode,
        here if here.iter().all(|place| pass.is_currently_on(ix, place.node)) => PlacementReason::Stays,
        _ => PlacementReason::Best,
    };
    Choice { places, reason: why, verdicts }
}

/// Excludes a node on which a dependency is unmet. An interleaved dependency must run on that same node.
fn dependency_exclusion(pass: &PlacementPass<'_>, ix: GroupIx, node: NodeIx) -> Option<Exclusion> {
    let group = &pass.problem.groups[ix];
    let is_met = |target: &GroupTarget| match pass.problem.groups[target.group]
        .clones
        .is_some_and(|clones| clones.interleave)
    {
        true => pass.will_serve_on(*target, node),
        false => pass.will_serve(*target),
    };
    let unmet = |any_of: &&Vec<GroupTarget>| !any_of.is_empty() && !any_of.iter().any(is_met);
    group
        .start_after
        .iter()
        .find(unmet)
        .and_then(|any_of| any_of.first())
        .map(|target| Exclusion::RunsWith(*target))
}
