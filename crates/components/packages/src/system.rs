//! The properties of a system that determine how a package's files are installed on it: root symlinks, users and
//! groups.

use crate::RootLinks;
use std::collections::BTreeMap;
use std::path::Path;

/// The root symlinks, users and groups of a system.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct System {
    /// The symlinks in the root directory.
    pub links: RootLinks,
    users: BTreeMap<String, u32>,
    groups: BTreeMap<String, u32>,
}

impl System {
    /// Reads the system at `root`. Like rpm, uses only the local user and group files; accounts from a directory
    /// server are unavailable until the network is up.
    pub fn read(root: &Path) -> Self {
        let read = |name: &str| parse_ids(&std::fs::read_to_string(root.join(name)).unwrap_or_default());
        Self { links: RootLinks::read(root), users: read("etc/passwd"), groups: read("etc/group") }
    }

    /// Returns the ID of a user. `root` is always 0.
    pub fn user(&self, name: &str) -> Option<u32> {
        lookup_id(&self.users, name)
    }

    /// Returns the ID of a group.
    pub fn group(&self, name: &str) -> Option<u32> {
        lookup_id(&self.groups, name)
    }
}

fn lookup_id(known: &BTreeMap<String, u32>, name: &str) -> Option<u32> {
    if name == "root" { Some(0) } else { known.get(name).copied() }
}

/// Parses names (first field) and IDs (third field) from passwd(5) or group(5). The first entry for a name wins.
fn parse_ids(text: &str) -> BTreeMap<String, u32> {
    let parse_line = |line: &str| {
        let mut fields = line.split(':');
        Some((fields.next()?.to_owned(), fields.nth(1)?.parse().ok()?))
    };
    text.lines().rev().filter_map(parse_line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_and_groups_come_from_local_files() {
        let root = tempfile::tempdir().unwrap();
        assert_eq!(System::read(root.path()).user("root"), Some(0));
        std::fs::create_dir(root.path().join("etc")).unwrap();
        std::fs::write(
            root.path().join("etc/passwd"),
            "root:x:7:0::/:\nmail:x:8:9::/:\n+::\nmail:x:1:1::/:\n",
        )
        .unwrap();
        std::fs::write(root.path().join("etc/group"), "mail:x:12:\n").unwrap();
        let system = System::read(root.path());
        assert_eq!(
            (system.user("root"), system.user("mail"), system.group("mail")),
            (Some(0), Some(8), Some(12))
        );
        assert_eq!((system.user("+"), system.group("nobody")), (None, None));
    }
}
