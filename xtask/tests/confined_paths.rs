//! The crates that work as root below the directories of a service's user open paths only through `confined`.

use std::collections::BTreeMap;

use crate::common::read;
use crate::tidy::{product, product_files};

const CRATES: [&str; 3] =
    ["crates/components/file-store/", "crates/components/group-files/", "crates/resources/drill/"];

/// The functions of `std::fs` and `rustix::fs` that open nothing.
const HARMLESS_FUNCTIONS: [&str; 3] = ["makedev", "self", "statvfs"];

/// Other names that open, list or change a path. The functions that take a descriptor begin with `f`.
const PATH_NAMES: [&str; 9] = [
    "CWD",
    "DirBuilder",
    "File::create",
    "File::open",
    "File::options",
    "OpenOptions",
    ".read_dir(",
    "open_unconfined",
    "sync_dir(",
];

/// The files that use plain paths: the highest number of such lines, and why no other user controls those paths.
const EXCEPTIONS: [(&str, usize, &str); 19] = [
    ("drill/src/copy.rs", 5, "`/proc`, cgroups, the file store, and the copy after `pivot_root`"),
    ("drill/src/copy/kernel_files.rs", 9, "file systems that it has just mounted"),
    ("drill/src/copy/root.rs", 1, "a file system that it has just mounted"),
    ("drill/src/copy/systemd.rs", 8, "`/proc`, and the copy after `pivot_root`"),
    ("drill/src/footprint.rs", 2, "`/proc`"),
    ("drill/src/overlap.rs", 1, "the daemon's runtime directory"),
    ("drill/src/requirements.rs", 1, "`/proc`"),
    ("drill/src/sandbox.rs", 6, "`/proc`, cgroups and the daemon's runtime directory"),
    ("drill/src/selinux.rs", 3, "`/proc`, descriptors and root's directories"),
    ("drill/src/steps.rs", 1, "runs in the copy"),
    ("drill/src/steps/journal.rs", 3, "runs in the copy"),
    ("drill/src/supervisor.rs", 3, "`/proc`"),
    ("drill/src/supervisor/limits.rs", 4, "`/proc` and cgroups"),
    ("drill/src/supervisor/listeners.rs", 1, "cgroups"),
    ("drill/src/supervisor/network.rs", 3, "`/proc`"),
    ("drill/src/supervisor/resolver.rs", 1, "the resolver's configuration, which every program trusts"),
    ("drill/src/supervisor/trace.rs", 1, "`/proc`"),
    ("file-store/src/atomic_write.rs", 8, "Steadfast's own directories"),
    ("file-store/src/store.rs", 17, "the data directory"),
];

/// Whether a line calls or imports a function that takes a path.
fn uses_plain_path(line: &str) -> bool {
    let is_in_name = |char: char| char.is_alphanumeric() || char == '_';
    let takes_path = |name: &str| {
        name.starts_with(char::is_lowercase) && !name.starts_with('f') && !HARMLESS_FUNCTIONS.contains(&name)
    };
    let has_function = line.split("fs::").skip(1).any(|after| match after.strip_prefix('{') {
        Some(list) => list
            .split(',')
            .filter_map(|item| item.trim().split(|char| !is_in_name(char)).next())
            .any(takes_path),
        None => after.split(|char| !is_in_name(char)).next().is_some_and(takes_path),
    });
    !line.trim_start().starts_with("//")
        && (has_function || PATH_NAMES.iter().any(|name| line.contains(name)))
}

#[test]
fn paths_are_opened_only_through_confined() {
    let mut found = BTreeMap::new();
    for path in product_files() {
        let name = path.to_string_lossy().into_owned();
        let lines = product(&read(&path)).filter(|line| uses_plain_path(line)).count();
        if lines > 0 && CRATES.iter().any(|dir| name.starts_with(dir)) {
            found.insert(name.splitn(3, '/').last().expect("it is in a crate").to_owned(), lines);
        }
    }
    let allowed: BTreeMap<_, _> = EXCEPTIONS.iter().map(|(file, lines, _)| (*file, *lines)).collect();
    let unused: Vec<_> = allowed.keys().filter(|file| !found.contains_key(**file)).collect();
    assert!(unused.is_empty(), "remove from EXCEPTIONS: {unused:?}");
    found.retain(|file, lines| allowed.get(file.as_str()).is_none_or(|max| *lines > *max));
    assert!(found.is_empty(), "use the crate `confined`; lines with plain paths: {found:?}");
}

#[test]
fn plain_paths_are_recognized_in_calls_and_imports() {
    for line in
        ["std::fs::read(path)", "use rustix::fs::{Mode, openat};", "File::open(path)", "path.read_dir()"]
    {
        assert!(uses_plain_path(line), "{line}");
    }
    for line in ["use std::fs::{self, File};", "rustix::fs::fchown(file)", "dir.open_file()", "// fs::read"] {
        assert!(!uses_plain_path(line), "{line}");
    }
}
