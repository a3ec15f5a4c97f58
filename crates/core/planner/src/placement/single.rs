//! Placement of a group that runs on one node.

use super::bars::{self, MakesRoom};
use super::keys::{self, Key};
use super::room::Room;
use super::{Bar, Choice, Chosen, PlacementReason, Verdict};
use crate::ids::{GroupIx, NodeIx};
use crate::problem::failed_start;

/// Chooses the best node for a group, or records why there is none.
pub(super) fn choose(pass: &mut Room<'_>, ix: GroupIx) -> Choice {
    let chosen = |node| vec![Chosen { node, primary: false }];
    if let Some(node) = stays(pass, ix) {
        return Choice { places: chosen(node), why: PlacementReason::Stays, weighed: Vec::new() };
    }
    let mut best: Option<(Key, NodeIx)> = None;
    let mut ranked = Vec::new();
    let mut verdicts = Vec::with_capacity(pass.problem.nodes.len());
    for node in pass.problem.nodes.places() {
        match can_be(pass, ix, node) {
            Err(exclusion) => verdicts.push((node, Verdict::Barred(exclusion))),
            Ok(displaces) => {
                let key = keys::key(pass, ix, node, displaces);
                ranked.push((node, key));
                if best.is_none_or(|(best_key, _)| key < best_key) {
                    best = Some((key, node));
                }
            }
        }
    }
    let departure = pass.current(ix).first().and_then(|place| {
        verdicts.iter().find_map(|(node, verdict)| match verdict {
            Verdict::Barred(exclusion) if *node == place.node => Some((*node, *exclusion)),
            _ => None,
        })
    });
    if let Some((node, exclusion)) = departure {
        pass.leaves(ix, node, exclusion);
    }
    let Some((best_key, node)) = best else {
        return Choice { places: Vec::new(), why: PlacementReason::Nowhere, weighed: verdicts };
    };
    verdicts.extend(ranked.into_iter().map(|(other, key)| match other == node {
        true => (other, Verdict::Chosen),
        false => (other, Verdict::Less(best_key.differs(&key))),
    }));
    verdicts.sort_unstable_by_key(|(node, _)| *node);
    let kept = !pass.problem.groups[ix].mobile && pass.is_here(ix, node);
    Choice {
        places: chosen(node),
        why: if kept { PlacementReason::Stays } else { PlacementReason::Best },
        weighed: verdicts,
    }
}

/// Checks all hard constraints for a group on a node.
pub(super) fn can_be(pass: &Room<'_>, ix: GroupIx, node: NodeIx) -> Result<MakesRoom, Bar> {
    match bars::fixed(pass.problem, ix, node, pass.is_here(ix, node)) {
        Some(exclusion) => Err(exclusion),
        None => bars::taken(pass, ix, node),
    }
}

/// Fast path: the group's current node, if its failback policy keeps it there and no higher-ranking criterion can
/// favor another node.
fn stays(pass: &Room<'_>, ix: GroupIx) -> Option<NodeIx> {
    let (problem, group) = (pass.problem, &pass.problem.groups[ix]);
    let node = pass.current(ix).first()?.node;
    let is_kept = !group.mobile && pass.asked(ix).is_none() && pass.focus != Some(ix);
    let carries_all =
        || group.carried.is_empty() || keys::carries(pass, ix, node) == keys::carries_all(problem, ix);
    let is_fine = is_kept
        && !pass.is_leaving(ix, node)
        && bars::taken(pass, ix, node) == Ok(MakesRoom(false))
        && !failed_start(problem, group, node)
        && carries_all();
    is_fine.then_some(node)
}
