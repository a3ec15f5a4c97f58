//! Renders resource types.

use super::{format_duration, labelled_lines};
use crate::paint::{Tone, sanitize, tone};
use crate::table::table;
use api::{ParameterInfo, ResourceTypeInfo, TypeOnNode};

/// Renders the types, one per row.
pub(crate) fn list(types: &[ResourceTypeInfo], width: Option<u16>) -> String {
    let row = |info: &ResourceTypeInfo| vec![sanitize(&info.name), nodes(info)];
    table(&["TYPE", "NODES"], types.iter().map(row).collect(), width)
}

/// Summarizes availability as in `n1, n2; not n3`. `show` gives the reasons.
fn nodes(info: &ResourceTypeInfo) -> String {
    let nodes_with = |loadable: Option<bool>| -> Vec<String> {
        info.nodes.iter().filter(|(_, on)| on.loadable == loadable).map(|(name, _)| sanitize(name)).collect()
    };
    let words = [("", Some(true), Tone::Good), ("not ", Some(false), Tone::Bad), ("? ", None, Tone::Warning)];
    let parts = words.into_iter().filter_map(|(word, loadable, emphasis)| {
        let names = nodes_with(loadable);
        (!names.is_empty()).then(|| tone(&format!("{word}{}", names.join(", ")), emphasis))
    });
    parts.collect::<Vec<_>>().join("; ")
}

/// Renders the details of one type.
pub(crate) fn show(info: &ResourceTypeInfo, width: Option<u16>) -> String {
    let mut lines = vec![("type", sanitize(&info.name))];
    let texts = [("summary", &info.summary), ("", &info.description), ("version", &info.version)];
    for (label, text) in texts {
        if let Some(text) = text.as_deref().map(str::trim).filter(|text| !text.is_empty()) {
            lines.push((label, sanitize(&text.split_whitespace().collect::<Vec<_>>().join(" "))));
        }
    }
    for (name, on) in &info.nodes {
        lines.push(("node", format!("{}: {}", sanitize(name), format_availability(on))));
    }
    if !info.verbs.is_empty() {
        let verb = |(verb, deadline): (&String, &Option<u64>)| match deadline {
            Some(ms) => format!("{} ({})", sanitize(verb), format_duration(*ms)),
            None => sanitize(verb),
        };
        lines.push(("operations", info.verbs.iter().map(verb).collect::<Vec<_>>().join(", ")));
    }
    let mut text = labelled_lines(&lines, width);
    match info.parameters.as_deref() {
        None => text.push_str("\nno node reported the parameters of this type\n"),
        Some([]) => text.push_str("\nthis type has no parameters\n"),
        Some(parameters) => {
            text.push('\n');
            let heads = ["PARAMETER", "VALUE", "DEFAULT", "DESCRIPTION"];
            text.push_str(&table(&heads, parameters.iter().map(parameter_row).collect(), width));
        }
    }
    text
}

fn format_availability(on: &TypeOnNode) -> String {
    let reason = on.reason.as_deref().map(sanitize).unwrap_or_default();
    match on.loadable {
        Some(true) => tone("available", Tone::Good),
        Some(false) => format!("{}: {reason}", tone("unavailable", Tone::Bad)),
        None => format!("{}: {reason}", tone("unknown", Tone::Warning)),
    }
}

fn parameter_row(parameter: &ParameterInfo) -> Vec<String> {
    let default = match (&parameter.default, parameter.required) {
        (_, true) => "(required)".to_owned(),
        (Some(default), _) => sanitize(default),
        (None, _) => "-".to_owned(),
    };
    let mut meaning = sanitize(&parameter.summary.split_whitespace().collect::<Vec<_>>().join(" "));
    if let Some(newer) = &parameter.replaced_by {
        meaning.push_str(&format!(" (use `{}` instead)", sanitize(newer)));
    }
    vec![sanitize(&parameter.name), sanitize(&parameter.kind), default, meaning]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::golden::check;
    use crate::paint::paint;
    use std::collections::BTreeMap;

    fn disk() -> ResourceTypeInfo {
        let on = |loadable, reason: Option<&str>| TypeOnNode { loadable, reason: reason.map(str::to_owned) };
        let parameter = |name: &str, required, default: Option<&str>| ParameterInfo {
            name: name.to_owned(),
            kind: "text".to_owned(),
            required,
            default: default.map(str::to_owned),
            unique: false,
            summary: "What it\n    means.".to_owned(),
            replaced_by: None,
        };
        ResourceTypeInfo {
            name: "ocf:heartbeat:Filesystem".to_owned(),
            nodes: BTreeMap::from([
                ("n1".to_owned(), on(Some(true), None)),
                ("n2".to_owned(), on(Some(false), Some("the agent is not installed"))),
                ("n3".to_owned(), on(None, Some("no response from 10.99.0.3:7400 within 2 s"))),
            ]),
            parameters: Some(vec![parameter("device", true, None), parameter("options", false, Some("rw"))]),
            summary: Some("Manages filesystem mounts".to_owned()),
            description: None,
            version: Some("1.1".to_owned()),
            verbs: BTreeMap::from([("online".to_owned(), Some(60_000)), ("probe".to_owned(), None)]),
            promotable: false,
        }
    }

    #[test]
    fn type_shows_availability_and_reason_per_node() {
        let bare = ResourceTypeInfo { parameters: None, ..disk() };
        let empty = ResourceTypeInfo { parameters: Some(Vec::new()), ..disk() };
        let all = [list(&[disk()], Some(80)), show(&disk(), Some(80)), show(&bare, None), show(&empty, None)];
        check("types.txt", &paint(&all.join("\n"), false));
    }
}
