//! The metadata of a fence agent: its options, its actions, and whether a node has to be unfenced after it.

use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};
use std::collections::BTreeSet;

/// An agent's description of itself.
#[derive(Debug, Clone, Default)]
pub(crate) struct Metadata {
    /// With `_` for `-`, as agents compare them.
    options: BTreeSet<String>,
    has_status: bool,
    /// The agent cuts a node off from its storage, and `on` lets it in again.
    pub(crate) needs_unfencing: bool,
}

fn attribute(element: &BytesStart<'_>, name: &str) -> String {
    element.try_get_attribute(name).ok().flatten().map(|it| it.value.to_string()).unwrap_or_default()
}

impl Metadata {
    /// None if the text describes no option: a script of one's own need not have metadata.
    pub(crate) fn parse(xml: &str) -> Option<Self> {
        let (mut reader, mut metadata) = (Reader::from_str(xml), Self::default());
        loop {
            match reader.read_event().ok()? {
                Event::Start(element) | Event::Empty(element) => metadata.add(&element),
                Event::Eof => return (!metadata.options.is_empty()).then_some(metadata),
                _ => {}
            }
        }
    }

    fn add(&mut self, element: &BytesStart<'_>) {
        let name = attribute(element, "name");
        match (element.name().as_ref(), name.as_str()) {
            ("parameter", _) => drop(self.options.insert(name.replace('-', "_"))),
            ("action", "status") => self.has_status = true,
            ("action", "on") => {
                self.needs_unfencing =
                    ["automatic", "on_target"].iter().any(|it| attribute(element, it) == "1");
            }
            _ => {}
        }
    }

    pub(crate) fn has_option(&self, name: &str) -> bool {
        self.options.contains(&name.replace('-', "_"))
    }

    /// The reason for which the agent cannot work as intended with these `name=value` lines. Agents ignore an option that
    /// they do not know, so a misspelt one would go unnoticed.
    pub(crate) fn objection(&self, agent: &str, options: &str) -> Option<String> {
        if !self.has_status {
            return Some(
                "lists no action `status`, so no fence could be confirmed; use another agent".to_owned(),
            );
        }
        let mut names = options.lines().filter_map(|line| Some(line.split_once('=')?.0));
        let unknown = names.find(|name| *name != "nodename" && !self.has_option(name))?;
        Some(format!("lists no option `{unknown}`; `man {agent}` has its options"))
    }
}
