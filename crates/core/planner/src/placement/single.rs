//! Placement of a group that runs on one node.

use super::colocation::can_all_followers_run;
use super::constraints::{self, Displaces};
use super::criteria;
use super::pass::PlacementPass;
use super::{Choice, ChosenNode, Exclusion, PlacementReason, Suitability};
use crate::ids::{GroupIx, NodeIx};
use crate::problem::{has_failed_start, is_retried};

/// Chooses the best node for a group, or records why there is none.
pub(super) fn place_single(pass: &mut PlacementPass<'_>, ix: GroupIx) -> Choice {
    let chosen = |node| vec![ChosenNode { node, primary: false }];
    if let Some(node) = uncontested_node(pass, ix) {
        return Choice { places: chosen(node), reason: PlacementReason::Stays, verdicts: Vec::new() };
    }
    let mut eligible = Vec::new();
    let mut verdicts = Vec::with_capacity(pass.problem.nodes.len());
    for node in pass.problem.nodes.indices() {
        match check_constraints(pass, ix, node) {
            Err(exclusion) => verdicts.push((node, Suitability::Excluded(exclusion))),
            Ok(displaces) => eligible.push((node, displaces)),
        }
    }
    let departure = pass.current_nodes(ix).first().and_then(|place| {
        verdicts.iter().find_map(|(node, verdict)| match verdict {
            Suitability::Excluded(exclusion) if *node == place.node => Some((*node, *exclusion)),
            _ => None,
        })
    });
    if let Some((node, exclusion)) = departure {
        pass.record_departure(ix, node, exclusion);
    }
    let ranked = criteria::rank_nodes(pass, ix, &eligible, 1);
    let Some((node, best_key)) = ranked.iter().min_by_key(|(_, key)| key).copied() else {
        return Choice { places: Vec::new(), reason: PlacementReason::NoEligibleNode, verdicts };
    };
    verdicts.extend(ranked.into_iter().map(|(other, key)| match other == node {
        true => (other, Suitability::Chosen),
        false => (other, Suitability::Outranked(best_key.first_difference(&key))),
    }));
    verdicts.sort_unstable_by_key(|(node, _)| *node);
    let is_sticky = !pass.problem.groups[ix].may_fail_back && pass.is_currently_on(ix, node);
    Choice {
        places: chosen(node),
        reason: if is_sticky { PlacementReason::Stays } else { PlacementReason::Best },
        verdicts,
    }
}

/// Checks all hard constraints for a group on a node.
pub(super) fn check_constraints(
    pass: &PlacementPass<'_>,
    ix: GroupIx,
    node: NodeIx,
) -> Result<Displaces, Exclusion> {
    match constraints::static_exclusion(pass.problem, ix, node, pass.is_currently_on(ix, node)) {
        Some(exclusion) => Err(exclusion),
        None => constraints::check_against_other_groups(pass, ix, node),
    }
}

/// Fast path: the group's current node, if its failback policy keeps it there and no higher-ranking criterion can
/// favor another node.
fn uncontested_node(pass: &mut PlacementPass<'_>, ix: GroupIx) -> Option<NodeIx> {
    let (problem, group) = (pass.problem, &pass.problem.groups[ix]);
    let node = pass.current_nodes(ix).first()?.node;
    let is_sticky = !group.may_fail_back && pass.feasible_move_target(ix).is_none() && pass.focus != Some(ix);
    let is_fine = is_sticky
        && group.reads_from.is_none()
        && !pass.is_leaving(ix, node)
        && constraints::check_against_other_groups(pass, ix, node) == Ok(Displaces(false))
        && !has_failed_start(problem, group, node)
        && !is_retried(problem, group, node)
        && can_all_followers_run(pass, ix, node);
    is_fine.then_some(node)
}
