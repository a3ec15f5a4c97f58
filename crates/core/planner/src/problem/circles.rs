//! Breaks dependency cycles. `apply` rejects a configuration that contains one, but the planner must accept any input,
//! so it drops one edge of each cycle, deterministically.

/// Returns the back edges of a depth-first search as (dependent, dependency). Removing them leaves no cycle.
/// `dependencies` yields the dependencies of each index below `count`.
pub(super) fn closing<I: Iterator<Item = usize>>(
    count: usize,
    dependencies: impl Fn(usize) -> I,
) -> Vec<(usize, usize)> {
    #[derive(Clone, Copy, PartialEq)]
    enum Seen {
        NotYet,
        Above,
        Done,
    }
    let mut found = Vec::new();
    let mut visits = vec![Seen::NotYet; count];
    let mut path = Vec::new();
    for root in 0..count {
        path.push((root, None));
        while let Some((dependent, remaining)) = path.last_mut() {
            let dependent = *dependent;
            if remaining.is_none() && visits[dependent] == Seen::Done {
                path.pop();
                continue;
            }
            visits[dependent] = Seen::Above;
            let next = remaining.get_or_insert_with(|| dependencies(dependent)).next();
            match next.map(|dependency| (dependency, visits[dependency])) {
                None => {
                    visits[dependent] = Seen::Done;
                    path.pop();
                }
                Some((dependency, Seen::Above)) => found.push((dependent, dependency)),
                Some((dependency, Seen::NotYet)) => path.push((dependency, None)),
                Some((_, Seen::Done)) => {}
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::closing;

    fn dropped_needs(dependencies: &[&[usize]]) -> Vec<(usize, usize)> {
        closing(dependencies.len(), |dependent| dependencies[dependent].iter().copied())
    }

    #[test]
    fn one_need_of_each_circle_is_found() {
        assert_eq!(dropped_needs(&[&[], &[0], &[0, 1]]), []);
        assert_eq!(dropped_needs(&[&[1], &[2], &[]]), []);
        assert_eq!(dropped_needs(&[&[0]]), [(0, 0)]);
        assert_eq!(dropped_needs(&[&[1], &[2], &[0], &[2]]), [(2, 0)]);
        assert_eq!(dropped_needs(&[&[1, 2], &[0], &[1, 0]]), [(1, 0), (2, 0)]);
    }
}
