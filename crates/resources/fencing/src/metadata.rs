//! The metadata of a fence agent: its options, its actions, and whether a fenced node must be unfenced.

use std::collections::BTreeSet;
use xml::{Element, Limits};

/// The metadata of known agents is at most 6 elements deep.
const LIMITS: Limits = Limits::with_depth(48);

/// The parsed output of an agent's `metadata` action.
#[derive(Debug, Clone, Default)]
pub(crate) struct Metadata {
    /// Option names with `-` normalized to `_`, as agents compare them.
    options: BTreeSet<String>,
    has_status: bool,
    /// The agent cuts a node off from its storage, and `on` restores access.
    pub(crate) needs_unfencing: bool,
}

impl Metadata {
    /// Returns `None` if the XML is malformed or declares no options. A custom script need not provide metadata.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        // Agents may print warnings around the document, and only a few attributes are needed.
        let (document, None) = xml::parse_partial(text, LIMITS) else { return None };
        let mut metadata = Self::default();
        document.descendants().for_each(|element| metadata.add_element(element));
        (!metadata.options.is_empty()).then_some(metadata)
    }

    fn add_element(&mut self, element: &Element) {
        let name = element.attribute("name").unwrap_or_default();
        match (element.name.as_str(), name) {
            ("parameter", _) => drop(self.options.insert(name.replace('-', "_"))),
            ("action", "status") => self.has_status = true,
            ("action", "on") => {
                self.needs_unfencing =
                    ["automatic", "on_target"].iter().any(|flag| element.attribute(flag) == Some("1"));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn irregular_metadata_is_accepted() {
        let text = "DeprecationWarning: x\n<?xml version=\"1.0\" ?><resource-agent><parameters>\
                    <parameter name=\"ssh-path\" unique=0><shortdesc>&nbsp;</shortdesc></parameter></parameters>\
                    <actions><action name=\"on\" automatic=\"1\"/><action name=\"status\"/>";
        let metadata = Metadata::parse(text).unwrap();
        assert!(metadata.has_option("ssh_path") && metadata.has_status && metadata.needs_unfencing);
    }

    #[test]
    fn malformed_or_empty_metadata_is_ignored() {
        let deep = "<parameter name='a'>".repeat(100_000);
        for text in ["", "usage: fence_x", "<a/>", "<a><parameter name='ip'/></b>", &deep] {
            assert!(Metadata::parse(text).is_none(), "{text:.40}");
        }
    }
}
