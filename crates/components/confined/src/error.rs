//! The reasons for which a path is not opened.

use std::io;
use std::path::PathBuf;

/// A path that the kernel would open, but this crate does not. It is returned inside an [`io::Error`].
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    /// Another user has created a symbolic link, or may have moved it.
    #[error(
        "{} is a symbolic link that user {user} controls, so root does not follow it; replace the link with its \
         target, or configure the target's path",
        path.display()
    )]
    ForeignLink { path: PathBuf, user: u32 },
    /// Another user serves the file system.
    #[error("{} is a FUSE file system that root has not mounted; unmount it", .0.display())]
    ForeignMount(PathBuf),
    /// Another user may have linked a file that this user cannot read.
    #[error(
        "{} has several hard links, and is in a directory that another user can write to; replace it with a copy, or \
         run `sysctl fs.protected_hardlinks=1`",
        .0.display()
    )]
    ForeignHardLink(PathBuf),
    /// A mount point below the named path.
    #[error("{} is a mount point", .0.display())]
    MountPoint(PathBuf),
    /// A file or a symbolic link is where a directory is needed.
    #[error("{} is not a directory", .0.display())]
    NotDirectory(PathBuf),
    /// A FIFO, socket, device, link or directory is where a file is needed.
    #[error("{} is not a regular file", .0.display())]
    NotRegularFile(PathBuf),
    /// A directory that must be private exists already, and is not.
    #[error(
        "{} already exists and is accessible to other users; remove it if its contents are not needed",
        .0.display()
    )]
    NotPrivate(PathBuf),
    /// A file exceeds the caller's limit.
    #[error("{} has more than {bytes_max} bytes", path.display())]
    TooLarge { path: PathBuf, bytes_max: usize },
    /// A name that would leave its directory.
    #[error("{0:?} is not the name of a directory entry")]
    InvalidName(PathBuf),
}

impl Refusal {
    /// The refusal that an error contains.
    pub fn from_error(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }
}

impl From<Refusal> for io::Error {
    fn from(refusal: Refusal) -> Self {
        let kind = match refusal {
            Refusal::ForeignLink { .. }
            | Refusal::ForeignMount(_)
            | Refusal::ForeignHardLink(_)
            | Refusal::NotPrivate(_) => io::ErrorKind::PermissionDenied,
            Refusal::MountPoint(_) => io::ErrorKind::CrossesDevices,
            Refusal::NotDirectory(_) => io::ErrorKind::NotADirectory,
            Refusal::TooLarge { .. } => io::ErrorKind::FileTooLarge,
            Refusal::NotRegularFile(_) | Refusal::InvalidName(_) => io::ErrorKind::InvalidInput,
        };
        Self::new(kind, refusal)
    }
}

/// Converts "not found", and no other error, to `None`.
pub fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
