//! Breaks dependency cycles. `apply` rejects a configuration that contains one, but the planner must accept any input,
//! so it drops one edge of each cycle, deterministically.

/// Returns the back edges of a depth-first search as (dependent, dependency). Removing them leaves no cycle.
/// `dependencies` yields the dependencies of each index below `count`.
pub(super) fn find_back_edges<I: Iterator<Item = usize>>(
    count: usize,
    dependencies: impl Fn(usize) -> I,
) -> Vec<(usize, usize)> {
    #[derive(Clone, Copy, PartialEq)]
    enum Visit {
        Unvisited,
        OnPath,
        Done,
    }
    let mut found = Vec::new();
    let mut visits = vec![Visit::Unvisited; count];
    let mut path = Vec::new();
    for root in 0..count {
        path.push((root, None));
        while let Some((dependent, remaining)) = path.last_mut() {
            let dependent = *dependent;
            if remaining.is_none() && visits[dependent] == Visit::Done {
                path.pop();
                continue;
            }
            visits[dependent] = Visit::OnPath;
            let next = remaining.get_or_insert_with(|| dependencies(dependent)).next();
            match next.map(|dependency| (dependency, visits[dependency])) {
                None => {
                    visits[dependent] = Visit::Done;
                    path.pop();
                }
                Some((dependency, Visit::OnPath)) => found.push((dependent, dependency)),
                Some((dependency, Visit::Unvisited)) => path.push((dependency, None)),
                Some((_, Visit::Done)) => {}
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::find_back_edges;

    fn back_edges(dependencies: &[&[usize]]) -> Vec<(usize, usize)> {
        find_back_edges(dependencies.len(), |dependent| dependencies[dependent].iter().copied())
    }

    #[test]
    fn finds_one_edge_of_each_cycle() {
        assert_eq!(back_edges(&[&[], &[0], &[0, 1]]), []);
        assert_eq!(back_edges(&[&[1], &[2], &[]]), []);
        assert_eq!(back_edges(&[&[0]]), [(0, 0)]);
        assert_eq!(back_edges(&[&[1], &[2], &[0], &[2]]), [(2, 0)]);
        assert_eq!(back_edges(&[&[1, 2], &[0], &[1, 0]]), [(1, 0), (2, 0)]);
    }
}
