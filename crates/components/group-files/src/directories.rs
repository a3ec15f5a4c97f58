//! Opens the listed paths and their contents.
//!
//! Root's own links and mounts are followed above a listed path, which may itself be a mount point. Within it, none is:
//! the owner of a listed directory could otherwise redirect a write to any file of the node.

use confined::{Dir, DirEntry};
use model::desired::FileScope;
use std::ffi::OsStr;
use std::io;
use std::path::Path;

/// Opens the directory that contains a path within `scope`, and returns it with the path's last name.
pub(crate) fn open_parent<'p>(scope: &FileScope, path: &'p Path) -> io::Result<(Dir, &'p OsStr)> {
    let (parent, name) = path.parent().zip(path.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
    Ok((open_dir(scope, parent)?, name))
}

/// Opens a directory within `scope` or above it.
pub(crate) fn open_dir(scope: &FileScope, path: &Path) -> io::Result<Dir> {
    let Some(root) = scope.root_of(path) else { return Dir::open(path) };
    let below = path.strip_prefix(root.as_path()).map_err(io::Error::other)?;
    find_root(root.as_path())?.into_dir()?.descend(below)
}

/// Looks up a listed path. If it is a link, that is the result.
pub(crate) fn find_root(root: &Path) -> io::Result<DirEntry> {
    let (parent, name) = root.parent().zip(root.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
    Dir::open(parent)?.entry_or_mount(name)
}
