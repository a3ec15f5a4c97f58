//! Checks that product code raises every event in the catalogue.
#![allow(clippy::disallowed_methods, reason = "this test reads the sources of the other crates")]

use events::entries;
use std::path::{Path, PathBuf};

/// Converts a symbolic name to its struct name: `NODE_EVICTED` becomes `NodeEvicted`.
fn struct_name(symbolic: &str) -> String {
    symbolic.split('_').map(|word| word[..1].to_owned() + &word[1..].to_ascii_lowercase()).collect()
}

fn collect_sources(dir: &Path, out: &mut Vec<PathBuf>) {
    let Ok(found) = std::fs::read_dir(dir) else { return };
    for path in found.map(|entry| entry.expect("a readable source directory").path()) {
        if path.is_dir() {
            collect_sources(&path, out);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            out.push(path);
        }
    }
}

/// Concatenates the product code that uses events. Test modules are excluded, and so are files without
/// `events::`, where the same name would refer to another type.
fn product_code() -> String {
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let subdirs = |parent: &Path| {
        let entries = std::fs::read_dir(parent).expect("a readable directory").flatten();
        entries.map(|entry| entry.path()).filter(|path| path.is_dir()).collect::<Vec<_>>()
    };
    let mut sources = Vec::new();
    for crate_dir in subdirs(&crates).iter().flat_map(|group| subdirs(group)) {
        if !crate_dir.ends_with("events") {
            collect_sources(&crate_dir.join("src"), &mut sources);
        }
    }
    let read = |path: PathBuf| std::fs::read_to_string(path).expect("a readable source");
    let product = |text: String| text.split("#[cfg(test)]\nmod ").next().unwrap_or_default().to_owned();
    let uses_events = |text: &String| text.contains("events::");
    sources.into_iter().map(read).map(product).filter(uses_events).collect::<Vec<_>>().join("\n")
}

#[test]
fn every_catalogue_event_is_raised() {
    let code = product_code();
    let raised = |name: &str| {
        code.match_indices(&format!("{name} {{")).any(|(at, _)| {
            let before = code[..at].chars().next_back();
            before.is_none_or(|c| !c.is_alphanumeric() && c != '_')
        })
    };
    let unused: Vec<String> = entries()
        .iter()
        .map(|entry| (entry, struct_name(entry.name)))
        .filter(|(_, name)| !raised(name))
        .map(|(entry, name)| format!("{} {name}", entry.id))
        .collect();
    assert!(unused.is_empty(), "these events are never raised; raise or remove them:\n{}", unused.join("\n"));
}
