//! Reads `[group.clones]`, which makes a group run on several nodes.

use super::{Section, keys};
use crate::findings::Findings;
use crate::place::{Located, Span};
use model::desired::Clones;

/// The maximum number of instances, equal to the maximum number of nodes in a file.
const INSTANCES_MAX: i64 = crate::parse::NODES_MAX as i64;

/// The clone settings, with the spans of their values.
pub(crate) struct LocatedClones {
    pub(crate) span: Span,
    pub(crate) min: Option<Span>,
    pub(crate) max: Option<Span>,
    pub(crate) primaries: Option<Span>,
    pub(crate) interleave: Option<Span>,
    pub(crate) value: Clones,
}

pub(super) fn read_clones(group: &Section<'_>, findings: &mut Findings<'_>) -> Option<LocatedClones> {
    let (table, span) = group.table("clones", "group.clones", findings)?;
    let section = Section::new(table, span, format!("`[group.clones]` of {}", group.label));
    section.check_keys(&keys::CLONES, findings);
    let default = Clones::default();
    let max: Option<Located<u32>> = section.number("max", 1..=INSTANCES_MAX, findings);
    let min: Option<Located<u32>> = section.number("min", 1..=INSTANCES_MAX, findings);
    let primaries: Option<Located<u32>> = section.number("primaries", 0..=INSTANCES_MAX, findings);
    let interleave = section.flag("interleave", findings);
    let one_by_one = section.flag("one_by_one", findings);
    let value = Clones {
        max: max.as_ref().map(|at| at.value),
        min: min.as_ref().map_or(default.min, |at| at.value),
        interleave: interleave.as_ref().is_some_and(|at| at.value),
        one_by_one: one_by_one.is_some_and(|at| at.value),
        primaries: primaries.as_ref().map_or(default.primaries, |at| at.value),
        promote_stale: section.flag("promote_stale", findings).is_some_and(|at| at.value),
    };
    Some(LocatedClones {
        span: section.span,
        min: min.map(|at| at.span),
        max: max.map(|at| at.span),
        primaries: primaries.map(|at| at.span),
        interleave: interleave.map(|at| at.span),
        value,
    })
}
