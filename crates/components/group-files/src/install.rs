//! Makes the listed paths equal to an archive.
//!
//! All new files are written and synced under temporary names before the first is renamed, so a full disk changes no
//! file, and a running service sees a mixture only for the time of the renames. The caller's journal covers a power
//! failure in between.

use crate::accounts::Accounts;
use crate::archive::{Archive, Content, Entry, to_absolute};
use crate::directories::{open_dir, open_entry, open_parent};
use crate::error::{Context as _, FilesError};
use crate::scan::{Scan, TEMP_PREFIX};
use model::AbsolutePath;
use model::desired::FileScope;
use rustix::fs::{AtFlags, Mode, OFlags, chownat, fsync, mkdirat, openat, renameat, symlinkat, unlinkat};
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::io::{self, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

/// Concurrent syncs share the commits of the file system's journal.
const SYNC_THREADS: usize = 16;

/// A point at which an installation can be interrupted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// One file is written, renamed or removed.
    Change,
    /// The new files are synced, and none has been renamed.
    Commit,
}

pub(crate) type BeforeStep<'a> = &'a mut dyn FnMut(Step) -> Result<(), FilesError>;

/// The changes that lead from the node's files to an archive.
pub(crate) struct Installer<'a> {
    pub(crate) local: &'a Scan<'a>,
    pub(crate) target: &'a Archive,
    pub(crate) scope: &'a FileScope,
    pub(crate) accounts: &'a Accounts,
    pub(crate) is_durable: bool,
}

/// Installs an encoded archive in the disposable file system of a drill.
pub fn install_in_copy(encoded: &[u8], scope: &FileScope) -> Result<(), FilesError> {
    let (mut target, accounts) = (Archive::decode(encoded)?, Accounts::read());
    accounts.localize(&mut target);
    let local = Scan::run(Path::new("/"), scope, &accounts)?;
    Installer { local: &local, target: &target, scope, accounts: &accounts, is_durable: false }
        .run(&mut |_| Ok(()))
}

/// The name is derived from the file's, so that a later attempt finds it, and is short whatever that name is.
fn temp_path(path: &Path) -> PathBuf {
    let hash = blake3::hash(path.as_os_str().as_encoded_bytes()).to_hex();
    path.with_file_name(format!("{TEMP_PREFIX}{}", &hash[..16]))
}

/// Calls `sync` for each path, on several threads.
pub(crate) fn sync_all(
    paths: &[&Path],
    sync: impl Fn(&Path) -> io::Result<()> + Sync,
) -> Result<(), FilesError> {
    let sync_chunk = |chunk: &[&Path]| chunk.iter().try_for_each(|path| sync(path).context("sync", path));
    std::thread::scope(|threads| {
        let chunks = paths.chunks(paths.len().div_ceil(SYNC_THREADS).max(1));
        let spawned: Vec<_> = chunks
            .map(|chunk| (chunk, std::thread::Builder::new().spawn_scoped(threads, || sync_chunk(chunk))))
            .collect();
        spawned.into_iter().try_for_each(|(chunk, thread)| {
            thread.ok().and_then(|it| it.join().ok()).unwrap_or_else(|| sync_chunk(chunk))
        })
    })
}

impl Installer<'_> {
    pub(crate) fn run(&self, before_step: BeforeStep<'_>) -> Result<(), FilesError> {
        let changed = self.local.archive.differences(self.target, self.scope);
        let roots = self.scope.roots().iter();
        self.local.leftovers.iter().for_each(|path| drop(self.unlink(path, false)));
        roots.for_each(|root| self.discard_temp_file(root.as_path()));
        let result = self.apply(&changed, before_step);
        if result.is_err() {
            changed.iter().for_each(|path| self.discard_temp_file(path.as_path()));
        }
        result
    }

    fn apply(&self, changed: &[AbsolutePath], before_step: BeforeStep<'_>) -> Result<(), FilesError> {
        let new = || changed.iter().filter_map(|path| Some((path, self.target.entry(path)?)));
        new().try_for_each(|(path, entry)| self.accounts.resolve(&entry.access, path.as_path()).map(drop))?;
        for (path, entry) in new() {
            before_step(Step::Change)?;
            self.stage(path, entry)?;
        }
        let files = new().filter(|(_, entry)| matches!(entry.content, Content::File(_)) && self.is_durable);
        sync_all(&files.map(|(path, _)| path.as_path()).collect::<Vec<_>>(), |path| {
            let (dir, _) = open_parent(self.scope, path)?;
            Ok(fsync(open_entry(&dir, temp_path(path).file_name().unwrap_or_default())?)?)
        })?;
        before_step(Step::Commit)?;
        // A link is switched only when its target exists.
        let mut renamed: Vec<_> = new().filter(|(_, entry)| !entry.is_directory()).collect();
        renamed.sort_by_key(|(_, entry)| matches!(entry.content, Content::Link(_)));
        for (path, _) in renamed {
            before_step(Step::Change)?;
            self.rename(path)?;
        }
        for path in changed.iter().rev().filter(|path| !self.target.has(path)) {
            before_step(Step::Change)?;
            self.remove(path)?;
        }
        self.sync_directories(changed)
    }

    /// Creates a directory, or writes a file or link under its temporary name.
    fn stage(&self, key: &AbsolutePath, entry: &Entry) -> Result<(), FilesError> {
        let (path, replaced) = (key.as_path(), self.local.archive.entry(key));
        if self.scope.roots().contains(key) {
            self.create_ancestors(path)?;
        }
        let (dir, name) = open_parent(self.scope, path).context("open the directory of", path)?;
        let temp = temp_path(path);
        let temp = temp.file_name().unwrap_or_default();
        let file = match &entry.content {
            Content::Directory if replaced.is_some_and(Entry::is_directory) => open_entry(&dir, name),
            Content::Directory => {
                self.remove(key)?;
                mkdirat(&dir, name, Mode::RWXU).map_err(io::Error::from).and_then(|()| open_entry(&dir, name))
            }
            Content::File(bytes) => write_new_file(&dir, temp, bytes),
            Content::Link(target) => {
                let (uid, gid) = self.accounts.resolve(&entry.access, path)?;
                let created = symlinkat(target.as_str(), &dir, temp);
                return created
                    .and_then(|()| chownat(&dir, temp, Some(uid), Some(gid), AtFlags::SYMLINK_NOFOLLOW))
                    .context("write", path);
            }
            Content::Unread => return Err(FilesError::TooLarge),
        };
        entry.access.apply(&file.context("write", path)?, path, replaced.map(|it| &it.access), self.accounts)
    }

    /// Creates the missing directories above a listed path, as restrictive as they were where it was published.
    fn create_ancestors(&self, root: &Path) -> Result<(), FilesError> {
        let missing: Vec<&Path> = root.ancestors().skip(1).take_while(|dir| !dir.exists()).collect();
        for dir in missing.into_iter().rev() {
            let known = to_absolute(dir).and_then(|dir| self.target.entries.get(&dir));
            let mode = if known.is_some() { 0o700 } else { 0o755 };
            let created = std::fs::DirBuilder::new()
                .mode(mode)
                .create(dir)
                .and_then(|()| open_dir(dir))
                .context("create", dir)?;
            known.map_or(Ok(()), |entry| entry.access.apply(&created, dir, None, self.accounts))?;
            dir.parent().map_or(Ok(()), file_store::sync_dir).context("sync the directory of", dir)?;
        }
        Ok(())
    }

    fn rename(&self, key: &AbsolutePath) -> Result<(), FilesError> {
        let path = key.as_path();
        if self.local.archive.entry(key).is_some_and(Entry::is_directory) {
            let below =
                self.local.archive.entries.keys().rev().filter(|other| other.as_path().starts_with(path));
            below.into_iter().try_for_each(|other| self.remove(other))?;
        }
        let (dir, name) = open_parent(self.scope, path).context("open the directory of", path)?;
        match renameat(&dir, temp_path(path).file_name().unwrap_or_default(), &dir, name) {
            Err(Errno::ISDIR) => Err(FilesError::IgnoredEntries(path.to_owned())),
            result => result.context("replace", path),
        }
    }

    /// Removes what the scan has found at a path. A directory with ignored entries remains.
    fn remove(&self, path: &AbsolutePath) -> Result<(), FilesError> {
        let Some(entry) = self.local.archive.entry(path) else { return Ok(()) };
        match self.unlink(path.as_path(), entry.is_directory()) {
            // The last two mean that a file or link has replaced its directory.
            Err(error)
                if matches!(
                    Errno::from_io_error(&error),
                    Some(Errno::NOENT | Errno::NOTEMPTY | Errno::NOTDIR | Errno::LOOP)
                ) =>
            {
                Ok(())
            }
            result => result.context("remove", path.as_path()),
        }
    }

    fn unlink(&self, path: &Path, is_directory: bool) -> io::Result<()> {
        let (dir, name) = open_parent(self.scope, path)?;
        Ok(unlinkat(dir, name, if is_directory { AtFlags::REMOVEDIR } else { AtFlags::empty() })?)
    }

    /// Usually there is none.
    fn discard_temp_file(&self, path: &Path) {
        if let Ok((dir, _)) = open_parent(self.scope, path) {
            let _ = unlinkat(dir, temp_path(path).file_name().unwrap_or_default(), AtFlags::empty());
        }
    }

    /// Syncs the directories whose entries or access have changed.
    fn sync_directories(&self, changed: &[AbsolutePath]) -> Result<(), FilesError> {
        let changed = changed.iter().filter(|_| self.is_durable);
        let dirs: BTreeSet<&Path> = changed.flat_map(|path| path.as_path().ancestors().take(2)).collect();
        let is_directory = |path: &&Path| {
            !self.scope.contains(path)
                || to_absolute(path).and_then(|key| self.target.entry(&key)).is_some_and(Entry::is_directory)
        };
        sync_all(&dirs.into_iter().filter(is_directory).collect::<Vec<_>>(), file_store::sync_dir)
    }
}

fn write_new_file(dir: &OwnedFd, name: &OsStr, bytes: &[u8]) -> io::Result<OwnedFd> {
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    let mut file = std::fs::File::from(openat(dir, name, flags, Mode::RUSR | Mode::WUSR)?);
    file.write_all(bytes).map(|()| file.into())
}
