//! A topological sort of groups that tolerates cycles.

use crate::ids::{GroupIx, IndexVec};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// An ordering edge: `then` comes after `first`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Edge {
    pub(crate) first: GroupIx,
    pub(crate) then: GroupIx,
    /// Whether the edge is mandatory rather than a preference.
    pub(crate) is_mandatory: bool,
}

/// Sorts all groups. The next group is always one without unsorted predecessors, chosen by rank and then by name. If
/// there is none, a preference is violated. A cycle of mandatory edges is broken at its first group.
pub(crate) fn topological_order<K: Ord>(
    count: usize,
    mut edges: Vec<Edge>,
    rank: impl Fn(GroupIx) -> K,
) -> Vec<GroupIx> {
    edges.retain(|edge| edge.first != edge.then);
    edges.sort_unstable();
    edges.dedup();
    // For each group: the numbers of unsorted mandatory and preferred predecessors.
    let mut waits = IndexVec::<GroupIx, [u32; 2]>::filled(count, [0; 2]);
    for edge in &edges {
        waits[edge.then][usize::from(!edge.is_mandatory)] += 1;
    }
    let key = |waits: [u32; 2], ix: GroupIx| Reverse((waits.map(|count| count > 0), rank(ix), ix));
    let mut queue: BinaryHeap<_> = waits.iter().map(|(ix, waits)| key(*waits, ix)).collect();
    let mut is_done = IndexVec::<GroupIx, bool>::filled(count, false);
    let mut order = Vec::with_capacity(count);
    while let Some(Reverse((.., ix))) = queue.pop() {
        // A group is pushed again when one of its counts reaches zero, so the heap may hold stale entries.
        if std::mem::replace(&mut is_done[ix], true) {
            continue;
        }
        order.push(ix);
        let begin = edges.partition_point(|edge| edge.first < ix);
        for edge in edges[begin..].iter().take_while(|edge| edge.first == ix) {
            let remaining = &mut waits[edge.then][usize::from(!edge.is_mandatory)];
            *remaining -= 1;
            if *remaining == 0 && !is_done[edge.then] {
                queue.push(key(waits[edge.then], edge.then));
            }
        }
    }
    order
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ordered(count: usize, edges: &[(usize, usize, bool)]) -> Vec<usize> {
        let edge = |(then, first, must): &(usize, usize, bool)| Edge {
            first: GroupIx(*first),
            then: GroupIx(*then),
            is_mandatory: *must,
        };
        topological_order(count, edges.iter().map(edge).collect(), |_| ())
            .into_iter()
            .map(|ix| ix.0)
            .collect()
    }

    #[test]
    fn mandatory_edges_override_preferences() {
        assert_eq!(ordered(3, &[]), [0, 1, 2]);
        assert_eq!(ordered(3, &[(0, 1, true), (1, 2, false)]), [2, 1, 0]);
        assert_eq!(ordered(2, &[(0, 1, true), (1, 0, false)]), [1, 0]);
    }

    #[test]
    fn cycle_is_broken_by_name() {
        assert_eq!(ordered(3, &[(0, 2, true), (2, 0, true), (1, 0, true)]), [0, 1, 2]);
        assert_eq!(ordered(2, &[(1, 0, false), (0, 1, false), (1, 1, true)]), [0, 1]);
    }
}
