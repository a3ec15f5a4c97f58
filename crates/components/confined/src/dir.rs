//! An open directory, and the operations on its entries. None follows a symbolic link.

use crate::entry::{DirEntry, Mounts, check_name, open_name};
use crate::error::{Refusal, if_found};
use crate::trust;
use rustix::fs::{AtFlags, FileType, Gid, Mode, OFlags, Uid};
use std::ffi::{OsStr, OsString};
use std::fs::{File, Metadata};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The name of a new link in its staging directory.
const STAGED_LINK: &str = "link";

/// An open directory. It stays the same directory if its path is renamed or replaced.
#[derive(Debug, Clone)]
pub struct Dir(Arc<OpenDir>);

#[derive(Debug)]
struct OpenDir {
    path: PathBuf,
    file: File,
    metadata: Metadata,
}

impl Dir {
    pub(crate) fn new(path: PathBuf, file: File, metadata: Metadata) -> Self {
        Self(Arc::new(OpenDir { path, file, metadata }))
    }

    /// Opens `/`.
    pub fn system_root() -> io::Result<Self> {
        Self::open_unconfined(Path::new("/"))
    }

    /// Opens a directory through any link. Only for a path that no other user controls, or that the user of this
    /// process has just typed.
    pub fn open_unconfined(path: &Path) -> io::Result<Self> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
        file.metadata().map(|metadata| Self::new(path.to_owned(), file, metadata))
    }

    /// The path after the resolution of links, for messages.
    pub fn display_path(&self) -> &Path {
        &self.0.path
    }

    /// The metadata at the time of the lookup.
    pub fn metadata(&self) -> &Metadata {
        &self.0.metadata
    }

    /// Whether a user other than root can change the entries.
    pub fn is_shared(&self) -> bool {
        trust::is_shared(self.metadata())
    }

    /// Opens the directory for its attributes, or to sync it.
    pub fn open_file(&self) -> io::Result<File> {
        open_name(self, ".".as_ref(), OFlags::RDONLY | OFlags::DIRECTORY, Mounts::Refuse)
    }

    /// Makes the entries survive a power failure.
    pub fn sync_entries(&self) -> io::Result<()> {
        self.open_file()?.sync_all()
    }

    /// The names of the entries, each with whether it is known to be a directory. For a mount point, that describes
    /// the covered entry.
    pub fn list_names(&self) -> io::Result<impl Iterator<Item = io::Result<(OsString, bool)>> + use<>> {
        let names = rustix::fs::Dir::new(self.open_file()?)?.map(|entry| -> io::Result<_> {
            let entry = entry?;
            Ok((
                OsStr::from_bytes(entry.file_name().to_bytes()).to_owned(),
                entry.file_type() == FileType::Directory,
            ))
        });
        Ok(names.filter(|entry| !entry.as_ref().is_ok_and(|(name, _)| name == "." || name == "..")))
    }

    /// Looks up an entry. Fails for a mount point.
    pub fn entry(&self, name: impl AsRef<OsStr>) -> io::Result<DirEntry> {
        DirEntry::open(self, name.as_ref(), Mounts::Refuse)
    }

    /// Looks up an entry that an administrator has named, which may be a mount point of root's.
    pub fn entry_or_mount(&self, name: impl AsRef<OsStr>) -> io::Result<DirEntry> {
        DirEntry::open(self, name.as_ref(), Mounts::CrossOwn)
    }

    /// Opens a directory below this one, through no link and no mount point.
    pub fn descend(&self, relative: impl AsRef<Path>) -> io::Result<Self> {
        relative.as_ref().iter().try_fold(self.clone(), |dir, name| dir.entry(name)?.into_dir())
    }

    /// Creates a file with the mode 0600, for writing. Fails if the name exists.
    pub fn create_file(&self, name: impl AsRef<OsStr>) -> io::Result<File> {
        open_name(self, name.as_ref(), OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL, Mounts::Refuse)
    }

    /// Creates a directory. Fails if the name exists.
    pub fn create_dir(&self, name: impl AsRef<OsStr>, mode: u32) -> io::Result<Self> {
        rustix::fs::mkdirat(self, check_name(name.as_ref())?, Mode::from_raw_mode(mode))?;
        self.entry(name)?.into_dir()
    }

    /// Creates a directory that only root can access, or verifies the owner and the mode of an existing one.
    pub fn ensure_private_dir(&self, name: impl AsRef<OsStr>) -> io::Result<Self> {
        let entry = match self.create_dir(&name, 0o700) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => self.entry_or_mount(&name)?,
        };
        let metadata = entry.metadata();
        match metadata.is_dir() && trust::is_trusted(metadata.uid()) && metadata.mode() & 0o077 == 0 {
            true => entry.into_dir(),
            false => Err(Refusal::NotPrivate(entry.display_path()).into()),
        }
    }

    /// Creates a symbolic link with an owner. The name must not exist.
    ///
    /// In a shared directory, the link is prepared where no other user can reach it. That user could otherwise rename
    /// it while it still belongs to root, and root would follow it.
    pub fn create_link(
        &self,
        name: impl AsRef<OsStr>,
        target: &Path,
        user: Uid,
        group: Gid,
    ) -> io::Result<()> {
        let name = check_name(name.as_ref())?;
        if !self.is_shared() {
            rustix::fs::symlinkat(target, self, name)?;
            return self.entry(name)?.set_owner(user, group);
        }
        let mut staging_name = name.to_owned();
        staging_name.push("~");
        let staging = self.ensure_private_dir(&staging_name)?;
        if_found(staging.remove_file(STAGED_LINK))?;
        let created = staging
            .create_link(STAGED_LINK, target, user, group)
            .and_then(|()| staging.rename_entry(STAGED_LINK, self, name));
        created.and(self.remove_temporary(&staging_name))
    }

    /// Removes a file or a link, or what an interrupted [`Self::create_link`] has left. Succeeds if there is none.
    pub fn remove_temporary(&self, name: impl AsRef<OsStr>) -> io::Result<()> {
        match if_found(self.remove_file(&name)) {
            Err(error) if error.kind() == io::ErrorKind::IsADirectory => {
                if_found(self.entry(&name)?.into_dir()?.remove_file(STAGED_LINK))?;
                self.remove_dir(name)
            }
            result => result.map(drop),
        }
    }

    /// Removes an entry that is not a directory.
    pub fn remove_file(&self, name: impl AsRef<OsStr>) -> io::Result<()> {
        Ok(rustix::fs::unlinkat(self, check_name(name.as_ref())?, AtFlags::empty())?)
    }

    /// Removes an empty directory.
    pub fn remove_dir(&self, name: impl AsRef<OsStr>) -> io::Result<()> {
        Ok(rustix::fs::unlinkat(self, check_name(name.as_ref())?, AtFlags::REMOVEDIR)?)
    }

    /// Renames an entry, and replaces any that has the new name.
    pub fn rename_entry(
        &self,
        name: impl AsRef<OsStr>,
        to: &Self,
        new_name: impl AsRef<OsStr>,
    ) -> io::Result<()> {
        Ok(rustix::fs::renameat(self, check_name(name.as_ref())?, to, check_name(new_name.as_ref())?)?)
    }

    /// Creates a hard link to an entry.
    pub fn link_entry(
        &self,
        name: impl AsRef<OsStr>,
        to: &Self,
        new_name: impl AsRef<OsStr>,
    ) -> io::Result<()> {
        let (name, new_name) = (check_name(name.as_ref())?, check_name(new_name.as_ref())?);
        Ok(rustix::fs::linkat(self, name, to, new_name, AtFlags::empty())?)
    }
}

impl AsFd for Dir {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.file.as_fd()
    }
}
