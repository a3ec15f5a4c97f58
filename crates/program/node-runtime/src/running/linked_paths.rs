//! Finds the symbolic link through which a service has opened a file. The kernel reports only the target, which may differ
//! between nodes and over time, as with Certbot's certificates and with release directories.

use super::file_inspection::FilePass;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The entries of a directory that are searched for links.
const ENTRIES_MAX: usize = 256;

/// The linked path of each file that has one. It is kept when the link gets another target.
#[derive(Default)]
pub(super) struct LinkedPaths(BTreeMap<PathBuf, PathBuf>);

impl LinkedPaths {
    pub(super) fn to_named_path<'p>(&'p self, path: &'p Path) -> &'p Path {
        self.0.get(path).map_or(path, PathBuf::as_path)
    }

    /// Finds the links to the `used` files that belong to no package. They are among the `candidates`, in the
    /// configuration, or near a directory with a number in its name.
    pub(super) fn update<'p>(
        &mut self,
        pass: &mut FilePass<'_>,
        used: impl Iterator<Item = &'p PathBuf>,
        mut candidates: BTreeSet<PathBuf>,
    ) {
        let (mut previous, mut unpackaged) = (std::mem::take(&mut self.0), Vec::new());
        for path in used.collect::<BTreeSet<_>>() {
            let is_unpackaged = matches!(pass.inspect_file(path), Ok(Some(file)) if file.package.is_none());
            if is_unpackaged || path.starts_with("/etc") {
                candidates
                    .extend(pass.read_content(path).iter().flat_map(|content| &content.named_paths).cloned());
            }
            match previous.remove(path) {
                Some(linked) => drop(self.0.insert(path.clone(), linked)),
                None => unpackaged.extend(is_unpackaged.then_some(path)),
            }
        }
        let is_numbered = |dir: &&Path| {
            dir.file_name().is_some_and(|it| it.as_encoded_bytes().iter().any(u8::is_ascii_digit))
        };
        let numbered = unpackaged.iter().flat_map(|path| path.ancestors().skip(1)).filter(is_numbered);
        let near: BTreeSet<&Path> = numbered.flat_map(|dir| dir.ancestors().skip(1).take(2)).collect();
        candidates.extend(near.into_iter().flat_map(list_links));
        let targets = candidates.into_iter().filter_map(|link| Some((pass.resolve_links(&link)?, link)));
        let links: BTreeMap<PathBuf, PathBuf> = targets.filter(|(target, link)| target != link).collect();
        for path in unpackaged {
            let linked = path.ancestors().find_map(|target| {
                Some(
                    links
                        .get(target)?
                        .components()
                        .chain(path.strip_prefix(target).ok()?.components())
                        .collect(),
                )
            });
            self.0.extend(linked.map(|linked| (path.clone(), linked)));
        }
    }
}

/// A directory that cannot be read has no known links.
fn list_links(dir: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = dir.read_dir().into_iter().flatten().flatten().take(ENTRIES_MAX);
    entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_symlink())).map(|entry| entry.path())
}
