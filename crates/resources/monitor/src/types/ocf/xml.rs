//! Parses an agent's XML output, which is untrusted. The caller limits its length, and this module limits the tree.

pub(super) use xml::Element;
use xml::Limits;

/// The metadata of known agents is at most 6 elements deep, and has at most 300 elements with 7 attributes each.
const LIMITS: Limits = Limits { depth: 16, elements: 10_000, attributes: 32 };

/// Parses a document.
pub(super) fn parse(text: &str) -> Result<Element, String> {
    xml::parse(text, LIMITS).map_err(|error| error.to_string())
}
