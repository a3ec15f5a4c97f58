//! Checks that groups that must share a node have a possible owner in common.

use super::graph::explain_colocation;
use crate::check::circles::join_truncated;
use crate::check::links::Links;
use crate::check::order::group_name;
use crate::findings::Findings;
use crate::read::LocatedGroup;
use model::NodeName;
use std::collections::BTreeSet;

/// Tracks the pairs of groups that were already reported.
#[derive(Default)]
pub(super) struct OwnerCheck {
    reported: BTreeSet<(usize, usize)>,
}

impl OwnerCheck {
    /// Returns the common possible owners, or `None` if any node is allowed. An empty set is reported as an error.
    pub(super) fn check<'g>(
        &mut self,
        groups: &'g [LocatedGroup],
        links: &Links<'_>,
        colocated: &[usize],
        findings: &mut Findings<'_>,
    ) -> Option<BTreeSet<&'g NodeName>> {
        let mut common: Option<BTreeSet<&NodeName>> = None;
        let limited = colocated.iter().copied().filter(|index| !groups[*index].possible.is_empty());
        for index in limited.clone() {
            let own = possible_owners(&groups[index]);
            let rest = match common {
                None => own,
                Some(before) => before.intersection(&own).copied().collect(),
            };
            if rest.is_empty() {
                let mut earlier = limited.clone().take_while(|other| *other != index);
                let other = earlier.find(|other| {
                    possible_owners(&groups[*other]).is_disjoint(&possible_owners(&groups[index]))
                });
                self.report(groups, links, colocated, (index, other), findings);
                return Some(rest);
            }
            common = Some(rest);
        }
        common
    }

    fn report(
        &mut self,
        groups: &[LocatedGroup],
        links: &Links<'_>,
        colocated: &[usize],
        (index, other): (usize, Option<usize>),
        findings: &mut Findings<'_>,
    ) {
        if !self.reported.insert((index, other.unwrap_or(index))) {
            return;
        }
        let group = &groups[index];
        let Some(first) = group.possible.first() else { return };
        let own = join_truncated(owner_names(group), ", ");
        let message = match other {
            Some(other) => {
                let chain = explain_colocation(groups, links, colocated, index, other, findings);
                let line = groups[other].possible.first().map_or(0, |at| findings.line(&at.span));
                format!(
                    "{} (possible owners: {own}) and {} (line {line}: {}) have no possible owner in common, but \
                     must run on the same node: {chain}",
                    group.label(),
                    groups[other].label(),
                    join_truncated(owner_names(&groups[other]), ", ")
                )
            }
            None => {
                let others = colocated.iter().filter(|other| **other != index);
                let others = others.map(|other| format!("`{}`", group_name(groups, *other))).collect();
                format!(
                    "{} (possible owners: {own}) has no possible owner in common with all the groups that must \
                     run on the same node: {}",
                    group.label(),
                    join_truncated(others, ", ")
                )
            }
        };
        findings.error(&first.span, message);
    }
}

fn possible_owners(group: &LocatedGroup) -> BTreeSet<&NodeName> {
    group.possible.iter().map(|at| &at.value).collect()
}

fn owner_names(group: &LocatedGroup) -> Vec<String> {
    group.possible.iter().map(|at| at.value.to_string()).collect()
}
