//! Path normalization and the resolution of symbolic links.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

/// Maximum length of a chain of symbolic links; the same limit as the kernel's.
const LINKS_MAX: usize = 40;

/// Canonicalizes the directory of `path`, without following a link in the last component.
pub(crate) fn canonicalize_parent(path: &Path) -> Option<PathBuf> {
    let (dir, name) = (path.parent()?, path.file_name()?);
    Some(std::fs::canonicalize(dir).ok()?.join(name))
}

/// Returns the symbolic links that lead to a file, then the file. `None` if it is missing or the links form a loop.
pub(crate) fn symlink_chain(path: &Path) -> Option<Vec<PathBuf>> {
    let mut chain = vec![canonicalize_parent(path)?];
    let mut seen = BTreeSet::new();
    loop {
        let last = chain.last()?.clone();
        let metadata = std::fs::symlink_metadata(&last).ok()?;
        if !metadata.is_symlink() {
            return Some(chain);
        }
        if chain.len() > LINKS_MAX || !seen.insert(last.clone()) {
            return None;
        }
        let target = std::fs::read_link(&last).ok()?;
        chain.push(canonicalize_parent(&last.parent()?.join(target))?);
    }
}

/// Returns the directory of a symbolic link's target, without resolving the links that lead to that directory.
pub(crate) fn target_dir(link: &Path) -> Option<PathBuf> {
    Some(link.parent()?.join(link.read_link().ok()?).parent()?.to_owned())
}

/// Returns whether `path` is a regular file with any execute bit set.
pub(crate) fn is_program(path: &Path) -> bool {
    std::fs::metadata(path)
        .is_ok_and(|metadata| metadata.is_file() && metadata.permissions().mode() & 0o111 != 0)
}
