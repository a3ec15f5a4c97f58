//! The versions of a record as numbered files: reading the newest, adding the next, and removing the oldest.

use super::DirectoryError;
use super::files::OpenDir;
use crate::record::{STORED_BYTES_MAX, hex, random_tag};
use rustix::io::Errno;
use std::path::PathBuf;
use std::time::Instant;

/// The number of newest files that are never removed.
const RETAINED_FILES: u64 = 1000;

/// The minimum age of a file before it is removed, in seconds.
const RETENTION_SECONDS: i64 = 24 * 60 * 60;

/// The number of consecutive successful lookups after which the directory is listed to skip ahead.
const STEPS_BEFORE_LISTING: u32 = 16;

/// The prefix of a temporary file that has no number yet.
const UNPUBLISHED_PREFIX: &str = "vote-new-";

/// The prefix of the vote record's files.
pub(super) const RECORD_PREFIX: &str = "vote-";

/// The prefix of the files of scratch records.
pub(super) const TRIAL_PREFIX: &str = "vote-trial-";

/// The versions of one record in a directory.
#[derive(Debug)]
pub(crate) struct NumberedFiles {
    path: PathBuf,
    /// The file name prefix.
    prefix: String,
    /// The highest number seen so far, or 0 if none.
    newest: u64,
    /// The lowest number that may still exist. `None` until a directory listing has determined it.
    oldest: Option<u64>,
}

/// A version. The hash distinguishes it from a file with the same number after the directory was emptied or restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileVersion {
    pub(super) number: u64,
    hash: blake3::Hash,
}

impl FileVersion {
    fn new(number: u64, content: &[u8]) -> Self {
        Self { number, hash: blake3::hash(content) }
    }
}

impl NumberedFiles {
    pub(crate) fn new(path: PathBuf, prefix: impl Into<String>) -> Self {
        Self { path, prefix: prefix.into(), newest: 0, oldest: None }
    }

    fn file_name(&self, number: u64) -> String {
        format!("{}{number:020}", self.prefix)
    }

    fn parse_number(&self, name: &str) -> Option<u64> {
        let digits = name.strip_prefix(&self.prefix)?;
        let is_number = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
        digits.parse().ok().filter(|_| is_number)
    }

    /// Reads the newest version. Returns `None` if there is no record.
    pub(crate) fn read(&mut self) -> Result<Option<(FileVersion, Vec<u8>)>, DirectoryError> {
        let dir = OpenDir::open(&self.path)?;
        // The cached number may no longer exist: after a day without reads, or if the directory was emptied.
        for _ in 0..3 {
            self.find_newest(&dir)?;
            if self.newest == 0 {
                return Ok(None);
            }
            // Read only after the next number was found free: had that file been removed, this one would be gone too.
            if let Some(content) = dir.read(&self.file_name(self.newest), STORED_BYTES_MAX)? {
                return Ok(Some((FileVersion::new(self.newest, &content), content)));
            }
            self.newest = 0;
        }
        Err(DirectoryError::new("read", Errno::AGAIN))
    }

    /// Advances `newest` to the highest existing number.
    fn find_newest(&mut self, dir: &OpenDir) -> Result<(), DirectoryError> {
        if self.newest == 0 {
            self.newest = self.highest_listed(dir)?;
        }
        let mut steps = 0;
        while let Some(next) = self.newest.checked_add(1) {
            if !dir.file_exists(&self.file_name(next))? {
                break;
            }
            self.newest = next;
            steps += 1;
            if steps % STEPS_BEFORE_LISTING == 0 {
                self.newest = self.highest_listed(dir)?.max(next);
            }
        }
        Ok(())
    }

    fn list_numbers(&self, dir: &OpenDir) -> Result<Vec<u64>, DirectoryError> {
        Ok(dir.list_names()?.iter().filter_map(|name| self.parse_number(name)).collect())
    }

    fn highest_listed(&self, dir: &OpenDir) -> Result<u64, DirectoryError> {
        Ok(self.list_numbers(dir)?.into_iter().max().unwrap_or(0))
    }

    /// Writes `content` as the successor of `current` and returns its version, or `None` if `current` is not the newest
    /// version. Nothing is published after `deadline`.
    pub(crate) fn replace(
        &mut self,
        current: Option<FileVersion>,
        content: &[u8],
        deadline: Instant,
    ) -> Result<Option<FileVersion>, DirectoryError> {
        let Some(next) = current.map_or(0, |current| current.number).checked_add(1) else { return Ok(None) };
        let dir = OpenDir::open(&self.path)?;
        let unpublished = unpublished_name()?;
        let replaced = dir.write(&unpublished, content).and_then(|()| {
            if Instant::now() >= deadline {
                return Err(DirectoryError::new("write to", Errno::TIMEDOUT));
            }
            self.publish(&dir, &unpublished, next, content)
        });
        // The temporary name is no longer needed either way. If this fails, the file is removed a day later.
        let _ = dir.remove(&unpublished);
        if !replaced? {
            return Ok(None);
        }
        if !self.was_newest(&dir, current)? {
            dir.remove(&self.file_name(next))?;
            return Ok(None);
        }
        self.newest = self.newest.max(next);
        Ok(Some(FileVersion::new(next, content)))
    }

    /// Reads the newest version, then writes, links and syncs a copy of it under temporary names, as an update does.
    pub(crate) fn probe(&mut self) -> Result<(), DirectoryError> {
        // An empty file would fit on a full file system.
        let content = self.read()?.map_or_else(|| vec![0], |(_, content)| content);
        let dir = OpenDir::open(&self.path)?;
        let (file, link) = (unpublished_name()?, unpublished_name()?);
        let written =
            dir.write(&file, &content).and_then(|()| dir.link(&file, &link)).and_then(|()| dir.sync());
        // A file that is left behind is removed a day later.
        let _ = (dir.remove(&file), dir.remove(&link));
        written
    }

    /// Links a temporary file to its numbered name. Returns `false` if another file already has that name.
    fn publish(
        &self,
        dir: &OpenDir,
        unpublished: &str,
        number: u64,
        content: &[u8],
    ) -> Result<bool, DirectoryError> {
        let name = self.file_name(number);
        if let Err(problem) = dir.link(unpublished, &name) {
            // If the client retransmits a request whose response was lost, it gets `EEXIST` for its own link.
            let is_own = dir.read(&name, STORED_BYTES_MAX)?.is_some_and(|found| found == content);
            if !is_own {
                return if problem.errno == Errno::EXIST { Ok(false) } else { Err(problem) };
            }
        }
        dir.sync()?;
        Ok(true)
    }

    /// Whether `current` was the newest version before the next number was claimed. If that number had been used and
    /// removed earlier, `current` has been removed too, and the result is `false`.
    fn was_newest(&self, dir: &OpenDir, current: Option<FileVersion>) -> Result<bool, DirectoryError> {
        if let Some(current) = current {
            let found = dir.read(&self.file_name(current.number), STORED_BYTES_MAX)?;
            return Ok(found.is_some_and(|content| FileVersion::new(current.number, &content) == current));
        }
        let second = self.list_numbers(dir)?.into_iter().filter(|number| *number > 1).min();
        Ok(second.is_none_or(|number| number == 2))
    }

    /// Removes up to 4 expired files, so that the directory shrinks even though each update adds one.
    pub(crate) fn remove_outdated(&mut self) -> Result<(), DirectoryError> {
        if self.oldest.is_some_and(|oldest| oldest.saturating_add(RETAINED_FILES) > self.newest) {
            return Ok(());
        }
        let dir = OpenDir::open(&self.path)?;
        let Some(now) = dir.modified(&self.file_name(self.newest))? else { return Ok(()) };
        let is_expired =
            |modified: Option<i64>| modified.is_none_or(|modified| now - modified > RETENTION_SECONDS);
        if self.oldest.is_none() {
            let names = dir.list_names()?;
            for name in names
                .iter()
                .filter(|name| name.starts_with(UNPUBLISHED_PREFIX) || name.starts_with(TRIAL_PREFIX))
            {
                if is_expired(dir.modified(name)?) {
                    dir.remove(name)?;
                }
            }
            self.oldest = names.iter().filter_map(|name| self.parse_number(name)).min();
        }
        for _ in 0..4 {
            let Some(oldest) =
                self.oldest.filter(|oldest| oldest.saturating_add(RETAINED_FILES) <= self.newest)
            else {
                break;
            };
            let name = self.file_name(oldest);
            if !is_expired(dir.modified(&name)?) {
                break;
            }
            dir.remove(&name)?;
            self.oldest = Some(oldest + 1);
        }
        Ok(())
    }

    /// Removes all versions.
    pub(crate) fn remove_all(&mut self) -> Result<(), DirectoryError> {
        let dir = OpenDir::open(&self.path)?;
        for name in dir.list_names()?.iter().filter(|name| self.parse_number(name).is_some()) {
            dir.remove(name)?;
        }
        Ok(())
    }
}

fn unpublished_name() -> Result<String, DirectoryError> {
    let tag =
        random_tag().map_err(|_| DirectoryError::new("generate a random file name in", Errno::AGAIN))?;
    Ok(format!("{UNPUBLISHED_PREFIX}{}", hex(&tag)))
}
