//! Checks that start ordering and colocation between groups have no cycles.
//!
//! Cycles that mix the two are errors too: if `db` starts after `ip`, and `ip` runs only where `db` runs,
//! neither can start first. The correct form is that `db` starts after `ip` and runs with it.
//!
//! Every alternative counts as an edge. Otherwise the cluster would encounter the cycle only when the other
//! alternatives are unavailable.

use super::circles::{Search, cycle_edges, find_cycles, join_truncated};
use super::links::{Link, Links};
use crate::findings::Findings;
use crate::place::Span;
use crate::read::LocatedGroup;
use std::collections::BTreeSet;

pub(super) fn check(groups: &[LocatedGroup], links: &Links<'_>, findings: &mut Findings<'_>) {
    let starts: LinkKind<'_, '_> = (&links.start_after, "starts after");
    let prefers: LinkKind<'_, '_> = (&links.prefer_after, "preferably starts after");
    let runs: LinkKind<'_, '_> = (&links.runs_with, "runs with");
    let reads: LinkKind<'_, '_> = (&links.reads_from, "reads from");
    let what = "start order cycle between groups";
    CycleReporter { groups, kinds: &[starts, prefers], kinds_min: 1, what, advice: "" }.report(findings);
    let what = "`runs_with` cycle between groups";
    let advice = "; put resources that belong together in one group";
    CycleReporter { groups, kinds: &[runs], kinds_min: 1, what, advice }.report(findings);
    let what = "none of these groups can start first";
    let advice =
        "; set `runs_with` or `reads_from` on the group that starts later, not on the one that starts first";
    CycleReporter { groups, kinds: &[starts, runs, reads], kinds_min: 2, what, advice }.report(findings);
}

/// The links of one kind, and the phrase that describes such a link in messages.
type LinkKind<'k, 'g> = (&'k [Vec<Link<'g>>], &'static str);

/// Reports cycles that consist of the given kinds of links.
struct CycleReporter<'k, 'g> {
    groups: &'g [LocatedGroup],
    kinds: &'k [LinkKind<'k, 'g>],
    /// The minimum number of different kinds in a cycle. Cycles with fewer are left to another reporter.
    kinds_min: usize,
    what: &'static str,
    advice: &'static str,
}

impl CycleReporter<'_, '_> {
    fn report(&self, findings: &mut Findings<'_>) {
        let links_from = |index: usize| self.kinds.iter().flat_map(move |(links, _)| &links[index]);
        let needs =
            (0..self.groups.len()).map(|index| links_from(index).map(|link| link.to).collect()).collect();
        find_cycles(needs, |cycle| {
            self.report_cycle(cycle, findings);
            if findings.is_full() { Search::Stop } else { Search::Continue }
        });
    }

    fn report_cycle(&self, cycle: &[usize], findings: &mut Findings<'_>) {
        let mut edges = Vec::new();
        let mut kinds = BTreeSet::new();
        let mut first: Option<&Span> = None;
        for (from, to) in cycle_edges(cycle) {
            let Some((span, phrase)) = self.find_link(from, to) else { continue };
            first = first.or(Some(span));
            kinds.insert(phrase);
            let line = findings.line(span);
            let (this, other) = (group_name(self.groups, from), group_name(self.groups, to));
            edges.push(format!("`{this}` {phrase} `{other}` (line {line})"));
        }
        if let Some(span) = first.filter(|_| kinds.len() >= self.kinds_min) {
            findings.error(span, format!("{}: {}{}", self.what, join_truncated(edges, ", "), self.advice));
        }
    }

    /// Returns the link from one group to another. If there are several, the first kind is used.
    fn find_link(&self, from: usize, to: usize) -> Option<(&Span, &'static str)> {
        self.kinds.iter().find_map(|(links, phrase)| {
            links[from].iter().find(|link| link.to == to).map(|link| (link.span, *phrase))
        })
    }
}

/// Returns the name of a group for messages, or `?` if it is invalid.
pub(super) fn group_name(groups: &[LocatedGroup], index: usize) -> &str {
    groups[index].name.as_ref().map_or("?", |name| name.value.as_str())
}
