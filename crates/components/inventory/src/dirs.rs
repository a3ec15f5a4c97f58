//! Detects changes of directories without notifications, at the cost of one `stat` each.

use crate::fingerprint::FileFingerprint;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The directories of the last scan. One that could not be found has no fingerprint.
#[derive(Debug, Default)]
pub struct DirScanner(BTreeMap<PathBuf, Option<FileFingerprint>>);

impl DirScanner {
    /// Returns the directories whose entries have changed since the last scan, and those whose path now leads to
    /// another directory, as after a mount. A directory that the last scan did not include counts as changed.
    pub fn scan(&mut self, dirs: &BTreeSet<&Path>) -> BTreeSet<PathBuf> {
        let fingerprint = |dir: &Path| rustix::fs::stat(dir).ok().as_ref().map(FileFingerprint::from_stat);
        let current = dirs.iter().map(|dir| (dir.to_path_buf(), fingerprint(dir))).collect();
        let previous = std::mem::replace(&mut self.0, current);
        self.0.keys().filter(|dir| previous.get(*dir) != self.0.get(*dir)).cloned().collect()
    }
}
