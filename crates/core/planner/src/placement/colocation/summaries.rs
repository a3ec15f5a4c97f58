//! Determines whether all followers of a group can run on a node, from cached summaries of its direct followers.

use super::{has_conflict, is_eligible, needs_retry, would_follow};
use crate::ids::{GroupIx, NodeIx};
use crate::placement::ChosenNode;
use crate::placement::pass::PlacementPass;
use crate::problem::Problem;
use std::collections::BTreeMap;

/// For a group and a node: the summary of the group together with its followers.
///
/// Invariant: if a group has an entry for a node, so has each of its followers.
#[derive(Default)]
pub(in crate::placement) struct Summaries(BTreeMap<(GroupIx, NodeIx), Summary>);

/// The combined requirements of a set of followers on one node.
#[derive(Default)]
pub(super) struct Summary {
    /// One of the followers cannot run there for a reason other than capacity, or is only retried there.
    is_blocked: bool,
    /// The number of branches that contain a follower with several targets. Two of them may contain the same follower,
    /// whose demand is then counted twice.
    joined_branches: usize,
    /// The demand for each measure that a follower uses.
    demands: BTreeMap<usize, Demand>,
}

/// The demand of a set of followers for one measure.
#[derive(Clone, Copy)]
struct Demand {
    /// The usage of the followers that the pass does not count on the node yet.
    additional: u64,
    priority_min: i32,
    /// The position in the placement order, and the priority, of the last follower that uses the measure.
    last: (usize, i32),
}

impl Summary {
    /// The summary of one follower without its own followers.
    fn of_follower(pass: &PlacementPass<'_>, ix: GroupIx, node: NodeIx) -> Self {
        let group = &pass.problem.groups[ix];
        let demand = |amount: u64| Demand {
            additional: if pass.is_pending(ix, node) { 0 } else { amount },
            priority_min: group.priority,
            last: (pass.position(ix), group.priority),
        };
        let has_several_targets = group.runs_with.len() > 1;
        Self {
            is_blocked: !is_eligible(pass, ix, node)
                || needs_retry(pass, ix, node)
                || has_conflict(pass, ix, node)
                || (has_several_targets && pass.missing_targets.has_any(ix, node)),
            joined_branches: has_several_targets.into(),
            demands: group.uses.iter().map(|(measure, amount)| (*measure, demand(*amount))).collect(),
        }
    }

    /// Adds the obstacles and demands of other followers.
    fn add_requirements(&mut self, other: &Self) {
        self.is_blocked |= other.is_blocked;
        for (measure, more) in &other.demands {
            let demand = self.demands.entry(*measure).or_insert(Demand { additional: 0, ..*more });
            demand.additional = demand.additional.saturating_add(more.additional);
            demand.priority_min = demand.priority_min.min(more.priority_min);
            demand.last = demand.last.max(more.last);
        }
    }

    /// Whether these followers of `head` can all run on the node with it; `None` if only an evaluation can tell.
    ///
    /// An evaluation reserves capacity in placement order, and a lower priority displaces less. So all followers fit if
    /// their total demand fits at the lowest priority. The converse holds if the last follower has that priority, as it
    /// has unless preferences form a cycle.
    pub(super) fn can_all_run(&self, pass: &PlacementPass<'_>, head: GroupIx, node: NodeIx) -> Option<bool> {
        if self.is_blocked {
            return Some(false);
        }
        let head_uses = &pass.problem.groups[head].uses;
        let exceeds_capacity = |(measure, demand): &(&usize, &Demand)| {
            let (fixed, _) = pass.capacity_used(node, **measure, demand.priority_min);
            let own = head_uses.iter().find(|(of, _)| of == *measure).map_or(0, |(_, amount)| *amount);
            let needed = fixed.saturating_add(own).saturating_add(demand.additional);
            pass.problem.nodes[node].capacity[**measure].is_some_and(|capacity| needed > capacity)
        };
        let Some((_, excess)) = self.demands.iter().find(exceeds_capacity) else { return Some(true) };
        let is_exact = self.joined_branches < 2 && excess.last.1 == excess.priority_min;
        is_exact.then_some(false)
    }
}

impl Summaries {
    /// Removes the entry of a group for a node, and the entries that include it.
    pub(super) fn invalidate_on(&mut self, problem: &Problem<'_>, ix: GroupIx, node: NodeIx) {
        let mut queue = vec![ix];
        while let Some(ix) = queue.pop() {
            if self.0.remove(&(ix, node)).is_some() {
                queue.extend(problem.groups[ix].runs_with.iter().map(|target| target.group));
            }
        }
    }

    fn cached_nodes(&self, ix: GroupIx) -> impl Iterator<Item = NodeIx> {
        self.0.range((ix, NodeIx(0))..=(ix, NodeIx(usize::MAX))).map(|((_, node), _)| *node)
    }
}

/// Removes the entries that change when a group is placed on these nodes, or withdrawn from them.
pub(in crate::placement) fn invalidate_summaries(
    pass: &mut PlacementPass<'_>,
    ix: GroupIx,
    places: &[ChosenNode],
) {
    let (problem, group) = (pass.problem, &pass.problem.groups[ix]);
    let mut stale: Vec<(GroupIx, NodeIx)> = pass.summaries.cached_nodes(ix).map(|node| (ix, node)).collect();
    for (other, scope) in group.never_with.iter().chain(&group.primary_never_with) {
        let is_affected =
            |node: &NodeIx| places.iter().any(|at| pass.is_same_location(at.node, *node, *scope));
        stale.extend(pass.summaries.cached_nodes(*other).filter(is_affected).map(|node| (*other, node)));
    }
    for (ix, node) in stale {
        pass.summaries.invalidate_on(problem, ix, node);
    }
}

/// The summary of all followers of a group. `runs_with` must have no cycle.
pub(super) fn summarize_followers(pass: &mut PlacementPass<'_>, head: GroupIx, node: NodeIx) -> Summary {
    // A depth-first search without recursion, because a chain can have thousands of links.
    let mut stack: Vec<GroupIx> = uncached_followers(pass, head, node).collect();
    while let Some(ix) = stack.last().copied() {
        if pass.summaries.0.contains_key(&(ix, node)) {
            stack.pop();
            continue;
        }
        stack.extend(uncached_followers(pass, ix, node));
        if stack.last() == Some(&ix) {
            let (mut summary, own) = (merge_followers(pass, ix, node), Summary::of_follower(pass, ix, node));
            summary.add_requirements(&own);
            summary.joined_branches = summary.joined_branches.max(own.joined_branches);
            pass.summaries.0.insert((ix, node), summary);
        }
    }
    merge_followers(pass, head, node)
}

fn direct_followers(pass: &PlacementPass<'_>, ix: GroupIx) -> impl Iterator<Item = GroupIx> {
    pass.problem.groups[ix].colocated.iter().copied().filter(|follower| would_follow(pass, *follower))
}

fn uncached_followers(pass: &PlacementPass<'_>, ix: GroupIx, node: NodeIx) -> impl Iterator<Item = GroupIx> {
    direct_followers(pass, ix).filter(move |follower| !pass.summaries.0.contains_key(&(*follower, node)))
}

/// Merges the entries of a group's direct followers, which must all exist.
fn merge_followers(pass: &PlacementPass<'_>, ix: GroupIx, node: NodeIx) -> Summary {
    let mut merged = Summary::default();
    for follower in direct_followers(pass, ix) {
        let branch = &pass.summaries.0[&(follower, node)];
        merged.add_requirements(branch);
        merged.joined_branches = merged.joined_branches.saturating_add(branch.joined_branches);
        // A cycle of preferences can place this group before the head, and then on another node.
        if let [target] = pass.problem.groups[follower].runs_with[..] {
            merged.is_blocked |= pass.is_placed(ix) && !pass.is_target_on(target, node);
        }
    }
    merged
}
