//! The states of a record as numbered files: reading the newest, adding the next, removing the oldest.

use super::FolderProblem;
use super::files::OpenFolder;
use crate::record::{STORED_BYTES_MAX, hex, random_tag};
use rustix::io::Errno;
use std::path::PathBuf;
use std::time::Instant;

/// So many of the newest files are never removed.
const FILES_KEPT: u64 = 1000;

/// Younger files are never removed, in seconds.
const SECONDS_KEPT: i64 = 24 * 60 * 60;

/// After so many numbers found one by one, the folder is listed.
const STEPS_BEFORE_LISTING: u32 = 16;

/// A file that has no number yet begins so.
const UNPUBLISHED: &str = "vote-new-";

/// The files of the record itself begin so.
pub(super) const RECORD: &str = "vote-";

/// The files of scratch records begin so.
pub(super) const TRIAL: &str = "vote-trial-";

/// The states of one record in a folder.
#[derive(Debug)]
pub(crate) struct NumberedFiles {
    path: PathBuf,
    /// The beginning of the files' names.
    prefix: String,
    /// The highest number that was seen. 0: none yet.
    newest: u64,
    /// The lowest number that may still exist, once the folder was listed for it.
    oldest: Option<u64>,
}

/// A state. Its hash tells it from a file of the same number in a folder that was emptied or restored since.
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

    fn name(&self, number: u64) -> String {
        format!("{}{number:020}", self.prefix)
    }

    fn number(&self, name: &str) -> Option<u64> {
        let digits = name.strip_prefix(&self.prefix)?;
        let is_number = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
        digits.parse().ok().filter(|_| is_number)
    }

    /// Reads the newest state. `None` if there is none.
    pub(crate) fn read(&mut self) -> Result<Option<(FileVersion, Vec<u8>)>, FolderProblem> {
        let folder = OpenFolder::open(&self.path)?;
        // A known number may be gone: after a day without reads, or because somebody emptied the folder.
        for _ in 0..3 {
            self.find_newest(&folder)?;
            if self.newest == 0 {
                return Ok(None);
            }
            // Read after the next number was found free: if that one had been removed, this one would be gone too.
            if let Some(content) = folder.read(&self.name(self.newest), STORED_BYTES_MAX)? {
                return Ok(Some((FileVersion::new(self.newest, &content), content)));
            }
            self.newest = 0;
        }
        Err(FolderProblem::new("read", Errno::AGAIN))
    }

    /// Raises `newest` to the highest number that exists.
    fn find_newest(&mut self, folder: &OpenFolder) -> Result<(), FolderProblem> {
        if self.newest == 0 {
            self.newest = self.highest_listed(folder)?;
        }
        let mut steps = 0;
        while let Some(next) = self.newest.checked_add(1) {
            if !folder.has(&self.name(next))? {
                break;
            }
            self.newest = next;
            steps += 1;
            if steps % STEPS_BEFORE_LISTING == 0 {
                self.newest = self.highest_listed(folder)?.max(next);
            }
        }
        Ok(())
    }

    fn numbers(&self, folder: &OpenFolder) -> Result<Vec<u64>, FolderProblem> {
        Ok(folder.names()?.iter().filter_map(|name| self.number(name)).collect())
    }

    fn highest_listed(&self, folder: &OpenFolder) -> Result<u64, FolderProblem> {
        Ok(self.numbers(folder)?.into_iter().max().unwrap_or(0))
    }

    /// Makes `content` the state after `current`, and returns its version; `None` if `current` is not the newest. After
    /// `deadline` nothing is published any more.
    pub(crate) fn replace(
        &mut self,
        current: Option<FileVersion>,
        content: &[u8],
        deadline: Instant,
    ) -> Result<Option<FileVersion>, FolderProblem> {
        let Some(next) = current.map_or(0, |current| current.number).checked_add(1) else { return Ok(None) };
        let folder = OpenFolder::open(&self.path)?;
        let unpublished = unpublished_name()?;
        let replaced = folder.write(&unpublished, content).and_then(|()| {
            if Instant::now() >= deadline {
                return Err(FolderProblem::new("write to", Errno::TIMEDOUT));
            }
            self.publish(&folder, &unpublished, next, content)
        });
        // It has its number as a second name now, or no use. One that stays is removed a day later.
        let _ = folder.remove(&unpublished);
        if !replaced? {
            return Ok(None);
        }
        if !self.was_newest(&folder, current)? {
            folder.remove(&self.name(next))?;
            return Ok(None);
        }
        self.newest = self.newest.max(next);
        Ok(Some(FileVersion::new(next, content)))
    }

    /// Reads the newest state, then writes, links and syncs a copy of it under temporary names, as a change does.
    pub(crate) fn probe(&mut self) -> Result<(), FolderProblem> {
        // An empty file would fit on a full file system.
        let content = self.read()?.map_or_else(|| vec![0], |(_, content)| content);
        let folder = OpenFolder::open(&self.path)?;
        let (file, link) = (unpublished_name()?, unpublished_name()?);
        let written = folder
            .write(&file, &content)
            .and_then(|()| folder.link(&file, &link))
            .and_then(|()| folder.sync());
        // A file that is left behind is removed a day later.
        let _ = (folder.remove(&file), folder.remove(&link));
        written
    }

    /// Gives a written file its number. False if the number belongs to another file.
    fn publish(
        &self,
        folder: &OpenFolder,
        unpublished: &str,
        number: u64,
        content: &[u8],
    ) -> Result<bool, FolderProblem> {
        let name = self.name(number);
        if let Err(problem) = folder.link(unpublished, &name) {
            // A client that repeats a request whose answer was lost is told that the name exists: it is its own.
            let is_own = folder.read(&name, STORED_BYTES_MAX)?.is_some_and(|found| found == content);
            if !is_own {
                return if problem.errno == Errno::EXIST { Ok(false) } else { Err(problem) };
            }
        }
        folder.sync()?;
        Ok(true)
    }

    /// Whether `current` was the newest state before the next number was taken. It was not if the next number had been
    /// taken and removed before, because then `current` was removed too.
    fn was_newest(&self, folder: &OpenFolder, current: Option<FileVersion>) -> Result<bool, FolderProblem> {
        if let Some(current) = current {
            let found = folder.read(&self.name(current.number), STORED_BYTES_MAX)?;
            return Ok(found.is_some_and(|content| FileVersion::new(current.number, &content) == current));
        }
        let second = self.numbers(folder)?.into_iter().filter(|number| *number > 1).min();
        Ok(second.is_none_or(|number| number == 2))
    }

    /// Removes up to 4 files that are due, so that the folder shrinks although each change adds one.
    pub(crate) fn remove_outdated(&mut self) -> Result<(), FolderProblem> {
        if self.oldest.is_some_and(|oldest| oldest.saturating_add(FILES_KEPT) > self.newest) {
            return Ok(());
        }
        let folder = OpenFolder::open(&self.path)?;
        let Some(now) = folder.modified(&self.name(self.newest))? else { return Ok(()) };
        let is_due = |modified: Option<i64>| modified.is_none_or(|modified| now - modified > SECONDS_KEPT);
        if self.oldest.is_none() {
            let names = folder.names()?;
            for name in names.iter().filter(|name| name.starts_with(UNPUBLISHED) || name.starts_with(TRIAL)) {
                if is_due(folder.modified(name)?) {
                    folder.remove(name)?;
                }
            }
            self.oldest = names.iter().filter_map(|name| self.number(name)).min();
        }
        for _ in 0..4 {
            let Some(oldest) = self.oldest.filter(|oldest| oldest.saturating_add(FILES_KEPT) <= self.newest)
            else {
                break;
            };
            let name = self.name(oldest);
            if !is_due(folder.modified(&name)?) {
                break;
            }
            folder.remove(&name)?;
            self.oldest = Some(oldest + 1);
        }
        Ok(())
    }

    /// Removes all states, for a scratch record.
    pub(crate) fn remove_all(&mut self) -> Result<(), FolderProblem> {
        let folder = OpenFolder::open(&self.path)?;
        for name in folder.names()?.iter().filter(|name| self.number(name).is_some()) {
            folder.remove(name)?;
        }
        Ok(())
    }
}

fn unpublished_name() -> Result<String, FolderProblem> {
    let tag = random_tag().map_err(|_| FolderProblem::new("draw random bytes for", Errno::AGAIN))?;
    Ok(format!("{UNPUBLISHED}{}", hex(&tag)))
}
