//! Parses an agent's XML output into a tree.
//!
//! The output is untrusted. The caller limits its length, and this module limits the depth and number of elements.
//! Only the five predefined entities and character references are expanded. A DTD may be referenced but is never
//! fetched, and a document that declares its own entities is rejected.

use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::{BytesStart, Event};
use quick_xml::reader::Reader;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// Known agent metadata is at most 6 elements deep.
const DEPTH_MAX: usize = 16;
/// The longest metadata of a known agent has 300 elements.
const ELEMENTS_MAX: usize = 10_000;
/// No metadata element has more than 7 attributes.
const ATTRIBUTES_MAX: usize = 32;

/// An element.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Element {
    pub(super) name: String,
    pub(super) attributes: BTreeMap<String, String>,
    pub(super) children: Vec<Element>,
    /// The text content, excluding that of child elements.
    pub(super) text: String,
}

impl Element {
    /// The value of this attribute.
    pub(super) fn attribute(&self, name: &str) -> Option<&str> {
        self.attributes.get(name).map(String::as_str)
    }

    /// Returns the children with this name.
    pub(super) fn children_named<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Self> {
        self.children.iter().filter(move |child| child.name == name)
    }

    /// Returns the first child with this name.
    pub(super) fn first_child(&self, name: &str) -> Option<&Self> {
        self.children.iter().find(|child| child.name == name)
    }
}

/// Parses a document.
///
/// # Errors
/// Returns a message if the document is malformed or exceeds a limit.
pub(super) fn parse(text: &str) -> Result<Element, String> {
    let mut reader = Reader::from_str(text);
    let mut builder = TreeBuilder { open: Vec::new(), root: None, count: 0 };
    loop {
        let event = reader.read_event();
        let at = reader.buffer_position();
        let taken = event.map_err(|error| error.to_string()).and_then(|event| builder.handle_event(event));
        match taken {
            Ok(true) => {}
            Ok(false) => break,
            Err(why) => return Err(format!("{} (at byte {at})", parser_error_text(&why))),
        }
    }
    match (builder.open.pop(), builder.root) {
        (None, Some(root)) => Ok(root),
        (Some(open), _) => Err(format!("the document ends inside <{}>", escape_excerpt(&open.name))),
        (None, None) => Err("the document contains no element".to_owned()),
    }
}

struct TreeBuilder {
    /// The unclosed elements, from the root to the current one.
    open: Vec<Element>,
    root: Option<Element>,
    count: usize,
}

impl TreeBuilder {
    /// Processes one parser event. Returns `false` at the end of the document.
    fn handle_event(&mut self, event: Event<'_>) -> Result<bool, String> {
        match event {
            Event::Start(start) => {
                let element = self.start_element(&start)?;
                self.open.push(element);
            }
            Event::Empty(start) => {
                let element = self.start_element(&start)?;
                self.end_element(element)?;
            }
            Event::End(_) => {
                if let Some(element) = self.open.pop() {
                    self.end_element(element)?;
                }
            }
            Event::Text(text) => self.append_text(&text.xml10_content())?,
            Event::CData(text) => self.append_text(&text.xml10_content())?,
            Event::GeneralRef(reference) => {
                let character = reference.resolve_char_ref().map_err(|error| error.to_string())?;
                let name = reference.into_inner();
                match (character, resolve_xml_entity(&name)) {
                    (Some(character), _) => self.append_text(character.encode_utf8(&mut [0; 4]))?,
                    (None, Some(known)) => self.append_text(known)?,
                    (None, None) => return Err(format!("unknown entity `{}`", escape_excerpt(&name))),
                }
            }
            Event::DocType(kind) if kind.contains('[') => {
                return Err("the document has an internal DTD subset, which is not allowed".to_owned());
            }
            Event::DocType(_) | Event::Decl(_) | Event::PI(_) | Event::Comment(_) => {}
            Event::Eof => return Ok(false),
        }
        Ok(true)
    }

    fn start_element(&mut self, start: &BytesStart<'_>) -> Result<Element, String> {
        self.count += 1;
        if self.count > ELEMENTS_MAX {
            return Err(format!("the document has more than {ELEMENTS_MAX} elements"));
        }
        if self.open.len() >= DEPTH_MAX {
            return Err(format!("elements are nested more than {DEPTH_MAX} deep"));
        }
        let mut element = Element { name: start.name().into_inner().to_owned(), ..Element::default() };
        // Limit the count first, and detect duplicates with the map instead of the parser's linear search.
        for (at, attribute) in start.attributes().with_checks(false).enumerate() {
            if at >= ATTRIBUTES_MAX {
                let name = escape_excerpt(&element.name);
                return Err(format!("<{name}> has more than {ATTRIBUTES_MAX} attributes"));
            }
            let attribute = attribute.map_err(|error| error.to_string())?;
            let value: Cow<'_, str> = attribute
                .normalized_value(quick_xml::XmlVersion::Implicit1_0)
                .map_err(|error| error.to_string())?;
            let name = attribute.key.into_inner().to_owned();
            if element.attributes.insert(name, value.into_owned()).is_some() {
                return Err(format!("<{}> has a duplicate attribute", escape_excerpt(&element.name)));
            }
        }
        Ok(element)
    }

    fn end_element(&mut self, element: Element) -> Result<(), String> {
        match self.open.last_mut() {
            Some(parent) => parent.children.push(element),
            None if self.root.is_some() => return Err("the document has more than one root".to_owned()),
            None => self.root = Some(element),
        }
        Ok(())
    }

    fn append_text(&mut self, text: &str) -> Result<(), String> {
        match self.open.last_mut() {
            Some(element) => element.text.push_str(text),
            None if text.trim().is_empty() => {}
            None => {
                return Err(format!("text `{}` is outside the root element", escape_excerpt(text.trim())));
            }
        }
        Ok(())
    }
}

/// Truncates and escapes text from the document for use in a message.
fn escape_excerpt(name: &str) -> String {
    name.chars().take(40).flat_map(char::escape_debug).collect()
}

/// Truncates a parser error and replaces its control characters, because it may quote the document.
fn parser_error_text(why: &str) -> String {
    why.chars().take(200).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_document_into_tree() {
        let text = "<?xml version=\"1.0\"?>\n<!DOCTYPE a SYSTEM \"a.dtd\">\n<!-- x -->\n<a x='1 &lt; 2'>s &amp;\n<b/><b y=\"&#65;\">t<![CDATA[<&>]]></b></a>\n";
        let tree = parse(text).unwrap();
        assert_eq!(
            (tree.name.as_str(), tree.attribute("x"), tree.text.as_str()),
            ("a", Some("1 < 2"), "s &\n")
        );
        let second = tree.children_named("b").nth(1).unwrap();
        assert_eq!((second.attribute("y"), second.text.as_str()), (Some("A"), "t<&>"));
        assert_eq!(tree.first_child("b"), tree.children.first());
    }

    #[test]
    fn hostile_documents_are_rejected_cheaply() {
        let laughs = "<!DOCTYPE l [<!ENTITY a \"ha\"><!ENTITY b \"&a;&a;&a;&a;\">]><l>&b;</l>";
        let file = "<!DOCTYPE l [<!ENTITY x SYSTEM \"file:///etc/passwd\">]><l>&x;</l>";
        let (deep, wide) = ("<a>".repeat(100_000), "<a/>".repeat(60_000));
        let attributes: String = (0..20_000).map(|n| format!(" a{n}=''")).collect();
        for (text, why) in [
            (laughs.to_owned(), "internal DTD subset"),
            (file.to_owned(), "internal DTD subset"),
            ("<l>&b;</l>".to_owned(), "unknown entity `b`"),
            ("<l a='&b;'/>".to_owned(), "b"),
            (deep, "16 deep"),
            (format!("<l>{wide}</l>"), "more than 10000 elements"),
            (format!("<l{attributes}/>"), "more than 32 attributes"),
            ("<l a='1' a='2'/>".to_owned(), "duplicate attribute"),
            ("<l>&#0;</l>".to_owned(), "at byte"),
            ("<l><m></l></m>".to_owned(), "at byte"),
            ("<l>".to_owned(), "ends inside <l>"),
            ("<l/><l/>".to_owned(), "more than one root"),
            ("no\nsuch file".to_owned(), "`no\\nsuch file` is outside the root element"),
            (String::new(), "no element"),
            ("</l>".to_owned(), "at byte"),
            ("<l \u{0}".to_owned(), "at byte"),
        ] {
            let error = parse(&text).unwrap_err();
            assert!(error.contains(why), "{error}");
            assert!(error.len() < 300, "{error}");
        }
    }
}
