//! Scans the state of files. A file that is unchanged since the last scan is not read again.

use crate::fingerprint::FileFingerprint;
use crate::hash::{HashError, hash_file};
use model::stored::Content;
use rustix::fs::{FileType, lstat, readlink};
use std::collections::HashMap;
use std::path::{Path, PathBuf};

/// Number of attempts to read a file that changes during the read. After that it is reported as unreadable.
const READ_ATTEMPTS_MAX: u32 = 3;

/// The state of a path on disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ScannedState {
    /// The path does not exist.
    Missing,
    /// The path cannot be read, for this reason.
    Unreadable(String),
    /// A regular file or a symbolic link.
    Present {
        /// Content of the file.
        content: Content,
        /// Permissions, as in chmod(1); 0 for a link.
        mode: u32,
        /// User ID of the owner.
        uid: u32,
        /// Group ID.
        gid: u32,
    },
}

/// The result of scanning one path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileScan {
    /// State of the path.
    pub state: ScannedState,
    /// Whether the state differs from the previous scan; `true` for the first scan.
    pub has_changed: bool,
    /// Number of bytes hashed by this scan.
    pub bytes: u64,
}

/// Scans files and caches their state.
#[derive(Debug, Default)]
pub struct FileScanner {
    cache: HashMap<PathBuf, (Option<FileFingerprint>, ScannedState)>,
}

impl FileScanner {
    /// Scans a path, and reads its content only if its fingerprint has changed or it was unreadable.
    pub fn scan(&mut self, path: &Path) -> FileScan {
        match mark(path) {
            Ok(mark) => match self.cache.get(path) {
                Some((known, raw)) if *known == Some(mark) && !matches!(raw, ScannedState::Unreadable(_)) => {
                    FileScan { state: raw.clone(), has_changed: false, bytes: 0 }
                }
                _ => self.read(path, mark),
            },
            Err(raw) => self.update_cache(path, None, raw, 0),
        }
    }

    /// Scans a path and reads its content, bypassing the cache.
    pub fn scan_uncached(&mut self, path: &Path) -> FileScan {
        match mark(path) {
            Ok(mark) => self.read(path, mark),
            Err(raw) => self.update_cache(path, None, raw, 0),
        }
    }

    /// Returns the state of a path at the last scan.
    pub fn last_seen(&self, path: &Path) -> Option<&ScannedState> {
        self.cache.get(path).map(|(_, raw)| raw)
    }

    /// Returns the size in bytes that `lstat` reported at the last scan; 0 if unknown.
    pub fn size(&self, path: &Path) -> u64 {
        self.cache.get(path).and_then(|(mark, _)| mark.as_ref()).map_or(0, FileFingerprint::size)
    }

    /// Removes the paths for which `wanted` returns `false` from the cache.
    pub fn retain_paths(&mut self, keep: impl Fn(&Path) -> bool) {
        self.cache.retain(|path, _| keep(path));
    }

    fn read(&mut self, path: &Path, mark: FileFingerprint) -> FileScan {
        let mut bytes = 0;
        for _ in 0..READ_ATTEMPTS_MAX {
            let (mark, raw) = read(path, mark);
            if let Ok(raw) = raw {
                bytes += if matches!(raw, ScannedState::Present { content: Content::Blake3(_), .. }) {
                    mark.size()
                } else {
                    0
                };
                return self.update_cache(path, Some(mark), raw, bytes);
            }
        }
        let raw = ScannedState::Unreadable(HashError::Changing.to_string());
        self.update_cache(path, None, raw, bytes)
    }

    fn update_cache(
        &mut self,
        path: &Path,
        mark: Option<FileFingerprint>,
        raw: ScannedState,
        bytes: u64,
    ) -> FileScan {
        let before = self.cache.insert(path.to_owned(), (mark, raw.clone()));
        FileScan { has_changed: before.is_none_or(|(_, before)| before != raw), state: raw, bytes }
    }
}

fn mark(path: &Path) -> Result<FileFingerprint, ScannedState> {
    match lstat(path) {
        Ok(stat) => Ok(FileFingerprint::from_stat(&stat)),
        Err(rustix::io::Errno::NOENT | rustix::io::Errno::NOTDIR) => Err(ScannedState::Missing),
        Err(error) => Err(ScannedState::Unreadable(std::io::Error::from(error).to_string())),
    }
}

/// Reads the state of a path and the matching fingerprint. Returns `Err` if the path changed during the read.
fn read(path: &Path, mark: FileFingerprint) -> (FileFingerprint, Result<ScannedState, ()>) {
    let present = |mark: FileFingerprint, content, mode| {
        let (uid, gid) = mark.owner();
        ScannedState::Present { content, mode, uid, gid }
    };
    let kind = lstat(path).map(|stat| FileType::from_raw_mode(stat.st_mode));
    if kind == Ok(FileType::Symlink) {
        return match readlink(path, Vec::new()) {
            Ok(target) => {
                let target = target.to_string_lossy().into_owned();
                (mark, Ok(present(mark, Content::Link(target), 0)))
            }
            Err(_) => (mark, Err(())),
        };
    }
    match hash_file(path) {
        Ok((hash, mark)) => (mark, Ok(present(mark, Content::Blake3(hash), mark.permissions()))),
        Err(HashError::Missing) => (mark, Ok(ScannedState::Missing)),
        Err(HashError::Changing) => (mark, Err(())),
        Err(error) => (mark, Ok(ScannedState::Unreadable(error.to_string()))),
    }
}

#[cfg(test)]
mod tests;
