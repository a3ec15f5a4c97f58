//! The influence of colocated groups on the placement of the group that they follow.
//!
//! A *follower* of a group names it in `runs_with`, directly or through a chain of other groups. It can run only where
//! that group runs, so it influences its own placement only through the placement of that group.

use super::constraints::{self, Exclusion, Presence};
use super::pass::PlacementPass;
use crate::ids::{GroupIx, NodeIx};
use crate::problem::{GroupTarget, Instance, is_retried};
use model::desired::SeparationScope;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The number of followers that are compared individually, in order of priority. Any others are only counted.
const RANKED_MAX: usize = 20;

/// The number of bits for the sum of the other followers' prospects.
const COUNT_BITS: u32 = 22;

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
            let group = &pass.problem.groups[ix];
            // A frozen or offline group ends the chain: it would not follow, so neither would its own followers.
            if ix != head
                && visited.insert(ix)
                && group.is_placeable()
                && super::offline_reason(pass, ix).is_none()
            {
                groups.push(ix);
                queue.extend(&group.colocated);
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
            true if self.needs_retry(*ix, node) => Prospect::IsRetried as i64,
            true => Prospect::Runs as i64,
        };
        let mask = ranked.iter().fold(0, |mask, ix| mask << 2 | prospect(ix));
        mask << COUNT_BITS | others.iter().map(prospect).sum::<i64>().min((1 << COUNT_BITS) - 1)
    }

    /// For each follower: whether it could run on the node together with the head and the followers before it.
    fn evaluate(&self, node: NodeIx) -> BTreeMap<GroupIx, bool> {
        let mut can_run = BTreeMap::from([(self.head, true)]);
        let mut needed: BTreeMap<usize, u64> =
            self.pass.problem.groups[self.head].uses.iter().copied().collect();
        for ix in &self.groups {
            let fits = self.is_eligible(*ix, node)
                && self.has_targets(*ix, node, &can_run)
                && !self.has_conflict(*ix, node)
                && self.reserve_capacity(*ix, node, &mut needed);
            can_run.insert(*ix, fits);
        }
        can_run
    }

    /// A group whose state on the node is unknown may be healthy there, so it moves nothing until it is probed.
    fn is_unknown(&self, ix: GroupIx, node: NodeIx) -> bool {
        let problem = self.pass.problem;
        constraints::is_available(problem.nodes[node].availability)
            && self.pass.is_currently_on(ix, node)
            && problem.groups[ix].instance_on(node).is_some_and(Instance::is_unknown)
    }

    fn is_eligible(&self, ix: GroupIx, node: NodeIx) -> bool {
        let is_here = self.pass.is_currently_on(ix, node);
        let group = &self.pass.problem.groups[ix];
        match constraints::static_exclusion(self.pass.problem, ix, node, is_here) {
            None => true,
            Some(Exclusion::RestartLimit(exceeded)) if exceeded.is_retry => true,
            // The wait for another group is the same on every node, so it is no reason to move the head.
            Some(Exclusion::NotReady(resource, _))
                if group.view.occupied.contains(&group.resource(resource).name) =>
            {
                true
            }
            Some(_) => self.is_unknown(ix, node),
        }
    }

    fn needs_retry(&self, ix: GroupIx, node: NodeIx) -> bool {
        is_retried(self.pass.problem, &self.pass.problem.groups[ix], node)
            && !self.pass.is_healthy_on(ix, node)
            && !self.is_unknown(ix, node)
    }

    /// Whether every group that a follower runs with, directly or through a chain, is or could be on the node.
    fn has_targets(&self, ix: GroupIx, node: NodeIx, can_run: &BTreeMap<GroupIx, bool>) -> bool {
        let groups = &self.pass.problem.groups;
        let (mut queue, mut visited) = (groups[ix].runs_with.clone(), BTreeSet::from([ix]));
        while let Some(target) = queue.pop() {
            let is_possible = match can_run.get(&target.group) {
                _ if self.pass.is_placed(target.group) => self.pass.is_target_on(target, node),
                Some(can_run) => *can_run,
                None => {
                    if visited.insert(target.group) {
                        queue.extend(&groups[target.group].runs_with);
                    }
                    self.is_eligible(target.group, node)
                }
            };
            if !is_possible {
                return false;
            }
        }
        true
    }

    /// Whether a placed group keeps a follower off the node through `never_with`.
    fn has_conflict(&self, ix: GroupIx, node: NodeIx) -> bool {
        let (pass, group) = (self.pass, &self.pass.problem.groups[ix]);
        let is_there = |(other, scope): &(GroupIx, SeparationScope)| {
            pass.presence_of(*other, node, *scope) == Presence::Placed
        };
        let is_primary_there = |(other, scope): &(GroupIx, SeparationScope)| {
            pass.is_placed(*other) && pass.has_primary_at(*other, node, *scope)
        };
        group.never_with.iter().any(is_there) || group.never_with_primary.iter().any(is_primary_there)
    }

    /// Whether the node has capacity for a follower in addition to `needed`. If so, adds its usage to `needed`.
    fn reserve_capacity(&self, ix: GroupIx, node: NodeIx, needed: &mut BTreeMap<usize, u64>) -> bool {
        let (problem, group) = (self.pass.problem, &self.pass.problem.groups[ix]);
        let total =
            |(measure, amount): &(usize, u64)| needed.get(measure).unwrap_or(&0).saturating_add(*amount);
        let fits = |usage: &(usize, u64)| {
            problem.nodes[node].capacity[usage.0].is_none_or(|capacity| {
                self.used_by_others(node, usage.0, group.priority).saturating_add(total(usage)) <= capacity
            })
        };
        if !group.uses.iter().all(fits) {
            return false;
        }
        let totals: Vec<(usize, u64)> = group.uses.iter().map(|usage| (usage.0, total(usage))).collect();
        needed.extend(totals);
        true
    }

    /// The usage of a measure on a node that a group with this priority cannot displace, without that of the followers.
    fn used_by_others(&self, node: NodeIx, measure: usize, priority: i32) -> u64 {
        let (pass, groups) = (self.pass, &self.pass.problem.groups);
        let counted =
            self.groups.iter().filter(|ix| pass.is_pending(**ix, node) && groups[**ix].priority >= priority);
        let uses = counted.flat_map(|ix| &groups[*ix].uses).filter(|(of, _)| *of == measure);
        let (fixed, _) = pass.capacity_used(node, measure, priority);
        uses.fold(fixed, |rest, (_, amount)| rest.saturating_sub(*amount))
    }
}
