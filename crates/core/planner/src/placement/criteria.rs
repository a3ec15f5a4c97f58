//! The ordered criteria that rank the eligible nodes for a group.
//!
//! They are compared lexicographically: the first criterion that differs decides. So a single reason always explains
//! why a node lost, and no weights interact.

use super::constraints::{self, Displaces};
use super::pass::PlacementPass;
use crate::ids::{GroupIx, NodeIx};
use crate::problem::{Group, Instance, Problem, has_failed_start, is_retried};
use crate::view::State;
use model::desired::SeparationScope;

/// A criterion. The order of the variants is the order in which they are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Criterion {
    /// No lower-priority group has to leave the node.
    Displacement,
    /// More of the colocated groups (those that name this group in `runs_with`) can run on the node.
    Colocation,
    /// An administrator requested a move to the node.
    MoveTarget,
    /// The group has not recently failed to start on the node, nor exceeded its restart limit there.
    FailedStart,
    /// The group is on the node, and its failback policy keeps it there.
    Stays,
    /// The components that the group depends on match the baseline on the node.
    Readiness,
    /// The node has a higher score: preferred owners, scores, rules, affinities and stickiness.
    Score,
    /// The node's failure domain has fewer instances of the group.
    Domain,
    /// The group is already on the node.
    CurrentNode,
    /// The node would have a lower utilization of the capacities that the group uses.
    Utilization,
    /// The node has fewer groups.
    GroupCount,
    /// The node joined the cluster earlier.
    JoinOrder,
}

impl Criterion {
    /// All criteria, in order of comparison.
    pub(crate) const ALL: [Self; 12] = [
        Self::Displacement,
        Self::Colocation,
        Self::MoveTarget,
        Self::FailedStart,
        Self::Stays,
        Self::Readiness,
        Self::Score,
        Self::Domain,
        Self::CurrentNode,
        Self::Utilization,
        Self::GroupCount,
        Self::JoinOrder,
    ];
}

/// A node's value for each criterion, in order of comparison. Lower is better.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RankKey([i64; Criterion::ALL.len()]);

impl RankKey {
    /// The first criterion on which two keys differ.
    pub(super) fn first_difference(&self, other: &Self) -> Criterion {
        let first = self.0.iter().zip(&other.0).position(|(left, right)| left != right);
        Criterion::ALL[first.unwrap_or(Criterion::ALL.len() - 1)]
    }

    /// This key for a failure domain that already has the given number of instances.
    pub(super) fn with_domain_count(mut self, instances: usize) -> Self {
        self.0[Criterion::Domain as usize] = instances as i64;
        self
    }
}

/// Computes the sort key of an eligible node for a group.
pub(super) fn rank_key(pass: &PlacementPass<'_>, ix: GroupIx, node: NodeIx, displaces: Displaces) -> RankKey {
    let (problem, group) = (pass.problem, &pass.problem.groups[ix]);
    let here = pass.is_currently_on(ix, node);
    let move_target = pass.feasible_move_target(ix);
    let stays = here && !group.may_fail_back && move_target.is_none_or(|move_target| move_target == node);
    let runs = pass.is_healthy_on(ix, node);
    // The group may be healthy on a node where its state is unknown, so no other node outranks it until it is probed.
    let is_unknown = here && group.instance_on(node).is_some_and(crate::problem::Instance::is_unknown);
    let value_of = |criterion: Criterion| -> i64 {
        match criterion {
            Criterion::Displacement | Criterion::FailedStart if is_unknown => 0,
            Criterion::Colocation if is_unknown => !(full_colocation_mask(problem, ix) as i64),
            Criterion::Displacement => displaces.0.into(),
            Criterion::Colocation => !(colocation_mask(pass, ix, node) as i64),
            Criterion::MoveTarget => (move_target != Some(node)).into(),
            Criterion::FailedStart if runs => 0,
            Criterion::FailedStart => failure_penalty(problem, group, node),
            Criterion::Stays => (!stays).into(),
            Criterion::Readiness if runs || is_unknown => 0,
            Criterion::Readiness => {
                constraints::readiness_degree(problem, ix, node, here).map_or(0, |degree| 1 + degree as i64)
            }
            Criterion::Score => -total_score(pass, ix, node),
            Criterion::Domain => 0,
            Criterion::CurrentNode => (!here).into(),
            Criterion::Utilization => utilization_permille(pass, ix, node),
            Criterion::GroupCount => pass.group_count(node) as i64,
            Criterion::JoinOrder => node.0 as i64,
        }
    };
    RankKey(Criterion::ALL.map(value_of))
}

/// The penalty for a group's failures on an eligible node. A node on which a retry is in progress ranks above other
/// nodes on which a retry is due.
fn failure_penalty(problem: &Problem<'_>, group: &Group<'_>, node: NodeIx) -> i64 {
    let is_tried = |instance: &Instance<'_>| instance.states.values().any(|state| *state == State::Starting);
    match is_retried(problem, group, node) {
        true if group.instance_on(node).is_some_and(is_tried) => 2,
        true => 3,
        false => has_failed_start(problem, group, node).into(),
    }
}

/// A node's total score for a group: the configured score, stickiness, and affinities to other groups.
pub(super) fn total_score(pass: &PlacementPass<'_>, ix: GroupIx, node: NodeIx) -> i64 {
    let (problem, group) = (pass.problem, &pass.problem.groups[ix]);
    let mut score = i64::from(problem.configured_score(group, node));
    if pass.is_currently_on(ix, node) {
        score += i64::from(group.spec.policy.stickiness);
    }
    score += colocated_score(pass, ix, node);
    for (target, more, place) in &group.near {
        let same = |at: super::ChosenNode| {
            pass.is_same_location(at.node, node, *place) && (at.primary || !target.primary)
        };
        // Ignore a group that is placed later and may itself fail back: two groups with affinities to each other would
        // otherwise chase each other indefinitely.
        let is_known = pass.is_placed(target.group) || !problem.groups[target.group].may_fail_back;
        if target.group != ix && is_known && pass.known_nodes(target.group).any(same) {
            score += i64::from(*more);
        }
    }
    score
}

/// The sum of the node's scores for the colocated groups, which have no other way to influence their placement.
pub(super) fn colocated_score(pass: &PlacementPass<'_>, ix: GroupIx, node: NodeIx) -> i64 {
    let colocated = pass.problem.groups[ix].colocated.iter();
    let influencing = colocated
        .filter(|other| influences_placement(pass, **other))
        .map(|other| &pass.problem.groups[*other]);
    let eligible = influencing.filter(|other| pass.problem.config_exclusion(other, node).is_none());
    eligible.map(|other| i64::from(pass.problem.configured_score(other, node))).sum()
}

/// Whether a colocated group influences the placement: it is neither frozen nor required to be offline.
fn influences_placement(pass: &PlacementPass<'_>, other: GroupIx) -> bool {
    pass.problem.groups[other].is_placeable() && super::offline_reason(pass, other).is_none()
}

/// Maximum number of colocated groups that are considered: as many as fit into the bit mask. More have not been
/// observed; further groups are still placed, but do not affect this criterion.
const COLOCATED_MAX: usize = 62;

/// A bit mask of the colocated groups that could run on the node together with this group. The group with the highest
/// priority has the most significant bit.
pub(super) fn colocation_mask(pass: &PlacementPass<'_>, ix: GroupIx, node: NodeIx) -> u64 {
    let problem = pass.problem;
    let mut colocated: Vec<GroupIx> = problem.groups[ix].colocated.clone();
    if colocated.is_empty() {
        return 0;
    }
    colocated.sort_by_key(|other| (std::cmp::Reverse(problem.groups[*other].spec.policy.priority), *other));
    let mut needed: Vec<(usize, u64)> = problem.groups[ix].uses.clone();
    let mut mask = 0;
    for (bit, other) in colocated.into_iter().take(COLOCATED_MAX).enumerate() {
        if can_colocate(pass, ix, other, node) && reserve_capacity(pass, ix, node, other, &mut needed) {
            mask |= 1 << (COLOCATED_MAX - bit);
        }
    }
    mask
}

fn can_colocate(pass: &PlacementPass<'_>, ix: GroupIx, other: GroupIx, node: NodeIx) -> bool {
    let (problem, colocated) = (pass.problem, &pass.problem.groups[other]);
    if !influences_placement(pass, other) {
        return false;
    }
    let elsewhere = |target: &&crate::problem::GroupTarget| target.group != ix;
    let is_possible = |target: &crate::problem::GroupTarget| match pass.is_placed(target.group) {
        true => pass.is_target_on(*target, node),
        false => constraints::static_exclusion(
            problem,
            target.group,
            node,
            pass.is_currently_on(target.group, node),
        )
        .is_none(),
    };
    let apart = |(third, place): &(GroupIx, SeparationScope)| {
        pass.is_placed(*third) && pass.presence_of(*third, node, *place) == constraints::Presence::Placed
    };
    constraints::static_exclusion(problem, other, node, pass.is_currently_on(other, node)).is_none()
        && colocated.runs_with.iter().filter(elsewhere).all(is_possible)
        && !colocated.never_with.iter().any(apart)
}

/// Whether the node has capacity for the colocated group `other` in addition to `needed`. If so, adds that group's
/// usage to `needed`.
fn reserve_capacity(
    pass: &PlacementPass<'_>,
    ix: GroupIx,
    node: NodeIx,
    other: GroupIx,
    needed: &mut Vec<(usize, u64)>,
) -> bool {
    let problem = pass.problem;
    let group = &problem.groups[other];
    let mut sum = needed.clone();
    for (measure, amount) in &group.uses {
        match sum.iter_mut().find(|(of, _)| of == measure) {
            Some((_, so_far)) => *so_far = so_far.saturating_add(*amount),
            None => sum.push((*measure, *amount)),
        }
        let all = sum.iter().find(|(of, _)| of == measure).map_or(0, |(_, all)| *all);
        let (fixed, _) = pass.capacity_used(node, *measure, group.priority);
        // Colocated groups that are already on the node are included in the used amount; do not count them twice.
        let counted = problem.groups[ix].colocated.iter().filter(|colocated| {
            pass.is_pending(**colocated, node) && problem.groups[**colocated].priority >= group.priority
        });
        let uses = |colocated: &GroupIx| problem.groups[*colocated].uses.iter().find(|(of, _)| of == measure);
        let own: u64 = counted.filter_map(uses).map(|(_, amount)| *amount).sum();
        let capacity = pass.problem.nodes[node].capacity[*measure];
        if capacity.is_some_and(|capacity| fixed.saturating_sub(own).saturating_add(all) > capacity) {
            return false;
        }
    }
    *needed = sum;
    true
}

/// The value of [`colocation_mask`] if every colocated group can run on the node.
pub(super) fn full_colocation_mask(problem: &Problem<'_>, ix: GroupIx) -> u64 {
    let count = problem.groups[ix].colocated.len().min(COLOCATED_MAX);
    (0..count).fold(0, |mask, bit| mask | 1 << (COLOCATED_MAX - bit))
}

/// The highest utilization, in thousandths, that any capacity used by the group would reach on the node.
fn utilization_permille(pass: &PlacementPass<'_>, ix: GroupIx, node: NodeIx) -> i64 {
    let group = &pass.problem.groups[ix];
    let part = |(measure, needed): &(usize, u64)| {
        let capacity = pass.problem.nodes[node].capacity[*measure]?;
        let (fixed, displaceable) = pass.capacity_used(node, *measure, group.priority);
        let used = u128::from(fixed) + u128::from(displaceable) + u128::from(*needed);
        i64::try_from(used * 1000 / u128::from(capacity.max(1))).ok()
    };
    group.uses.iter().filter_map(part).max().unwrap_or(0)
}
