//! Reads the key `files` of a `[[group]]`.

use super::Section;
use super::section::parse_or_report;
use crate::findings::Findings;
use crate::invisible::describe_invisible;
use crate::place::{Located, excerpt};
use crate::types::format_list;
use model::AbsolutePath;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The maximum number of paths. Each version in the cluster database repeats them.
const PATHS_MAX: usize = 32;

/// Each node needs its own, or the system and the cluster depend on them. No listed path may be above or below one.
const NODE_PATHS: [&str; 16] = [
    "/boot",
    "/dev",
    "/etc/fstab",
    "/etc/group",
    "/etc/hostname",
    "/etc/machine-id",
    "/etc/passwd",
    "/etc/shadow",
    "/etc/steadfast",
    "/proc",
    "/run",
    "/sys",
    "/usr/bin/steadfast",
    "/var/lib/dpkg",
    "/var/lib/steadfast",
    "/var/run",
];

/// Publishing one of these would remove the programs of other nodes. Paths below them are accepted.
const PROGRAM_DIRS: [&str; 7] = ["/bin", "/lib", "/lib64", "/sbin", "/usr/lib", "/usr/lib64", "/usr/sbin"];

pub(super) fn read_files(group: &Section<'_>, findings: &mut Findings<'_>) -> Vec<Located<AbsolutePath>> {
    let expected = "a list of absolute paths, such as [\"/etc/haproxy\"]";
    let suggest =
        |text: &str| text.parse::<AbsolutePath>().ok().and_then(|_| format_list([text].into_iter()));
    let items = group.list("files", expected, suggest, findings).unwrap_or_default();
    if let Some(item) = items.get(PATHS_MAX) {
        let message =
            format!("`files` of {} has more than {PATHS_MAX} paths; list their directories", group.label);
        findings.error(&item.span(), message);
        return Vec::new();
    }
    let (mut paths, mut seen) = (Vec::new(), BTreeSet::new());
    for item in items {
        let Some(text) = group.item_text("files", item, expected, |_| false, &mut seen, findings) else {
            continue;
        };
        let Some(Located::<AbsolutePath> { value, span }) = parse_or_report(&text, findings) else {
            continue;
        };
        // Removes a trailing or doubled slash.
        let path: PathBuf = value.as_path().components().collect();
        match find_problem(&path) {
            Some(why) => findings.error(
                &span,
                format!("`files` of {} cannot have `{}`: {why}", group.label, excerpt(text.value)),
            ),
            None => paths.push(Located { value: path.to_string_lossy().parse().unwrap_or(value), span }),
        }
    }
    paths
}

fn find_problem(path: &Path) -> Option<String> {
    let text = path.to_string_lossy();
    if let Some(own) = NODE_PATHS.iter().find(|own| path.starts_with(own) || Path::new(own).starts_with(path))
    {
        return Some(format!("each node needs its own {own}; list only the files of the service"));
    }
    if PROGRAM_DIRS.contains(&&*text) {
        return Some("it has the programs of the system; list only the files of the service".to_owned());
    }
    if text.contains(['*', '?']) {
        return Some("patterns are not expanded; list the directory".to_owned());
    }
    describe_invisible(&text).map(|what| format!("it {what}"))
}
