//! Checks that no group excludes another group that it is colocated with.

use super::graph::{Graph, why};
use crate::check::links::{Link, Links};
use crate::check::order::name;
use crate::findings::Findings;
use crate::read::PlacedGroup;
use std::collections::BTreeSet;

/// Tracks the exclusions that were already reported, by their byte offsets.
#[derive(Default)]
pub(super) struct Refusals {
    told: BTreeSet<usize>,
}

impl Refusals {
    pub(super) fn check(
        &mut self,
        groups: &[PlacedGroup],
        links: &Links<'_>,
        graph: &Graph,
        colocated: &[usize],
        findings: &mut Findings<'_>,
    ) {
        for index in colocated {
            let hard = links.never_with[*index].iter().map(|link| (link, "never runs with"));
            let soft = links.anti_affinity[*index].iter().map(|link| (link, "has anti-affinity with"));
            for (link, relation) in hard.chain(soft) {
                if graph.is_here(link.to, link.primary) && self.told.insert(link.span.start) {
                    let message = message(groups, links, colocated, *index, link, relation, findings);
                    if relation == "never runs with" {
                        findings.error(link.span, message);
                    } else {
                        findings.warning(link.span, message);
                    }
                }
            }
        }
    }
}

fn message(
    groups: &[PlacedGroup],
    links: &Links<'_>,
    colocated: &[usize],
    index: usize,
    link: &Link<'_>,
    relation: &str,
    findings: &Findings<'_>,
) -> String {
    let primary = if link.primary { ":primary" } else { "" };
    let chain = why(groups, links, colocated, index, link.to, findings);
    let (one, other) = (name(groups, index), name(groups, link.to));
    format!("group `{one}` {relation} `{other}{primary}`, but must run on the same node: {chain}")
}
