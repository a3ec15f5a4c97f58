//! Finds the groups for which no node is ready. They are started on a best-effort basis on the least affected node.

use super::constraints::{self, Exclusion};
use crate::ids::GroupIx;
use crate::problem::Problem;
use crate::view::Degree;
use model::desired::WhenNoneReady;

/// Sets `none_ready` on those groups. Capacity and colocation are deliberately ignored: a group waits for a node that
/// is ready but full, and is not placed on a node that was never validated.
pub(crate) fn mark_none_ready(problem: &mut Problem<'_>, policy: WhenNoneReady) {
    let is_unvalidated = |degree: &Degree| *degree == Degree::NotReady;
    let has_unvalidated = problem
        .nodes
        .iter()
        .any(|(_, node)| node.not_ready.iter().any(|entry| is_unvalidated(&entry.degree)));
    if policy == WhenNoneReady::Stay || !has_unvalidated {
        return;
    }
    let groups: Vec<GroupIx> = problem.groups.iter().map(|(ix, _)| ix).collect();
    let none_ready: Vec<GroupIx> = groups.into_iter().filter(|ix| is_none_ready(problem, *ix)).collect();
    for ix in none_ready {
        problem.groups[ix].none_ready = true;
    }
}

/// Evaluates the group as if it ran nowhere: the question is where it could be started, and the result must not change
/// when a plan is executed.
fn is_none_ready(problem: &Problem<'_>, ix: GroupIx) -> bool {
    let exclusions = problem.nodes.indices().map(|node| {
        (
            constraints::static_exclusion(problem, ix, node, false),
            constraints::readiness_degree(problem, ix, node, false),
        )
    });
    let mut has_fallback = false;
    for (exclusion, degree) in exclusions {
        match exclusion {
            None => return false,
            Some(Exclusion::NotReady(..)) => has_fallback |= degree == Some(Degree::NotReady),
            Some(_) => {}
        }
    }
    has_fallback
}
