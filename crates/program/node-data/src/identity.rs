//! The identity file of a node, and the incarnations of its data directory: one for each start of the daemon.

use crate::clock;
use crate::data_dir::{DataDir, remedy_for};
use crate::file_watch::Fingerprint;
use model::Incarnation;
use model::stored::{DocumentError, Identity, Versioned};
use std::io;
use std::path::{Path, PathBuf};

/// The number of incarnations that are retained. The cluster accepts a new incarnation at every start that finds a
/// majority, so a node is mistaken for a copy only after this many consecutive starts without one.
const INCARNATIONS_MAX: usize = 1_000;

/// The reason why an identity file cannot be used. Such a file is never overwritten.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The file cannot be read or written.
    #[error("{path}: {source}; {}", remedy_for(source))]
    Io {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The file's content is invalid.
    #[error("{path} is damaged: {source}")]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The decoding error.
        source: DocumentError,
    },
    /// The list of incarnations is invalid. Without it, the directory cannot be distinguished from an outdated copy.
    #[error(
        "{path} is damaged: {source}; remove the file and restart the service. If the other members then reject the \
         data directory as outdated, `steadfast status` shows how to join again"
    )]
    DamagedIncarnations {
        /// The file.
        path: PathBuf,
        /// The decoding error.
        source: DocumentError,
    },
}

fn read<T: serde::de::DeserializeOwned>(dir: &DataDir, path: &Path) -> Result<Option<T>, IdentityError> {
    match std::fs::read(path) {
        Ok(bytes) => {
            let value = Versioned::decode(&bytes)
                .map_err(|source| IdentityError::Unreadable { path: path.to_owned(), source })?;
            dir.file_watch().watch_file(path.to_owned(), Fingerprint::of_content(&bytes));
            Ok(Some(value))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(IdentityError::Io { path: path.to_owned(), source }),
    }
}

/// Loads the identity, if this node has one.
pub fn load(dir: &DataDir) -> Result<Option<Identity>, IdentityError> {
    read(dir, &dir.identity())
}

pub fn store(dir: &DataDir, identity: &Identity) -> Result<(), IdentityError> {
    let path = dir.identity();
    dir.write_watched(&path, &Versioned::encode(identity))
        .map_err(|source| IdentityError::Io { path, source })
}

/// Generates a random incarnation for this process, and stores it before any other node learns of it.
/// Returns all incarnations, with the current one last.
pub fn begin_incarnation(dir: &DataDir) -> Result<Vec<Incarnation>, IdentityError> {
    let mut incarnations = match read::<Vec<Incarnation>>(dir, &dir.incarnations()) {
        Err(IdentityError::Unreadable { path, source: source @ DocumentError::Malformed(_) }) => {
            return Err(IdentityError::DamagedIncarnations { path, source });
        }
        stored => stored?.unwrap_or_default(),
    };
    incarnations.push(Incarnation(clock::random()));
    let surplus = incarnations.len().saturating_sub(INCARNATIONS_MAX);
    incarnations.drain(..surplus);
    store_incarnations(dir, &incarnations)?;
    Ok(incarnations)
}

/// Stores the incarnations of the directory, with the current one last.
pub fn store_incarnations(dir: &DataDir, incarnations: &[Incarnation]) -> Result<(), IdentityError> {
    let path = dir.incarnations();
    dir.write_watched(&path, &Versioned::encode(incarnations))
        .map_err(|source| IdentityError::Io { path, source })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_start_appends_new_incarnation() {
        let temp = tempfile::tempdir().unwrap();
        let dir = DataDir::take(temp.path()).unwrap();
        let first = begin_incarnation(&dir).unwrap();
        let second = begin_incarnation(&dir).unwrap();
        assert_eq!(second.len(), 2);
        assert_eq!(first[0], second[0]);
        assert_ne!(second[0], second[1]);
    }

    #[test]
    fn empty_incarnations_file_advises_its_removal() {
        let temp = tempfile::tempdir().unwrap();
        let dir = DataDir::take(temp.path()).unwrap();
        std::fs::write(dir.incarnations(), "").unwrap();
        let error = begin_incarnation(&dir).unwrap_err().to_string();
        assert!(
            error.contains("incarnations.json is damaged") && error.contains("remove the file"),
            "{error}"
        );
        std::fs::remove_file(dir.incarnations()).unwrap();
        assert_eq!(begin_incarnation(&dir).unwrap().len(), 1);
    }

    #[test]
    fn damaged_identity_is_reported_and_not_modified() {
        let temp = tempfile::tempdir().unwrap();
        let dir = DataDir::take(temp.path()).unwrap();
        std::fs::write(dir.identity(), "garbage").unwrap();
        let error = load(&dir).unwrap_err().to_string();
        assert!(error.contains("identity.json is damaged"), "{error}");
        assert_eq!(std::fs::read(dir.identity()).unwrap(), b"garbage");
    }
}
