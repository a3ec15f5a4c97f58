//! The encoding of an archive, and its place in the file store.
//!
//! ```text
//! steadfast-files 1
//! {"scope":[…],"entries":[…]}
//! CONTENTS of the files, in the order of the entries
//! ```

use crate::access::Access;
use crate::accounts::Accounts;
use crate::archive::{Archive, CONTENT_BYTES_MAX, Content, Entry, to_absolute};
use crate::error::FilesError;
use crate::scan::{DEPTH_MAX, is_ignored};
use file_store::Store;
use model::desired::FileScope;
use model::{AbsolutePath, ContentHash};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

const HEADER: &[u8] = b"steadfast-files 1\n";

/// The size limit of an encoded archive: the contents, and 2 KiB for the name and the attributes of each entry.
pub const ARCHIVE_BYTES_MAX: usize = CONTENT_BYTES_MAX + (4 << 20);

#[derive(Serialize, Deserialize)]
struct Index {
    scope: FileScope,
    entries: Vec<IndexEntry>,
}

#[derive(Serialize, Deserialize)]
struct IndexEntry {
    path: AbsolutePath,
    kind: Kind,
    access: Access,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Kind {
    Directory,
    /// A regular file of this size.
    File(usize),
    Link(String),
}

fn invalid(why: impl std::fmt::Display) -> FilesError {
    FilesError::Invalid(format!("{why}"))
}

impl Archive {
    /// Encodes the archive. Fails if it exceeds a limit, so that everything that is written can be read.
    pub fn encode(&self) -> Result<Vec<u8>, FilesError> {
        self.check_limits()?;
        let (mut entries, mut contents) = (Vec::new(), Vec::new());
        for (path, Entry { content, access }) in &self.entries {
            let kind = match content {
                Content::Directory => Kind::Directory,
                Content::Link(target) => Kind::Link(target.clone()),
                Content::File(bytes) => {
                    contents.extend_from_slice(bytes);
                    Kind::File(bytes.len())
                }
                Content::Unread => return Err(FilesError::TooLarge),
            };
            entries.push(IndexEntry { path: path.clone(), kind, access: access.clone() });
        }
        let index = serde_json::to_vec(&Index { scope: self.scope.clone(), entries }).map_err(invalid)?;
        let encoded = [HEADER, &index, b"\n", &contents].concat();
        if encoded.len() > ARCHIVE_BYTES_MAX { Err(FilesError::TooLarge) } else { Ok(encoded) }
    }

    /// Decodes an archive, and verifies that its entries form trees within its scope.
    pub fn decode(encoded: &[u8]) -> Result<Self, FilesError> {
        if encoded.len() > ARCHIVE_BYTES_MAX {
            return Err(FilesError::TooLarge);
        }
        let body = encoded.strip_prefix(HEADER).ok_or_else(|| invalid("its header is unknown"))?;
        let mut parts = body.splitn(2, |byte| *byte == b'\n');
        let index: Index = serde_json::from_slice(parts.next().unwrap_or_default()).map_err(invalid)?;
        let mut contents = parts.next().ok_or_else(|| invalid("it is truncated"))?;
        let mut archive = Self { scope: index.scope, ..Self::default() };
        for IndexEntry { path, kind, mut access } in index.entries {
            // Version 0.4.0 has stored ACLs that contradict their modes.
            access.apply_mode_to_acl();
            let content = match kind {
                Kind::Directory => Content::Directory,
                Kind::Link(target) => Content::Link(target),
                Kind::File(size) => Content::File(
                    contents.split_off(..size).ok_or_else(|| invalid("it is truncated"))?.to_vec(),
                ),
            };
            let entry = Entry { content, access };
            if !archive.accepts(&path, &entry) {
                return Err(invalid(format!("it cannot have {path}")));
            }
            archive.entries.insert(path, entry);
        }
        match contents.is_empty() {
            true => archive.check_limits().map(|()| archive),
            false => Err(invalid("it has data after the last file")),
        }
    }

    /// Whether the entry may follow those that the archive has. Nothing is below a link or a file.
    fn accepts(&self, path: &AbsolutePath, entry: &Entry) -> bool {
        let plain = path.as_path();
        let is_well_formed = plain.components().collect::<PathBuf>().as_os_str() == plain.as_os_str()
            && self.entries.last_key_value().is_none_or(|(last, _)| last < path)
            && entry.access.mode <= 0o7777
            && !matches!(&entry.content, Content::Link(target) if target.is_empty() || target.contains('\0'));
        let parent = plain.parent().and_then(to_absolute).and_then(|parent| self.entries.get(&parent));
        is_well_formed
            && match self.scope.root_of(plain) {
                Some(root) if root == path => true,
                Some(root) => {
                    parent.is_some_and(Entry::is_directory)
                        && plain.file_name().is_some_and(|name| !is_ignored(name))
                        && plain.components().count() <= root.as_path().components().count() + DEPTH_MAX
                }
                None => {
                    entry.is_directory()
                        && self.scope.roots().iter().any(|root| root.as_path().starts_with(plain))
                }
            }
    }
}

/// The hash under which the file store keeps these bytes.
pub fn hash_bytes(bytes: &[u8]) -> ContentHash {
    ContentHash(*blake3::hash(bytes).as_bytes())
}

/// Stores an encoded archive durably.
pub fn store_archive(store: &Store, mut encoded: &[u8]) -> Result<ContentHash, FilesError> {
    let hash = hash_bytes(encoded);
    store.put(&hash, &mut encoded)?;
    Ok(hash)
}

/// Reads an archive, with this node's names for its owners.
pub fn load_archive(store: &Store, hash: &ContentHash) -> Result<Archive, FilesError> {
    let mut encoded = Vec::new();
    store.read(hash, &mut encoded)?;
    let mut archive = Archive::decode(&encoded)?;
    Accounts::read()?.localize(&mut archive);
    Ok(archive)
}

#[cfg(test)]
crate::golden::formats!("index": Index, IndexEntry, Kind);
