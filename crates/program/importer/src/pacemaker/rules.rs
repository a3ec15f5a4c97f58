//! Expands rules into alternatives. A `[[group.rule]]` supports only "and", so each alternative becomes its own rule.

use super::Translation;
use super::comparison::Comparison;
use crate::draft::{quoted, quoted_list};
use crate::secrets::is_secret;
use crate::xml::Element;
use model::desired::Condition;
use std::collections::{BTreeMap, BTreeSet};

/// The node attribute that replaces `#uname` in the new file.
pub(super) const UNAME: &str = "uname";

/// The built-in attributes that never change.
pub(super) const IDENTITY_ATTRIBUTES: [&str; 3] = ["#uname", "#id", "#kind"];

/// A group has at most 100 rules.
const ALTERNATIVES_MAX: usize = 100;

/// The maximum number of parts in one rule, counted through references, which may be cyclic.
const PARTS_MAX: usize = 200;

/// A conjunction of conditions.
#[derive(Debug, Clone, Default)]
pub(super) struct Alternative {
    /// Each attribute with its condition, in the syntax of the cluster configuration.
    pub(super) node: Vec<(String, String)>,
    /// `hours`, `days`, `from` or `until`, with a TOML value.
    pub(super) time: Vec<(&'static str, String)>,
}

impl Alternative {
    pub(super) fn of_attribute(attribute: &str, condition: &str) -> Self {
        Self { node: vec![(attribute.to_owned(), condition.to_owned())], time: Vec::new() }
    }

    /// Whether the alternative tests only the identity of a node, which never changes.
    pub(super) fn is_static(&self) -> bool {
        self.time.is_empty()
            && self.node.iter().all(|(attribute, _)| IDENTITY_ATTRIBUTES.contains(&attribute.as_str()))
    }

    /// Whether these attributes satisfy the node conditions. As in Pacemaker, the comparison is case-insensitive.
    pub(super) fn holds_for(&self, attributes: &BTreeMap<String, String>) -> bool {
        self.node.iter().all(|(attribute, condition)| {
            let value = attributes.get(attribute).map(|value| value.to_lowercase());
            condition
                .to_lowercase()
                .parse::<Condition>()
                .is_ok_and(|condition| condition.matches(value.as_deref()))
        })
    }
}

pub(super) fn is_disjunction(rule: &Element) -> bool {
    ["boolean-op", "boolean_op"].iter().find_map(|name| rule.get_keyword(name, &["and", "or"])) == Some("or")
}

/// Expands a rule into its alternatives. Appends a remark to `remarks` wherever the translation is not exact.
pub(super) fn expand_rule<'c>(
    translation: &Translation<'c>,
    rule: &'c Element,
    remarks: &mut Vec<&'static str>,
) -> Result<Vec<Alternative>, String> {
    expand_part(translation, rule, &mut (0..PARTS_MAX), remarks)
}

fn expand_part<'c>(
    translation: &Translation<'c>,
    part: &'c Element,
    budget: &mut std::ops::Range<usize>,
    remarks: &mut Vec<&'static str>,
) -> Result<Vec<Alternative>, String> {
    const TOO_LARGE: &str = "the rule is too large or refers to itself; rewrite it manually";
    budget.next().ok_or(TOO_LARGE)?;
    let part = translation.cib.resolve(part)?;
    match part.name.as_str() {
        "expression" => return translate_expression(part, translation, remarks),
        "date_expression" => {
            return Ok(vec![Alternative {
                node: Vec::new(),
                time: translate_date_expression(part, remarks)?,
            }]);
        }
        "rule" => {}
        other => return Err(format!("<{other}> is not supported in a rule")),
    }
    let is_or = is_disjunction(part);
    let mut all = if is_or { Vec::new() } else { vec![Alternative::default()] };
    for child in &part.children {
        // The schema requires a score in a nested rule, where it has no effect.
        child.mark_read("score");
        let further = expand_part(translation, child, budget, remarks)?;
        let both = |a: &Alternative, b: &Alternative| Alternative {
            node: [&a.node[..], &b.node].concat(),
            time: [&a.time[..], &b.time].concat(),
        };
        all = if is_or {
            [all, further].concat()
        } else {
            all.iter().flat_map(|a| further.iter().map(move |b| both(a, b))).collect()
        };
        if all.len() > ALTERNATIVES_MAX {
            return Err(TOO_LARGE.to_owned());
        }
    }
    Ok(all)
}

/// The permanent and transient values of a node attribute, except passwords.
fn known_values<'t>(translation: &'t Translation<'_>, attribute: &str) -> BTreeSet<&'t str> {
    let permanent = translation.nodes.iter().filter_map(|node| node.attributes.get(attribute));
    let transient =
        translation.transient_attributes.iter().filter(|pair| pair.peek_text("name") == attribute);
    let values = permanent.map(String::as_str).chain(transient.map(|pair| pair.peek_text("value")));
    values.filter(|value| !is_secret(attribute, value)).collect()
}

fn translate_expression(
    part: &Element,
    translation: &Translation<'_>,
    remarks: &mut Vec<&'static str>,
) -> Result<Vec<Alternative>, String> {
    let (attribute, value) = (part.text("attribute"), part.text("value"));
    if !["", "literal"].contains(&part.text("value-source")) || is_secret(attribute, value) {
        return Err(format!(
            "the rule compares `{attribute}` with a parameter or a password; write the rule manually"
        ));
    }
    if ["#is_dc", "#role", "#ra-version", "#cluster-name", "#site-name"].contains(&attribute) {
        remarks.push("the rule tests a built-in attribute of Pacemaker, which no node has in Steadfast");
    }
    let kind = part.get_keyword("type", &["string", "integer", "number", "version"]);
    let comparison = Comparison { operation: part.text("operation"), kind, operand: value };
    let known = known_values(translation, attribute);
    let is_permanent = translation.nodes.iter().any(|node| node.attributes.contains_key(attribute));
    let conditions = match comparison.operation {
        "defined" => vec![Condition::Set],
        "not_defined" => vec![Condition::NotSet],
        "eq" | "ne" => {
            let (conditions, remark) = comparison.equality_conditions(&known);
            // The identity of a node never changes, so its spelling makes no difference.
            remarks.extend(remark.filter(|_| !IDENTITY_ATTRIBUTES.contains(&attribute)));
            conditions
        }
        "lt" | "lte" | "gt" | "gte" if comparison.integer_condition().is_none() && !is_permanent => {
            return Err(format!("`{attribute}` can be compared by order only with an integer"));
        }
        "lt" | "lte" | "gt" | "gte" => {
            let (conditions, remark) = comparison.order_conditions(&known);
            remarks.extend(remark);
            conditions
        }
        other => return Err(format!("unknown comparison operator `{other}`")),
    };
    // A value such as `set` or `< 5` would be parsed as another condition.
    if conditions.iter().any(|condition| condition.to_string().parse::<Condition>().as_ref() != Ok(condition))
    {
        return Err(format!("a rule cannot test for this value of `{attribute}`; rename the value"));
    }
    Ok(conditions
        .iter()
        .map(|condition| Alternative::of_attribute(attribute, &condition.to_string()))
        .collect())
}

fn translate_date_expression(
    part: &Element,
    remarks: &mut Vec<&'static str>,
) -> Result<Vec<(&'static str, String)>, String> {
    let operation = part.get_keyword("operation", &["gt", "lt", "in_range", "date_spec"]);
    if let Some(spec) = part.children_named("date_spec").next() {
        let names = spec.peek_all().map(|(name, ..)| name).filter(|name| *name != "id");
        return names.map(|name| translate_date_spec(name, spec.text(name))).collect();
    }
    let ends: &[_] = match operation.unwrap_or_default() {
        _ if part.children_named("duration").next().is_some() => {
            return Err("durations are not supported in rules; write the last day as `until`".to_owned());
        }
        "gt" => &[("start", "from")],
        "lt" => &[("end", "until")],
        _ => &[("start", "from"), ("end", "until")],
    };
    let mut time = Vec::new();
    for (text, key) in ends.iter().filter_map(|(old, key)| Some((part.get(old)?, *key))) {
        if text.len() > 10 || key == "until" {
            remarks.push("dates are truncated to whole days, and the last day is included");
        }
        time.push((key, quoted(text.get(..10).unwrap_or(text))));
    }
    if time.is_empty() { Err("the date range has no start and no end".to_owned()) } else { Ok(time) }
}

fn translate_date_spec(name: &str, value: &str) -> Result<(&'static str, String), String> {
    const DAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
    let (first, last) = value.split_once('-').unwrap_or((value, value));
    match (name, first.parse::<usize>(), last.parse::<usize>()) {
        ("hours", Ok(first), Ok(last @ 0..=23)) if first <= last => {
            Ok(("hours", quoted(&format!("{first:02}-{:02}", (last + 1) % 24))))
        }
        ("weekdays", Ok(first @ 1..), Ok(last @ 1..=7)) if first <= last => {
            Ok(("days", quoted_list(&DAYS[first - 1..last])))
        }
        _ => Err(format!("rules support ranges of hours, weekdays and dates, but not this `{name}` value")),
    }
}
