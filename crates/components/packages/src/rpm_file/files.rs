//! Parses the file list of an rpm header, which is stored as one parallel array per property.

use super::header::Header;
use crate::System;
use crate::archive::{ArchiveError, EntryAccess};
use crate::rpm::{RPMFILE_CONFIG, RPMFILE_GHOST};
use crate::unpack::normalize_path;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

/// Maximum total length of all paths, in bytes. Many paths can share one long directory name that is stored once.
const PATHS_MAX: usize = 128 << 20;

/// Tags of the arrays (`rpmtag.h`).
mod tag {
    pub(super) const SIZES: u32 = 1028;
    pub(super) const LONG_SIZES: u32 = 5008;
    pub(super) const MODES: u32 = 1030;
    pub(super) const LINKS: u32 = 1036;
    pub(super) const FLAGS: u32 = 1037;
    pub(super) const USERS: u32 = 1039;
    pub(super) const GROUPS: u32 = 1040;
    pub(super) const DEVICES: u32 = 1095;
    pub(super) const INODES: u32 = 1096;
    pub(super) const DIR_INDEXES: u32 = 1116;
    pub(super) const NAMES: u32 = 1117;
    pub(super) const DIR_NAMES: u32 = 1118;
}

/// Device and inode number. Files with equal values are hard links to the same file.
pub(super) type Inode = (u64, u64);

/// The kind of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum FileKind {
    File,
    /// A symlink, with its literal target.
    Link(String),
    /// A directory, device or other special file.
    Other,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct FileInfo {
    /// `None` if the path contains `..`.
    pub(super) path: Option<PathBuf>,
    pub(super) kind: FileKind,
    pub(super) size: u64,
    /// The file's length in the payload. Of several hard links, only the last carries the content.
    pub(super) payload_len: u64,
    pub(super) inode: Inode,
    pub(super) is_configuration: bool,
    /// The package owns the file but does not contain it (`%ghost`).
    pub(super) is_ghost: bool,
    mode: u32,
    user: String,
    group: String,
}

impl FileInfo {
    /// Returns the file's mode and its numeric owner on `system`.
    ///
    /// Returns [`ArchiveError::UnknownOwner`] if the user or group does not exist.
    pub(super) fn access_on(&self, system: &System) -> Result<EntryAccess, ArchiveError> {
        let unknown = |kind, name: &str| ArchiveError::UnknownOwner {
            path: self.path.clone().unwrap_or_default(),
            kind,
            name: name.to_owned(),
        };
        let uid = system.user(&self.user).ok_or_else(|| unknown("user", &self.user))?;
        let gid = system.group(&self.group).ok_or_else(|| unknown("group", &self.group))?;
        Ok(EntryAccess { mode: self.mode, uid, gid })
    }
}

/// The parallel arrays of a header. An array shorter than the array of names means that the header is damaged.
struct FileArrays<'h> {
    dir_names: Vec<&'h [u8]>,
    dir_indexes: Vec<u64>,
    sizes: Vec<u64>,
    modes: Vec<u64>,
    flags: Vec<u64>,
    inodes: Vec<u64>,
    devices: Vec<u64>,
    users: Vec<&'h [u8]>,
    groups: Vec<&'h [u8]>,
    links: Vec<&'h [u8]>,
}

/// Parses all files listed in a header.
pub(super) fn read(header: &Header) -> Result<Vec<FileInfo>, ArchiveError> {
    let names = header.strings(tag::NAMES)?;
    let long = header.numbers(tag::LONG_SIZES)?;
    let lists = FileArrays {
        dir_names: header.strings(tag::DIR_NAMES)?,
        dir_indexes: header.numbers(tag::DIR_INDEXES)?,
        sizes: if long.is_empty() { header.numbers(tag::SIZES)? } else { long },
        modes: header.numbers(tag::MODES)?,
        flags: header.numbers(tag::FLAGS)?,
        inodes: header.numbers(tag::INODES)?,
        devices: header.numbers(tag::DEVICES)?,
        users: header.strings(tag::USERS)?,
        groups: header.strings(tag::GROUPS)?,
        links: header.strings(tag::LINKS)?,
    };
    let (mut files, mut length) = (Vec::new(), 0);
    for (index, name) in names.into_iter().enumerate() {
        let damaged = ArchiveError::NotAnRpm("the file list is damaged");
        let file = lists.file(index, name).ok_or(damaged)?;
        length += file.path.as_ref().map_or(0, |path| path.as_os_str().len());
        if length > PATHS_MAX {
            return Err(ArchiveError::TooLarge { what: "paths", most: PATHS_MAX as u64 });
        }
        files.push(file);
    }
    clear_hard_link_lengths(&mut files);
    Ok(files)
}

impl FileArrays<'_> {
    fn file(&self, index: usize, name: &[u8]) -> Option<FileInfo> {
        let dir = self.dir_names.get(usize::try_from(*self.dir_indexes.get(index)?).ok()?)?;
        let text = |list: &[&[u8]]| Some(String::from_utf8_lossy(list.get(index)?).into_owned());
        let (mode, size) = (*self.modes.get(index)?, *self.sizes.get(index)?);
        let flags = self.flags.get(index).copied().unwrap_or(0);
        let kind = match mode & 0o170_000 {
            0o100_000 => FileKind::File,
            0o120_000 => FileKind::Link(text(&self.links)?),
            _ => FileKind::Other,
        };
        Some(FileInfo {
            path: normalize_path(Path::new(OsStr::from_bytes(&[dir, name].concat()))),
            payload_len: if kind == FileKind::Other { 0 } else { size },
            kind,
            size,
            inode: (*self.devices.get(index)?, *self.inodes.get(index)?),
            is_configuration: flags & RPMFILE_CONFIG != 0,
            is_ghost: flags & RPMFILE_GHOST != 0,
            mode: (mode & 0o7777) as u32,
            user: text(&self.users)?,
            group: text(&self.groups)?,
        })
    }
}

/// Sets the payload length to zero for all hard links to a file except the last.
fn clear_hard_link_lengths(files: &mut [FileInfo]) {
    let mut last: BTreeMap<Inode, usize> = BTreeMap::new();
    for index in 0..files.len() {
        if files[index].kind != FileKind::File || files[index].is_ghost {
            continue;
        }
        if let Some(before) = last.insert(files[index].inode, index) {
            files[before].payload_len = 0;
        }
    }
}
