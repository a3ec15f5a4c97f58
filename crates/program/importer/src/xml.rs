//! Parses XML into a tree of elements with line numbers.

use crate::report::{Origin, ParseError};
use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};

/// A CIB is about a dozen levels deep. The limit bounds every recursion over the tree.
const DEPTH_MAX: usize = 48;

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

fn parse_element(start: &BytesStart<'_>, line: u32) -> Option<Element> {
    let mut element = Element::new(start.name().as_ref(), line, &[]);
    for attribute in start.attributes() {
        let attribute = attribute.ok()?;
        element.set(attribute.key.as_ref(), &quick_xml::escape::unescape(&attribute.value).ok()?);
    }
    Some(element)
}

/// Parses a document, and returns its root element.
pub(crate) fn parse(text: &str) -> Result<Element, ParseError> {
    let (mut reader, mut open, mut root) = (Reader::from_str(text), Vec::<Element>::new(), None);
    let (mut line, mut counted) = (1, 0);
    loop {
        let position = (reader.buffer_position() as usize).clamp(counted, text.len());
        line += text.as_bytes()[counted..position].iter().filter(|byte| **byte == b'\n').count() as u32;
        counted = position;
        let malformed = || ParseError::new(line, "the XML is malformed or truncated here");
        let closed = match reader.read_event().map_err(|_| malformed())? {
            Event::Start(_) if open.len() == DEPTH_MAX => {
                return Err(ParseError::new(line, "the XML is nested too deeply"));
            }
            Event::Start(start) => {
                open.push(parse_element(&start, line).ok_or_else(malformed)?);
                continue;
            }
            Event::Empty(start) => parse_element(&start, line).ok_or_else(malformed)?,
            Event::End(_) => open.pop().ok_or_else(malformed)?,
            // An element that has lost its `<` would pass as text.
            Event::Text(stray) if stray.contains("/>") => return Err(malformed()),
            Event::Eof => return root.filter(|_| open.is_empty()).ok_or_else(malformed),
            _ => continue,
        };
        match open.last_mut() {
            Some(parent) => parent.children.push(closed),
            None if root.is_none() => root = Some(closed),
            None => return Err(ParseError::new(closed.line, "a second document begins here")),
        }
    }
}
