//! Parses untrusted XML into a tree: agent metadata, Pacemaker CIBs and the error responses of object stores.
//!
//! The caller limits the length of the input, and [`Limits`] bounds the tree. Only the five predefined entities and
//! character references are expanded. A DTD is never fetched or interpreted, and namespaces are not resolved.
//!
//! The tokenizer is `quick-xml`, because agents print their metadata from shell scripts and a conforming parser would
//! reject some of it. Every mode accepts whitespace before the XML declaration, `--` in comments, `<` in attribute
//! values and undeclared namespace prefixes.

mod error;
mod parser;
#[cfg(test)]
mod tests;

pub use error::{ErrorKind, ParseError};
use parser::{Mode, Parser};
use std::borrow::Cow;

/// Bounds on the size of a tree.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The maximum nesting depth, where the root has depth 1. It bounds every recursion over the tree.
    pub depth: usize,
    /// The maximum number of elements in the document.
    pub elements: usize,
    /// The maximum number of attributes of one element.
    pub attributes: usize,
}

impl Limits {
    /// Limits only the depth. The numbers of elements and attributes are bounded by the length of the input.
    pub const fn with_depth(depth: usize) -> Self {
        Self { depth, elements: usize::MAX, attributes: usize::MAX }
    }
}

/// An element and its descendants.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Element {
    /// The tag name, including any namespace prefix.
    pub name: String,
    /// The line on which the start tag begins, counted from 1.
    pub line: u32,
    /// The names and values of the attributes, in document order. Names are unique.
    pub attributes: Vec<(String, String)>,
    /// The child elements, in document order.
    pub children: Vec<Element>,
    /// The text content, excluding that of child elements.
    pub text: String,
}

impl Element {
    /// Returns the value of an attribute.
    pub fn attribute(&self, name: &str) -> Option<&str> {
        self.attributes.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Returns the children with this name.
    pub fn children_named<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Self> {
        self.children.iter().filter(move |child| child.name == name)
    }

    /// Returns the first child with this name.
    pub fn first_child(&self, name: &str) -> Option<&Self> {
        self.children.iter().find(|child| child.name == name)
    }

    /// Returns the elements below this one, in document order.
    pub fn descendants(&self) -> impl Iterator<Item = &Self> {
        let mut stack: Vec<&Self> = self.children.iter().rev().collect();
        std::iter::from_fn(move || {
            let element = stack.pop()?;
            stack.extend(element.children.iter().rev());
            Some(element)
        })
    }
}

/// Parses a document and returns its root element.
///
/// # Errors
/// If the document is malformed, exceeds a limit, has an internal DTD subset or uses an entity that is not predefined.
pub fn parse(text: &str, limits: Limits) -> Result<Element, ParseError> {
    Parser::new(text, limits, Mode::Strict).into_root()
}

/// Parses a document whose data is all in attributes, such as a CIB, and returns its root element.
///
/// Text and the DTD are skipped, also outside the root. Line breaks and tabs in attribute values are preserved.
///
/// # Errors
/// If the markup is malformed or exceeds a limit. Text that contains `/>` is an element that has lost its `<`, and is
/// an error too.
pub fn parse_markup(text: &str, limits: Limits) -> Result<Element, ParseError> {
    Parser::new(text, limits, Mode::MarkupOnly).into_root()
}

/// Parses as much as possible of text that may not be a document.
///
/// Returns an unnamed element whose children are the top-level elements, and the syntax error or exceeded limit that
/// stopped the parser, if any. The DTD, unknown entities and malformed attributes are skipped. An element that is never
/// closed is included without its text, which may be truncated.
pub fn parse_partial(text: &str, limits: Limits) -> (Element, Option<ParseError>) {
    Parser::new(text, limits, Mode::Partial).into_partial()
}

/// Escapes text for use as element content or as an attribute value.
pub fn escape(text: &str) -> Cow<'_, str> {
    quick_xml::escape::escape(text)
}
