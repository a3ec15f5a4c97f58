//! Reads `[group.clones]`, which makes a group run on several nodes.

use super::Section;
use crate::findings::Findings;
use crate::keys::CLONES;
use crate::place::Span;
use model::desired::Clones;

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
    section.check_keys(&CLONES.key_names(), findings);
    let mut value = Clones::default();
    let mut spans = CLONES.read_fields(&section, &mut value, findings);
    let [min, max, primaries, interleave] =
        ["min", "max", "primaries", "interleave"].map(|key| spans.remove(key));
    Some(LocatedClones { span: section.span, min, max, primaries, interleave, value })
}
