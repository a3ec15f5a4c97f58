//! Generates `docs/configuration-reference.md`, and checks that it is current.

use crate::keys::hints::nested_keys;
use crate::keys::{
    Key, KeyTable, NODE_CONFIG, PARAMETERS, RESOURCE, SECRET_REFERENCE, TOP_LEVEL, VARIABLE_NAME, ValueKind,
};
use crate::types::Kind;
use model::ConfigDuration;

const PAGE_FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/configuration-reference.md");

const INTRODUCTION: &str = "# Configuration reference

<!-- Generated from crates/core/declaration/src/keys/ by `UPDATE_GOLDEN=1 cargo test -p declaration keys::`. -->

This page lists every key of the cluster configuration and of the [node configuration](#node-configuration).
[Cluster configuration](policies.md) has examples, and the syntax of names, scores and durations. For the parameters of
resources, see [Resource types](resource-types.md).

## Cluster configuration
";

fn describe_kind(kind: ValueKind) -> String {
    match kind {
        ValueKind::Plain(Kind::Flag) => "boolean".into(),
        ValueKind::Plain(Kind::Number { min, max }) => format!("integer, {min} to {max}"),
        ValueKind::Plain(Kind::Duration { min_ms, max_ms }) => {
            format!("duration, {} to {}", ConfigDuration(min_ms), ConfigDuration(max_ms))
        }
        ValueKind::Plain(Kind::Command) => "list: absolute path, then arguments".into(),
        ValueKind::Plain(Kind::Texts | Kind::Arguments | Kind::Variables) => "list of strings".into(),
        ValueKind::Plain(Kind::Path) => "absolute path".into(),
        ValueKind::Plain(Kind::Address) => "IP address".into(),
        ValueKind::Plain(Kind::Endpoint) => "`\"IP:PORT\"`".into(),
        ValueKind::Plain(_) | ValueKind::Text | ValueKind::Either(_, ValueKind::Text) => "string".into(),
        ValueKind::TextOrSecret => "string or [secret](#references-to-secrets)".into(),
        ValueKind::OneOf(words) => format!("`\"{}\"`", words().join("\"`, `\"")),
        ValueKind::Scalar => "string, integer or boolean".into(),
        ValueKind::Names => "list of names".into(),
        ValueKind::Alternatives => "list of names and of lists of names".into(),
        ValueKind::List(item) => format!("list; each item: {}", describe_kind(*item)),
        ValueKind::Map(value) => format!("table; each value: {}", describe_kind(*value)),
        ValueKind::Either(first, second) => {
            format!("{}, or {}", describe_kind(*first), describe_kind(*second))
        }
        ValueKind::Parameters => "table".into(),
        ValueKind::Subsection(table) | ValueKind::Subsections(table) => {
            format!("[`{}`](#{})", table.header(), table.header().replace(['[', ']', '.'], ""))
        }
        ValueKind::DefaultsOf(_, names) => format!("section with any of `{}`", names.join("`, `")),
    }
}

fn render_keys(keys: &[&Key]) -> String {
    let mut text = "\n| Key | Value | Default | Description |\n|---|---|---|---|\n".to_owned();
    for key in keys {
        let default = if key.is_required { "required" } else { key.default };
        let mut description = format!("{} {}", key.summary, key.details).trim_end().to_owned();
        description.extend(key.protocol_min.map(|version| format!(" Requires protocol {version}.")));
        text += &format!("| `{}` | {} | {default} | {description} |\n", key.name, describe_kind(key.kind));
    }
    text
}

#[test]
fn reference_page_is_current() {
    let mut page = format!("{INTRODUCTION}{}", render_keys(&TOP_LEVEL.keys()));
    for table in nested_keys(&TOP_LEVEL).into_iter().filter_map(|key| key.kind.subsection_table()) {
        let mut keys = table.keys();
        keys.extend((table.header() == RESOURCE.header()).then_some(&PARAMETERS));
        page += &format!("\n### `{}`\n{}", table.header(), render_keys(&keys));
    }
    page += "\n### References to secrets\n\nAn inline table such as `{ secret = \"db\" }` refers to a [secret](secrets.md).\n";
    page += &render_keys(&[SECRET_REFERENCE.keys(), vec![&VARIABLE_NAME]].concat());
    page += "\n## Node configuration\n\nThe [node configuration](node-configuration.md) has no sections.\n";
    page += &render_keys(&NODE_CONFIG.keys());
    super::assert_current(PAGE_FILE, &page);
}
