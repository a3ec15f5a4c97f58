//! Replaces an empty cgroup by a new one at the same path.
//!
//! A socket belongs to the cgroup in which it was created, and keeps that cgroup and its programs alive after the
//! directory is removed. The sockets of the old cgroup thus stay behind its gate for as long as they exist, and nothing
//! that is done at the path afterwards affects them.

use optional_fs::kernel;
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// A cgroup and its descendants.
pub(super) struct CgroupTree {
    root: PathBuf,
    /// Children precede their parents.
    dirs: Vec<PathBuf>,
    pub(super) ids: BTreeSet<u64>,
}

impl CgroupTree {
    /// Lists the tree. A cgroup that is removed in the meantime may be missing.
    pub(super) fn read(root: &Path) -> io::Result<Self> {
        let mut tree = Self { root: root.to_owned(), dirs: Vec::new(), ids: BTreeSet::new() };
        tree.add(root.to_owned())?;
        Ok(tree)
    }

    fn add(&mut self, dir: PathBuf) -> io::Result<()> {
        kernel::list_subdirs(&dir)?.into_iter().try_for_each(|child| self.add(child))?;
        self.ids.extend(optional_fs::read_metadata(&dir)?.map(|metadata| metadata.ino()));
        self.dirs.push(dir);
        Ok(())
    }

    /// Removes the tree and creates its root again. Returns `false` if the tree remains, because it has processes.
    pub(super) fn replace_if_empty(&self) -> io::Result<bool> {
        let read = |file| kernel::read_text(self.root.join(file)).map(Option::unwrap_or_default);
        if read("cgroup.events")?.lines().any(|line| line == "populated 1") {
            return Ok(false);
        }
        let controllers = read("cgroup.subtree_control")?;
        let remove =
            |dir| fs::remove_dir(dir).map_or_else(|error| error.kind() == io::ErrorKind::NotFound, |()| true);
        if !self.dirs.iter().all(remove) {
            return Ok(false);
        }
        fs::create_dir_all(&self.root)?;
        // systemd enables the controllers of a slice only once, and the limits of its service depend on them.
        for controller in controllers.split_whitespace() {
            fs::write(self.root.join("cgroup.subtree_control"), format!("+{controller}"))?;
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_tree_is_neither_complete_nor_empty() {
        let root = std::env::temp_dir().join(format!("steadfast-cgroup-tree-{}", std::process::id()));
        fs::create_dir_all(root.join("cgroup.events")).unwrap();
        fs::write(root.join("file"), "").unwrap();
        let (listed, replaced) =
            (CgroupTree::read(&root.join("file")), CgroupTree::read(&root).unwrap().replace_if_empty());
        fs::remove_dir_all(&root).unwrap();
        assert!(listed.is_err() && replaced.is_err());
    }
}
