//! Every cluster and node configuration in the manual is valid: the `toml` blocks, and the here-documents that write one.
//!
//! Most blocks are excerpts. The test adds the enclosing sections, and the context that [`CONTEXTS`] lists.
#![allow(clippy::disallowed_methods, reason = "this test reads the manual")]

use declaration::{NodeEnvironment, parse, parse_node_config, render};
use std::path::Path;

const CLUSTER: &str = "[cluster]\nname = 'shop'\n";
const GROUP: &str = "[[group]]\nname = 'enclosing'\n";
const DATABASE: &str =
    "[[group.resource]]\nname = 'postgres'\ntype = 'postgresql'\ndata_directory = '/srv/db'\n";
const ADDRESS: &str = "[[group.resource]]\nname = 'ip'\ntype = 'ip-address'\naddress = '10.0.0.100/24'\n";

/// A page, a text that identifies excerpts in it, and the sections that precede those excerpts. The first match applies.
const CONTEXTS: &[(&str, &str, &[&str])] = &[
    ("notifications.md", "groups = ", &["[[group]]\nname = 'web'\n"]),
    ("postgresql-standby.md", "postgres-2", &["[[group.resource]]\ntype = 'postgresql'\n"]),
    ("postgresql-standby.md", "source = ", &[DATABASE]),
    ("postgresql.md", "reads_from", &["[[group]]\nname = 'db'\n", DATABASE]),
    ("services.md", "[\"proxy\"]", &["[[group.resource]]\nname = 'proxy'\ntype = 'systemd:haproxy'\n"]),
    ("virtual-ips.md", "routes = ", &[ADDRESS]),
    ("virtual-ips.md", "network-name", &[ADDRESS]),
];

/// Its blocks are manifests of bundles, of which only the syntax is checked.
const BUNDLES_PAGE: &str = "bundles.md";

/// The shell substitutions in here-documents, each with a result.
const SUBSTITUTIONS: [(&str, &str); 2] =
    [("$(hostname -s)", "n1"), ("$(hostname -I | cut -d ' ' -f 1)", "10.0.0.1")];

/// The configurations in a page, each with the number of the line before it.
fn extract_configurations(page: &str) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    let mut lines = (1..).zip(page.lines().map(str::trim));
    while let Some((number, line)) = lines.next() {
        let end = match line.split_once("<<") {
            Some((_, marker)) if line.contains(".toml") || line.contains("steadfast apply") => {
                marker.split_whitespace().next().unwrap_or_default().trim_matches(['\'', '"'])
            }
            _ if line.starts_with("```toml") => "```",
            _ => continue,
        };
        let body = lines.by_ref().map(|(_, line)| line).take_while(|line| *line != end);
        let text = body.collect::<Vec<_>>().join("\n");
        found.push((number, SUBSTITUTIONS.iter().fold(text, |text, (from, to)| text.replace(from, to))));
    }
    found
}

/// Returns the diagnostics of an invalid configuration or excerpt.
fn find_errors(text: &str) -> Option<String> {
    let first = text.lines().find(|line| !line.is_empty() && !line.starts_with('#')).unwrap_or_default();
    let errors = if first.starts_with("node ") {
        parse_node_config(text, NodeEnvironment { has_default_watchdog: false, is_dns_name: |_| true }).err()
    } else {
        let cluster = if text.lines().any(|line| line.starts_with("[cluster]")) { "" } else { CLUSTER };
        let group = if first.trim_start_matches('[').starts_with("group.") { GROUP } else { "" };
        parse(&format!("{cluster}{group}{text}\n")).err()
    };
    errors.map(|errors| render(&errors, "block"))
}

fn find_errors_in_context(page: &Path, text: &str) -> Option<String> {
    if page.ends_with(BUNDLES_PAGE) {
        return toml::de::DeTable::parse(text).err().map(|error| error.to_string());
    }
    let errors = find_errors(text)?;
    let context = CONTEXTS.iter().find(|(name, marker, _)| page.ends_with(name) && text.contains(marker));
    context.map_or(Some(errors), |(_, _, sections)| find_errors(&(sections.concat() + text)))
}

#[test]
fn every_configuration_in_the_manual_is_valid() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(3).unwrap();
    let entries = ["docs", "docs/design"].into_iter().flat_map(|dir| root.join(dir).read_dir().unwrap());
    let files = entries.map(|entry| entry.unwrap().path()).chain([root.join("README.md")]);
    let (mut count, mut failures) = (0, Vec::new());
    for page in files.filter(|path| path.extension().is_some_and(|extension| extension == "md")) {
        for (line, text) in extract_configurations(&std::fs::read_to_string(&page).unwrap()) {
            count += 1;
            let errors = find_errors_in_context(&page, &text);
            failures.extend(errors.map(|errors| format!("{}:{line}:\n{errors}", page.display())));
        }
    }
    assert!(count > 40, "only {count} configurations were found");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn misspelled_key_is_found_in_each_kind_of_block() {
    for page in [
        format!("  ```toml\n{ADDRESS}EXTRA\n  ```\ntext"),
        format!("```sh\nsteadfast apply -f - <<'END'\n{CLUSTER}EXTRA\nEND\n```"),
        "cat > steadfast.toml <<END\nnode = '$(hostname -s)'\nlisten = '10.0.0.1:7400'\nEXTRA\nEND"
            .to_owned(),
    ] {
        let errors_with = |extra| find_errors(&extract_configurations(&page.replace("EXTRA", extra))[0].1);
        assert_eq!(errors_with(""), None);
        assert!(errors_with("naem = 1").unwrap().contains("naem"));
    }
}
