//! Resource and operation defaults whose rules select an agent or an operation.

use super::Translation;
use super::cib::Pairs;
use crate::report::Report;
use crate::words::parse_duration_ms;
use crate::xml::Element;

/// The primitive or template that names the agent, and the name and interval of an operation.
#[derive(Clone, Copy, Default)]
pub(super) struct Subject<'s> {
    pub(super) agent: Option<&'s Element>,
    pub(super) operation: Option<(&'s str, &'s str)>,
}

impl Subject<'_> {
    /// Evaluates a rule. Returns `None` if it depends on anything else, such as the node or the time.
    pub(super) fn satisfies(self, part: &Element) -> Option<bool> {
        match part.name.as_str() {
            "rsc_expression" => Some(self.agent.is_some_and(|agent| {
                let matches = |key: &&str| part.get(key).is_none_or(|value| value == agent.text(key));
                ["class", "provider", "type"].iter().all(matches)
            })),
            "op_expression" => Some(self.operation.is_some_and(|(name, interval)| {
                let matches = |wanted| parse_duration_ms(wanted) == parse_duration_ms(interval);
                part.text("name") == name && part.get("interval").is_none_or(matches)
            })),
            "rule" if !part.children.is_empty() => {
                // The schema requires a score, which has no effect here.
                part.mark_read("score");
                let results: Vec<bool> =
                    part.children.iter().map(|child| self.satisfies(child)).collect::<Option<_>>()?;
                Some(if super::rules::is_disjunction(part) {
                    results.contains(&true)
                } else {
                    !results.contains(&false)
                })
            }
            _ => None,
        }
    }
}

impl<'c> Translation<'c> {
    /// The values of `rsc_defaults` or `op_defaults` that apply to a subject.
    pub(super) fn defaults_for(&self, section: &'static str, subject: Subject<'_>) -> Pairs<'c> {
        // `Translation::new` has reported the sets that cannot be evaluated.
        let sections = self.configuration.children_named(section);
        self.cib.pairs_for(sections, "meta_attributes", Some(subject), &mut Report::default())
    }
}
