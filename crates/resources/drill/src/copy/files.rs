//! Copies single files, links and directories of the node, with their owners, modes and labels.

use crate::selinux::copy_label;
use confined::{Dir, DirEntry, descriptor_path};
use rustix::fs::{Gid, Mode, Uid, fchmod, fchown};
use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;

/// The copies are in memory, and are configuration files.
const FILE_BYTES_MAX: usize = 16 << 20;

/// Gives `copy` the owner, mode and label of `original`.
pub(super) fn copy_dir_access(original: &Dir, copy: &Dir) -> io::Result<()> {
    copy_label(&descriptor_path(original), &descriptor_path(copy));
    set_access(&copy.open_file()?, original.metadata())
}

/// Copies a regular file to a name that does not exist.
pub(super) fn copy_file(original: &DirEntry, dir: &Dir, name: &OsStr) -> io::Result<()> {
    let file = original.open_file()?;
    let bytes = original.read_open_file(&file, FILE_BYTES_MAX)?;
    let mut copy = dir.create_file(name)?;
    copy.write_all(&bytes)?;
    copy_label(&descriptor_path(&file), &descriptor_path(&copy));
    set_access(&copy, &file.metadata()?)
}

/// Copies a symbolic link to a name that does not exist. A user's link does not become root's.
pub(super) fn copy_link(original: &DirEntry, dir: &Dir, name: &OsStr) -> io::Result<()> {
    let (user, group) = owner_of(original.metadata());
    dir.create_link(name, &original.read_link()?, user, group)?;
    copy_label(&descriptor_path(original), &descriptor_path(&dir.entry(name)?));
    Ok(())
}

fn set_access(copy: &File, original: &Metadata) -> io::Result<()> {
    let (user, group) = owner_of(original);
    fchown(copy, Some(user), Some(group))?;
    Ok(fchmod(copy, Mode::from_raw_mode(original.mode()))?)
}

fn owner_of(file: &Metadata) -> (Uid, Gid) {
    (Uid::from_raw(file.uid()), Gid::from_raw(file.gid()))
}
