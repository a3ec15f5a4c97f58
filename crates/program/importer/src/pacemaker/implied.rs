//! Implicit effects of Pacemaker constraints, which the cluster configuration must state explicitly.

use super::cib::add_scores;
use super::{Group, Node, Translation};
use crate::draft::quoted;
use crate::report::Report;
use std::collections::BTreeSet;

/// The longest chain of colocations that is followed.
const CHAIN_MAX: usize = 16;

/// Pacemaker propagates a resource's preferences along a chain of colocations. The planner considers only direct
/// dependents, so a group with preferences lists the whole chain in `runs_with`.
pub(super) fn expand_colocation_chains(groups: &mut [Group]) {
    for index in 0..groups.len() {
        if groups[index].scores.is_empty() && groups[index].rules.is_empty() {
            continue;
        }
        let (mut left, mut seen) = (groups[index].follows.clone(), BTreeSet::from([index]));
        while let Some((followed, target, origin)) = left.pop() {
            if seen.len() <= CHAIN_MAX && seen.insert(followed) {
                groups[index].section.push("runs_with", quoted(&target), &origin);
                left.extend_from_slice(&groups[followed].follows);
            }
        }
    }
}

/// Pacemaker moves a resource only if that outweighs the stickiness of the resources that must move with it. The planner
/// considers only the stickiness of the group itself.
pub(super) fn add_stickiness_of_followers(groups: &mut [Group]) {
    let own: Vec<i64> = groups.iter().map(|group| group.stickiness).collect();
    for (index, stickiness) in own.into_iter().enumerate() {
        if stickiness <= 0 || groups[index].is_forbidden || groups[index].clones.is_some() {
            continue;
        }
        let (mut left, mut seen) = (groups[index].follows.clone(), BTreeSet::from([index]));
        while let Some((followed, ..)) = left.pop() {
            let group = &mut groups[followed];
            if group.clones.is_none() && seen.len() <= CHAIN_MAX && seen.insert(followed) {
                group.stickiness = add_scores(group.stickiness, stickiness);
                left.extend_from_slice(&group.follows);
            }
        }
    }
}

impl Translation<'_> {
    /// Pacemaker subtracts the scores of a resource from those of the resource that it must avoid, so that the latter
    /// leaves it its preferred node. Fixed scores express that only if the former is not sticky.
    pub(super) fn add_avoided_preferences(&mut self) {
        let is_opt_in = self.is_opt_in();
        let dependents = self.groups.iter().filter(|group| group.has_fixed_influence());
        let influences: Vec<_> = dependents
            .flat_map(|group| {
                group.yields_to.iter().map(|other| (*other, group.name.clone(), group.scores.clone()))
            })
            .collect();
        for (index, dependent, scores) in influences {
            let group = &mut self.groups[index];
            let possible = (0..self.nodes.len()).filter(|node| group.is_possible_owner(*node, is_opt_in));
            let theirs: Vec<_> =
                possible.map(|node| (node, scores.get(&node).map_or(0, |score| *score.max(&0)))).collect();
            let best = theirs.iter().map(|(_, score)| *score).max().unwrap_or(0);
            // A negative score would ban a node, so the other nodes are raised instead.
            for (node, score) in theirs.into_iter().filter(|(_, score)| *score < best) {
                if group.clones.is_none() {
                    let sum = group.scores.entry(node).or_default();
                    *sum = add_scores(*sum, best - score);
                    let text =
                        format!("the scores are raised on the nodes that `{dependent}` does not prefer");
                    self.report.differs(&group.section.origin(), text);
                }
            }
        }
    }
}

impl Group {
    /// Whether the influence of this group on the groups that it avoids is independent of where it runs.
    /// A stickiness of 1 for each member only breaks ties.
    pub(super) fn has_fixed_influence(&self) -> bool {
        (0..=self.members.len() as i64).contains(&self.stickiness)
            && self.clones.is_none()
            && !self.is_forbidden
    }
}

/// If only one node remains for two anti-colocated resources, Pacemaker gives it to the `with-rsc`. Steadfast decides
/// by priority, so the priority of the other group is lowered.
pub(super) fn lower_yielding_groups(groups: &mut [Group], report: &mut Report) {
    let priorities: Vec<i64> = groups.iter().map(|group| group.priority).collect();
    for index in std::iter::repeat_n(0..groups.len(), CHAIN_MAX).flatten() {
        let winners = groups[index].yields_to.iter().map(|other| &groups[*other]);
        let least =
            winners.filter(|other| !other.yields_to.contains(&index)).map(|other| other.priority - 1).min();
        groups[index].priority = groups[index].priority.min(least.unwrap_or(i64::MAX));
    }
    for (group, old) in groups.iter().zip(priorities).filter(|(group, old)| group.priority != *old) {
        let why = "so that the group yields to those in its `never_with`; it also yields to other groups if capacity \
                   is insufficient";
        report.differs(
            &group.section.origin(),
            format!("the priority is {} instead of {old}, {why}", group.priority),
        );
    }
}

/// Pacemaker accepts requirements that no node can meet, and leaves the resource stopped. `apply` rejects them, and the
/// group must not start merely because its requirement was removed.
pub(super) fn forbid_unrunnable_groups(
    groups: &mut [Group],
    nodes: &[Node],
    is_opt_in: bool,
    report: &mut Report,
) {
    for index in (0..groups.len()).filter(|_| !nodes.is_empty()) {
        let group = &groups[index];
        let has_capacity = |node: &&Node| {
            group
                .uses
                .iter()
                .all(|(key, amount)| node.capacity.get(key).is_none_or(|capacity| amount <= capacity))
        };
        let lacks_instances = |other: &usize| {
            groups[*other].instances_min > groups[*other].possible_nodes(nodes, is_opt_in).len()
        };
        let mut possible = group.possible_nodes(nodes, is_opt_in);
        let has_owners = !possible.is_empty() && !group.is_forbidden;
        // A group that a primary followed did not depend on the clone.
        for (followed, ..) in
            group.follows.iter().filter(|(other, ..)| !groups[*other].primary_follows.contains(&index))
        {
            let theirs = groups[*followed].possible_nodes(nodes, is_opt_in);
            possible.retain(|node| theirs.iter().any(|other| other.name == node.name));
        }
        let why = if has_owners
            && possible.is_empty()
            && !group.follows.iter().any(|(other, ..)| groups[*other].is_unmanaged)
        {
            "the group had no possible owner in common with the groups that it runs with"
        } else if !group.uses.is_empty() && !possible.iter().any(has_capacity) {
            "no node had enough capacity for the group"
        } else if group.waits_for.iter().any(lacks_instances) {
            "the group waited for more instances than can run"
        } else {
            continue;
        };
        report
            .differs(&group.section.origin(), format!("{why}, so a generated rule bans it from every node"));
        groups[index].forbid(false, why);
    }
}
