//! The elements of a CIB, parsed from XML or built from crmsh syntax.
//!
//! Each attribute records whether it has been read, so that the others can be reported. Code that inspects an attribute
//! without translating it must therefore use [`Element::peek`].

use crate::report::{Origin, ParseError};
use std::cell::Cell;
use xml::{ErrorKind, Limits};

/// A CIB is about a dozen levels deep. The limit bounds every recursion over the tree.
const LIMITS: Limits = Limits { elements: crate::limits::PARTS_MAX, ..Limits::with_depth(48) };

/// The use that the translation has made of an attribute. A later state replaces an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Usage {
    Unread,
    Read,
    Invalid,
}

#[derive(Debug, Clone)]
struct Attribute {
    name: String,
    value: String,
    usage: Cell<Usage>,
}

impl Attribute {
    fn new(name: String, value: String) -> Self {
        Self { name, value, usage: Cell::new(Usage::Unread) }
    }

    fn mark(&self, usage: Usage) {
        self.usage.set(self.usage.get().max(usage));
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Element {
    pub(crate) name: String,
    pub(crate) line: u32,
    attributes: Vec<Attribute>,
    pub(crate) children: Vec<Element>,
}

impl Element {
    pub(crate) fn new(name: &str, line: u32, attributes: &[(&str, &str)]) -> Self {
        let mut element = Self { name: name.to_owned(), line, ..Self::default() };
        attributes.iter().for_each(|(name, value)| element.set(name, value));
        element
    }

    pub(crate) fn with_children(self, children: Vec<Self>) -> Self {
        Self { children, ..self }
    }

    /// Adds an attribute. If the name is repeated, the first value applies.
    pub(crate) fn set(&mut self, name: &str, value: &str) {
        self.attributes.push(Attribute::new(name.to_owned(), value.to_owned()));
    }

    /// Sets an attribute, and discards its previous value.
    pub(crate) fn replace_attribute(&mut self, name: &str, value: &str) {
        self.attributes.retain(|attribute| attribute.name != name);
        self.set(name, value);
    }

    fn find_attribute(&self, name: &str) -> Option<&Attribute> {
        self.attributes.iter().find(|attribute| attribute.name == name)
    }

    /// Returns an attribute without marking it as read.
    pub(crate) fn peek(&self, name: &str) -> Option<&str> {
        self.find_attribute(name).map(|attribute| attribute.value.as_str())
    }

    /// Like [`Self::peek`], but empty if the attribute is missing.
    pub(crate) fn peek_text(&self, name: &str) -> &str {
        self.peek(name).unwrap_or_default()
    }

    /// Parses an attribute without marking it as read. A value that cannot be parsed is marked as invalid.
    pub(crate) fn peek_as<'e, T>(
        &'e self,
        name: &str,
        parse: impl FnOnce(&'e str) -> Option<T>,
    ) -> Option<T> {
        let attribute = self.find_attribute(name).filter(|attribute| !attribute.value.is_empty())?;
        let parsed = parse(&attribute.value);
        attribute.mark(if parsed.is_some() { Usage::Unread } else { Usage::Invalid });
        parsed
    }

    pub(crate) fn mark_read(&self, name: &str) {
        self.find_attribute(name).into_iter().for_each(|attribute| attribute.mark(Usage::Read));
    }

    /// Marks the element and its descendants, because a finding says that all of it is omitted.
    pub(crate) fn mark_omitted(&self) {
        self.attributes.iter().for_each(|attribute| attribute.usage.set(Usage::Read));
        self.children.iter().for_each(Self::mark_omitted);
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.mark_read(name);
        self.peek(name)
    }

    /// An attribute; empty if it is missing.
    pub(crate) fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default()
    }

    /// Parses an attribute. A value that cannot be parsed counts as missing, and is marked as invalid.
    pub(crate) fn get_as<'e, T>(&'e self, name: &str, parse: impl FnOnce(&'e str) -> Option<T>) -> Option<T> {
        self.mark_read(name);
        self.peek_as(name, parse)
    }

    /// Reads an attribute that is one of the keywords, regardless of case, and returns that keyword.
    pub(crate) fn get_keyword(&self, name: &str, keywords: &[&'static str]) -> Option<&'static str> {
        self.get_as(name, |value| find_keyword(value, keywords))
    }

    /// The name, value and usage of every attribute. They are not marked as read.
    pub(crate) fn peek_all(&self) -> impl Iterator<Item = (&str, &str, Usage)> {
        self.attributes.iter().map(|attribute| (&*attribute.name, &*attribute.value, attribute.usage.get()))
    }

    pub(crate) fn children_named(&self, name: &'static str) -> impl Iterator<Item = &Element> {
        self.children.iter().filter(move |child| child.name == name)
    }

    /// The children of the children with this name.
    pub(crate) fn grandchildren(&self, name: &'static str) -> impl Iterator<Item = &Element> {
        self.children_named(name).flat_map(|section| &section.children)
    }

    /// The element and all elements below it, in document order.
    pub(crate) fn descendants(&self) -> impl Iterator<Item = &Element> {
        let mut left = vec![self];
        std::iter::from_fn(move || {
            let element = left.pop()?;
            left.extend(element.children.iter().rev());
            Some(element)
        })
    }

    pub(crate) fn origin(&self) -> Origin {
        let subject = ["uname", "name", "id"].iter().find_map(|key| self.peek(key)).unwrap_or(&self.name);
        Origin { line: self.line, subject: subject.to_owned() }
    }
}

/// The keyword that equals the value, regardless of case.
pub(crate) fn find_keyword(value: &str, keywords: &[&'static str]) -> Option<&'static str> {
    keywords.iter().copied().find(|keyword| keyword.eq_ignore_ascii_case(value))
}

impl From<xml::Element> for Element {
    fn from(xml::Element { name, line, attributes, children, .. }: xml::Element) -> Self {
        let attributes = attributes.into_iter().map(|(name, value)| Attribute::new(name, value)).collect();
        Self { name, line, attributes, children: children.into_iter().map(Self::from).collect() }
    }
}

/// Parses a document, and returns its root element.
pub(crate) fn parse(text: &str) -> Result<Element, ParseError> {
    xml::parse_markup(text, LIMITS).map(Element::from).map_err(|error| {
        let message = match error.kind {
            ErrorKind::TooManyElements(_) => return crate::limits::too_many_parts(error.line),
            ErrorKind::TooDeep(_) => "the XML is nested too deeply",
            ErrorKind::MultipleRoots => "a second document begins here",
            _ => "the XML is malformed or truncated here",
        };
        ParseError::new(error.line, message)
    })
}
