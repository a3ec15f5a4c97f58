//! The subset of Pacemaker's CIB (`cibadmin -Q`) that agents read: nodes, node attributes and cluster attributes.
//!
//! Agents query it with XPath for attributes of other nodes, and search the output line by line. A query for any other
//! element is rejected, because a false empty result could lose data: `rabbitmq-cluster` deletes its own data if it
//! finds no other node.

use crate::kind::ClusterFacts;
use std::fmt::Write as _;
use xml::{Element, escape};

/// The supported elements. Other Pacemaker elements, such as `primitive`, are not emulated.
const ELEMENTS: [&str; 12] = [
    "*",
    "cib",
    "configuration",
    "crm_config",
    "cluster_property_set",
    "nodes",
    "node",
    "instance_attributes",
    "nvpair",
    "status",
    "node_state",
    "transient_attributes",
];

fn element<'a>(name: &str, attributes: impl IntoIterator<Item = (&'a str, String)>) -> Element {
    let mut attributes: Vec<_> =
        attributes.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    // Agents match the output with regular expressions, so the order of attributes must not change.
    attributes.sort();
    Element { name: name.to_owned(), attributes, ..Element::default() }
}

fn with_children(mut outer: Element, children: impl IntoIterator<Item = Element>) -> Element {
    outer.children.extend(children);
    outer
}

fn nvpair_elements<'a>(
    set: &'a str,
    all: impl Iterator<Item = (&'a str, &'a str)> + 'a,
) -> impl Iterator<Item = Element> + 'a {
    all.map(move |(name, value)| {
        let id = format!("{set}-{name}");
        element("nvpair", [("id", id), ("name", name.to_owned()), ("value", value.to_owned())])
    })
}

/// Builds the CIB as an element tree.
pub(super) fn build_cib(facts: &ClusterFacts) -> Element {
    let (cluster, notes) = (&facts.cluster, &facts.notes);
    let options = "cib-bootstrap-options";
    let properties = with_children(
        element("cluster_property_set", [("id", options.to_owned())]),
        nvpair_elements(options, notes.cluster_attributes()),
    );
    let numbered =
        (1..).zip(&cluster.nodes).map(|(position, node)| (node_number(position, node.number), node));
    let (mut nodes, mut states) = (element("nodes", []), element("status", []));
    for (id, node) in numbered {
        let of_kind = |lasts| {
            let all = notes.attributes_of(&node.name).filter(move |(_, _, lasting)| *lasting == lasts);
            all.map(|(name, value, _)| (name, value))
        };
        let set = format!("nodes-{id}");
        let permanent = with_children(
            element("instance_attributes", [("id", set.clone())]),
            nvpair_elements(&set, of_kind(true)),
        );
        let itself = [("id", id.clone()), ("uname", node.name.clone())];
        nodes.children.push(with_children(element("node", itself.clone()), [permanent]));

        let set = format!("status-{id}");
        let is_offline = !node.online;
        let transient = of_kind(false).filter(|_| !is_offline);
        let transient = with_children(
            element("instance_attributes", [("id", set.clone())]),
            nvpair_elements(&set, transient),
        );
        let transient = with_children(element("transient_attributes", [("id", id)]), [transient]);
        let crmd = if is_offline { "offline" } else { "online" };
        let states_of = [("crmd", crmd.to_owned()), ("in_ccm", node.online.to_string())];
        states
            .children
            .push(with_children(element("node_state", itself.into_iter().chain(states_of)), [transient]));
    }
    let configuration = with_children(
        element("configuration", []),
        [with_children(element("crm_config", []), [properties]), nodes],
    );
    let quorate = u8::from(cluster.quorate).to_string();
    let root = [("have-quorum", quorate), ("validate-with", "none".to_owned())];
    with_children(element("cib", root), [configuration, states])
}

/// Returns the node's number, or its position in the node list if the number is unknown (zero).
pub(super) fn node_number(position: usize, number: u64) -> String {
    if number == 0 { position.to_string() } else { number.to_string() }
}

/// Writes an element and its children, one per line.
pub(super) fn write_element(out: &mut String, element: &Element, depth: usize) {
    let indent = "  ".repeat(depth);
    let _ = write!(out, "{indent}<{}", element.name);
    for (name, value) in &element.attributes {
        let _ = write!(out, " {name}=\"{}\"", escape(value));
    }
    if element.children.is_empty() {
        out.push_str("/>\n");
        return;
    }
    out.push_str(">\n");
    element.children.iter().for_each(|child| write_element(out, child, depth + 1));
    let _ = writeln!(out, "{indent}</{}>", element.name);
}

/// Evaluates an XPath expression and formats the matches as `cibadmin` does. Returns `None` if nothing matches.
pub(super) fn query_cib(facts: &ClusterFacts, xpath: &str) -> Result<Option<String>, String> {
    let steps = parse_xpath(xpath)?;
    let outside = with_children(Element::default(), [build_cib(facts)]);
    let mut found: Vec<&Element> = vec![&outside];
    for step in &steps {
        let mut next: Vec<&Element> = Vec::new();
        for element in found {
            collect_matches(element, step, &mut next);
        }
        found = next;
    }
    let mut out = String::new();
    match found[..] {
        [] => return Ok(None),
        [matched] => write_element(&mut out, matched, 0),
        _ => {
            out.push_str("<xpath-query>\n");
            found.iter().for_each(|matched| write_element(&mut out, matched, 1));
            out.push_str("</xpath-query>\n");
        }
    }
    Ok(Some(out))
}

/// A location step of an XPath expression, such as `//node_state[@crmd='online']`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Step {
    /// Whether the step matches all descendants (`//`) instead of only children (`/`).
    deep: bool,
    element: String,
    predicates: Vec<Predicate>,
}

#[derive(Debug, PartialEq, Eq)]
enum Predicate {
    Equals(String, String),
    StartsWith(String, String),
}

impl Predicate {
    fn matches(&self, element: &Element) -> bool {
        match self {
            Self::Equals(name, value) => element.attribute(name) == Some(value),
            Self::StartsWith(name, value) => element.attribute(name).is_some_and(|is| is.starts_with(value)),
        }
    }
}

fn collect_matches<'a>(within: &'a Element, step: &Step, found: &mut Vec<&'a Element>) {
    for child in &within.children {
        let name_matches = step.element == "*" || step.element == child.name;
        if name_matches && step.predicates.iter().all(|test| test.matches(child)) {
            found.push(child);
        }
        if step.deep {
            collect_matches(child, step, found);
        }
    }
}

pub(super) fn parse_xpath(xpath: &str) -> Result<Vec<Step>, String> {
    let unsupported =
        || format!("unsupported XPath expression {xpath:?}; expected `//ELEMENT[@NAME='VALUE']`");
    let (mut rest, mut steps) = (xpath.trim(), Vec::new());
    while !rest.is_empty() {
        rest = rest.strip_prefix('/').ok_or_else(unsupported)?;
        let below = rest.strip_prefix('/');
        let (deep, step) = (below.is_some(), below.unwrap_or(rest));
        // For an attribute step, Pacemaker prints the element that has the attribute.
        if let Some(name) = step.strip_prefix('@') {
            let last: &mut Step = steps.last_mut().filter(|_| !name.contains('/')).ok_or_else(unsupported)?;
            last.predicates.push(Predicate::StartsWith(name.to_owned(), String::new()));
            break;
        }
        let end = step.find(['/', '[']).unwrap_or(step.len());
        let (name, mut after) = step.split_at(end);
        if !ELEMENTS.contains(&name) {
            return Err(format!("{xpath:?} selects {name:?}, but only nodes and attributes are supported"));
        }
        let mut tests = Vec::new();
        while let Some(inner) = after.strip_prefix('[') {
            let (all, then) = inner.split_once(']').ok_or_else(unsupported)?;
            for predicate in all.split(" and ") {
                tests.push(parse_predicate(predicate.trim()).ok_or_else(unsupported)?);
            }
            after = then;
        }
        steps.push(Step { deep, element: name.to_owned(), predicates: tests });
        rest = after;
    }
    if steps.is_empty() { Err(unsupported()) } else { Ok(steps) }
}

fn parse_predicate(text: &str) -> Option<Predicate> {
    let unquoted = |value: &str| {
        let quoted = |mark| value.strip_prefix(mark)?.strip_suffix(mark);
        quoted('\'').or(quoted('"')).map(str::to_owned)
    };
    if let Some(inner) = text.strip_prefix("starts-with(") {
        let (name, value) = inner.strip_suffix(')')?.split_once(',')?;
        return Some(Predicate::StartsWith(
            name.trim().strip_prefix('@')?.to_owned(),
            unquoted(value.trim())?,
        ));
    }
    let (name, value) = text.strip_prefix('@')?.split_once('=')?;
    Some(Predicate::Equals(name.trim().to_owned(), unquoted(value.trim())?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use resource_api::cluster::ClusterNode;
    use resource_api::{Cluster, Note, Notes};

    /// Two nodes, the second offline. Each has the transient attribute `rmq` and the permanent attribute `last`.
    fn cluster_facts() -> ClusterFacts {
        let mut notes = Notes::default();
        for node in ["n1", "n2"] {
            for (name, lasting) in [("rmq", false), ("last", true)] {
                let (name, value) = (name.to_owned(), Some(format!("rabbit@{node}")));
                notes
                    .apply(Note::Attribute { node: node.to_owned(), name, value, lasting, dampening: None })
                    .unwrap();
            }
        }
        let value = Some("n1".to_owned());
        notes.apply(Note::ClusterAttribute { name: "REPL_INFO".to_owned(), value }).unwrap();
        let node = |name: &str, online, number| ClusterNode { name: name.to_owned(), online, number };
        let nodes = vec![node("n1", true, 4), node("n2", false, 7)];
        ClusterFacts::new(notes, Cluster { nodes, ..Cluster::single_node("n1") })
    }

    #[test]
    fn queries_of_agents_return_one_attribute_per_line() {
        let known = cluster_facts();
        let find = |xpath: &str| query_cib(&known, xpath).unwrap();
        let single = "<nvpair id=\"status-4-rmq\" name=\"rmq\" value=\"rabbit@n1\"/>\n";
        assert_eq!(find("//node_state[@crmd='online']//nvpair[@name='rmq']").as_deref(), Some(single));
        // An offline node has only permanent attributes, so a search for peers does not find it.
        assert_eq!(find("//node_state//nvpair[@name='rmq']").as_deref(), Some(single));
        let of_drbd = "/cib/status/node_state[@id='4']/transient_attributes/instance_attributes\
                       /nvpair[starts-with(@name,'rm')]";
        assert_eq!(find(of_drbd).as_deref(), Some(single));
        assert_eq!(find("//node_state[@uname='n2']//nvpair"), None);
        assert_eq!(
            find("//nodes/node[@uname=\"n2\" and @id=\"7\"]//nvpair/@name").unwrap().lines().count(),
            1
        );
        let all = find("//nvpair").unwrap();
        assert!(all.starts_with("<xpath-query>\n  <nvpair "), "{all}");
        assert_eq!(all.lines().count(), 6, "{all}");
        assert!(find("//crm_config//nvpair[@name='REPL_INFO']").unwrap().contains("value=\"n1\""));
    }

    #[test]
    fn unsupported_query_fails_instead_of_returning_nothing() {
        for (xpath, why) in [
            ("//primitive[@id='db']", "selects \"primitive\""),
            ("//nvpair[@name=x]", "unsupported XPath"),
            ("//nvpair[contains(@name,'x')]", "unsupported XPath"),
            ("//nvpair[@name='x'", "unsupported XPath"),
            ("nvpair", "unsupported XPath"),
            ("", "unsupported XPath"),
            ("//nvpair/@name/x", "unsupported XPath"),
        ] {
            let error = query_cib(&cluster_facts(), xpath).unwrap_err();
            assert!(error.contains(why), "{xpath}: {error}");
        }
    }
}
