//! Finds cycles in a directed graph.

use std::collections::BTreeMap;

/// Calls `report` for each cycle with its vertices in path order, starting at the smallest index so that
/// messages follow the file. `needs[v]` lists the successors of `v`. Stops early if `report` returns `Stop`.
///
/// The search repeatedly removes vertices without successors. Every remaining vertex has a remaining
/// successor, so following successors must lead into a cycle. It is iterative because a chain can be as
/// long as the file.
pub(super) fn find_cycles(mut needs: Vec<Vec<usize>>, mut report: impl FnMut(&[usize]) -> Search) {
    while let Some(cycle) = first_cycle(&needs) {
        if report(&cycle) == Search::Stop {
            return;
        }
        for vertex in cycle {
            needs[vertex].clear();
        }
    }
}

/// Whether to continue searching for cycles.
#[derive(PartialEq, Eq)]
pub(super) enum Search {
    Stop,
    Continue,
}

/// Returns the edges of a cycle, including the edge from the last vertex to the first.
pub(super) fn cycle_edges(cycle: &[usize]) -> impl Iterator<Item = (usize, usize)> {
    cycle.iter().copied().zip(cycle.iter().copied().cycle().skip(1))
}

/// Joins the items for a message, truncating a long list.
pub(super) fn join_truncated(mut items: Vec<String>, separator: &str) -> String {
    /// The maximum number of items that keeps a message readable.
    const LISTED_MAX: usize = 12;
    let more = items.len().saturating_sub(LISTED_MAX);
    items.truncate(LISTED_MAX);
    if more > 0 {
        items.push(format!("… and {more} more"));
    }
    items.join(separator)
}

fn first_cycle(needs: &[Vec<usize>]) -> Option<Vec<usize>> {
    let mut needed_by: Vec<Vec<usize>> = vec![Vec::new(); needs.len()];
    let mut open: Vec<usize> = needs.iter().map(Vec::len).collect();
    for (vertex, others) in needs.iter().enumerate() {
        for other in others {
            needed_by[*other].push(vertex);
        }
    }
    let mut free: Vec<usize> = (0..needs.len()).filter(|vertex| open[*vertex] == 0).collect();
    while let Some(vertex) = free.pop() {
        for waiting in &needed_by[vertex] {
            open[*waiting] -= 1;
            if open[*waiting] == 0 {
                free.push(*waiting);
            }
        }
    }
    let mut vertex = open.iter().position(|count| *count > 0)?;
    let mut walked = Vec::new();
    let mut step_of: BTreeMap<usize, usize> = BTreeMap::new();
    loop {
        if let Some(step) = step_of.insert(vertex, walked.len()) {
            let mut cycle = walked.split_off(step);
            let smallest = (0..cycle.len()).min_by_key(|index| cycle[*index]).unwrap_or(0);
            cycle.rotate_left(smallest);
            return Some(cycle);
        }
        walked.push(vertex);
        vertex = *needs[vertex].iter().find(|other| open[**other] > 0)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all_cycles(needs: &[&[usize]]) -> Vec<Vec<usize>> {
        let mut all = Vec::new();
        find_cycles(needs.iter().map(|list| list.to_vec()).collect(), |cycle| {
            all.push(cycle.to_vec());
            Search::Continue
        });
        all
    }

    #[test]
    fn each_cycle_is_reported_once() {
        assert_eq!(all_cycles(&[&[1], &[2], &[]]), Vec::<Vec<usize>>::new());
        assert_eq!(all_cycles(&[&[1], &[0], &[3], &[4], &[2]]), [vec![0, 1], vec![2, 3, 4]]);
        assert_eq!(all_cycles(&[&[1, 2], &[], &[0, 1]]), [vec![0, 2]]);
    }

    #[test]
    fn long_cycle_is_truncated() {
        let names: Vec<String> = (0..20).map(|number| number.to_string()).collect();
        assert!(join_truncated(names, ", ").ends_with("10, 11, … and 8 more"));
        assert_eq!(cycle_edges(&[4, 7, 9]).collect::<Vec<_>>(), [(4, 7), (7, 9), (9, 4)]);
    }
}
