//! The ordered criteria that rank the eligible nodes for a group.
//!
//! They are compared lexicographically: the first criterion that differs decides. So a single reason always explains
//! why a node lost, and no weights interact.

use super::bars::{self, MakesRoom};
use super::room::Room;
use crate::ids::{GroupIx, NodeIx};
use crate::problem::{Copy, Group, Problem, failed_start, is_retried};
use crate::view::State;
use model::desired::Place;

/// A criterion. The order of the variants is the order in which they are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Criterion {
    /// No lower-priority group has to leave the node.
    MakesRoom,
    /// More of the colocated groups (those that name this group in `runs_with`) can run on the node.
    Carries,
    /// An administrator requested a move to the node.
    Asked,
    /// The group has not recently failed to start on the node, nor exceeded its restart limit there.
    FailedStart,
    /// The group is on the node, and its failback policy keeps it there.
    Stays,
    /// The components that the group depends on match the baseline on the node.
    Ready,
    /// The node has a higher score: preferred owners, scores, rules, affinities and stickiness.
    Score,
    /// The node's failure domain has fewer instances of the group.
    Domain,
    /// The group is already on the node.
    Here,
    /// The node would have a lower utilization of the capacities that the group uses.
    Share,
    /// The node has fewer groups.
    Count,
    /// The node joined the cluster earlier.
    Order,
}

impl Criterion {
    /// All criteria, in order of comparison.
    pub(crate) const ALL: [Self; 12] = [
        Self::MakesRoom,
        Self::Carries,
        Self::Asked,
        Self::FailedStart,
        Self::Stays,
        Self::Ready,
        Self::Score,
        Self::Domain,
        Self::Here,
        Self::Share,
        Self::Count,
        Self::Order,
    ];
}

/// A node's value for each criterion, in order of comparison. Lower is better.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key([i64; Criterion::ALL.len()]);

impl Key {
    /// The first criterion on which two keys differ.
    pub(super) fn differs(&self, other: &Self) -> Criterion {
        let first = self.0.iter().zip(&other.0).position(|(left, right)| left != right);
        Criterion::ALL[first.unwrap_or(Criterion::ALL.len() - 1)]
    }

    /// This key for a failure domain that already has the given number of instances.
    pub(super) fn in_domain(mut self, instances: usize) -> Self {
        self.0[Criterion::Domain as usize] = instances as i64;
        self
    }
}

/// Computes the sort key of an eligible node for a group.
pub(super) fn key(pass: &Room<'_>, ix: GroupIx, node: NodeIx, displaces: MakesRoom) -> Key {
    let (problem, group) = (pass.problem, &pass.problem.groups[ix]);
    let here = pass.is_here(ix, node);
    let move_target = pass.asked(ix);
    let stays = here && !group.mobile && move_target.is_none_or(|move_target| move_target == node);
    let runs = pass.runs(ix, node);
    // The group may be healthy on a node where its state is unknown, so no other node outranks it until it is probed.
    let is_unknown = here && group.on(node).is_some_and(crate::problem::Copy::is_unknown);
    let value_of = |criterion: Criterion| -> i64 {
        match criterion {
            Criterion::MakesRoom | Criterion::FailedStart if is_unknown => 0,
            Criterion::Carries if is_unknown => !(carries_all(problem, ix) as i64),
            Criterion::MakesRoom => displaces.0.into(),
            Criterion::Carries => !(carries(pass, ix, node) as i64),
            Criterion::Asked => (move_target != Some(node)).into(),
            Criterion::FailedStart if runs => 0,
            Criterion::FailedStart => failures(problem, group, node),
            Criterion::Stays => (!stays).into(),
            Criterion::Ready if runs || is_unknown => 0,
            Criterion::Ready => bars::degree(problem, ix, node, here).map_or(0, |degree| 1 + degree as i64),
            Criterion::Score => -score(pass, ix, node),
            Criterion::Domain => 0,
            Criterion::Here => (!here).into(),
            Criterion::Share => share(pass, ix, node),
            Criterion::Count => pass.count(node) as i64,
            Criterion::Order => node.0 as i64,
        }
    };
    Key(Criterion::ALL.map(value_of))
}

/// The penalty for a group's failures on an eligible node. A node on which a retry is in progress ranks above other
/// nodes on which a retry is due.
fn failures(problem: &Problem<'_>, group: &Group<'_>, node: NodeIx) -> i64 {
    let is_tried = |instance: &Copy<'_>| instance.states.values().any(|state| *state == State::Starting);
    match is_retried(problem, group, node) {
        true if group.on(node).is_some_and(is_tried) => 2,
        true => 3,
        false => failed_start(problem, group, node).into(),
    }
}

/// A node's total score for a group: the configured score, stickiness, and affinities to other groups.
pub(super) fn score(pass: &Room<'_>, ix: GroupIx, node: NodeIx) -> i64 {
    let (problem, group) = (pass.problem, &pass.problem.groups[ix]);
    let mut score = i64::from(problem.worth(group, node));
    if pass.is_here(ix, node) {
        score += i64::from(group.spec.policy.stickiness);
    }
    score += followers(pass, ix, node);
    for (target, more, place) in &group.near {
        let same = |at: super::Chosen| pass.is_same(at.node, node, *place) && (at.primary || !target.primary);
        // Ignore a group that is placed later and may itself fail back: two groups with affinities to each other would
        // otherwise chase each other indefinitely.
        let is_known = pass.is_settled(target.group) || !problem.groups[target.group].mobile;
        if target.group != ix && is_known && pass.at(target.group).any(same) {
            score += i64::from(*more);
        }
    }
    score
}

/// The sum of the node's scores for the colocated groups, which have no other way to influence their placement.
pub(super) fn followers(pass: &Room<'_>, ix: GroupIx, node: NodeIx) -> i64 {
    let colocated = pass.problem.groups[ix].carried.iter();
    let influencing =
        colocated.filter(|other| has_a_say(pass, **other)).map(|other| &pass.problem.groups[*other]);
    let eligible = influencing.filter(|other| pass.problem.unfit(other, node).is_none());
    eligible.map(|other| i64::from(pass.problem.worth(other, node))).sum()
}

/// Whether a colocated group influences the placement: it is neither frozen nor required to be offline.
fn has_a_say(pass: &Room<'_>, other: GroupIx) -> bool {
    pass.problem.groups[other].frozen.is_none() && super::offline(pass, other).is_none()
}

/// Maximum number of colocated groups that are considered: as many as fit into the bit mask. More have not been
/// observed; further groups are still placed, but do not affect this criterion.
const CARRIED_MAX: usize = 62;

/// A bit mask of the colocated groups that could run on the node together with this group. The group with the highest
/// priority has the most significant bit.
pub(super) fn carries(pass: &Room<'_>, ix: GroupIx, node: NodeIx) -> u64 {
    let problem = pass.problem;
    let mut colocated: Vec<GroupIx> = problem.groups[ix].carried.clone();
    if colocated.is_empty() {
        return 0;
    }
    colocated.sort_by_key(|other| (std::cmp::Reverse(problem.groups[*other].spec.policy.priority), *other));
    let mut needed: Vec<(usize, u64)> = problem.groups[ix].uses.clone();
    let mut mask = 0;
    for (bit, other) in colocated.into_iter().take(CARRIED_MAX).enumerate() {
        if could_follow(pass, ix, other, node) && fits(pass, ix, node, other, &mut needed) {
            mask |= 1 << (CARRIED_MAX - bit);
        }
    }
    mask
}

fn could_follow(pass: &Room<'_>, ix: GroupIx, other: GroupIx, node: NodeIx) -> bool {
    let (problem, colocated) = (pass.problem, &pass.problem.groups[other]);
    if !has_a_say(pass, other) {
        return false;
    }
    let elsewhere = |target: &&crate::problem::Aim| target.group != ix;
    let is_possible = |target: &crate::problem::Aim| match pass.is_settled(target.group) {
        true => pass.has(*target, node),
        false => bars::fixed(problem, target.group, node, pass.is_here(target.group, node)).is_none(),
    };
    let apart = |(third, place): &(GroupIx, Place)| {
        pass.is_settled(*third) && pass.shares(*third, node, *place) == bars::Presence::Fixed
    };
    bars::fixed(problem, other, node, pass.is_here(other, node)).is_none()
        && colocated.runs_with.iter().filter(elsewhere).all(is_possible)
        && !colocated.apart.iter().any(apart)
}

/// Whether the node has capacity for the colocated group `other` in addition to `needed`. If so, adds that group's
/// usage to `needed`.
fn fits(pass: &Room<'_>, ix: GroupIx, node: NodeIx, other: GroupIx, needed: &mut Vec<(usize, u64)>) -> bool {
    let problem = pass.problem;
    let group = &problem.groups[other];
    let mut sum = needed.clone();
    for (measure, amount) in &group.uses {
        match sum.iter_mut().find(|(of, _)| of == measure) {
            Some((_, so_far)) => *so_far = so_far.saturating_add(*amount),
            None => sum.push((*measure, *amount)),
        }
        let all = sum.iter().find(|(of, _)| of == measure).map_or(0, |(_, all)| *all);
        let (fixed, _) = pass.used(node, *measure, group.priority);
        // Colocated groups that are already on the node are included in the used amount; do not count them twice.
        let counted = problem.groups[ix]
            .carried
            .iter()
            .filter(|colocated| pass.is_pending(**colocated, node) && problem.groups[**colocated].priority >= group.priority);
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
pub(super) fn carries_all(problem: &Problem<'_>, ix: GroupIx) -> u64 {
    let count = problem.groups[ix].carried.len().min(CARRIED_MAX);
    (0..count).fold(0, |mask, bit| mask | 1 << (CARRIED_MAX - bit))
}

/// The highest utilization, in thousandths, that any capacity used by the group would reach on the node.
fn share(pass: &Room<'_>, ix: GroupIx, node: NodeIx) -> i64 {
    let group = &pass.problem.groups[ix];
    let part = |(measure, needed): &(usize, u64)| {
        let capacity = pass.problem.nodes[node].capacity[*measure]?;
        let (fixed, displaceable) = pass.used(node, *measure, group.priority);
        let used = u128::from(fixed) + u128::from(displaceable) + u128::from(*needed);
        i64::try_from(used * 1000 / u128::from(capacity.max(1))).ok()
    };
    group.uses.iter().filter_map(part).max().unwrap_or(0)
}
