//! The local journal of a rollout. It lists the replaced files, so that they can be restored and inspected.
//!
//! The journal is written before the first file is modified, and the previous contents are in the file store. It is
//! kept until the next rollout reaches this node.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use file_store::{Access, EntryContent, PathState, Store};
use model::stored::{Content, FileBefore, RolloutJournal, Versioned};
use model::{AbsolutePath, ContentHash, RolloutId};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

fn journal_path(data_dir: &Path) -> PathBuf {
    data_dir.join("rollout.json")
}

/// Reads a journal, if it exists. An unreadable one is an error, because it may be the only record of replaced files.
pub(super) fn read_file(path: &Path) -> Result<Option<RolloutJournal>, String> {
    let Some(bytes) = optional_fs::read_bytes(path).map_err(|error| error.to_string())? else {
        return Ok(None);
    };
    Versioned::decode(&bytes).map(Some).map_err(|error| {
        format!(
            "cannot read {}: {error}; remove the file to continue without the files that it lists",
            path.display()
        )
    })
}

/// Loads the journal of `rollout`; empty if the rollout has not replaced any files here yet.
pub(super) fn load(data_dir: &Path, rollout: RolloutId) -> Result<RolloutJournal, String> {
    let begun = read_file(&journal_path(data_dir))?.filter(|journal| journal.rollout == rollout);
    Ok(begun.unwrap_or(RolloutJournal { rollout, files: BTreeMap::new(), packages: BTreeMap::new() }))
}

/// Returns the content hashes of the files that the last rollout replaced here.
pub(super) fn retained_hashes(data_dir: &Path) -> Result<Vec<ContentHash>, String> {
    Ok(read_file(&journal_path(data_dir))?.into_iter().flat_map(content_hashes).collect())
}

/// Returns the content hashes of the files in a journal.
pub(super) fn content_hashes(journal: RolloutJournal) -> impl Iterator<Item = ContentHash> {
    journal.files.into_values().filter_map(|before: FileBefore| match before.content {
        Some(Content::Blake3(hash)) => Some(hash),
        _ => None,
    })
}

/// Records the current state of these files. Existing entries are kept, because a restarted stage would otherwise
/// record the files that it has already replaced.
///
/// # Errors
/// A file cannot be recorded. No file may be replaced in that case.
pub(super) fn record_files<'p>(
    data_dir: &Path,
    journal: &mut RolloutJournal,
    store: &Store,
    paths: impl IntoIterator<Item = &'p AbsolutePath>,
) -> Result<(), String> {
    for path in paths {
        if journal.files.contains_key(path) {
            continue;
        }
        let failed = |error: &dyn std::fmt::Display| format!("could not back up {path}: {error}");
        let piece = match file_store::read_path_state(path.as_path()) {
            Ok(piece) => piece,
            // A directory, or a file on a damaged part of the disk: there is nothing to restore.
            Err(error) if is_unrecoverable(&error) => {
                PathState { content: EntryContent::Absent, access: Access::default() }
            }
            Err(error) => return Err(failed(&error)),
        };
        if let EntryContent::File(hash) = &piece.content
            && !store.has(hash)
        {
            let mut file = file_store::open_content(path.as_path()).map_err(|error| failed(&error))?;
            store.put(hash, &mut file).map_err(|error| failed(&error))?;
        }
        journal.files.insert(path.clone(), to_entry(piece));
    }
    write(data_dir, journal)
}

fn is_unrecoverable(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::Other | io::ErrorKind::InvalidData)
        || error.raw_os_error() == Some(5)
}

pub(super) fn write(data_dir: &Path, journal: &RolloutJournal) -> Result<(), String> {
    let path = journal_path(data_dir);
    file_store::write_atomic(&path, &Versioned::encode(journal))
        .map_err(|error| format!("{}: {error}", path.display()))
}

fn to_entry(piece: PathState) -> FileBefore {
    let Access { mode, uid, gid, attributes } = piece.access;
    let content = match piece.content {
        EntryContent::Absent => None,
        EntryContent::File(hash) => Some(Content::Blake3(hash)),
        EntryContent::Link(target) => Some(Content::Link(target)),
    };
    let attributes = attributes.into_iter().map(|(name, value)| (name, STANDARD.encode(value))).collect();
    FileBefore { content, mode, uid, gid, attributes }
}

/// Converts a journal entry to the file state to restore.
pub(super) fn to_file_state(before: &FileBefore) -> PathState {
    let value = |(name, value): (&String, &String)| Some((name.clone(), STANDARD.decode(value).ok()?));
    let attributes = before.attributes.iter().filter_map(value).collect();
    let holds = match &before.content {
        None => EntryContent::Absent,
        Some(Content::Blake3(hash)) => EntryContent::File(*hash),
        Some(Content::Link(target)) => EntryContent::Link(target.clone()),
    };
    PathState {
        content: holds,
        access: Access { mode: before.mode, uid: before.uid, gid: before.gid, attributes },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_journal_is_not_one_without_replaced_files() {
        let dir = tempfile::tempdir().unwrap();
        let path = journal_path(dir.path());
        assert!(load(dir.path(), RolloutId(1)).unwrap().files.is_empty());
        std::fs::write(&path, "{").unwrap();
        assert!(load(dir.path(), RolloutId(1)).unwrap_err().contains("remove the file"));
        std::fs::remove_file(&path).unwrap();
        std::fs::create_dir(&path).unwrap();
        assert!(load(dir.path(), RolloutId(1)).is_err() && retained_hashes(dir.path()).is_err());
        std::fs::create_dir_all(dir.path().join("packages/helper.json")).unwrap();
        assert!(super::super::replaced_files::retained_hashes(dir.path()).is_err());
    }
}
