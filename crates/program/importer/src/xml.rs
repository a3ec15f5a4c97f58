//! The elements of a CIB, parsed from XML or built from crmsh syntax.

use crate::report::{Origin, ParseError};
use xml::{ErrorKind, Limits};

/// A CIB is about a dozen levels deep. The limit bounds every recursion over the tree.
const LIMITS: Limits = Limits::with_depth(48);

#[derive(Debug, Clone, Default)]
pub(crate) struct Element {
    pub(crate) name: String,
    pub(crate) line: u32,
    pub(crate) attributes: Vec<(String, String)>,
    pub(crate) children: Vec<Element>,
}

impl Element {
    pub(crate) fn new(name: &str, line: u32, attributes: &[(&str, &str)]) -> Self {
        let mut element = Self { name: name.to_owned(), line, ..Self::default() };
        attributes.iter().for_each(|(name, value)| element.set(name, value));
        element
    }

    pub(crate) fn set(&mut self, name: &str, value: &str) {
        self.attributes.push((name.to_owned(), value.to_owned()));
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.attributes.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// An attribute; empty if it is missing.
    pub(crate) fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default()
    }

    pub(crate) fn children_named(&self, name: &'static str) -> impl Iterator<Item = &Element> {
        self.children.iter().filter(move |child| child.name == name)
    }

    /// The children of the children with this name.
    pub(crate) fn grandchildren(&self, name: &'static str) -> impl Iterator<Item = &Element> {
        self.children_named(name).flat_map(|section| &section.children)
    }

    pub(crate) fn origin(&self) -> Origin {
        let subject = ["uname", "name", "id"].iter().find_map(|key| self.get(key)).unwrap_or(&self.name);
        Origin { line: self.line, subject: subject.to_owned() }
    }
}

impl From<xml::Element> for Element {
    fn from(xml::Element { name, line, attributes, children, .. }: xml::Element) -> Self {
        Self { name, line, attributes, children: children.into_iter().map(Self::from).collect() }
    }
}

/// Parses a document, and returns its root element.
pub(crate) fn parse(text: &str) -> Result<Element, ParseError> {
    xml::parse_markup(text, LIMITS).map(Element::from).map_err(|error| {
        let message = match error.kind {
            ErrorKind::TooDeep(_) => "the XML is nested too deeply",
            ErrorKind::MultipleRoots => "a second document begins here",
            _ => "the XML is malformed or truncated here",
        };
        ParseError::new(error.line, message)
    })
}
