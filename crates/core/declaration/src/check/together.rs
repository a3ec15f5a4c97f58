//! Checks sets of colocated groups (`runs_with`): they need a common possible owner with enough capacity,
//! and none of them may exclude another.
//!
//! If `a` runs with `b` and `b` runs on a single node, each implies the other on that node. If `b` is a
//! clone, `a` implies an instance of `b`, but not the reverse. Likewise, the primary of a clone implies an
//! instance of that clone. These implications form a directed graph in which everything reachable from a
//! vertex runs on the same node.
//!
//! Rules, readiness and other running groups are not considered, because they change at run time. The
//! problems reported here persist until the configuration changes.

mod capacity;
mod graph;
mod owners;
mod refusal;

use super::links::Links;
use crate::findings::Findings;
use crate::read::{LocatedGroup, LocatedNode};
use graph::ColocationGraph;
pub(super) use graph::runs_on_one_node;

/// The total work budget for graph traversal. A file with thousands of chained clones could exceed it; the
/// remaining problems are then left to the planner to report.
const STEPS_MAX: usize = 2_000_000;

pub(super) fn check(
    groups: &[LocatedGroup],
    nodes: &[LocatedNode],
    links: &Links<'_>,
    findings: &mut Findings<'_>,
) {
    let mut graph = ColocationGraph::new(groups, links);
    let mut exclusions = refusal::ExclusionCheck::default();
    let mut owners = owners::OwnerCheck::default();
    let capacities = capacity::Capacities::new(nodes);
    let mut steps = STEPS_MAX;
    for start in 0..groups.len() {
        // A group that is always colocated with an earlier one was already checked with it.
        if !graph.is_root(start) {
            continue;
        }
        let colocated = graph.colocated_groups(start);
        let cost = colocated.iter().map(|group| 1 + groups[*group].possible.len()).sum();
        let Some(left) = steps.checked_sub(cost) else { return };
        steps = left;
        exclusions.check(groups, links, &graph, &colocated, findings);
        let common = owners.check(groups, links, &colocated, findings);
        capacities.check(groups, &colocated, common.as_ref(), findings);
        if findings.is_full() {
            return;
        }
    }
}
