//! Keeps a copy of each local file that an installation replaces or removes, unless a published version has it.

use crate::archive::{Archive, Content, Entry};
use crate::directories::{open_entry, open_parent};
use crate::error::{Context as _, FilesError};
use crate::install::sync_all;
use model::AbsolutePath;
use std::collections::BTreeSet;
use std::fs::{DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

/// The copies that one installation has made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedEdits {
    /// The files and links that had unpublished contents.
    pub paths: Vec<AbsolutePath>,
    /// The directory that has each of them under its path.
    pub directory: PathBuf,
}

/// Copies the files of `local` whose contents none of `published` has at that path. The name of the directory is `prefix`
/// and a hash of those files, so that an installation that keeps failing does not fill the disk.
pub(crate) fn save_edits(
    local: &Archive,
    published: &[Archive],
    prefix: &Path,
) -> Result<Option<SavedEdits>, FilesError> {
    let is_edit = |(path, entry): &(&AbsolutePath, &Entry)| {
        !entry.is_directory()
            && !published.iter().any(|known| known.entry(path).is_some_and(|it| it.content == entry.content))
    };
    let edits: Vec<_> = local.entries_in(&local.scope).filter(is_edit).collect();
    if edits.is_empty() {
        return Ok(None);
    }
    let mut directory = prefix.as_os_str().to_owned();
    directory.push(format!("-{}", &hash_edits(&edits).to_hex()[..8]));
    let (directory, mut written) = (PathBuf::from(directory), BTreeSet::new());
    for (path, entry) in &edits {
        let copy = directory.join(path.as_path().strip_prefix("/").unwrap_or(path.as_path()));
        write_copy(local, path.as_path(), entry, &copy).context("keep a copy of", path.as_path())?;
        let is_link = matches!(entry.content, Content::Link(_));
        let top = directory.ancestors().nth(2).unwrap_or(&directory);
        written.extend(
            copy.ancestors().skip(is_link.into()).take_while(|it| it.starts_with(top)).map(Path::to_owned),
        );
    }
    sync_all(&written.iter().map(PathBuf::as_path).collect::<Vec<_>>(), |path| File::open(path)?.sync_all())?;
    Ok(Some(SavedEdits { paths: edits.into_iter().map(|(path, _)| path.clone()).collect(), directory }))
}

fn hash_edits(edits: &[(&AbsolutePath, &Entry)]) -> blake3::Hash {
    let mut hasher = blake3::Hasher::new();
    for (path, entry) in edits {
        hasher.update(path.to_string().as_bytes());
        match &entry.content {
            Content::File(bytes) => hasher.update(bytes),
            Content::Link(target) => hasher.update(target.as_bytes()),
            Content::Directory | Content::Unread => hasher.update(
                format!("{:?}", path.as_path().metadata().and_then(|it| it.modified()).ok()).as_bytes(),
            ),
        };
    }
    hasher.finalize()
}

fn write_copy(local: &Archive, path: &Path, entry: &Entry, copy: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(copy.parent().unwrap_or(copy))?;
    // An earlier attempt may have written it.
    let _ = std::fs::remove_file(copy);
    let create = || File::options().write(true).create_new(true).mode(0o600).open(copy);
    match &entry.content {
        Content::Link(target) => std::os::unix::fs::symlink(target, copy),
        Content::File(bytes) => io::Write::write_all(&mut create()?, bytes),
        Content::Directory | Content::Unread => {
            let (dir, name) = open_parent(&local.scope, path)?;
            io::copy(&mut File::from(open_entry(&dir, name)?), &mut create()?).map(drop)
        }
    }
}
