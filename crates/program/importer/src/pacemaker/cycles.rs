//! Writes `runs_with` and `prefer_after` so that they form no cycle with `start_after`.
//!
//! Pacemaker places resources and orders their actions in separate steps, so a colocation may point against an order. In
//! Steadfast a group waits for the groups that it runs with.

use super::Group;
use crate::draft::quoted;
use crate::report::Report;
use std::collections::BTreeSet;

/// The groups that each group waits for.
struct Dependencies(Vec<Vec<usize>>);

impl Dependencies {
    fn of_start_order(groups: &[Group]) -> Self {
        Self(groups.iter().map(|group| [&group.waits_for[..], &group.waits_for_any].concat()).collect())
    }

    /// Whether `from` waits for `to`, directly or through other groups.
    fn has_path(&self, from: usize, to: usize) -> bool {
        let (mut left, mut seen) = (vec![from], BTreeSet::from([from]));
        while let Some(group) = left.pop() {
            left.extend(self.0[group].iter().filter(|next| seen.insert(**next)));
        }
        seen.contains(&to)
    }
}

/// Makes the orders optional through which the clone waits for a group that is to run with it.
fn weaken_orders(
    groups: &mut [Group],
    clone: usize,
    follower: usize,
    graph: &mut Dependencies,
    report: &mut Report,
) {
    for first in groups[clone].waits_for.clone() {
        if !graph.has_path(first, follower) {
            continue;
        }
        let (name, follower_name) = (groups[first].name.clone(), groups[follower].name.clone());
        let group = &mut groups[clone];
        for target in [name.clone(), format!("{name}:primary")] {
            let Some(origin) = group.section.remove_item("start_after", &quoted(&target)) else { continue };
            let text = format!(
                "the order became `prefer_after`, because `{follower_name}` must run with `{}`, whose instances now \
                 also run without `{name}`",
                group.name
            );
            report.differs(&origin, text);
            group.prefers_after.push((first, name.clone(), origin));
        }
        group.waits_for.retain(|other| *other != first);
        graph.0[clone].retain(|other| *other != first);
    }
}

/// Writes the mandatory colocations, and reverses those that would close a cycle. Both groups still share a node.
/// A colocation with a clone cannot be reversed, so the order yields to it.
pub(super) fn add_colocations(groups: &mut [Group], report: &mut Report) {
    let mut dependencies = Dependencies::of_start_order(groups);
    let all: Vec<_> = groups.iter_mut().map(|group| std::mem::take(&mut group.follows)).collect();
    for (index, links) in all.into_iter().enumerate() {
        for (followed, target, origin) in links {
            let is_symmetric = groups[index].clones.is_some() == groups[followed].clones.is_some()
                && target == groups[followed].name;
            if !is_symmetric && groups[followed].clones.is_some() {
                weaken_orders(groups, followed, index, &mut dependencies, report);
            }
            let (follower, followed, target) = if is_symmetric && dependencies.has_path(followed, index) {
                let name = groups[index].name.clone();
                let text = format!(
                    "the colocation is reversed, because `{target}` depends on `{name}`: both run on the same node, \
                     but `{name}` can now run without `{target}`"
                );
                report.differs(&origin, text);
                (followed, index, name)
            } else {
                (index, followed, target)
            };
            dependencies.0[follower].push(followed);
            groups[follower].section.push("runs_with", quoted(&target), &origin);
            groups[follower].follows.push((followed, target, origin));
        }
    }
}

/// Writes the optional orders. One that would close a cycle is omitted, so that no mandatory order is rejected for it.
pub(super) fn add_optional_orders(groups: &mut [Group], report: &mut Report) {
    let mut dependencies = Dependencies::of_start_order(groups);
    for (index, group) in groups.iter_mut().enumerate() {
        for (first, target, origin) in std::mem::take(&mut group.prefers_after) {
            if dependencies.has_path(first, index) {
                report.no_equivalent(&origin, format!("`{target}` already starts after `{}`", group.name));
            } else if !group.waits_for.contains(&first) {
                dependencies.0[index].push(first);
                group.section.push("prefer_after", quoted(&target), &origin);
            }
        }
    }
}
