//! Effects that constraints have in Pacemaker, and that the declarative file has to spell out.

use super::{Group, Node};
use crate::draft::quoted;
use crate::report::Report;
use std::collections::BTreeSet;

/// The longest chain of colocations that is followed.
const CHAIN_MAX: usize = 16;

/// Pacemaker passes a resource's preferences along a chain of colocations. The planner weighs direct followers only, so
/// a group with preferences names the whole chain.
pub(super) fn name_whole_chains(groups: &mut [Group]) {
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

/// If one node is left for two resources that must be apart, Pacemaker gives it to the `with-rsc`. Here the priority decides.
pub(super) fn lower_yielding_groups(groups: &mut [Group], report: &mut Report) {
    let priorities: Vec<i64> = groups.iter().map(|group| group.priority).collect();
    for index in std::iter::repeat_n(0..groups.len(), CHAIN_MAX).flatten() {
        let winners = groups[index].yields_to.iter().map(|other| &groups[*other]);
        let least =
            winners.filter(|other| !other.yields_to.contains(&index)).map(|other| other.priority - 1).min();
        groups[index].priority = groups[index].priority.min(least.unwrap_or(i64::MAX));
    }
    for (group, old) in groups.iter().zip(priorities).filter(|(group, old)| group.priority != *old) {
        let why = "so that it yields to the groups of its `never_with`; it also yields to others if capacity is short";
        report.differs(
            &group.section.origin(),
            format!("its priority is {} instead of {old}, {why}", group.priority),
        );
    }
}

/// Pacemaker accepts demands that no node can meet, and leaves the resource stopped. `apply` refuses them, and the
/// group must not start because its demand was taken out.
pub(super) fn forbid_unrunnable_groups(
    groups: &mut [Group],
    nodes: &[Node],
    is_opt_in: bool,
    report: &mut Report,
) {
    for index in (0..groups.len()).filter(|_| !nodes.is_empty()) {
        let group = &groups[index];
        let has_room = |node: &&Node| {
            group.uses.iter().all(|(key, amount)| node.capacity.get(key).is_none_or(|room| amount <= room))
        };
        let lacks_copies =
            |other: &usize| groups[*other].copies_min > groups[*other].possible_nodes(nodes, is_opt_in).len();
        let mut possible = group.possible_nodes(nodes, is_opt_in);
        for (followed, ..) in group.follows.iter().filter(|_| !group.uses.is_empty()) {
            let theirs = groups[*followed].possible_nodes(nodes, is_opt_in);
            possible.retain(|node| theirs.iter().any(|it| it.name == node.name));
        }
        let why = if !group.uses.is_empty() && !possible.iter().any(has_room) {
            "no node had room for it"
        } else if group.waits_for.iter().any(lacks_copies) {
            "it waited for more copies than can run"
        } else {
            continue;
        };
        report.differs(
            &group.section.origin(),
            format!("{why}, so a rule in the file keeps it from every node"),
        );
        groups[index].forbid(false, why);
    }
}
