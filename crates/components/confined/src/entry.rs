//! One entry of a directory. This file has the only call that looks up a name.

use crate::dir::Dir;
use crate::error::Refusal;
use crate::trust;
use rustix::fs::{AtFlags, Gid, Mode, OFlags, ResolveFlags, Uid};
use rustix::io::Errno;
use std::ffi::{OsStr, OsString};
use std::fs::{File, Metadata};
use std::io::{self, Read as _};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::PathBuf;

/// How a lookup treats a mount point.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mounts {
    Refuse,
    CrossOwn,
}

/// A file of any type, opened with `O_PATH`: no device driver is called, and no FIFO blocks.
#[derive(Debug)]
pub struct DirEntry {
    file: File,
    metadata: Metadata,
    dir: Dir,
    name: OsString,
    mounts: Mounts,
}

impl DirEntry {
    pub(crate) fn open(dir: &Dir, name: &OsStr, mounts: Mounts) -> io::Result<Self> {
        // Only a lookup of a directory triggers an automount.
        let file = match mounts {
            Mounts::Refuse => open_name(dir, name, OFlags::PATH, mounts),
            Mounts::CrossOwn => match open_name(dir, name, OFlags::PATH | OFlags::DIRECTORY, mounts) {
                Err(error) if error.kind() == io::ErrorKind::NotADirectory => {
                    open_name(dir, name, OFlags::PATH, mounts)
                }
                result => result,
            },
        }?;
        Ok(Self { metadata: file.metadata()?, file, dir: dir.clone(), name: name.to_owned(), mounts })
    }

    /// The metadata of the entry itself, also if it is a symbolic link.
    pub fn metadata(&self) -> &Metadata {
        &self.metadata
    }

    /// The directory that has the entry.
    pub fn parent_dir(&self) -> &Dir {
        &self.dir
    }

    /// The path after the resolution of links, for messages.
    pub fn display_path(&self) -> PathBuf {
        self.dir.display_path().join(&self.name).components().collect()
    }

    /// Fails unless the entry is a directory.
    pub fn into_dir(self) -> io::Result<Dir> {
        match self.metadata.is_dir() {
            true => Ok(Dir::new(self.display_path(), self.file, self.metadata)),
            false => Err(Refusal::NotDirectory(self.display_path()).into()),
        }
    }

    /// The target of a symbolic link.
    pub fn read_link(&self) -> io::Result<PathBuf> {
        let target = rustix::fs::readlinkat(&self.file, "", Vec::new())?;
        Ok(OsString::from_vec(target.into_bytes()).into())
    }

    /// Opens a regular file for reading. It may have been replaced since the lookup, so use its own metadata.
    pub fn open_file(&self) -> io::Result<File> {
        self.check_regular(&self.metadata)?;
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY;
        let file = open_name(&self.dir, &self.name, flags, self.mounts)?;
        self.check_regular(&file.metadata()?).map(|()| file)
    }

    /// Reads a regular file. Fails if it has more than `bytes_max`, holes included.
    pub fn read_bytes(&self, bytes_max: usize) -> io::Result<Vec<u8>> {
        self.read_open_file(&self.open_file()?, bytes_max)
    }

    /// Like [`Self::read_bytes`], for the result of [`Self::open_file`].
    pub fn read_open_file(&self, file: &File, bytes_max: usize) -> io::Result<Vec<u8>> {
        let (limit, mut bytes) = (bytes_max as u64, Vec::new());
        if file.metadata()?.len() > limit
            || file.take(limit.saturating_add(1)).read_to_end(&mut bytes)? > bytes_max
        {
            return Err(Refusal::TooLarge { path: self.display_path(), bytes_max }.into());
        }
        Ok(bytes)
    }

    /// Changes the owner of the entry itself.
    pub(crate) fn set_owner(&self, user: Uid, group: Gid) -> io::Result<()> {
        Ok(rustix::fs::chownat(&self.file, "", Some(user), Some(group), AtFlags::EMPTY_PATH)?)
    }

    fn check_regular(&self, metadata: &Metadata) -> io::Result<()> {
        if !metadata.is_file() {
            return Err(Refusal::NotRegularFile(self.display_path()).into());
        }
        match trust::is_foreign_hard_link(metadata, self.dir.metadata(), trust::are_hard_links_protected) {
            true => Err(Refusal::ForeignHardLink(self.display_path()).into()),
            false => Ok(()),
        }
    }
}

impl AsFd for DirEntry {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

/// Fails for a name that the kernel would treat as a path.
pub(crate) fn check_name(name: &OsStr) -> io::Result<&OsStr> {
    match name.is_empty() || name == ".." || name.as_bytes().contains(&b'/') {
        true => Err(Refusal::InvalidName(name.into()).into()),
        false => Ok(name),
    }
}

/// Opens a name without following a symbolic link. A new file gets the mode 0600.
pub(crate) fn open_name(dir: &Dir, name: &OsStr, flags: OFlags, mounts: Mounts) -> io::Result<File> {
    let (name, flags) = (check_name(name)?, flags | OFlags::NOFOLLOW | OFlags::CLOEXEC);
    let mode = if flags.contains(OFlags::CREATE) { Mode::RUSR | Mode::WUSR } else { Mode::empty() };
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_XDEV;
    let opened = match rustix::fs::openat2(dir, name, flags, mode, resolve) {
        // systemd's `RestrictSUIDSGID=` and qemu-user before 9.2 reject the call.
        Err(Errno::NOSYS) => open_without_openat2(dir, name, flags, mode),
        opened => opened.map_err(io::Error::from),
    };
    let path = || dir.display_path().join(name);
    match (opened, mounts) {
        (Err(error), Mounts::Refuse) if error.kind() == io::ErrorKind::CrossesDevices => {
            Err(Refusal::MountPoint(path()).into())
        }
        (Err(error), Mounts::CrossOwn) if error.kind() == io::ErrorKind::CrossesDevices => {
            let file = rustix::fs::openat(dir, name, flags, mode)?;
            if trust::is_own_mount(&file)? {
                Ok(file.into())
            } else {
                Err(Refusal::ForeignMount(path()).into())
            }
        }
        (opened, _) => opened.map(File::from),
    }
}

/// Has the same result for a single name, but detects a mount point only after entering it.
pub(crate) fn open_without_openat2(
    dir: &Dir,
    name: &OsStr,
    flags: OFlags,
    mode: Mode,
) -> io::Result<OwnedFd> {
    let file = rustix::fs::openat(dir, name, flags, mode)?;
    match trust::read_mount_id(&file)? == trust::read_mount_id(dir)? {
        true => Ok(file),
        false => Err(Errno::XDEV.into()),
    }
}
