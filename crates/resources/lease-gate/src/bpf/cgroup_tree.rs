//! Replaces an empty cgroup by a new one at the same path.
//!
//! A socket belongs to the cgroup in which it was created, and keeps that cgroup and its programs alive after the
//! directory is removed. The sockets of the old cgroup thus stay behind its gate for as long as they exist, and nothing
//! that is done at the path afterwards affects them.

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
    pub(super) fn read(root: &Path) -> Self {
        let mut tree = Self { root: root.to_owned(), dirs: Vec::new(), ids: BTreeSet::new() };
        tree.add(root.to_owned());
        tree
    }

    fn add(&mut self, dir: PathBuf) {
        for entry in fs::read_dir(&dir).into_iter().flatten().flatten() {
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                self.add(entry.path());
            }
        }
        self.ids.extend(fs::metadata(&dir).ok().map(|metadata| metadata.ino()));
        self.dirs.push(dir);
    }

    /// Removes the tree and creates its root again. Returns `false` if the tree remains, because it has processes.
    pub(super) fn replace_if_empty(&self) -> io::Result<bool> {
        let read = |file| fs::read_to_string(self.root.join(file)).unwrap_or_default();
        if read("cgroup.events").lines().any(|line| line == "populated 1") {
            return Ok(false);
        }
        let controllers = read("cgroup.subtree_control");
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
