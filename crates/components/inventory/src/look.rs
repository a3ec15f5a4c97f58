//! Scans the state of files. A file that is unchanged since the last scan is not read again.

use crate::hash::{HashError, hash_file};
use crate::mark::Mark;
use model::stored::Content;
use rustix::fs::{FileType, lstat, readlink};
use std::collections::HashMap;
use std::path::{Path, PathBuf};

/// Number of attempts to read a file that changes during the read. After that it is reported as unreadable.
const ATTEMPTS: u32 = 3;

/// The state of a path on disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Raw {
    /// The path does not exist.
    Missing,
    /// The path cannot be read, for this reason.
    Unreadable(String),
    /// A regular file or a symbolic link.
    There {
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
pub struct Look {
    /// State of the path.
    pub raw: Raw,
    /// Whether the state differs from the previous scan; `true` for the first scan.
    pub is_new: bool,
    /// Number of bytes hashed by this scan.
    pub bytes: u64,
}

/// Scans files and caches their state.
#[derive(Debug, Default)]
pub struct Looker {
    known: HashMap<PathBuf, (Option<Mark>, Raw)>,
}

impl Looker {
    /// Scans a path, and reads its content only if its fingerprint has changed or it was unreadable.
    pub fn look(&mut self, path: &Path) -> Look {
        match mark(path) {
            Ok(mark) => match self.known.get(path) {
                Some((known, raw)) if *known == Some(mark) && !matches!(raw, Raw::Unreadable(_)) => {
                    Look { raw: raw.clone(), is_new: false, bytes: 0 }
                }
                _ => self.read(path, mark),
            },
            Err(raw) => self.note(path, None, raw, 0),
        }
    }

    /// Scans a path and reads its content, bypassing the cache.
    pub fn look_closely(&mut self, path: &Path) -> Look {
        match mark(path) {
            Ok(mark) => self.read(path, mark),
            Err(raw) => self.note(path, None, raw, 0),
        }
    }

    /// Returns the state of a path at the last scan.
    #[must_use]
    pub fn last_seen(&self, path: &Path) -> Option<&Raw> {
        self.known.get(path).map(|(_, raw)| raw)
    }

    /// Returns the size in bytes that `lstat` reported at the last scan; 0 if unknown.
    #[must_use]
    pub fn size(&self, path: &Path) -> u64 {
        self.known.get(path).and_then(|(mark, _)| mark.as_ref()).map_or(0, Mark::size)
    }

    /// Removes the paths for which `wanted` returns `false` from the cache.
    pub fn retain_paths(&mut self, wanted: impl Fn(&Path) -> bool) {
        self.known.retain(|path, _| wanted(path));
    }

    fn read(&mut self, path: &Path, mark: Mark) -> Look {
        let mut bytes = 0;
        for _ in 0..ATTEMPTS {
            let (mark, raw) = read(path, mark);
            if let Ok(raw) = raw {
                bytes += if matches!(raw, Raw::There { content: Content::Blake3(_), .. }) {
                    mark.size()
                } else {
                    0
                };
                return self.note(path, Some(mark), raw, bytes);
            }
        }
        let raw = Raw::Unreadable(HashError::Changing.to_string());
        self.note(path, None, raw, bytes)
    }

    fn note(&mut self, path: &Path, mark: Option<Mark>, raw: Raw, bytes: u64) -> Look {
        let before = self.known.insert(path.to_owned(), (mark, raw.clone()));
        Look { is_new: before.is_none_or(|(_, before)| before != raw), raw, bytes }
    }
}

fn mark(path: &Path) -> Result<Mark, Raw> {
    match lstat(path) {
        Ok(stat) => Ok(Mark::from_stat(&stat)),
        Err(rustix::io::Errno::NOENT | rustix::io::Errno::NOTDIR) => Err(Raw::Missing),
        Err(error) => Err(Raw::Unreadable(std::io::Error::from(error).to_string())),
    }
}

/// Reads the state of a path and the matching fingerprint. Returns `Err` if the path changed during the read.
fn read(path: &Path, mark: Mark) -> (Mark, Result<Raw, ()>) {
    let present = |mark: Mark, content, mode| {
        let (uid, gid) = mark.owner();
        Raw::There { content, mode, uid, gid }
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
        Err(HashError::Missing) => (mark, Ok(Raw::Missing)),
        Err(HashError::Changing) => (mark, Err(())),
        Err(error) => (mark, Ok(Raw::Unreadable(error.to_string()))),
    }
}

#[cfg(test)]
mod tests;
