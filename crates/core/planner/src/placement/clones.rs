//! Placement of a clone, which runs on several nodes.

use super::keys::{self, Key};
use super::primaries;
use super::room::Room;
use super::single::can_be;
use super::{Bar, Choice, Chosen, PlacementReason, Verdict};
use crate::ids::{GroupIx, NodeIx};
use crate::problem::Aim;
use model::desired::Place;

/// The eligible nodes with their sort keys. Excluded nodes are appended to `verdicts`.
fn candidates(pass: &Room<'_>, ix: GroupIx, verdicts: &mut Vec<(NodeIx, Verdict)>) -> Vec<(NodeIx, Key)> {
    let mut eligible = Vec::new();
    for node in pass.problem.nodes.places() {
        let eligibility = match alone(pass, ix, node) {
            Some(exclusion) => Err(exclusion),
            None => can_be(pass, ix, node),
        };
        match eligibility {
            Err(exclusion) => verdicts.push((node, Verdict::Barred(exclusion))),
            Ok(displaces) => eligible.push((node, keys::key(pass, ix, node, displaces))),
        }
    }
    eligible
}

/// Chooses the best nodes for the instances of a clone, and the primaries among them.
pub(super) fn choose(pass: &mut Room<'_>, ix: GroupIx) -> Choice {
    let problem = pass.problem;
    let group = &problem.groups[ix];
    let clones = group.clones.unwrap_or_default();
    let wanted = clones.max.map_or(problem.nodes.len(), |max| max as usize);
    let mut verdicts = Vec::with_capacity(problem.nodes.len());
    let mut eligible = candidates(pass, ix, &mut verdicts);
    let mut places: Vec<Chosen> = Vec::new();
    let mut worst = None;
    while places.len() < wanted {
        let in_domain = |node: NodeIx| {
            let domain = problem.nodes[node].domain;
            places.iter().filter(|place| problem.nodes[place.node].domain == domain).count()
        };
        let best = eligible.iter().map(|(node, key)| (key.in_domain(in_domain(*node)), *node)).min();
        let Some((key, node)) = best else { break };
        eligible.retain(|(other, _)| *other != node);
        worst = Some(key);
        places.push(Chosen { node, primary: false });
        verdicts.push((node, Verdict::Chosen));
        if group.spec.policy.apart_by == Place::FailureDomain {
            let same = |other: &NodeIx| problem.nodes[*other].domain == problem.nodes[node].domain;
            let barred = eligible.iter().filter(|(other, _)| same(other));
            verdicts.extend(barred.map(|(other, _)| (*other, Verdict::Barred(Bar::SameDomain))));
            eligible.retain(|(other, _)| !same(other));
        }
    }
    for (node, key) in &eligible {
        let domain = problem.nodes[*node].domain;
        let in_domain_count = places.iter().filter(|place| problem.nodes[place.node].domain == domain).count();
        let lost = |worst: Key| Verdict::Less(worst.differs(&key.in_domain(in_domain_count)));
        verdicts.push((*node, worst.map_or(Verdict::Enough, lost)));
    }
    verdicts.sort_unstable_by_key(|(node, _)| *node);
    places.sort_unstable_by_key(|place| place.node);
    primaries::choose(pass, ix, &mut places);
    let why = match places.as_slice() {
        [] => PlacementReason::Nowhere,
        here if here.iter().all(|place| pass.is_here(ix, place.node)) => PlacementReason::Stays,
        _ => PlacementReason::Best,
    };
    Choice { places, why, weighed: verdicts }
}

/// Excludes a node on which a dependency is unmet. An interleaved dependency must run on that same node.
fn alone(pass: &Room<'_>, ix: GroupIx, node: NodeIx) -> Option<Bar> {
    let group = &pass.problem.groups[ix];
    let is_met =
        |target: &Aim| match pass.problem.groups[target.group].clones.is_some_and(|clones| clones.interleave) {
            true => pass.will_serve_on(*target, node),
            false => pass.will_serve(*target),
        };
    let unmet = |any_of: &&Vec<Aim>| !any_of.is_empty() && !any_of.iter().any(is_met);
    group.start_after.iter().find(unmet).and_then(|any_of| any_of.first()).map(|target| Bar::Elsewhere(*target))
}
