//! Opens the directories of the listed paths.
//!
//! Links above a listed path are the administrator's, and are followed. Within it, none is: the owner of a listed
//! directory could otherwise redirect a write to any file of the node.

use model::desired::FileScope;
use rustix::fs::{CWD, Mode, OFlags, openat};
use std::ffi::OsStr;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

/// Opens an entry of a directory for reading. Fails for a link, and does not block on a FIFO.
pub(crate) fn open_entry(dir: &impl AsFd, name: &OsStr) -> io::Result<OwnedFd> {
    Ok(openat(
        dir,
        name,
        OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC,
        Mode::empty(),
    )?)
}

pub(crate) fn open_dir(path: &Path) -> io::Result<OwnedFd> {
    Ok(openat(CWD, path, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?)
}

/// Opens the directory that contains a path within `scope`, and returns it with the path's last name.
pub(crate) fn open_parent<'p>(scope: &FileScope, path: &'p Path) -> io::Result<(OwnedFd, &'p OsStr)> {
    let parts = || {
        let base = scope.root_of(path)?.as_path().parent()?;
        Some((base, path.parent()?.strip_prefix(base).ok()?, path.file_name()?))
    };
    let (base, between, name) =
        parts().ok_or_else(|| io::Error::other("it is not within the listed paths"))?;
    Ok((between.iter().try_fold(open_dir(base)?, |dir, name| open_entry(&dir, name))?, name))
}
