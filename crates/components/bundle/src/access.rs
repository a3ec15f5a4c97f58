//! Determines the owner, group and mode with which a bundle installs its own files.
//!
//! The result is recorded in the baseline, which has one owner, group and mode for each file. Every node therefore
//! installs the same access, even if it lacks the file or runs an earlier version, and repairs and rollbacks restore
//! it. Extended attributes are not in the baseline: each node keeps its own when it replaces a file (`file_store`).

use crate::manifest::{Manifest, NamedAccess};
use file_store::{Store, StoreError};
use model::stored::{BundledFile, Component, Content};
use model::{AbsolutePath, ContentHash, NodeName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

const SETUID: u32 = 0o4000;
const SETGID: u32 = 0o2000;
const PERMISSIONS: u32 = 0o777;
const READ: u32 = 0o444;
const EXECUTE: u32 = 0o111;

/// The owner, group and mode of a regular file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileAccess {
    /// The permission bits, as in chmod(1).
    pub mode: u32,
    /// The user ID of the owner.
    pub uid: u32,
    /// The group ID.
    pub gid: u32,
}

/// The access of files, by path.
pub type AccessByPath = BTreeMap<AbsolutePath, FileAccess>;

/// The reason why the access of a file cannot be determined.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// The nodes differ in an attribute that `bundle.toml` does not set.
    #[error("{path} cannot keep its owner, group and mode, because they differ between the nodes ({found})")]
    NodesDiffer {
        /// Path of the file.
        path: AbsolutePath,
        /// The access on each node that has the file.
        found: String,
    },
    /// The content of a file cannot be read from the store.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl fmt::Display for FileAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "mode {:04o}, owner {}:{}", self.mode, self.uid, self.gid)
    }
}

/// Reads the access of those paths that are regular files on this machine. A symbolic link has the access of its
/// target, without the set-user-ID and set-group-ID bits.
pub fn read_existing(paths: Vec<AbsolutePath>) -> AccessByPath {
    let read = |path: &Path| {
        let metadata = path.metadata().ok().filter(std::fs::Metadata::is_file)?;
        let mask = if path.is_symlink() { PERMISSIONS } else { 0o7777 };
        Some(FileAccess { mode: metadata.mode() & mask, uid: metadata.uid(), gid: metadata.gid() })
    };
    paths.into_iter().filter_map(|path| read(path.as_path()).map(|access| (path, access))).collect()
}

/// Returns the access of each regular file of a bundle whose blobs are in `store`.
///
/// The keys that `bundle.toml` does not set are taken from the `nodes` that have the file, else from the `validated`
/// components, else from the manifest.
pub fn resolve(
    manifest: &Manifest,
    nodes: &BTreeMap<NodeName, AccessByPath>,
    validated: &BTreeMap<AbsolutePath, Component>,
    store: &Store,
) -> Result<AccessByPath, AccessError> {
    let mut resolved = AccessByPath::new();
    for (path, file) in &manifest.bundle.files {
        let Content::Blake3(hash) = &file.content else { continue };
        let keep = |existing| merge(file, manifest.named_access(path), existing);
        let copies: Vec<(&NodeName, FileAccess)> =
            nodes.iter().filter_map(|(node, files)| Some((node, *files.get(path)?))).collect();
        let in_baseline = validated.get(path).filter(|known| matches!(known.content, Content::Blake3(_)));
        let access = match (copies.first(), in_baseline) {
            (Some((_, first)), _) => keep(*first),
            (None, Some(&Component { mode, uid, gid, .. })) => keep(FileAccess { mode, uid, gid }),
            (None, None) => access_of_new_file(manifest, path, file, hash, store)?,
        };
        if copies.iter().any(|(_, existing)| keep(*existing) != access) {
            let found: Vec<String> = copies.iter().map(|(node, found)| format!("{node}: {found}")).collect();
            return Err(AccessError::NodesDiffer { path: path.clone(), found: found.join("; ") });
        }
        resolved.insert(path.clone(), access);
    }
    Ok(resolved)
}

/// Combines the access of an existing file with the keys that `bundle.toml` sets.
///
/// A set-user-ID bit never applies to another user than the one for which it was set, and likewise for the group.
fn merge(file: &BundledFile, named: NamedAccess, existing: FileAccess) -> FileAccess {
    let sets = |bit: u32| named.mode && file.mode & bit != 0;
    let uid = if named.uid || sets(SETUID) { file.uid } else { existing.uid };
    let gid = if named.gid || sets(SETGID) { file.gid } else { existing.gid };
    let mode = if named.mode {
        file.mode
    } else if file.mode & EXECUTE != 0 && existing.mode & EXECUTE == 0 {
        // The file becomes executable for those who can read it.
        (existing.mode & PERMISSIONS) | ((existing.mode & READ) >> 2)
    } else {
        let cleared = |bit: u32, is_changed: bool| if is_changed { bit } else { 0 };
        existing.mode & !(cleared(SETUID, uid != existing.uid) | cleared(SETGID, gid != existing.gid))
    };
    FileAccess { mode, uid, gid }
}

/// The permissions that a new file keeps if it contains a private key: those of the owner.
pub(crate) const PRIVATE_MODE_MASK: u32 = 0o700;

/// Returns the access in the manifest. Earlier versions did not detect private keys when they built a bundle.
fn access_of_new_file(
    manifest: &Manifest,
    path: &AbsolutePath,
    file: &BundledFile,
    hash: &ContentHash,
    store: &Store,
) -> Result<FileAccess, StoreError> {
    let is_private = manifest.named_access.is_none()
        && !manifest.named_access(path).mode
        && file_store::has_pem_private_key(store.open_file(hash)?)
            .map_err(|source| StoreError::Io { path: path.to_path_buf(), source })?;
    let mode = if is_private { file.mode & PRIVATE_MODE_MASK } else { file.mode };
    Ok(FileAccess { mode, uid: file.uid, gid: file.gid })
}

#[cfg(test)]
crate::golden::formats!("access": FileAccess);

#[cfg(test)]
mod tests;
