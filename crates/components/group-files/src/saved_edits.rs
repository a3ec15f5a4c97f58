//! Keeps each local file that an installation replaces or removes, unless a published version has it.
//!
//! The files that a scan has read are copied to the data directory, which bounds the size of the copies. Any other file
//! stays on its own file system as a hard link, so it can neither fill a disk nor delay a takeover.

use crate::archive::{Archive, Content, Entry};
use crate::directories::{open_dir, open_parent};
use crate::error::{Context as _, FilesError};
use crate::install::sync_all;
use crate::saved_index::{is_unpublished, write_index};
use crate::scan::KEPT_DIR;
use confined::{Dir, if_found};
use model::AbsolutePath;
use rustix::process::{getegid, geteuid};
use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The copies that one installation has made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedEdits {
    /// The files and links that had unpublished contents.
    pub paths: Vec<AbsolutePath>,
    /// The directory that has each of them under its path.
    pub directory: PathBuf,
}

type Edit<'a> = (&'a AbsolutePath, &'a Entry);

/// Keeps the files of `local` that none of `published` has with that path and access. The first archive is about to be
/// installed. The name of each directory is that of `prefix` and a hash of its files, so that an installation that keeps
/// failing does not fill the disk.
pub(crate) fn save_edits(
    local: &Archive,
    published: &[Archive],
    prefix: &Path,
    on_saved: &mut dyn FnMut(SavedEdits),
) -> Result<(), FilesError> {
    let is_edit = |(path, entry): &Edit<'_>| !entry.is_directory() && is_unpublished(path, entry, published);
    let (unread, read): (Vec<_>, Vec<_>) = local
        .entries_in(&local.scope)
        .filter(is_edit)
        .partition(|(_, entry)| entry.content == Content::Unread);
    for root in local.scope.roots() {
        let paths =
            unread.iter().map(|(path, _)| *path).filter(|path| path.as_path().starts_with(root.as_path()));
        let paths: Vec<_> = paths.cloned().collect();
        if !paths.is_empty() {
            let mut versions = published.first().into_iter().chain([local]);
            let stays_directory = versions.all(|it| it.entry(root).is_none_or(Entry::is_directory));
            let holder = root.as_path().parent().filter(|_| !stays_directory).unwrap_or(root.as_path());
            on_saved(link_files(local, paths, holder, prefix)?);
        }
    }
    if !read.is_empty() {
        let saved = copy_files(&read, prefix)?;
        write_index(&saved.directory, local, published)?;
        on_saved(saved);
    }
    Ok(())
}

fn copy_files(edits: &[Edit<'_>], prefix: &Path) -> Result<SavedEdits, FilesError> {
    let mut hasher = blake3::Hasher::new();
    for (path, entry) in edits {
        hasher.update(path.to_string().as_bytes());
        match &entry.content {
            Content::File(bytes) => hasher.update(bytes),
            Content::Link(target) => hasher.update(target.as_bytes()),
            Content::Directory | Content::Unread => &mut hasher,
        };
    }
    let directory = with_hash(prefix, &hasher);
    let top = Dir::open_or_create(&directory, 0o700).context("create", &directory)?;
    let mut written = BTreeSet::new();
    for (path, entry) in edits {
        write_copy(&top, path.as_path(), entry).context("keep a copy of", path.as_path())?;
        written.extend(path.as_path().ancestors().skip(matches!(entry.content, Content::Link(_)).into()));
    }
    sync_copies(&top, written)?;
    Ok(SavedEdits { paths: edits.iter().map(|(path, _)| (*path).clone()).collect(), directory })
}

fn write_copy(top: &Dir, path: &Path, entry: &Entry) -> io::Result<()> {
    let (dir, name) = (create_parents(top, path)?, path.file_name().unwrap_or_default());
    // An earlier attempt may have written it.
    if_found(dir.remove_file(name))?;
    match &entry.content {
        Content::Link(target) => dir.create_link(name, target.as_ref(), geteuid(), getegid()),
        Content::File(bytes) => dir.create_file(name)?.write_all(bytes),
        Content::Directory | Content::Unread => Err(io::ErrorKind::InvalidInput.into()),
    }
}

/// Links the files into a private directory in `holder`.
fn link_files(
    local: &Archive,
    paths: Vec<AbsolutePath>,
    holder: &Path,
    prefix: &Path,
) -> Result<SavedEdits, FilesError> {
    let mut hasher = blake3::Hasher::new();
    for path in paths.iter().map(AbsolutePath::as_path) {
        let entry = open_parent(&local.scope, path).and_then(|(dir, name)| dir.entry_or_mount(name));
        let inode = entry.context("read", path)?.metadata().ino();
        hasher.update(path.as_os_str().as_encoded_bytes()).update(&inode.to_le_bytes());
    }
    let name = with_hash(prefix.file_name().unwrap_or_default().as_ref(), &hasher);
    let directory = holder.join(KEPT_DIR).join(&name);
    let create = || -> io::Result<Dir> {
        let holder = open_dir(&local.scope, holder)?;
        let kept = holder.ensure_private_dir(KEPT_DIR)?;
        let top = kept.ensure_private_dir(&name)?;
        kept.sync_entries().and_then(|()| holder.sync_entries()).map(|()| top)
    };
    let top = create().context("create", &directory)?;
    for path in paths.iter().map(AbsolutePath::as_path) {
        let link = || -> io::Result<()> {
            let (dir, name) = open_parent(&local.scope, path)?;
            match dir.link_entry(name, &create_parents(&top, path)?, name) {
                // An earlier attempt has linked the same inode.
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
                result => result,
            }
        };
        link().context("keep a hard link to", path)?;
    }
    sync_copies(&top, paths.iter().flat_map(|path| path.as_path().ancestors().skip(1)).collect())?;
    Ok(SavedEdits { paths, directory })
}

fn with_hash(prefix: &Path, hasher: &blake3::Hasher) -> PathBuf {
    let mut path = prefix.as_os_str().to_owned();
    path.push(format!("-{}", &hasher.finalize().to_hex()[..8]));
    path.into()
}

/// Creates the directories of an absolute path below `top`. A link among earlier copies is not followed.
fn create_parents(top: &Dir, path: &Path) -> io::Result<Dir> {
    path.parent()
        .unwrap_or(path)
        .iter()
        .skip(1)
        .try_fold(top.clone(), |dir, name| dir.ensure_private_dir(name))
}

/// Syncs the files and directories that stand for these absolute paths below `top`.
fn sync_copies(top: &Dir, paths: BTreeSet<&Path>) -> Result<(), FilesError> {
    sync_all(&paths.into_iter().collect::<Vec<_>>(), |path| {
        let entry = top.resolve_entry(path)?;
        if entry.metadata().is_dir() {
            entry.into_dir()?.sync_entries()
        } else {
            entry.open_file()?.sync_all()
        }
    })
}
