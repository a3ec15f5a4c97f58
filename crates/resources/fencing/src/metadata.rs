//! The metadata of a fence agent: its options, its actions, and whether a fenced node must be unfenced.

use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};
use std::collections::BTreeSet;

/// The parsed output of an agent's `metadata` action.
#[derive(Debug, Clone, Default)]
pub(crate) struct Metadata {
    /// Option names with `-` normalized to `_`, as agents compare them.
    options: BTreeSet<String>,
    has_status: bool,
    /// The agent cuts a node off from its storage, and `on` restores access.
    pub(crate) needs_unfencing: bool,
}

fn attribute_value(element: &BytesStart<'_>, name: &str) -> String {
    element.try_get_attribute(name).ok().flatten().map(|found| found.value.to_string()).unwrap_or_default()
}

impl Metadata {
    /// Returns `None` if the XML is malformed or declares no options. A custom script need not provide metadata.
    pub(crate) fn parse(xml: &str) -> Option<Self> {
        let (mut reader, mut metadata) = (Reader::from_str(xml), Self::default());
        loop {
            match reader.read_event().ok()? {
                Event::Start(element) | Event::Empty(element) => metadata.add_element(&element),
                Event::Eof => return (!metadata.options.is_empty()).then_some(metadata),
                _ => {}
            }
        }
    }

    fn add_element(&mut self, element: &BytesStart<'_>) {
        let name = attribute_value(element, "name");
        match (element.name().as_ref(), name.as_str()) {
            ("parameter", _) => drop(self.options.insert(name.replace('-', "_"))),
            ("action", "status") => self.has_status = true,
            ("action", "on") => {
                self.needs_unfencing =
                    ["automatic", "on_target"].iter().any(|flag| attribute_value(element, flag) == "1");
            }
            _ => {}
        }
    }

    pub(crate) fn has_option(&self, name: &str) -> bool {
        self.options.contains(&name.replace('-', "_"))
    }

    /// Returns the reason why the agent cannot work as intended with these `name=value` lines, if there is one. Agents
    /// ignore unknown options, so a misspelled option would otherwise go unnoticed.
    pub(crate) fn find_problem(&self, agent: &str, options: &str) -> Option<String> {
        if !self.has_status {
            return Some(
                "does not list the action `status`, which is required to confirm a fence; use another agent"
                    .to_owned(),
            );
        }
        let mut names = options.lines().filter_map(|line| Some(line.split_once('=')?.0));
        let unknown = names.find(|name| *name != "nodename" && !self.has_option(name))?;
        Some(format!("does not list the option `{unknown}`; see `man {agent}` for the valid options"))
    }
}
