//! A backtracking search that finds a node for a group by reassigning other groups.
//!
//! Greedy placement can fail: a small group may take the last node that fits a large one. The search reassigns groups
//! that were placed in this pass, must start anyway (so nothing is interrupted), and may be in the way. The last of
//! them moves to its next best node first, then the one before it, and so on, until every group has a node. So groups
//! with the highest priority keep their choice longest. The search is complete for the few groups that are usually
//! involved, and stops after a bounded number of node evaluations: in a cluster that is too small it cannot succeed,
//! and must fail quickly.

use super::colocation::Followers;
use super::pass::PlacementPass;
use super::{Choice, ChosenNode, PlacementReason, Suitability, criteria, single};
use crate::ids::{GroupIx, NodeIx};
use model::desired::SeparationScope;
use std::cell::LazyCell;
use std::collections::BTreeSet;

/// Maximum number of node evaluations for all searches of a pass, on the order of ten milliseconds.
pub(super) const PASS_EVALUATIONS_MAX: u32 = 65_536;

/// Maximum number of node evaluations for one search, so that later searches have budget left. It covers every
/// assignment of six groups to four nodes, the size that `tests/brute_force.rs` verifies.
const SEARCH_EVALUATIONS_MAX: u32 = PASS_EVALUATIONS_MAX / 8;

/// Whether a placed group can be reassigned at no cost: it must start anyway, is not a clone, and has no colocated
/// groups.
pub(super) fn is_reassignable(pass: &PlacementPass<'_>, ix: GroupIx) -> bool {
    let group = &pass.problem.groups[ix];
    let starts_anyway =
        |at: &ChosenNode| super::constraints::static_exclusion(pass.problem, ix, at.node, true).is_some();
    !group.is_clone() && group.colocated.is_empty() && pass.current_nodes(ix).iter().all(starts_anyway)
}

/// Searches for an assignment that gives a node to a group that got none.
pub(super) fn reassign_for(pass: &mut PlacementPass<'_>, ix: GroupIx) {
    if pass.problem.groups[ix].is_clone() {
        return;
    }
    let budget = pass.search_budget.min(SEARCH_EVALUATIONS_MAX);
    let mut search = Search { pass, budget };
    search.run(ix);
    let used = budget - search.budget;
    pass.search_budget -= used;
}

struct Search<'s, 'p> {
    pass: &'s mut PlacementPass<'p>,
    /// The number of node evaluations that remain.
    budget: u32,
}

/// One level of the search: a group that may be reassigned.
struct Level {
    group: GroupIx,
    /// The group's original decision, saved when the search first withdraws it.
    original: Option<Choice>,
    /// The nodes that have not been tried yet, with the best one last.
    untried: Vec<NodeIx>,
}

impl Search<'_, '_> {
    fn run(&mut self, ix: GroupIx) {
        let concerned = self.blocking_groups(ix).into_iter().chain([ix]);
        let mut levels: Vec<Level> =
            concerned.map(|group| Level { group, original: None, untried: Vec::new() }).collect();
        let found = levels.len() > 1 && self.backtrack(&mut levels);
        let tried = || levels.iter().filter(|level| level.original.is_some());
        let places: Vec<Option<Choice>> =
            tried().map(|level| self.pass.withdraw_choice(level.group)).collect();
        for (level, place) in tried().zip(places) {
            let at = place.and_then(|choice| choice.places.first().copied()).filter(|_| found);
            let choice = match (at, &level.original) {
                (Some(at), _) => self.build_choice(level.group, at.node),
                (None, Some(was)) => was.clone(),
                (None, None) => continue,
            };
            self.pass.commit_choice(level.group, choice);
        }
    }

    /// The reassignable groups that may block this group, directly or transitively, in placement order.
    fn blocking_groups(&mut self, ix: GroupIx) -> Vec<GroupIx> {
        let mut nodes = self.relevant_nodes(ix);
        // The loop is not charged to the budget, so it must not run for each unplaced group once that is exhausted.
        if nodes.is_empty() {
            return Vec::new();
        }
        let mut found: BTreeSet<GroupIx> = BTreeSet::new();
        let mut far = self.pass.reassignable.clone();
        loop {
            let is_near = |other: &GroupIx| {
                let places = &self.pass.choice(*other).places;
                places.iter().any(|at| nodes.contains(&at.node))
            };
            let (near, rest): (Vec<GroupIx>, Vec<GroupIx>) = far.into_iter().partition(is_near);
            far = rest;
            found.extend(&near);
            for other in &near {
                // Once all nodes are included, the set cannot grow.
                if nodes.len() < self.pass.problem.nodes.len() {
                    nodes.extend(self.relevant_nodes(*other));
                }
            }
            if near.is_empty() {
                return self
                    .pass
                    .reassignable
                    .iter()
                    .copied()
                    .filter(|other| found.contains(other))
                    .collect();
            }
        }
    }

    /// The nodes that pass the group's static constraints, and the nodes from which another group could exclude them.
    fn relevant_nodes(&mut self, ix: GroupIx) -> BTreeSet<NodeIx> {
        let problem = self.pass.problem;
        if !self.charge_all_nodes() {
            return BTreeSet::new();
        }
        let nodes = || problem.nodes.indices();
        let own: Vec<NodeIx> = nodes()
            .filter(|node| super::constraints::static_exclusion(problem, ix, *node, false).is_none())
            .collect();
        // With `never_with` by failure domain, a group on any node of the domain excludes the whole domain.
        let by_domain =
            problem.groups[ix].never_with.iter().any(|(_, place)| *place == SeparationScope::FailureDomain);
        let near = |node: &NodeIx| {
            own.iter()
                .any(|eligible| self.pass.is_same_location(*eligible, *node, SeparationScope::FailureDomain))
        };
        if by_domain { nodes().filter(near).collect() } else { own.into_iter().collect() }
    }

    /// Charges one evaluation of all nodes to the budget. Returns `false` if the budget is exhausted.
    fn charge_all_nodes(&mut self) -> bool {
        let nodes = u32::try_from(self.pass.problem.nodes.len()).unwrap_or(u32::MAX);
        let left = self.budget.checked_sub(nodes);
        self.budget = left.unwrap_or(0);
        left.is_some()
    }

    /// Backtracks from the last level until every group has a node. Returns whether it succeeded.
    fn backtrack(&mut self, levels: &mut [Level]) -> bool {
        let last = levels.len() - 1;
        let mut depth = last;
        let mut is_backtracking = true;
        loop {
            // Invariant: all earlier levels have a node. This level and all later ones are unassigned.
            let level = &mut levels[depth];
            let was = self.pass.withdraw_choice(level.group);
            let is_first_time = is_backtracking && level.original.is_none();
            let tried = was.as_ref().and_then(|was| was.places.first()).map(|at| at.node);
            // Saved before the budget can end the search, so that the caller can restore it.
            if is_first_time {
                level.original = was;
            }
            if is_first_time || !is_backtracking {
                if !self.charge_all_nodes() {
                    return false;
                }
                level.untried = ranked_nodes(self.pass, level.group);
            }
            if is_first_time {
                level.untried.retain(|node| Some(*node) != tried);
            }
            match level.untried.pop() {
                Some(node) => {
                    let places = vec![ChosenNode { node, primary: false }];
                    self.pass.commit_choice(
                        level.group,
                        Choice { places, reason: PlacementReason::Best, verdicts: Vec::new() },
                    );
                    if depth == last {
                        return true;
                    }
                    (depth, is_backtracking) = (depth + 1, false);
                }
                None if depth == 0 => return false,
                None => (depth, is_backtracking) = (depth - 1, true),
            }
        }
    }

    /// Builds the decision for the assigned node, with a verdict on every node.
    fn build_choice(&self, ix: GroupIx, node: NodeIx) -> Choice {
        let pass = &*self.pass;
        let best = ranked_nodes(pass, ix).last().copied();
        let followers = LazyCell::new(|| Followers::of_group(pass, ix));
        let verdict = |other: NodeIx| match single::check_constraints(pass, ix, other) {
            _ if other == node => Suitability::Chosen,
            Err(exclusion) => Suitability::Excluded(exclusion),
            // The node ranks higher, but choosing it would leave another group without a node.
            Ok(_) if Some(other) == best => Suitability::Yields,
            Ok(displaces) => {
                let (chosen_key, other_key) = (
                    criteria::rank_key(pass, ix, &followers, node, displaces),
                    criteria::rank_key(pass, ix, &followers, other, displaces),
                );
                Suitability::Outranked(chosen_key.first_difference(&other_key))
            }
        };
        let verdicts = pass.problem.nodes.indices().map(|other| (other, verdict(other))).collect();
        Choice { places: vec![ChosenNode { node, primary: false }], reason: PlacementReason::Best, verdicts }
    }
}

/// The nodes that are currently eligible for a group, with the best one last.
fn ranked_nodes(pass: &PlacementPass<'_>, ix: GroupIx) -> Vec<NodeIx> {
    let nodes = pass.problem.nodes.indices();
    let eligible: Vec<_> =
        nodes.filter_map(|node| Some((node, single::check_constraints(pass, ix, node).ok()?))).collect();
    let mut ranked = criteria::rank_nodes(pass, ix, &eligible, 1);
    ranked.sort_unstable_by(|(_, left), (_, right)| right.cmp(left));
    ranked.into_iter().map(|(node, _)| node).collect()
}
