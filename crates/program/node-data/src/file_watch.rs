//! Detects the loss of the files that a member needs for its next start.
//!
//! A running daemon has the identity and the incarnations in memory, and the database open, so it would not notice that
//! they were deleted or replaced. The check only reads, normally from the page cache.

use crate::clock;
use nonpoison::Mutex;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(5);

/// The length of the magic number at the start of a database file.
const MAGIC_BYTES: u64 = 9;

/// The identification of a file that this process relies on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Fingerprint {
    /// A file that is read at startup. A copy serves as well.
    Content(blake3::Hash),
    /// A file that is open, so that a copy would miss later changes.
    Inode { device: u64, inode: u64, magic: Vec<u8> },
}

impl Fingerprint {
    pub(crate) fn of_content(content: &[u8]) -> Self {
        Self::Content(blake3::hash(content))
    }

    pub(crate) fn of_inode(path: &Path) -> io::Result<Self> {
        let (file, mut magic) = (File::open(path)?, Vec::new());
        let metadata = file.metadata()?;
        file.take(MAGIC_BYTES).read_to_end(&mut magic)?;
        Ok(Self::Inode { device: metadata.dev(), inode: metadata.ino(), magic })
    }

    /// Describes how the file at `path` differs.
    fn find_difference(&self, path: &Path) -> Option<Difference> {
        let found = match self {
            Self::Content(_) => std::fs::read(path).map(|content| Self::of_content(&content)),
            Self::Inode { .. } => Self::of_inode(path),
        };
        let is_permanent = matches!(
            (self, &found),
            (Self::Inode { device, inode, .. }, Ok(Self::Inode { device: found_device, inode: found_inode, .. }))
                if (device, inode) == (found_device, found_inode)
        );
        let difference = match found {
            Ok(found) if found == *self => return None,
            Ok(_) => "was replaced or overwritten".to_owned(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => "is missing".to_owned(),
            Err(error) => format!("cannot be read: {error}"),
        };
        Some(Difference { text: format!("{} {difference}", path.display()), is_permanent })
    }
}

#[derive(Debug)]
struct Difference {
    text: String,
    /// The open database was overwritten. Its next commit restores the magic number, but not the contents.
    is_permanent: bool,
}

#[derive(Debug)]
struct WatchedFile {
    expected: Fingerprint,
    /// The result of the latest check, or an earlier one that is permanent.
    difference: Option<Difference>,
}

/// The watched files of one data directory.
#[derive(Debug, Default)]
pub struct FileWatch(Mutex<BTreeMap<PathBuf, WatchedFile>>);

impl FileWatch {
    /// Checks the files periodically. Never returns.
    pub async fn check_periodically(&self) {
        loop {
            clock::next_tick(INTERVAL).await;
            self.check_files().await;
        }
    }

    /// The files that are lost, and how. Does not access the disk.
    pub fn lost_files(&self) -> Option<String> {
        let lost: Vec<String> =
            self.0.lock().values().filter_map(|file| Some(file.difference.as_ref()?.text.clone())).collect();
        (!lost.is_empty()).then(|| lost.join(", "))
    }

    pub(crate) fn watch_file(&self, path: PathBuf, expected: Fingerprint) {
        self.0.lock().insert(path, WatchedFile { expected, difference: None });
    }

    /// Stops watching a file that this process is about to change.
    pub(crate) fn unwatch_file(&self, path: &Path) -> Option<Fingerprint> {
        self.0.lock().remove(path).map(|file| file.expected)
    }

    async fn check_files(&self) {
        let files: Vec<_> =
            self.0.lock().iter().map(|(path, it)| (path.clone(), it.expected.clone())).collect();
        let check =
            |(path, expected): (PathBuf, Fingerprint)| (expected.find_difference(&path), path, expected);
        let results =
            scheduling::run_at_normal_priority(move || files.into_iter().map(check).collect::<Vec<_>>());
        // The task fails only when the runtime shuts down.
        let Ok(results) = results.await else { return };
        let mut watched = self.0.lock();
        for (difference, path, expected) in results {
            // This process may have replaced the file during the check.
            if let Some(file) = watched.get_mut(&path).filter(|file| file.expected == expected)
                && !file.difference.as_ref().is_some_and(|known| known.is_permanent)
            {
                file.difference = difference;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{DataDir, identity};
    use std::fs;

    async fn lost_files(dir: &DataDir) -> String {
        dir.file_watch().check_files().await;
        let prefix = format!("{}/", dir.path().display());
        dir.file_watch().lost_files().unwrap_or_default().replace(&prefix, "")
    }

    #[tokio::test]
    async fn deleted_replaced_and_truncated_files_are_reported_until_they_are_back() {
        let temp = tempfile::tempdir().unwrap();
        let (dir, moved) = (DataDir::take(temp.path()).unwrap(), temp.path().join("moved"));
        identity::begin_incarnation(&dir).unwrap();
        fs::write(dir.database(), "a database").unwrap();
        dir.watch_database().unwrap();
        identity::begin_incarnation(&dir).unwrap();
        fs::write(dir.database(), "a database with a change").unwrap();
        assert_eq!(lost_files(&dir).await, "", "the daemon's own writes");

        let incarnations = fs::read(dir.incarnations()).unwrap();
        fs::rename(dir.database(), &moved).unwrap();
        fs::remove_file(dir.incarnations()).unwrap();
        assert_eq!(lost_files(&dir).await, "cluster.redb is missing, incarnations.json is missing");
        fs::copy(&moved, dir.database()).unwrap();
        fs::write(dir.incarnations(), incarnations).unwrap();
        assert_eq!(lost_files(&dir).await, "cluster.redb was replaced or overwritten");
        fs::rename(&moved, dir.database()).unwrap();
        assert_eq!(lost_files(&dir).await, "");

        fs::write(dir.database(), "").unwrap();
        assert_eq!(lost_files(&dir).await, "cluster.redb was replaced or overwritten");
        fs::write(dir.database(), "a database of which only the header was written again").unwrap();
        assert_eq!(lost_files(&dir).await, "cluster.redb was replaced or overwritten");
        dir.set_aside("1").unwrap();
        assert_eq!(lost_files(&dir).await, "", "the membership has ended");
        fs::write(dir.incarnations(), "[]").unwrap();
        assert_eq!(lost_files(&dir).await, "incarnations.json was replaced or overwritten");
    }
}
