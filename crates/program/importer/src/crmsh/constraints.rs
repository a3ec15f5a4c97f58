//! Parses the crmsh statements `location`, `colocation` and `order`. `None` means that a statement cannot be parsed.

use crate::xml::Element;

fn is_score(text: &str) -> bool {
    let text = text.trim_start_matches(['+', '-']).to_lowercase();
    text.parse::<u64>().is_ok() || ["inf", "infinity"].contains(&text.as_str())
}

pub(super) fn parse_location(mut element: Element, words: &[&str]) -> Option<Element> {
    let mut parts = words.chunk_by(|_, next| *next != "rule");
    let mut rest = match parts.next()? {
        ["{", rest @ ..] => {
            let end = rest.iter().position(|word| *word == "}")?;
            element.children = parse_resource_sets(&rest[..end], "role", element.line)?;
            &rest[end + 1..]
        }
        [resource, rest @ ..] => {
            element.set(
                if resource.starts_with('/') { "rsc-pattern" } else { "rsc" },
                resource.trim_matches('/'),
            );
            rest
        }
        [] => return None,
    };
    while let [word, more @ ..] = rest {
        rest = more;
        match word.split_once('=') {
            Some((key, value)) => element.set(key, value),
            None => {
                element.set("score", word.strip_suffix(':')?);
                element.set("node", rest.split_off_first()?);
            }
        }
    }
    for part in parts {
        element.children.push(parse_rule(&part[1..], element.line)?);
    }
    Some(element)
}

fn parse_rule(mut words: &[&str], line: u32) -> Option<Element> {
    let mut rule = Element::new("rule", line, &[]);
    while let Some((key, value)) = words.first().and_then(|word| word.trim_start_matches('$').split_once('='))
    {
        rule.set(key, value);
        words = &words[1..];
    }
    match words.first().and_then(|word| word.strip_suffix(':')) {
        Some(score) => {
            rule.set(if is_score(score) { "score" } else { "score-attribute" }, score);
            words = &words[1..];
        }
        None if words.is_empty() => return rule.get("id-ref").is_some().then_some(rule),
        None => rule.set("score", "INFINITY"),
    }
    match (words.contains(&"or"), words.contains(&"and")) {
        (true, true) => return None,
        (is_or, _) => rule.set("boolean-op", if is_or { "or" } else { "and" }),
    }
    rule.children = words
        .split(|word| ["and", "or"].contains(word))
        .map(|operands| parse_expression(operands, line))
        .collect::<Option<_>>()?;
    Some(rule)
}

fn parse_expression(words: &[&str], line: u32) -> Option<Element> {
    let with_pairs = |name, pairs: &[&str]| {
        Some(Element::new(
            name,
            line,
            &pairs.iter().map(|pair| pair.split_once('=')).collect::<Option<Vec<_>>>()?,
        ))
    };
    let date = |attributes: &[(&str, &str)]| Element::new("date_expression", line, attributes);
    Some(match *words {
        [operation @ ("defined" | "not_defined"), attribute] => {
            Element::new("expression", line, &[("attribute", attribute), ("operation", operation)])
        }
        ["date", "lt", end] => date(&[("operation", "lt"), ("end", end)]),
        ["date", "gt", start] => date(&[("operation", "gt"), ("start", start)]),
        ["date", "spec" | "date_spec", ref pairs @ ..] => {
            date(&[]).with_children(vec![with_pairs("date_spec", pairs)?])
        }
        ["date", "in" | "in_range", ref pairs @ ..]
            if pairs.iter().all(|pair| pair.starts_with("start=") || pair.starts_with("end=")) =>
        {
            with_pairs("date_expression", pairs)?
        }
        // The operation can have a type prefix, as in `number:lte`.
        [attribute, operation, value] => Element::new(
            "expression",
            line,
            &[
                ("attribute", attribute),
                ("operation", operation.rsplit(':').next()?),
                ("type", operation.split_once(':').unwrap_or_default().0),
                ("value", value),
            ],
        ),
        _ => return None,
    })
}

/// Parses a colocation or order constraint.
pub(super) fn parse_relation(mut element: Element, words: &[&str]) -> Option<Element> {
    let spaced =
        words.join(" ").replace('(', " ( ").replace(')', " ) ").replace('[', " [ ").replace(']', " ] ");
    let mut words: Vec<&str> = spaced.split_whitespace().collect();
    if let Some(score) = words.first()?.strip_suffix(':') {
        element.set(if is_score(score) { "score" } else { "kind" }, score);
        words.remove(0);
    }
    while let Some((key, value)) = words.last()?.split_once('=') {
        element.set(key, value);
        words.pop();
    }
    let (ends, qualifier) = if element.name == "rsc_order" {
        (["first", "then"], "action")
    } else {
        (["rsc", "with-rsc"], "role")
    };
    match words.len() {
        0 | 1 => return None,
        2 => {
            for (end, word) in ends.iter().zip(words) {
                let (id, value) = word.split_once(':').map_or((word, None), |(id, value)| (id, Some(value)));
                element.set(end, id);
                value.into_iter().for_each(|value| element.set(&format!("{end}-{qualifier}"), value));
            }
        }
        _ => element.children = parse_resource_sets(&words, qualifier, element.line)?,
    }
    Some(element)
}

/// A new set begins at each bracket, and wherever the role or action changes.
fn parse_resource_sets(words: &[&str], qualifier: &str, line: u32) -> Option<Vec<Element>> {
    let (mut sets, mut bracket, mut is_open) = (Vec::<Element>::new(), "", false);
    for word in words {
        if let Some((key, value)) = word.split_once('=') {
            sets.last_mut()?.replace_attribute(key, value);
        } else if ["(", "[", ")", "]"].contains(word) {
            (bracket, is_open) = (if ["(", "["].contains(word) { word } else { "" }, false);
        } else {
            let (id, value) = word.split_once(':').unwrap_or((word, ""));
            if !std::mem::replace(&mut is_open, true) || sets.last()?.peek_text(qualifier) != value {
                let attributes = [
                    (!value.is_empty()).then_some((qualifier, value)),
                    (!bracket.is_empty()).then_some(("sequential", "false")),
                    (bracket == "[").then_some(("require-all", "false")),
                ];
                sets.push(Element::new(
                    "resource_set",
                    line,
                    &Vec::from_iter(attributes.into_iter().flatten()),
                ));
            }
            sets.last_mut()?.children.push(Element::new("resource_ref", line, &[("id", id)]));
        }
    }
    bracket.is_empty().then_some(sets)
}
