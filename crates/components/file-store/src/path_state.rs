//! The state of a path: a file, a symbolic link or nothing, with its owner and permissions.

use confined::{Dir, DirEntry, if_found};
use model::ContentHash;
use rustix::fs::{fgetxattr, flistxattr};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::ffi::OsStr;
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

/// Splits a path into its directory and its name.
pub(crate) fn split_path(path: &Path) -> io::Result<(&Path, &OsStr)> {
    Ok(path.parent().zip(path.file_name()).ok_or(io::ErrorKind::InvalidInput)?)
}

/// Looks up a path through root's own links. If the path itself is a link, that is the result.
fn find_entry(path: &Path) -> io::Result<DirEntry> {
    let (dir, name) = split_path(path)?;
    Dir::open(dir)?.entry_or_mount(name)
}

/// Opens the regular file that [`read_path_state`] describes.
pub fn open_content(path: &Path) -> io::Result<File> {
    find_entry(path)?.open_file()
}

/// Reads the current state of a path.
pub fn read_path_state(path: &Path) -> io::Result<PathState> {
    let Some(entry) = if_found(find_entry(path))? else {
        return Ok(PathState { content: EntryContent::Absent, access: Access::default() });
    };
    let metadata = entry.metadata();
    if metadata.is_symlink() {
        let target = entry.read_link()?.into_os_string().into_string();
        let target = target.map_err(|_| io::Error::other("the link target is not valid UTF-8"))?;
        let access =
            Access { mode: 0, uid: metadata.uid(), gid: metadata.gid(), attributes: BTreeMap::new() };
        return Ok(PathState { content: EntryContent::Link(target), access });
    }
    if !metadata.is_file() {
        return Err(io::Error::other("not a regular file or symbolic link"));
    }
    read_file_state(&entry.open_file()?)
}

/// Reads the state of a file that has just been opened.
pub(crate) fn read_file_state(mut file: &File) -> io::Result<PathState> {
    let (mut hasher, mut chunk) = (blake3::Hasher::new(), vec![0; 128 << 10]);
    loop {
        match file.read(&mut chunk)? {
            0 => break,
            read => hasher.update(&chunk[..read]),
        };
    }
    let (metadata, attributes) = (file.metadata()?, read_attributes(file)?);
    let access =
        Access { mode: metadata.mode() & 0o7777, uid: metadata.uid(), gid: metadata.gid(), attributes };
    Ok(PathState { content: EntryContent::File(ContentHash(*hasher.finalize().as_bytes())), access })
}

/// Reads the extended attributes of a file. Empty if the file system does not support them.
pub(crate) fn read_attributes(file: &File) -> io::Result<BTreeMap<String, Vec<u8>>> {
    let (mut names, mut value, mut attributes) =
        (vec![0; ATTRIBUTE_MAX], vec![0; ATTRIBUTE_MAX], BTreeMap::new());
    let length = match flistxattr(file, &mut names[..]) {
        Err(Errno::OPNOTSUPP) => 0,
        length => length?,
    };
    let names = names[..length].split(|byte| *byte == 0).filter(|name| !name.is_empty());
    for name in names.filter_map(|name| std::str::from_utf8(name).ok()) {
        match fgetxattr(file, name, &mut value[..]) {
            // It has been removed since it was listed.
            Err(Errno::NODATA) => {}
            length => drop(attributes.insert(name.to_owned(), value[..length?].to_vec())),
        }
    }
    Ok(attributes)
}
