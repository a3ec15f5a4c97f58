//! Makes the listed paths equal to an archive.
//!
//! All new files are written and synced under temporary names before the first is renamed, so a full disk changes no
//! file, and a running service sees a mixture only for the time of the renames. The caller's journal covers a power
//! failure in between.

use crate::accounts::Accounts;
use crate::archive::{Archive, Content, Entry, to_absolute};
use crate::directories::{open_dir, open_parent};
use crate::error::{Context as _, FilesError};
use crate::scan::{Scan, TEMP_PREFIX};
use confined::{Dir, if_found};
use model::AbsolutePath;
use model::desired::FileScope;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Write as _};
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
    let (mut target, accounts) = (Archive::decode(encoded)?, Accounts::read()?);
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
        let changed = self.local.find_differences(self.target, self.scope);
        let roots = self.scope.roots().iter();
        self.local.leftovers.iter().for_each(|path| self.discard_leftover(path));
        roots.for_each(|root| self.discard_leftover(&temp_path(root.as_path())));
        let result = self.apply(&changed, before_step);
        if result.is_err() {
            changed.iter().for_each(|path| self.discard_leftover(&temp_path(path.as_path())));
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
            dir.entry(temp_path(path).file_name().unwrap_or_default())?.open_file()?.sync_all()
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
            Content::Directory if replaced.is_some_and(Entry::is_directory) => {
                open_dir(self.scope, path).and_then(|dir| dir.open_file())
            }
            Content::Directory => {
                self.remove(key)?;
                dir.create_dir(name, 0o700).and_then(|dir| dir.open_file())
            }
            Content::File(bytes) => write_new_file(&dir, temp, bytes),
            Content::Link(target) => {
                let (uid, gid) = self.accounts.resolve(&entry.access, path)?;
                return dir.create_link(temp, target.as_ref(), uid, gid).context("write", path);
            }
            Content::Unread => return Err(FilesError::TooLarge),
        };
        entry.access.apply(&file.context("write", path)?, path, replaced.map(|it| &it.access), self.accounts)
    }

    /// Creates the missing directories above a listed path, as restrictive as they were where it was published.
    fn create_ancestors(&self, root: &Path) -> Result<(), FilesError> {
        let mut parent = Dir::system_root().context("open the directory of", root)?;
        for path in root.ancestors().skip(1).collect::<Vec<_>>().into_iter().rev().skip(1) {
            if let Some(dir) = if_found(Dir::open(path)).context("open", path)? {
                parent = dir;
                continue;
            }
            let known = to_absolute(path).and_then(|path| self.target.entries.get(&path));
            let mode = if known.is_some() { 0o700 } else { 0o755 };
            let created =
                parent.create_dir(path.file_name().unwrap_or_default(), mode).context("create", path)?;
            if let Some(entry) = known {
                entry.access.apply(&created.open_file().context("open", path)?, path, None, self.accounts)?;
            }
            parent.sync_entries().context("sync the directory of", path)?;
            parent = created;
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
        match dir.rename_entry(temp_path(path).file_name().unwrap_or_default(), &dir, name) {
            Err(error) if error.kind() == io::ErrorKind::IsADirectory => {
                Err(FilesError::IgnoredEntries(path.to_owned()))
            }
            result => result.context("replace", path),
        }
    }

    /// Removes what the scan has found at a path. A directory with ignored entries remains.
    fn remove(&self, path: &AbsolutePath) -> Result<(), FilesError> {
        let Some(entry) = self.local.archive.entry(path) else { return Ok(()) };
        match self.unlink(path.as_path(), entry.is_directory()) {
            // The last one means that a file or link has replaced its directory.
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::NotFound | io::ErrorKind::DirectoryNotEmpty | io::ErrorKind::NotADirectory
                ) =>
            {
                Ok(())
            }
            result => result.context("remove", path.as_path()),
        }
    }

    fn unlink(&self, path: &Path, is_directory: bool) -> io::Result<()> {
        let (dir, name) = open_parent(self.scope, path)?;
        if is_directory { dir.remove_dir(name) } else { dir.remove_file(name) }
    }

    /// Usually there is none. One that remains is ignored, or fails the creation of the next with its name.
    fn discard_leftover(&self, temp: &Path) {
        drop(open_parent(self.scope, temp).and_then(|(dir, name)| dir.remove_temporary(name)));
    }

    /// Syncs the directories whose entries or access have changed.
    fn sync_directories(&self, changed: &[AbsolutePath]) -> Result<(), FilesError> {
        let changed = changed.iter().filter(|_| self.is_durable);
        let dirs: BTreeSet<&Path> = changed.flat_map(|path| path.as_path().ancestors().take(2)).collect();
        let is_directory = |path: &&Path| {
            !self.scope.contains(path)
                || to_absolute(path).and_then(|key| self.target.entry(&key)).is_some_and(Entry::is_directory)
        };
        sync_all(&dirs.into_iter().filter(is_directory).collect::<Vec<_>>(), |path| {
            open_dir(self.scope, path)?.sync_entries()
        })
    }
}

fn write_new_file(dir: &Dir, name: &OsStr, bytes: &[u8]) -> io::Result<File> {
    let mut file = dir.create_file(name)?;
    file.write_all(bytes).map(|()| file)
}
