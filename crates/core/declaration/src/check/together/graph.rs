//! The colocation graph: which groups must run on the same node as others.

use crate::check::links::Links;
use crate::check::order::group_name;
use crate::findings::Findings;
use crate::read::LocatedGroup;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Vertices `0..groups` are the groups (one instance, for a clone), and the next `groups` vertices are their
/// primaries. Vertices that are always on the same node are merged into a set, whose root is its smallest index.
pub(super) struct ColocationGraph {
    groups: usize,
    /// The union-find parent of each vertex. A root is its own parent.
    parent: Vec<usize>,
    /// For each root, the other roots that must be on the same node.
    implies: BTreeMap<usize, Vec<usize>>,
    /// For each root, the members of its set.
    members: BTreeMap<usize, Vec<usize>>,
    reached: BTreeSet<usize>,
}

impl ColocationGraph {
    pub(super) fn new(groups: &[LocatedGroup], links: &Links<'_>) -> Self {
        let count = groups.len();
        let mut graph = Self {
            groups: count,
            parent: (0..2 * count).collect(),
            implies: BTreeMap::new(),
            members: BTreeMap::new(),
            reached: BTreeSet::new(),
        };
        let mut implied = Vec::new();
        for (index, others) in links.runs_with.iter().enumerate() {
            for link in others {
                let target = graph.vertex(link.to, link.primary);
                if runs_on_one_node(&groups[link.to], link.primary) {
                    graph.unite(index, target);
                } else {
                    implied.push((index, target));
                }
            }
        }
        implied.extend((0..count).map(|index| (count + index, index)));
        for (from, to) in implied {
            let (from, to) = (graph.find_root(from), graph.find_root(to));
            if from != to {
                graph.implies.entry(from).or_default().push(to);
            }
        }
        for vertex in 0..2 * count {
            let root = graph.find_root(vertex);
            graph.members.entry(root).or_default().push(vertex);
        }
        graph
    }

    /// Returns the vertex of a group or of its primary.
    fn vertex(&self, group: usize, primary: bool) -> usize {
        if primary { self.groups + group } else { group }
    }

    /// Returns whether no earlier vertex is always on the same node as this one.
    pub(super) fn is_root(&mut self, vertex: usize) -> bool {
        self.find_root(vertex) == vertex
    }

    /// Returns the groups that must be on the same node as this vertex, in file order.
    pub(super) fn colocated_groups(&mut self, vertex: usize) -> Vec<usize> {
        let start = self.find_root(vertex);
        self.reached = BTreeSet::from([start]);
        let mut open = vec![start];
        while let Some(current) = open.pop() {
            for next in self.implies.get(&current).into_iter().flatten() {
                if self.reached.insert(*next) {
                    open.push(*next);
                }
            }
        }
        let all = self.reached.iter().filter_map(|root| self.members.get(root)).flatten();
        let mut groups: Vec<usize> = all.copied().filter(|vertex| *vertex < self.groups).collect();
        groups.sort_unstable();
        groups
    }

    /// Returns whether a group, or its primary, was reached by the last call to `colocated_groups`.
    pub(super) fn was_reached(&self, group: usize, primary: bool) -> bool {
        let mut vertex = self.vertex(group, primary);
        while self.parent[vertex] != vertex {
            vertex = self.parent[vertex];
        }
        self.reached.contains(&vertex)
    }

    fn find_root(&mut self, vertex: usize) -> usize {
        let mut root = vertex;
        while self.parent[root] != root {
            // Path halving speeds up later lookups.
            self.parent[root] = self.parent[self.parent[root]];
            root = self.parent[root];
        }
        root
    }

    fn unite(&mut self, this: usize, other: usize) {
        let (this, other) = (self.find_root(this), self.find_root(other));
        self.parent[this.max(other)] = this.min(other);
    }
}

/// Returns whether the group, or its primary, runs on only one node.
pub(in crate::check) fn runs_on_one_node(group: &LocatedGroup, primary: bool) -> bool {
    group.policy.clones.as_ref().is_none_or(|clones| primary && clones.value.primaries == 1)
}

/// Describes the chain of links that colocates two groups: "`a` runs with `b` (line 7), …". The result is
/// empty if the groups are the same or no chain connects them.
pub(super) fn explain_colocation(
    groups: &[LocatedGroup],
    links: &Links<'_>,
    colocated: &[usize],
    from: usize,
    to: usize,
    findings: &Findings<'_>,
) -> String {
    let mut neighbours: BTreeMap<usize, Vec<(usize, String)>> = BTreeMap::new();
    for index in colocated {
        for link in &links.runs_with[*index] {
            let line = findings.line(link.span);
            let primary = if link.primary { ":primary" } else { "" };
            let (this, other) = (group_name(groups, *index), group_name(groups, link.to));
            let step = format!("`{this}` runs with `{other}{primary}` (line {line})");
            neighbours.entry(*index).or_default().push((link.to, step.clone()));
            neighbours.entry(link.to).or_default().push((*index, step));
        }
    }
    let mut came_from: BTreeMap<usize, (usize, &str)> = BTreeMap::new();
    let mut open = VecDeque::from([from]);
    while let Some(index) = open.pop_front() {
        for (next, step) in neighbours.get(&index).into_iter().flatten() {
            if *next != from && !came_from.contains_key(next) {
                came_from.insert(*next, (index, step));
                open.push_back(*next);
            }
        }
    }
    let mut steps = Vec::new();
    let mut index = to;
    while let Some((before, step)) = came_from.get(&index) {
        steps.push((*step).to_owned());
        index = *before;
    }
    steps.reverse();
    crate::check::circles::join_truncated(steps, ", ")
}
