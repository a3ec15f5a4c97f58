//! Builds the tree from the tokenizer's events, without recursion.

use crate::error::{ErrorKind, ParseError, excerpt};
use crate::{Element, Limits};
use quick_xml::escape::{resolve_xml_entity, unescape};
use quick_xml::events::attributes::{AttrError, Attribute};
use quick_xml::events::{BytesRef, BytesStart, Event};
use quick_xml::{Reader, XmlVersion};
use std::collections::BTreeSet;

/// The deviations from well-formed XML that are tolerated.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// See [`crate::parse`].
    Strict,
    /// See [`crate::parse_markup`].
    MarkupOnly,
    /// See [`crate::parse_partial`].
    Partial,
}

pub(crate) struct Parser<'a> {
    input: &'a str,
    reader: Reader<&'a [u8]>,
    limits: Limits,
    mode: Mode,
    /// The parent of the top-level elements.
    document: Element,
    /// The unclosed elements, from the outermost to the current one.
    open: Vec<Element>,
    element_count: usize,
    /// The line and byte offset at which the current event begins.
    line: u32,
    offset: usize,
}

impl<'a> Parser<'a> {
    pub(crate) fn new(input: &'a str, limits: Limits, mode: Mode) -> Self {
        let (reader, document) = (Reader::from_str(input), Element::default());
        Self { input, reader, limits, mode, document, open: Vec::new(), element_count: 0, line: 1, offset: 0 }
    }

    pub(crate) fn into_root(mut self) -> Result<Element, ParseError> {
        self.read_to_end().map_err(|kind| self.error(kind))?;
        match self.open.last() {
            Some(element) => Err(self.error(ErrorKind::Unclosed(excerpt(&element.name)))),
            None => self.document.children.pop().ok_or_else(|| self.error(ErrorKind::Empty)),
        }
    }

    pub(crate) fn into_partial(mut self) -> (Element, Option<ParseError>) {
        let error = self.read_to_end().err().map(|kind| self.error(kind));
        while let Some(element) = self.open.last_mut() {
            element.text.clear();
            self.close_element();
        }
        (self.document, error)
    }

    fn error(&self, kind: ErrorKind) -> ParseError {
        ParseError { kind, line: self.line, byte: self.reader.buffer_position() }
    }

    fn read_to_end(&mut self) -> Result<(), ErrorKind> {
        loop {
            self.advance_line();
            match self.reader.read_event().map_err(ErrorKind::syntax)? {
                Event::Start(tag) => self.open_element(&tag)?,
                Event::Empty(tag) => {
                    self.open_element(&tag)?;
                    self.close_element();
                }
                Event::End(_) => self.close_element(),
                Event::Eof => return Ok(()),
                Event::Text(text) if self.mode == Mode::MarkupOnly && text.contains("/>") => {
                    return Err(ErrorKind::Syntax("`/>` has no matching `<`".to_owned()));
                }
                _ if self.mode == Mode::MarkupOnly => {}
                Event::Text(text) => self.append_text(&text.xml10_content())?,
                Event::CData(text) => self.append_text(&text.xml10_content())?,
                Event::GeneralRef(reference) => match resolve_reference(&reference) {
                    Err(_) if self.mode == Mode::Partial => {}
                    text => self.append_text(&text?)?,
                },
                Event::DocType(dtd) if self.mode == Mode::Strict && dtd.contains('[') => {
                    return Err(ErrorKind::InternalDtd);
                }
                Event::DocType(_) | Event::Decl(_) | Event::PI(_) | Event::Comment(_) => {}
            }
        }
    }

    /// Counts the line breaks in the previous event.
    fn advance_line(&mut self) {
        let position = usize::try_from(self.reader.buffer_position()).unwrap_or(usize::MAX);
        let position = position.clamp(self.offset, self.input.len());
        let breaks =
            self.input.as_bytes()[self.offset..position].iter().filter(|byte| **byte == b'\n').count();
        self.line = self.line.saturating_add(u32::try_from(breaks).unwrap_or(u32::MAX));
        self.offset = position;
    }

    fn open_element(&mut self, tag: &BytesStart<'_>) -> Result<(), ErrorKind> {
        if self.element_count >= self.limits.elements {
            return Err(ErrorKind::TooManyElements(self.limits.elements));
        }
        if self.open.len() >= self.limits.depth {
            return Err(ErrorKind::TooDeep(self.limits.depth));
        }
        if self.mode != Mode::Partial && !self.document.children.is_empty() {
            return Err(ErrorKind::MultipleRoots);
        }
        let (name, attributes) = (tag.name().into_inner().to_owned(), self.read_attributes(tag)?);
        self.element_count += 1;
        self.open.push(Element { name, line: self.line, attributes, ..Element::default() });
        Ok(())
    }

    /// Closes the current element. The tokenizer has verified that the end tag matches.
    fn close_element(&mut self) {
        if let Some(element) = self.open.pop() {
            self.open.last_mut().unwrap_or(&mut self.document).children.push(element);
        }
    }

    fn read_attributes(&self, tag: &BytesStart<'_>) -> Result<Vec<(String, String)>, ErrorKind> {
        let element_name = || excerpt(tag.name().into_inner());
        // Duplicates are detected with a set, so that the time is not quadratic in the number of attributes.
        let (mut attributes, mut names) = (Vec::new(), BTreeSet::new());
        for (index, attribute) in tag.attributes().with_checks(false).enumerate() {
            if index >= self.limits.attributes {
                return Err(ErrorKind::TooManyAttributes(element_name(), self.limits.attributes));
            }
            match self.decode_attribute(attribute) {
                Ok((name, value)) if names.insert(name) => attributes.push((name.to_owned(), value)),
                _ if self.mode == Mode::Partial => {}
                Ok(_) => return Err(ErrorKind::DuplicateAttribute(element_name())),
                Err(error) => return Err(error),
            }
        }
        Ok(attributes)
    }

    fn decode_attribute<'t>(
        &self,
        attribute: Result<Attribute<'t>, AttrError>,
    ) -> Result<(&'t str, String), ErrorKind> {
        let attribute = attribute.map_err(ErrorKind::syntax)?;
        let value = match self.mode {
            Mode::MarkupOnly => unescape(&attribute.value).map_err(ErrorKind::syntax)?,
            _ => attribute.normalized_value(XmlVersion::Implicit1_0).map_err(ErrorKind::syntax)?,
        };
        Ok((attribute.key.into_inner(), value.into_owned()))
    }

    fn append_text(&mut self, text: &str) -> Result<(), ErrorKind> {
        match self.open.last_mut() {
            Some(element) => element.text.push_str(text),
            None if self.mode == Mode::Partial || text.trim().is_empty() => {}
            None => return Err(ErrorKind::TextOutsideRoot(excerpt(text.trim()))),
        }
        Ok(())
    }
}

/// Expands a character reference or a predefined entity.
fn resolve_reference(reference: &BytesRef<'_>) -> Result<String, ErrorKind> {
    if let Some(character) = reference.resolve_char_ref().map_err(ErrorKind::syntax)? {
        return Ok(character.to_string());
    }
    let name = reference.xml10_content();
    resolve_xml_entity(&name).map(str::to_owned).ok_or_else(|| ErrorKind::UnknownEntity(excerpt(&name)))
}
