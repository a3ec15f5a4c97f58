//! Tracks the `runs_with` targets that cannot be on a node, for the groups that have several targets.
//!
//! A target is *missing* on a node if its turn has ended and it was not placed there. Before that, it is missing if the
//! node is not eligible for it, or if one of its own targets is missing there.

use super::is_eligible;
use crate::ids::{GroupIx, IndexVec, NodeIx};
use crate::placement::pass::PlacementPass;
use crate::problem::Problem;
use std::collections::BTreeSet;

/// The missing targets of the tracked groups: those with several targets, and all groups that they follow.
pub(in crate::placement) struct MissingTargets {
    /// For each group: the tracked groups that name it, each with the index of that entry in its `runs_with`.
    references: IndexVec<GroupIx, Vec<(GroupIx, usize)>>,
    /// A tracked group, a node, and the index in `runs_with` of a target that is missing there.
    missing: BTreeSet<(GroupIx, NodeIx, usize)>,
}

impl MissingTargets {
    /// No target is missing until [`update_missing_targets`] has been called for it.
    pub(in crate::placement) fn new(problem: &Problem<'_>) -> Self {
        let mut references = IndexVec::filled(problem.groups.len(), Vec::new());
        let joins = problem.groups.iter().filter(|(_, group)| group.runs_with.len() > 1);
        let mut queue: Vec<GroupIx> = joins.map(|(ix, _)| ix).collect();
        let mut tracked: BTreeSet<GroupIx> = queue.iter().copied().collect();
        while let Some(ix) = queue.pop() {
            for (index, target) in problem.groups[ix].runs_with.iter().enumerate() {
                references[target.group].push((ix, index));
                if tracked.insert(target.group) {
                    queue.push(target.group);
                }
            }
        }
        Self { references, missing: BTreeSet::new() }
    }

    /// Whether a group is tracked and has a missing target on a node.
    pub(super) fn has_any(&self, ix: GroupIx, node: NodeIx) -> bool {
        self.missing.range((ix, node, 0)..=(ix, node, usize::MAX)).next().is_some()
    }
}

/// Records where a group is missing. Must be called for each group at the start of a pass, and at the end of its turn.
/// A search that reassigns the group later changes nothing, because it reassigns only groups without followers.
pub(in crate::placement) fn update_missing_targets(pass: &mut PlacementPass<'_>, ix: GroupIx) {
    if pass.missing_targets.references[ix].is_empty() {
        return;
    }
    for node in pass.problem.nodes.indices() {
        // One call either only adds or only removes entries for a node, so the loop also ends on a cycle.
        let mut changed = vec![ix];
        while let Some(target) = changed.pop() {
            update_references(pass, target, node, &mut changed);
        }
    }
}

/// Updates the entries for one target on one node. Appends the groups for which `has_any` changes to `changed`.
fn update_references(
    pass: &mut PlacementPass<'_>,
    target: GroupIx,
    node: NodeIx,
    changed: &mut Vec<GroupIx>,
) {
    let problem = pass.problem;
    let is_possible = is_eligible(pass, target, node) && !pass.missing_targets.has_any(target, node);
    for (follower, index) in pass.missing_targets.references[target].clone() {
        let is_available = match pass.is_placed(target) {
            true => pass.is_target_on(problem.groups[follower].runs_with[index], node),
            false => is_possible,
        };
        let targets = &mut pass.missing_targets;
        let had_any = targets.has_any(follower, node);
        match is_available {
            true => targets.missing.remove(&(follower, node, index)),
            false => targets.missing.insert((follower, node, index)),
        };
        if targets.has_any(follower, node) != had_any {
            pass.summaries.invalidate_on(problem, follower, node);
            changed.push(follower);
        }
    }
}
