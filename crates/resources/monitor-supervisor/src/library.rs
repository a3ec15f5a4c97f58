//! Checks whether the library of a native plug-in can be loaded on this node, and if not, why.
//!
//! The check only reads files (crate `elf`); it runs no code from the library. It repeats every few seconds, because
//! a plug-in usually breaks when a file that it depends on is replaced, whether or not the plug-in is in use.
//! Checking unchanged files costs a few dozen `stat` calls. A broken library is read again in full at each check,
//! so that a missing file is found wherever it appears.

use super::unavailable::{UnavailableError, not_loadable};
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// Short enough that an administrator who breaks a file sees the event right after the change.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Identifies a version of a file: inode, mtime (seconds, nanoseconds), ctime and size. `None` if it is missing.
type FileFingerprint = Option<(u64, i64, i64, i64, u64)>;

/// A plug-in library and the result of its latest check.
pub(super) struct Library {
    path: PathBuf,
    host: PathBuf,
    last_check: watch::Sender<Option<LibraryCheck>>,
}

/// The result of a check.
#[derive(Clone, PartialEq)]
pub(super) struct LibraryCheck {
    /// The reason why the library cannot be loaded, if any.
    pub(super) error: Option<UnavailableError>,
    /// The files that the library depends on, each with its fingerprint.
    files: Vec<(PathBuf, FileFingerprint)>,
}

impl Library {
    /// The library at `path`, to be loaded by the program `host`.
    pub(super) fn new(path: &Path, host: &Path) -> Self {
        Self { path: path.to_owned(), host: host.to_owned(), last_check: watch::Sender::new(None) }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Subscribes to the check results. The value is `None` before the first check.
    pub(super) fn subscribe(&self) -> watch::Receiver<Option<LibraryCheck>> {
        self.last_check.subscribe()
    }

    /// The reason why the library cannot be loaded, according to the latest check.
    pub(super) fn load_error(&self) -> Option<UnavailableError> {
        self.last_check.borrow().as_ref()?.error.clone()
    }

    /// Checks the library periodically and never returns. Calls `changed` whenever the result differs from the previous
    /// one. `types` returns the library's types, for the event that reports them as unavailable.
    pub(super) async fn check_periodically(&self, types: impl Fn() -> BTreeSet<String>, changed: impl Fn()) {
        loop {
            let before = self.last_check.borrow().clone();
            let (path, host, names) = (self.path.clone(), self.host.clone(), types());
            let known = before.clone();
            let run_check = move || check_if_changed(&path, &host, &names, known.as_ref());
            // Reading a library takes milliseconds, and far longer on a stalled disk.
            if let Ok(found) = scheduling::run_at_normal_priority(run_check).await
                && before.as_ref() != Some(&found)
            {
                self.last_check.send_replace(Some(found));
                changed();
            }
            sleep(CHECK_INTERVAL).await;
        }
    }
}

fn check_if_changed(
    path: &Path,
    host: &Path,
    types: &BTreeSet<String>,
    before: Option<&LibraryCheck>,
) -> LibraryCheck {
    if let Some(before) = before
        && before.error.is_none()
        && before.files.iter().all(|(file, known)| fingerprint(file) == *known)
    {
        return before.clone();
    }
    // Take the fingerprint first, so that the next check detects a change made during the read.
    let cache = PathBuf::from("/etc/ld.so.cache");
    let cache = (cache.clone(), fingerprint(&cache));
    let check = elf::check_in(&elf::Search::of_this_machine(), Some(host), path);
    let files = check.files.iter().map(|file| (file.path.clone(), fingerprint(&file.path)));
    let files = files.chain([(path.to_owned(), fingerprint(path)), cache]).collect();
    LibraryCheck { error: not_loadable(path, types, &check.problems), files }
}

/// Checks a library once. The error is the reason why it cannot be loaded.
pub(super) fn check(path: &Path, host: &Path) -> Result<(), String> {
    let result = check_if_changed(path, host, &BTreeSet::new(), None);
    result.error.map_or(Ok(()), |error| Err(error.why))
}

fn fingerprint(file: &Path) -> FileFingerprint {
    let meta = std::fs::metadata(file).ok()?;
    Some((meta.ino(), meta.mtime(), meta.mtime_nsec(), meta.ctime(), meta.size()))
}
