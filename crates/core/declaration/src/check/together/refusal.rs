//! Checks that no group excludes another group that it is colocated with.

use super::graph::{ColocationGraph, explain_colocation};
use crate::check::links::{Link, Links};
use crate::check::order::group_name;
use crate::findings::Findings;
use crate::read::LocatedGroup;
use std::collections::BTreeSet;

/// Tracks the exclusions that were already reported, by their byte offsets.
#[derive(Default)]
pub(super) struct ExclusionCheck {
    reported: BTreeSet<usize>,
}

impl ExclusionCheck {
    pub(super) fn check(
        &mut self,
        groups: &[LocatedGroup],
        links: &Links<'_>,
        graph: &ColocationGraph,
        colocated: &[usize],
        findings: &mut Findings<'_>,
    ) {
        for index in colocated {
            let hard = links.never_with[*index].iter().map(|link| (link, "never runs with"));
            let soft = links.anti_affinity[*index].iter().map(|link| (link, "has anti-affinity with"));
            for (link, relation) in hard.chain(soft) {
                if graph.was_reached(link.to, link.primary) && self.reported.insert(link.span.start) {
                    let is_error = relation == "never runs with";
                    // The explanation traverses all colocated groups, so skip it if the finding is only counted.
                    let is_shown =
                        if is_error { !findings.is_full() } else { findings.has_room_for_warning() };
                    let message = match is_shown {
                        true => conflict_message(groups, links, colocated, *index, link, relation, findings),
                        false => String::new(),
                    };
                    if is_error {
                        findings.error(link.span, message);
                    } else {
                        findings.warning(link.span, message);
                    }
                }
            }
        }
    }
}

fn conflict_message(
    groups: &[LocatedGroup],
    links: &Links<'_>,
    colocated: &[usize],
    index: usize,
    link: &Link<'_>,
    relation: &str,
    findings: &Findings<'_>,
) -> String {
    let primary = if link.primary { ":primary" } else { "" };
    let chain = explain_colocation(groups, links, colocated, index, link.to, findings);
    let (this, other) = (group_name(groups, index), group_name(groups, link.to));
    format!("group `{this}` {relation} `{other}{primary}`, but must run on the same node: {chain}")
}
