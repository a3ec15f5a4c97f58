//! The default paths of a node and of a witness, which can share a machine.

use crate::settings;
use std::path::{Path, PathBuf};

/// A configuration file, and the paths that apply if it does not set them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Layout {
    pub(crate) config: &'static str,
    pub(crate) data_dir: &'static str,
    pub(crate) socket: &'static str,
}

pub(crate) const NODE: Layout = Layout {
    config: settings::CONFIG.default,
    data_dir: "/var/lib/steadfast",
    socket: "/run/steadfast/steadfast.sock",
};

pub(crate) const WITNESS: Layout = Layout {
    config: "/etc/steadfast/witness.toml",
    data_dir: "/var/lib/steadfast-witness",
    socket: "/run/steadfast-witness/steadfast.sock",
};

/// Files that only the data directory of a node contains.
const NODE_FILES: [&str; 2] = ["identity.json", "events.redb"];

impl Layout {
    /// The layout that provides the defaults of `config`. A witness and its clients both call this, so they agree on the
    /// socket. Every other file has the defaults of a node, as it had for a witness in version 0.2.0. So has the file of a
    /// witness whose data has not been migrated, which would otherwise start as a member of no cluster.
    pub(crate) fn of(config: &Path) -> Self {
        let is_witness = std::path::absolute(config).is_ok_and(|path| path == Path::new(WITNESS.config));
        let is_unmigrated =
            || is_unmigrated_witness(config, Path::new(NODE.data_dir), Path::new(WITNESS.data_dir));
        if is_witness && !is_unmigrated() { WITNESS } else { NODE }
    }

    /// This layout's configuration file, or that of `fallback` if only that one exists.
    pub(crate) fn config_or(self, fallback: Self) -> PathBuf {
        let exists = |layout: Self| Path::new(layout.config).try_exists();
        let use_fallback = matches!((exists(self), exists(fallback)), (Ok(false), Ok(true)));
        PathBuf::from(if use_fallback { fallback.config } else { self.config })
    }
}

/// Whether a witness has its data in `old_dir` or in a directory that `config` names, and `new_dir` does not exist. The
/// packaged unit always creates `new_dir`.
fn is_unmigrated_witness(config: &Path, old_dir: &Path, new_dir: &Path) -> bool {
    let has_files = || std::fs::read_dir(old_dir).is_ok_and(|mut entries| entries.next().is_some());
    let has_old_data = || has_files() && !NODE_FILES.iter().any(|name| old_dir.join(name).exists());
    let names_data_dir = || {
        let text = std::fs::read_to_string(config).unwrap_or_default();
        text.parse::<toml::Table>().is_ok_and(|table| table.contains_key("data_dir"))
    };
    matches!(new_dir.try_exists(), Ok(false)) && (has_old_data() || names_data_dir())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn witness_data_in_the_old_directory_is_recognized() {
        let root = tempfile::tempdir().unwrap();
        let (old, new) = (root.path().join("old"), root.path().join("new"));
        let config = root.path().join("witness.toml");
        std::fs::create_dir(&old).unwrap();
        assert!(!is_unmigrated_witness(&config, &old, &new), "an empty directory has no data");
        std::fs::create_dir(old.join("cluster")).unwrap();
        assert!(is_unmigrated_witness(&config, &old, &new));
        assert!(!is_unmigrated_witness(&config, &old, root.path()), "the new directory takes precedence");
        std::fs::write(old.join("events.redb"), "").unwrap();
        assert!(!is_unmigrated_witness(&config, &old, &new), "the directory belongs to a node");
        std::fs::write(&config, "data_dir = '/srv/witness'").unwrap();
        assert!(is_unmigrated_witness(&config, &old, &new), "the socket of version 0.2.0 must stay");
        assert!(!is_unmigrated_witness(&config, &old, root.path()), "the packaged unit has run");
    }

    #[test]
    fn only_the_witness_configuration_has_the_witness_defaults() {
        assert_eq!(Layout::of(Path::new("/etc/steadfast/./witness.toml")), WITNESS);
        for other in [NODE.config, "/srv/witness.toml", ""] {
            assert_eq!(Layout::of(Path::new(other)), NODE, "{other}");
        }
    }

    #[test]
    fn fallback_applies_only_if_it_alone_exists() {
        let with = |config| Layout { config, ..NODE };
        let (present, also_present) = (with("/"), with("/proc"));
        let (missing, also_missing) = (with("/nonexistent/a"), with("/nonexistent/b"));
        assert_eq!(missing.config_or(present), Path::new(present.config));
        assert_eq!(present.config_or(also_present), Path::new(present.config));
        assert_eq!(missing.config_or(also_missing), Path::new(missing.config));
    }
}
