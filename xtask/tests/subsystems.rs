//! The subsystems of `node-runtime` form no cycle, and no task receives all of them. Nor do the modules of the resource
//! type `postgresql` form one.

use std::collections::{BTreeMap, BTreeSet};

use crate::common::read;
use crate::tidy::{product, product_files};

const RUNTIME: &str = "crates/program/node-runtime/src";

/// The files that create, distribute and stop the subsystems.
const WIRING: [&str; 6] = [
    "crates/program/daemon/src/component_host.rs",
    "crates/program/daemon/src/http/state.rs",
    "crates/program/daemon/src/lib.rs",
    "crates/program/daemon/src/startup.rs",
    "crates/program/node-runtime/src/lifecycle.rs",
    "crates/program/node-runtime/src/subsystems.rs",
];

/// The modules that each top-level module uses.
type Graph = BTreeMap<String, BTreeSet<String>>;

fn without_comments(text: &str) -> String {
    product(text).filter(|line| !line.trim_start().starts_with("//")).collect()
}

/// The first segments of the paths that begin with `root`, including those in a group such as `crate::{a, b::{c, d}}`.
fn first_segments(code: &str, root: &str) -> BTreeSet<String> {
    let word =
        |text: &str| text.trim_start().chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
    let mut found = BTreeSet::new();
    for path in code.split(root).skip(1) {
        let mut depth = 0;
        for (at, character) in path.char_indices() {
            depth += i32::from(character == '{') - i32::from(character == '}');
            match (depth, character) {
                (0, _) => break,
                (1, '{' | ',') => drop(found.insert(word(&path[at + 1..]))),
                _ => {}
            }
        }
        found.insert(word(path));
    }
    found.remove("");
    found
}

/// Removes modules that use no other or that no other uses, until only cycles remain.
fn cycles(mut graph: Graph) -> Graph {
    loop {
        let before = graph.clone();
        graph.retain(|name, used| {
            used.retain(|other| other != name && before.contains_key(other));
            !used.is_empty() && before.values().any(|used| used.contains(name))
        });
        if graph == before {
            return graph;
        }
    }
}

#[test]
fn modules_of_the_runtime_form_no_cycle() {
    let mut graph = Graph::new();
    for path in product_files() {
        let Ok(inner) = path.strip_prefix(RUNTIME) else { continue };
        let module = inner.iter().next().unwrap().to_string_lossy().replace(".rs", "");
        let (code, used) = (without_comments(&read(&path)), graph.entry(module).or_default());
        used.extend(first_segments(&code, "crate::"));
        used.extend(first_segments(&code, &"super::".repeat(inner.iter().count())));
    }
    let reexport = graph.values().flatten().find(|used| !graph.contains_key(*used) && *used != "golden");
    assert_eq!(reexport, None, "a re-export hides a dependency; name its module");
    assert!(graph["leases"].contains("running"), "the imports were not recognized");
    assert!(!graph["leading"].contains("status"), "the execution of plans must not depend on the status");
    assert_eq!(cycles(graph), Graph::new(), "move the shared item into a lower module");
}

#[test]
fn modules_of_the_postgresql_type_form_no_cycle() {
    let mut graph = Graph::new();
    for path in
        product_files().filter(|path| path.starts_with("crates/resources/monitor/src/types/postgresql"))
    {
        let module = path.file_stem().unwrap().to_string_lossy().into_owned();
        graph.insert(module, first_segments(&without_comments(&read(&path)), "super::"));
    }
    assert_eq!(
        graph.values().flatten().find(|used| !graph.contains_key(*used)),
        None,
        "the parent uses all modules"
    );
    assert!(graph["driver"].contains("server"), "the imports were not recognized");
    assert_eq!(cycles(graph), Graph::new(), "move the shared item into a lower module");
}

#[test]
fn cycle_through_a_grouped_import_is_found() {
    let files =
        [("a", "use crate::{d::{e, f}, b};"), ("b", "crate::a::f()"), ("c", "use crate::a;"), ("d", "")];
    let graph = Graph::from(files.map(|(name, code)| (name.to_owned(), first_segments(code, "crate::"))));
    assert_eq!(Vec::from_iter(&graph["a"]), ["b", "d"]);
    assert_eq!(Vec::from_iter(cycles(graph).keys()), ["a", "b"]);
}

#[test]
fn only_startup_and_shutdown_have_all_subsystems() {
    let users = product_files().filter(|path| without_comments(&read(path)).contains("Subsystems"));
    let users: BTreeSet<_> = users.map(|path| path.to_string_lossy().into_owned()).collect();
    assert_eq!(Vec::from_iter(users), WIRING, "pass the handles that the code needs");
}
