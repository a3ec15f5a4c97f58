//! The errors of this crate. No message has any content of a file.

use crate::archive::{CONTENT_BYTES_MAX, ENTRIES_MAX};
use std::io;
use std::path::{Path, PathBuf};

/// The reason why files cannot be captured, read or installed.
#[derive(Debug, thiserror::Error)]
pub enum FilesError {
    /// A file system operation failed.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// The operation, as a verb.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The file store failed.
    #[error(transparent)]
    Store(#[from] file_store::StoreError),
    /// The limit on the number of entries is exceeded.
    #[error(
        "the listed paths have more than {ENTRIES_MAX} files, links and directories; list only what the service needs"
    )]
    TooManyEntries,
    /// The limit on the size is exceeded.
    #[error("the listed paths have more than {} MiB, the limit for a group; list only what the service needs", CONTENT_BYTES_MAX >> 20)]
    TooLarge,
    /// A name or a link target cannot be stored.
    #[error("{0:?} has a control character, is not UTF-8 or is nested too deeply; rename or remove it")]
    UnsupportedName(PathBuf),
    /// Nothing exists at any listed path.
    #[error("none of the listed paths exists in {}", .0.display())]
    Empty(PathBuf),
    /// Only the link would be published.
    #[error("{} is a link to {}, which is not listed; add that path to `files`", path.display(), target.display())]
    UnlistedTarget {
        /// The listed link.
        path: PathBuf,
        /// Its target.
        target: PathBuf,
    },
    /// A directory cannot be removed, because it has entries that are not published.
    #[error("cannot replace the directory {}: it has `.git`, `.steadfast-kept`, a swap file, a socket or a mount point; remove that", .0.display())]
    IgnoredEntries(PathBuf),
    /// A file system is mounted where the version has files.
    #[error(
        "{} is a mount point, so the published files there are not installed; unmount it, or publish a version \
         without them from this node",
        .0.display()
    )]
    CoveredByMount(PathBuf),
    /// The record of what is installed cannot be decoded.
    #[error("{} is damaged ({source}); remove it, and the node installs the current version again", path.display())]
    DamagedJournal {
        /// The journal.
        path: PathBuf,
        /// The cause.
        source: serde_json::Error,
    },
    /// An owner does not exist on this node.
    #[error("{} belongs to {kind} `{name}`, which does not exist; create it", path.display())]
    UnknownOwner {
        /// The file.
        path: PathBuf,
        /// `user` or `group`.
        kind: &'static str,
        /// The name.
        name: String,
    },
    /// An archive cannot be decoded.
    #[error("the archive is invalid: {0}")]
    Invalid(String),
}

/// Adds the operation and the path to an I/O error.
pub(crate) trait Context<T> {
    fn context(self, action: &'static str, path: &Path) -> Result<T, FilesError>;
}

impl<T, E: Into<io::Error>> Context<T> for Result<T, E> {
    fn context(self, action: &'static str, path: &Path) -> Result<T, FilesError> {
        self.map_err(|source| FilesError::Io { action, path: path.to_owned(), source: source.into() })
    }
}
