//! Parses the file list of an rpm header, which is stored as one parallel array per property.

use super::header::Header;
use crate::System;
use crate::archive::{ArchiveError, Owned};
use crate::rpm::{CONFIGURATION, GHOST};
use crate::unpack::inside;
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
    pub(super) const FOLDER_OF: u32 = 1116;
    pub(super) const NAMES: u32 = 1117;
    pub(super) const FOLDERS: u32 = 1118;
}

/// Device and inode number. Files with equal values are hard links to the same file.
pub(super) type Inode = (u64, u64);

/// The kind of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Kind {
    File,
    /// A symlink, with its literal target.
    Link(String),
    /// A directory, device or other special file.
    Other,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Noted {
    /// `None` if the path contains `..`.
    pub(super) path: Option<PathBuf>,
    pub(super) kind: Kind,
    pub(super) size: u64,
    /// The file's length in the payload. Of several hard links, only the last carries the content.
    pub(super) comes: u64,
    pub(super) inode: Inode,
    pub(super) is_configuration: bool,
    /// The package owns the file but does not contain it (`%ghost`).
    pub(super) is_ghost: bool,
    mode: u32,
    user: String,
    group: String,
}

impl Noted {
    /// Returns the file's mode and its numeric owner on `system`.
    ///
    /// # Errors
    /// Returns [`ArchiveError::UnknownOwner`] if the user or group does not exist.
    pub(super) fn owned(&self, system: &System) -> Result<Owned, ArchiveError> {
        let unknown = |kind, name: &str| ArchiveError::Ownerless {
            path: self.path.clone().unwrap_or_default(),
            kind,
            name: name.to_owned(),
        };
        let uid = system.user(&self.user).ok_or_else(|| unknown("user", &self.user))?;
        let gid = system.group(&self.group).ok_or_else(|| unknown("group", &self.group))?;
        Ok(Owned { mode: self.mode, uid, gid })
    }
}

/// The parallel arrays of a header. An array shorter than the array of names means that the header is damaged.
struct Lists<'h> {
    folders: Vec<&'h [u8]>,
    folder_of: Vec<u64>,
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
pub(super) fn read(header: &Header) -> Result<Vec<Noted>, ArchiveError> {
    let names = header.texts(tag::NAMES)?;
    let long = header.numbers(tag::LONG_SIZES)?;
    let lists = Lists {
        folders: header.texts(tag::FOLDERS)?,
        folder_of: header.numbers(tag::FOLDER_OF)?,
        sizes: if long.is_empty() { header.numbers(tag::SIZES)? } else { long },
        modes: header.numbers(tag::MODES)?,
        flags: header.numbers(tag::FLAGS)?,
        inodes: header.numbers(tag::INODES)?,
        devices: header.numbers(tag::DEVICES)?,
        users: header.texts(tag::USERS)?,
        groups: header.texts(tag::GROUPS)?,
        links: header.texts(tag::LINKS)?,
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
    come_once(&mut files);
    Ok(files)
}

impl Lists<'_> {
    fn file(&self, index: usize, name: &[u8]) -> Option<Noted> {
        let dir = self.folders.get(usize::try_from(*self.folder_of.get(index)?).ok()?)?;
        let text = |list: &[&[u8]]| Some(String::from_utf8_lossy(list.get(index)?).into_owned());
        let (mode, size) = (*self.modes.get(index)?, *self.sizes.get(index)?);
        let flags = self.flags.get(index).copied().unwrap_or(0);
        let kind = match mode & 0o170_000 {
            0o100_000 => Kind::File,
            0o120_000 => Kind::Link(text(&self.links)?),
            _ => Kind::Other,
        };
        Some(Noted {
            path: inside(Path::new(OsStr::from_bytes(&[dir, name].concat()))),
            comes: if kind == Kind::Other { 0 } else { size },
            kind,
            size,
            inode: (*self.devices.get(index)?, *self.inodes.get(index)?),
            is_configuration: flags & CONFIGURATION != 0,
            is_ghost: flags & GHOST != 0,
            mode: (mode & 0o7777) as u32,
            user: text(&self.users)?,
            group: text(&self.groups)?,
        })
    }
}

/// Sets the payload length to zero for all hard links to a file except the last.
fn come_once(files: &mut [Noted]) {
    let mut last: BTreeMap<Inode, usize> = BTreeMap::new();
    for index in 0..files.len() {
        if files[index].kind != Kind::File || files[index].is_ghost {
            continue;
        }
        if let Some(before) = last.insert(files[index].inode, index) {
            files[before].comes = 0;
        }
    }
}
