//! Symlinks in the root directory that point to another directory of the same system, such as `/lib` to `/usr/lib`.
//! Packages use both forms of a path.

use std::path::{Path, PathBuf};

/// The root symlinks of one system.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RootLinks(Vec<(String, String)>);

impl RootLinks {
    /// Reads the root symlinks of the system at `root`.
    pub fn read(root: &Path) -> Self {
        let entries = std::fs::read_dir(root).into_iter().flatten().flatten();
        let read_link = |entry: std::fs::DirEntry| {
            let to = std::fs::read_link(entry.path()).ok()?;
            let (from, to) = (entry.file_name().into_string().ok()?, to.to_str()?.to_owned());
            let is_plain = !to.split('/').any(|part| part == "..");
            is_plain.then(|| (format!("/{from}"), format!("/{}", to.trim_matches('/'))))
        };
        Self(entries.filter_map(read_link).collect())
    }

    /// Resolves the first component of `path` if it is a root symlink.
    pub fn resolve(&self, path: &Path) -> PathBuf {
        path.to_str().map_or_else(|| path.to_owned(), |text| PathBuf::from(self.resolve_str(text)))
    }

    pub(crate) fn resolve_str(&self, path: &str) -> String {
        let link = self.0.iter().find(|(from, _)| {
            path.strip_prefix(from.as_str()).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        });
        match link {
            Some((from, to)) => format!("{to}{}", &path[from.len()..]),
            None => path.to_owned(),
        }
    }
}
