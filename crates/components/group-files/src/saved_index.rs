//! The index of a directory of saved copies: the owners, modes and deletions that a restoration needs besides the contents.

use crate::access::Access;
use crate::archive::{Archive, Content, Entry};
use crate::error::{Context as _, FilesError};
use confined::{Dir, if_found};
use model::AbsolutePath;
use model::desired::FileScope;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

use std::path::{Path, PathBuf};

const INDEX_NAME: &str = ".steadfast-index.json";

/// The size limit of an index, and of a copy. No installation writes more.
const FILE_BYTES_MAX: usize = 64 << 20;

/// The state of a path before an installation.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum SavedEntry {
    Absent,
    /// An unchanged directory above a change. It is only created if it is missing.
    Parent(Access),
    Directory(Access),
    File(Access),
    Link {
        access: Access,
        target: String,
    },
}

type Index = BTreeMap<AbsolutePath, SavedEntry>;

/// Whether no archive of `published` has this entry.
pub(crate) fn is_unpublished(path: &AbsolutePath, entry: &Entry, published: &[Archive]) -> bool {
    !published.iter().any(|known| known.entry(path).is_some_and(|it| it.matches(entry, path)))
}

/// Records how `local` differs from all of `published`, the first of which is about to be installed.
pub(crate) fn write_index(
    directory: &Path,
    local: &Archive,
    published: &[Archive],
) -> Result<(), FilesError> {
    let mut index = Index::new();
    let installed = published.iter().take(1).flat_map(|target| target.entries_in(&local.scope));
    for (path, _) in installed.filter(|(path, _)| !local.has(path)) {
        if published.iter().all(|known| known.has(path) || !known.scope.contains(path.as_path())) {
            index.insert(path.clone(), SavedEntry::Absent);
        }
    }
    for (path, entry) in local.entries_in(&local.scope).filter(|it| is_unpublished(it.0, it.1, published)) {
        let access = entry.access.clone();
        let saved = match &entry.content {
            Content::Directory => SavedEntry::Directory(access),
            Content::File(_) => SavedEntry::File(access),
            // It is kept as a hard link, and has no copy.
            Content::Unread => continue,
            Content::Link(target) => SavedEntry::Link { access, target: target.clone() },
        };
        index.insert(path.clone(), saved);
    }
    let kept = index.iter().filter(|(_, saved)| !matches!(saved, SavedEntry::Absent));
    let above = kept.flat_map(|(path, _)| path.as_path().ancestors().skip(1));
    let above: std::collections::BTreeSet<PathBuf> = above.map(Path::to_owned).collect();
    for (path, entry) in local.entries_in(&local.scope).filter(|(path, _)| above.contains(path.as_path())) {
        index.entry(path.clone()).or_insert_with(|| SavedEntry::Parent(entry.access.clone()));
    }
    let path = directory.join(INDEX_NAME);
    file_store::write_atomic(&path, &serde_json::to_vec(&index).context("encode", &path)?)
        .context("write", &path)
}

fn read_index(directory: &Path) -> Result<Index, FilesError> {
    let path = directory.join(INDEX_NAME);
    serde_json::from_slice(&confined::read_file(&path, FILE_BYTES_MAX).context("read", &path)?)
        .context("read", &path)
}

/// The names of the directories in `edits` that have copies of files within `scope`, newest first. Those without an index
/// cannot be restored, and are omitted.
pub fn list_saved_copies(edits: &Path, scope: &FileScope) -> Result<Vec<String>, FilesError> {
    let Some(dir) = if_found(Dir::open(edits)).context("open", edits)? else { return Ok(Vec::new()) };
    let mut found = Vec::new();
    for entry in dir.list_names().context("list", edits)? {
        let name = entry.context("list", edits)?.0;
        let directory = edits.join(&name);
        let index = match confined::find_entry(&directory.join(INDEX_NAME)) {
            Err(error) if error.kind() == std::io::ErrorKind::NotADirectory => None,
            index => if_found(index).context("read", &directory)?,
        };
        let Some(index) = index else { continue };
        if read_index(&directory)?.keys().any(|path| scope.contains(path.as_path())) {
            let written = index.metadata().modified().context("read", &directory)?;
            found.push((written, name.to_string_lossy().into_owned()));
        }
    }
    found.sort();
    Ok(found.into_iter().rev().map(|(_, name)| name).collect())
}

/// Returns `local` with the changes that were saved in `directory`.
pub(crate) fn apply_saved(local: &Archive, directory: &Path) -> Result<Archive, FilesError> {
    let mut target = local.clone();
    for (path, saved) in read_index(directory)?.into_iter().filter(|it| local.scope.contains(it.0.as_path()))
    {
        let was_directory = target.entry(&path).is_some_and(Entry::is_directory);
        let entry = match saved {
            SavedEntry::Parent(_) if was_directory => continue,
            SavedEntry::Absent => None,
            SavedEntry::Parent(access) | SavedEntry::Directory(access) => {
                Some(Entry { content: Content::Directory, access })
            }
            SavedEntry::Link { access, target } => Some(Entry { content: Content::Link(target), access }),
            SavedEntry::File(access) => {
                let copy = directory.join(path.as_path().strip_prefix("/").unwrap_or(path.as_path()));
                let bytes = confined::read_file(&copy, FILE_BYTES_MAX).context("read", &copy)?;
                Some(Entry { content: Content::File(bytes), access })
            }
        };
        if was_directory && !entry.as_ref().is_some_and(Entry::is_directory) {
            target.entries.retain(|other, _| !other.as_path().starts_with(path.as_path()));
        }
        match entry {
            Some(entry) => target.entries.insert(path, entry),
            None => target.entries.remove(&path),
        };
    }
    Ok(target)
}

#[cfg(test)]
crate::golden::formats!("saved-index": SavedEntry);
