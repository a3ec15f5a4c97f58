//! The influence of colocated groups on the placement of the group that they follow.
//!
//! A *follower* of a group names it in `runs_with`, directly or through a chain of other groups. It can run only where
//! that group runs, so it influences its own placement only through the placement of that group.
//!
//! [`Followers`] evaluates every follower of a group. Doing that for each link of a chain would take quadratic time, so
//! it is done only for a group that has a choice of nodes. For a group that stays, [`summaries`] reuses the results for
//! its followers. Likewise, [`missing_targets`] saves a group with many targets from checking all of them in each one's
//! turn. Both are caches: they give the result of [`Followers`], or none.

mod missing_targets;
mod summaries;

pub(super) use missing_targets::{MissingTargets, update_missing_targets};
pub(super) use summaries::{Summaries, invalidate_summaries};

use super::constraints::{self, Exclusion, Presence};
use super::pass::PlacementPass;
use super::usage::UsageByPriority;
use crate::ids::{GroupIx, NodeIx};
use crate::problem::{GroupTarget, Instance, is_retried};
use model::desired::SeparationScope;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The number of followers that are compared individually, in order of priority. Any others are only counted.
const RANKED_MAX: usize = 20;

/// The number of bits for the sum of the other followers' prospects.
const COUNT_BITS: u32 = 22;

/// Up to this number of groups, a debug build compares each cached result with a direct evaluation.
const VERIFIED_GROUPS_MAX: usize = 32;

/// The prospect of a follower on a node. Lower is better.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Prospect {
    Runs = 0,
    /// It has exceeded its restart limit there, and is retried now or later. The two rank alike, because the head would
    /// otherwise move for every retry.
    IsRetried = 1,
    CannotRun = 2,
}

/// The followers that influence a placement decision: those that are neither frozen nor required to be offline.
pub(super) struct Followers<'a, 'p> {
    pass: &'a PlacementPass<'p>,
    /// The group that is being placed.
    head: GroupIx,
    /// In placement order, so each follower comes after the groups that it runs with.
    groups: Vec<GroupIx>,
}

impl<'a, 'p> Followers<'a, 'p> {
    /// No followers, for a group that gets all of its eligible nodes however they rank.
    pub(super) fn none(pass: &'a PlacementPass<'p>, head: GroupIx) -> Self {
        Self { pass, head, groups: Vec::new() }
    }

    /// The followers of any instance of a group.
    pub(super) fn of_group(pass: &'a PlacementPass<'p>, head: GroupIx) -> Self {
        Self::collect(pass, head, pass.problem.groups[head].colocated.clone())
    }

    /// The followers of the primary of a clone. A group that can run with a replica is no reason to move the primary.
    pub(super) fn of_primary(pass: &'a PlacementPass<'p>, head: GroupIx) -> Self {
        let (groups, primary) = (&pass.problem.groups, GroupTarget { group: head, primary: true });
        let direct =
            groups[head].colocated.iter().filter(|other| groups[**other].runs_with.contains(&primary));
        Self::collect(pass, head, direct.copied().collect())
    }

    fn collect(pass: &'a PlacementPass<'p>, head: GroupIx, mut queue: Vec<GroupIx>) -> Self {
        let (mut groups, mut visited) = (Vec::new(), BTreeSet::new());
        while let Some(ix) = queue.pop() {
            if ix != head && visited.insert(ix) && would_follow(pass, ix) {
                groups.push(ix);
                queue.extend(&pass.problem.groups[ix].colocated);
            }
        }
        groups.sort_unstable_by_key(|ix| pass.position(*ix));
        Self { pass, head, groups }
    }

    /// The sum of the followers' scores for a node.
    pub(super) fn score(&self, node: NodeIx) -> i64 {
        let problem = self.pass.problem;
        let groups = self.groups.iter().map(|ix| &problem.groups[*ix]);
        let eligible = groups.filter(|group| problem.config_exclusion(group, node).is_none());
        eligible.map(|group| i64::from(problem.configured_score(group, node))).sum()
    }

    /// The penalty for the followers that could not run on a node; zero if all can. Lower is better.
    ///
    /// From the most significant bit: the [`Prospect`] of each follower in order of priority, and the sum of those beyond
    /// [`RANKED_MAX`].
    pub(super) fn penalty(&self, node: NodeIx) -> i64 {
        if self.groups.is_empty() {
            return 0;
        }
        let can_run = self.evaluate(node);
        let mut by_priority = self.groups.clone();
        by_priority
            .sort_unstable_by_key(|ix| (Reverse(self.pass.problem.groups[*ix].spec.policy.priority), *ix));
        let (ranked, others) = by_priority.split_at(by_priority.len().min(RANKED_MAX));
        let prospect = |ix: &GroupIx| match can_run[ix] {
            false => Prospect::CannotRun as i64,
            true if needs_retry(self.pass, *ix, node) => Prospect::IsRetried as i64,
            true => Prospect::Runs as i64,
        };
        let mask = ranked.iter().fold(0, |mask, ix| mask << 2 | prospect(ix));
        mask << COUNT_BITS | others.iter().map(prospect).sum::<i64>().min((1 << COUNT_BITS) - 1)
    }

    /// For each follower: whether it could run on the node together with the head and the followers before it.
    fn evaluate(&self, node: NodeIx) -> BTreeMap<GroupIx, bool> {
        let mut can_run = BTreeMap::from([(self.head, true)]);
        let mut reservation = self.begin_reservation(node);
        let mut all_fit = true;
        for ix in &self.groups {
            let fits = is_eligible(self.pass, *ix, node)
                && self.has_targets(*ix, node, &can_run, all_fit)
                && !has_conflict(self.pass, *ix, node)
                && self.reserve_capacity(*ix, node, &mut reservation);
            can_run.insert(*ix, fits);
            all_fit &= fits;
        }
        can_run
    }

    /// Whether every group that a follower runs with, directly or through a chain, is or could be on the node. `all_fit`
    /// is whether every value in `can_run` is true.
    fn has_targets(
        &self,
        ix: GroupIx,
        node: NodeIx,
        can_run: &BTreeMap<GroupIx, bool>,
        all_fit: bool,
    ) -> bool {
        let search = || self.search_targets(ix, node, can_run);
        if self.pass.problem.groups[ix].runs_with.len() == 1 || !are_caches_valid(self.pass, self.head, node)
        {
            return search();
        }
        // The cache does not know of followers that fail for a conflict or for lack of capacity.
        let is_missing = self.pass.missing_targets.has_any(ix, node);
        let cached = (is_missing || all_fit).then_some(!is_missing);
        cached_or_evaluated(self.pass, cached, search)
    }

    /// [`Self::has_targets`] without the cache. The search is breadth-first, because it usually ends at a direct target.
    fn search_targets(&self, ix: GroupIx, node: NodeIx, can_run: &BTreeMap<GroupIx, bool>) -> bool {
        let groups = &self.pass.problem.groups;
        let (mut queue, mut visited) = (VecDeque::from(groups[ix].runs_with.clone()), BTreeSet::from([ix]));
        while let Some(target) = queue.pop_front() {
            let is_possible = match can_run.get(&target.group) {
                _ if self.pass.is_placed(target.group) => self.pass.is_target_on(target, node),
                Some(can_run) => *can_run,
                None => {
                    if visited.insert(target.group) {
                        queue.extend(&groups[target.group].runs_with);
                    }
                    is_eligible(self.pass, target.group, node)
                }
            };
            if !is_possible {
                return false;
            }
        }
        true
    }

    fn begin_reservation(&self, node: NodeIx) -> Reservation {
        let (pass, groups) = (self.pass, &self.pass.problem.groups);
        let mut pending = BTreeMap::new();
        for group in self.groups.iter().filter(|ix| pass.is_pending(**ix, node)).map(|ix| &groups[*ix]) {
            for (measure, amount) in &group.uses {
                let usage =
                    pending.entry(*measure).or_insert_with(|| UsageByPriority::new(pass.priorities.clone()));
                usage.add_usage(group.priority, *amount);
            }
        }
        Reservation { needed: groups[self.head].uses.iter().copied().collect(), pending }
    }

    /// Whether the node has capacity for a follower in addition to the reservation. If so, adds its usage to that.
    fn reserve_capacity(&self, ix: GroupIx, node: NodeIx, reservation: &mut Reservation) -> bool {
        let (problem, group) = (self.pass.problem, &self.pass.problem.groups[ix]);
        let Reservation { needed, pending } = reservation;
        let total =
            |(measure, amount): &(usize, u64)| needed.get(measure).unwrap_or(&0).saturating_add(*amount);
        let used_by_others = |measure: usize| {
            let (fixed, _) = self.pass.capacity_used(node, measure, group.priority);
            fixed.saturating_sub(pending.get(&measure).map_or(0, |usage| usage.split_at(group.priority).0))
        };
        let fits = |usage: &(usize, u64)| {
            problem.nodes[node].capacity[usage.0]
                .is_none_or(|capacity| used_by_others(usage.0).saturating_add(total(usage)) <= capacity)
        };
        if !group.uses.iter().all(fits) {
            return false;
        }
        let totals: Vec<(usize, u64)> = group.uses.iter().map(|usage| (usage.0, total(usage))).collect();
        needed.extend(totals);
        true
    }
}

/// The capacity that a head and its followers take on one node, per measure.
struct Reservation {
    /// The usage of the head and of the followers that fit so far.
    needed: BTreeMap<usize, u64>,
    /// The usage of the followers that await their turn on the node. The pass counts it too, so it is subtracted.
    pending: BTreeMap<usize, UsageByPriority>,
}

/// Whether the penalty for the followers of a group is zero on a node that is eligible for the group.
pub(super) fn can_all_followers_run(pass: &mut PlacementPass<'_>, head: GroupIx, node: NodeIx) -> bool {
    if pass.problem.groups[head].colocated.is_empty() {
        return true;
    }
    let cached = match are_caches_valid(pass, head, node) {
        true => summaries::summarize_followers(pass, head, node).can_all_run(pass, head, node),
        false => None,
    };
    cached_or_evaluated(pass, cached, || Followers::of_group(pass, head).penalty(node) == 0)
}

/// The caches require a graph without cycles. An evaluation also assumes that the head runs on the node, so they must
/// not regard one of its targets as missing. That happens only if a cycle of preferences places it before that target.
fn are_caches_valid(pass: &PlacementPass<'_>, head: GroupIx, node: NodeIx) -> bool {
    !pass.problem.has_colocation_cycle && !pass.missing_targets.has_any(head, node)
}

fn cached_or_evaluated(pass: &PlacementPass<'_>, cached: Option<bool>, evaluate: impl Fn() -> bool) -> bool {
    let Some(cached) = cached else { return evaluate() };
    debug_assert!(
        pass.problem.groups.len() > VERIFIED_GROUPS_MAX || cached == evaluate(),
        "a cached result about followers differs from their evaluation"
    );
    cached
}

/// A frozen or offline group ends a chain: it would not follow, so neither would its own followers.
fn would_follow(pass: &PlacementPass<'_>, ix: GroupIx) -> bool {
    pass.problem.groups[ix].is_placeable() && super::offline_reason(pass, ix).is_none()
}

/// A group whose state on the node is unknown may be healthy there, so it moves nothing until it is probed.
fn is_unknown(pass: &PlacementPass<'_>, ix: GroupIx, node: NodeIx) -> bool {
    constraints::is_available(pass.problem.nodes[node].availability)
        && pass.is_currently_on(ix, node)
        && pass.problem.groups[ix].instance_on(node).is_some_and(Instance::is_unknown)
}

/// Whether a group could run on a node, regardless of other groups. The result is constant during a pass.
fn is_eligible(pass: &PlacementPass<'_>, ix: GroupIx, node: NodeIx) -> bool {
    let group = &pass.problem.groups[ix];
    match constraints::static_exclusion(pass.problem, ix, node, pass.is_currently_on(ix, node)) {
        None => true,
        Some(Exclusion::RestartLimit(exceeded)) if exceeded.is_retry => true,
        // The wait for another group is the same on every node, so it is no reason to move the head.
        Some(Exclusion::NotReady(resource, _))
            if group.view.occupied.contains(&group.resource(resource).name) =>
        {
            true
        }
        Some(_) => is_unknown(pass, ix, node),
    }
}

fn needs_retry(pass: &PlacementPass<'_>, ix: GroupIx, node: NodeIx) -> bool {
    is_retried(pass.problem, &pass.problem.groups[ix], node)
        && !pass.is_healthy_on(ix, node)
        && !is_unknown(pass, ix, node)
}

/// Whether a placed group keeps a follower off the node through `never_with`.
fn has_conflict(pass: &PlacementPass<'_>, ix: GroupIx, node: NodeIx) -> bool {
    let group = &pass.problem.groups[ix];
    let is_there = |(other, scope): &(GroupIx, SeparationScope)| {
        pass.presence_of(*other, node, *scope) == Presence::Placed
    };
    let is_primary_there = |(other, scope): &(GroupIx, SeparationScope)| {
        pass.is_placed(*other) && pass.has_primary_at(*other, node, *scope)
    };
    group.never_with.iter().any(is_there) || group.never_with_primary.iter().any(is_primary_there)
}
