//! The state of a path: a file, a symbolic link or nothing, with its owner and permissions.

use model::ContentHash;
use rustix::fs::{getxattr, listxattr};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// Maximum size of an extended attribute, in bytes (xattr(7)).
const ATTRIBUTE_MAX: usize = 64 << 10;

/// The current or desired state of a path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PathState {
    /// Content of the path.
    pub content: EntryContent,
    /// Owner and permissions. Only the owner applies to a link, and nothing applies to an absent path.
    pub access: Access,
}

/// The content of a path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EntryContent {
    /// The path does not exist.
    Absent,
    /// A regular file with this hash.
    File(ContentHash),
    /// A symbolic link with this unresolved target.
    Link(String),
}

/// The owner and permissions of a file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Access {
    /// Permissions, as in chmod(1).
    pub mode: u32,
    /// User ID of the owner.
    pub uid: u32,
    /// Group ID.
    pub gid: u32,
    /// Extended attributes by name, such as capabilities, security labels and ACLs (xattr(7)).
    pub attributes: BTreeMap<String, Vec<u8>>,
}

/// Reads the current state of a path.
pub fn read_path_state(path: &Path) -> io::Result<PathState> {
    let metadata = match std::fs::symlink_metadata(path) {
        Ok(stat) => stat,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Ok(PathState { content: EntryContent::Absent, access: Access::default() });
        }
        Err(error) => return Err(error),
    };
    let (uid, gid) = (metadata.uid(), metadata.gid());
    if metadata.is_symlink() {
        let target = std::fs::read_link(path)?;
        let target = target.into_os_string().into_string();
        let target = target.map_err(|_| io::Error::other("the link target is not valid UTF-8"))?;
        let access = Access { mode: 0, uid, gid, attributes: BTreeMap::new() };
        return Ok(PathState { content: EntryContent::Link(target), access });
    }
    if !metadata.is_file() {
        return Err(io::Error::other("not a regular file or symbolic link"));
    }
    let mut file = File::open(path)?;
    let (mut hasher, mut chunk) = (blake3::Hasher::new(), vec![0; 128 << 10]);
    loop {
        match file.read(&mut chunk)? {
            0 => break,
            read => hasher.update(&chunk[..read]),
        };
    }
    let access = Access { mode: metadata.mode() & 0o7777, uid, gid, attributes: read_attributes(path) };
    Ok(PathState { content: EntryContent::File(ContentHash(*hasher.finalize().as_bytes())), access })
}

/// Reads the extended attributes of a file. Empty if the file system does not support them.
pub(crate) fn read_attributes(path: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut names = vec![0; ATTRIBUTE_MAX];
    let Ok(length) = listxattr(path, &mut names[..]) else { return BTreeMap::new() };
    let names = names[..length].split(|byte| *byte == 0).filter(|name| !name.is_empty());
    let read_attribute = |name: &[u8]| {
        let name = std::str::from_utf8(name).ok()?;
        let mut value = vec![0; ATTRIBUTE_MAX];
        let length = getxattr(path, name, &mut value[..]).ok()?;
        value.truncate(length);
        Some((name.to_owned(), value))
    };
    names.filter_map(read_attribute).collect()
}
