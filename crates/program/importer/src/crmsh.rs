//! Reads the output of `crm configure show` into the tree of a CIB.

mod constraints;
mod syntax_error;

use crate::report::{ParseError, Report};
use crate::words::split_words;
use crate::xml::{self, Element};
use std::collections::BTreeMap;

/// The keywords that begin a clause of a resource or node statement.
const CLAUSE_KEYWORDS: [&str; 6] = ["params", "attributes", "meta", "utilization", "op", "operations"];

/// Splits the text into statements, each with its first line number. A trailing backslash continues a line.
fn split_statements(text: &str) -> Result<Vec<(u32, String)>, ParseError> {
    let (mut all, mut open) = (Vec::new(), None::<(u32, String)>);
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || (open.is_none() && line.starts_with('#')) {
            continue;
        }
        let (_, statement) = open.get_or_insert((number, String::new()));
        statement.extend([line.trim_end_matches('\\'), " "]);
        all.extend(open.take_if(|_| !line.ends_with('\\')));
    }
    open.map_or(Ok(all), |(line, _)| Err(ParseError::new(line, "the file ends inside this statement")))
}

pub(crate) fn parse(text: &str, report: &mut Report) -> Result<Element, ParseError> {
    let mut sections: BTreeMap<&str, Vec<Element>> = BTreeMap::new();
    let statements = split_statements(text)?;
    let primitives = statements.iter().filter(|(_, statement)| statement.starts_with("primitive "));
    crate::limits::check_resources(primitives.map(|(line, _)| *line))?;
    for (line, statement) in statements {
        let parsed = match statement.strip_prefix("xml ") {
            Some(text) => parse_embedded_xml(text, line),
            None => {
                let words = split_words(&statement)
                    .ok_or(ParseError::new(line, "unterminated quote in this statement"))?;
                parse_statement(&words.iter().map(String::as_str).collect::<Vec<_>>(), line)
            }
        };
        match parsed {
            Some((section @ "fencing-topology", levels)) => {
                sections.entry(section).or_default().extend(levels.children);
            }
            Some((section, element)) => sections.entry(section).or_default().push(element),
            // The statement may be a resource or a mandatory constraint.
            None => {
                let (origin, text) = syntax_error::describe(&statement, line);
                report.lost(&origin, text);
            }
        }
    }
    nest_resources(sections.entry("resources").or_default(), report);
    let children =
        sections.into_iter().map(|(name, children)| Element::new(name, 1, &[]).with_children(children));
    Ok(Element::new("configuration", 1, &[]).with_children(children.collect()))
}

fn parse_embedded_xml(text: &str, line: u32) -> Option<(&'static str, Element)> {
    fn move_to_line(element: &mut Element, line: u32) {
        element.line = line;
        element.children.iter_mut().for_each(|child| move_to_line(child, line));
    }
    let mut element = xml::parse(text).ok()?;
    move_to_line(&mut element, line);
    Some((if element.name.starts_with("rsc_") { "constraints" } else { "resources" }, element))
}

/// Translates a statement into a CIB element, and returns the element with the name of its section.
fn parse_statement(words: &[&str], line: u32) -> Option<(&'static str, Element)> {
    let named = |name: &str, id: &str| Element::new(name, line, &[("id", id.trim_end_matches(':'))]);
    Some(match *words {
        ["node", id, name, ref rest @ ..] if id.ends_with(':') || id.starts_with("$id=") => {
            ("nodes", parse_node(id, name, rest, line)?)
        }
        ["node", name, ref rest @ ..] => ("nodes", parse_node(name, name, rest, line)?),
        ["primitive", id, agent, ref rest @ ..] => {
            ("resources", with_clauses(with_agent(named("primitive", id), agent), rest)?)
        }
        ["rsc_template", id, agent, ref rest @ ..] => {
            ("resources", with_clauses(with_agent(named("template", id), agent), rest)?)
        }
        [kind @ ("group" | "clone" | "ms" | "master"), id, ref rest @ ..] => {
            let end = rest.iter().position(|word| CLAUSE_KEYWORDS.contains(word) || word.contains('='));
            let (members, rest) = rest.split_at(end.unwrap_or(rest.len()));
            let children = members.iter().map(|member| named("reference", member)).collect();
            let kind = if kind == "ms" { "master" } else { kind };
            ("resources", with_clauses(named(kind, id).with_children(children), rest)?)
        }
        ["property", ref rest @ ..] => ("crm_config", parse_pair_set("cluster_property_set", rest, line)?),
        ["rsc_defaults", ref rest @ ..] => ("rsc_defaults", parse_pair_set("meta_attributes", rest, line)?),
        ["op_defaults", ref rest @ ..] => ("op_defaults", parse_pair_set("meta_attributes", rest, line)?),
        ["location", id, ref rest @ ..] => {
            ("constraints", constraints::parse_location(named("rsc_location", id), rest)?)
        }
        ["colocation" | "collocation", id, ref rest @ ..] => {
            ("constraints", constraints::parse_relation(named("rsc_colocation", id), rest)?)
        }
        ["order", id, ref rest @ ..] => {
            ("constraints", constraints::parse_relation(named("rsc_order", id), rest)?)
        }
        ["rsc_ticket", id, ..] => ("constraints", named("rsc_ticket", id)),
        ["tag", id, ref rest @ ..] => {
            let children = rest.iter().map(|member| named("obj_ref", member)).collect();
            ("tags", named("tag", id).with_children(children))
        }
        ["bundle", id, ..] => ("resources", named("bundle", id)),
        ["alert", id, ..] => ("alerts", named("alert", id)),
        ["role" | "acl_target" | "acl_group" | "user", id, ..] => ("acls", named("acl", id)),
        ["fencing_topology", ref rest @ ..] => ("fencing-topology", parse_fencing_levels(rest, line)?),
        _ => return None,
    })
}

/// Parses `[TARGET:] DEVICES...`, repeated. Each word of comma-separated devices is a level.
fn parse_fencing_levels(words: &[&str], line: u32) -> Option<Element> {
    let (mut levels, mut target) =
        (Element::new("fencing-levels", line, &[]), vec![("target-pattern", ".*")]);
    for (index, word) in words.iter().enumerate() {
        if let Some(attribute) = word.strip_prefix("attr:") {
            let (name, value) = attribute.trim_end_matches(':').split_once('=')?;
            target = vec![("target-attribute", name), ("target-value", value)];
        } else if let Some(pattern) = word.strip_prefix("pattern:") {
            target = vec![("target-pattern", pattern.trim_end_matches(':'))];
        } else if let Some(node) = word.strip_suffix(':') {
            target = vec![("target", node)];
        } else {
            let mut level = Element::new("fencing-level", line, &target);
            level.set("id", "fencing_topology");
            level.set("index", &index.to_string());
            level.set("devices", word);
            levels.children.push(level);
        }
    }
    Some(levels)
}

fn parse_node(id: &str, name: &str, rest: &[&str], line: u32) -> Option<Element> {
    let (name, kind) = name.split_once(':').unwrap_or((name, ""));
    let id = id.trim_start_matches("$id=").trim_end_matches(':');
    with_clauses(Element::new("node", line, &[("id", id), ("uname", name), ("type", kind)]), rest)
}

/// Sets the agent of an element. Accepts `IPaddr2`, `ocf:heartbeat:IPaddr2`, `ocf::heartbeat:IPaddr2`, `systemd:nginx`
/// and `@template`.
fn with_agent(mut element: Element, agent: &str) -> Element {
    let parts: Vec<&str> = agent.split(':').filter(|part| !part.is_empty()).collect();
    let attributes = match parts[..] {
        [template] if template.starts_with('@') => vec![("template", &template[1..])],
        [name] => vec![("class", "ocf"), ("type", name)],
        [class, name] => vec![("class", class), ("type", name)],
        [class, provider, name] => vec![("class", class), ("provider", provider), ("type", name)],
        _ => Vec::new(),
    };
    attributes.into_iter().for_each(|(name, value)| element.set(name, value));
    element
}

fn with_clauses(mut element: Element, words: &[&str]) -> Option<Element> {
    let line = element.line;
    let mut operations = Element::new("operations", line, &[]);
    for part in words.chunk_by(|_, next| !CLAUSE_KEYWORDS.contains(next)) {
        match part {
            ["op", name, settings @ ..] => operations.children.push(parse_operation(name, settings, line)?),
            ["operations", reference] => {
                reference.trim_start_matches('$').split_once('=').map(|(key, id)| operations.set(key, id))?;
            }
            ["meta", pairs @ ..] => element.children.push(parse_pair_set("meta_attributes", pairs, line)?),
            ["utilization", pairs @ ..] => element.children.push(parse_pair_set("utilization", pairs, line)?),
            [description] if description.starts_with("description=") => {
                element.set("description", &description["description=".len()..]);
            }
            ["params" | "attributes", pairs @ ..] | pairs => {
                element.children.push(parse_pair_set("instance_attributes", pairs, line)?);
            }
        }
    }
    if ["primitive", "template"].contains(&element.name.as_str()) {
        element.children.push(operations);
    }
    Some(element)
}

/// Parses `NAME=VALUE`, repeated. `op_params` and `op_meta` begin the sets of the operation.
fn parse_operation(name: &str, words: &[&str], line: u32) -> Option<Element> {
    let mut operation = Element::new("op", line, &[("name", name)]);
    for part in words.chunk_by(|_, next| !["op_params", "op_meta"].contains(next)) {
        match part {
            ["op_params", pairs @ ..] => {
                operation.children.push(parse_pair_set("instance_attributes", pairs, line)?);
            }
            ["op_meta", pairs @ ..] => {
                operation.children.push(parse_pair_set("meta_attributes", pairs, line)?);
            }
            settings => {
                for setting in settings {
                    let (key, value) = setting.split_once('=').unwrap_or((setting, ""));
                    operation.set(key, value);
                }
            }
        }
    }
    Some(operation)
}

fn parse_pair_set(kind: &str, words: &[&str], line: u32) -> Option<Element> {
    let mut set = Element::new(kind, line, &[]);
    for (index, word) in words.iter().enumerate() {
        let attributes = match word.split_once('=') {
            Some((key @ ("$id" | "$id-ref"), id)) => {
                set.set(&key[1..], id);
                continue;
            }
            None if index == 0 && word.ends_with(':') => {
                let label = word.trim_end_matches(':');
                set.set(if label.parse::<i64>().is_ok() { "score" } else { "id" }, label);
                continue;
            }
            None if *word == "rule" => {
                return Some(set.with_children(vec![Element::new("rule", line, &[])]));
            }
            Some((name, value)) => match name.strip_prefix('$').and_then(|rest| rest.split_once(':')) {
                Some((id, name)) => vec![("id", id), ("name", name), ("value", value)],
                None => vec![("name", name), ("value", value)],
            },
            // Any other bare word may be part of a password, so the statement is treated as unparsable.
            None => ["id-ref", "name"].into_iter().zip(word.strip_prefix('@')?.split(':')).collect(),
        };
        set.children.push(Element::new("nvpair", line, &attributes));
    }
    Some(set)
}

/// Moves primitives into their groups, and then both into their clones.
fn nest_resources(resources: &mut Vec<Element>, report: &mut Report) {
    let by_id: BTreeMap<String, usize> = resources
        .iter()
        .enumerate()
        .map(|(index, resource)| (resource.text("id").to_owned(), index))
        .collect();
    for (parents, members) in
        [(&["group"][..], &["primitive"][..]), (&["clone", "master"], &["primitive", "group"])]
    {
        for index in 0..resources.len() {
            if !parents.contains(&resources[index].name.as_str()) {
                continue;
            }
            let mut parent = std::mem::take(&mut resources[index]);
            let origin = parent.origin();
            for child in parent.children.iter_mut().filter(|child| child.name == "reference") {
                match by_id
                    .get(child.text("id"))
                    .filter(|at| members.contains(&resources[**at].name.as_str()))
                {
                    Some(at) => *child = std::mem::take(&mut resources[*at]),
                    None => report.lost(
                        &origin,
                        format!("member `{}` is missing or belongs to another resource", child.text("id")),
                    ),
                }
            }
            parent.children.retain(|child| child.name != "reference");
            resources[index] = parent;
        }
    }
    resources.retain(|resource| !resource.name.is_empty());
}
