//! The files through which the handlers reach the monitor.
//!
//! DRBD passes no node configuration to a handler, and its resources belong to the machine, so the paths are fixed.
//! A handler sends one byte. The response to a fence request is [`FENCED`] or the reason for the refusal.
//!
//! Each device of a primary has a link to the socket, by which a disk resource in any monitor recognizes it.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, FileTypeExt as _, MetadataExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::net::UnixListener;

const DIRECTORY: &str = "/run/steadfast-drbd";
pub(in crate::types) const DRBD_MAJOR: u32 = 147;

pub(in crate::types) const FENCE_REQUEST: u8 = b'F';
pub(in crate::types) const UNFENCE_REQUEST: u8 = b'U';
pub(in crate::types) const FENCED: &str = "fenced";
/// The time that the monitor has for a fence request. It covers the election of a new leader.
pub(in crate::types) const FENCE_TIMEOUT: Duration = Duration::from_secs(20);

/// The socket on which the monitor listens while its node is designated as primary.
pub(in crate::types) fn socket_path(resource: &str) -> PathBuf {
    file_path(resource, "socket")
}

/// The file that exists from a split brain until the next connection.
pub(in crate::types) fn split_brain_path(resource: &str) -> PathBuf {
    file_path(resource, "split-brain")
}

/// The name of a resource may contain `/` but not `!`.
fn file_path(resource: &str, extension: &str) -> PathBuf {
    Path::new(DIRECTORY).join(format!("{}.{extension}", resource.replace('/', "!")))
}

pub(in crate::types) fn create_directory() -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(DIRECTORY)
}

/// Replaces the socket of an earlier listener.
pub(in crate::types) fn listen(resource: &str) -> io::Result<UnixListener> {
    let path = socket_path(resource);
    create_directory()?;
    match fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => UnixListener::bind(path),
    }
}

/// The link from a device to the socket of its resource. Dropping it removes the link.
pub(in crate::types) struct DeviceLink {
    pub(in crate::types) minor: u32,
}

impl DeviceLink {
    /// Replaces the link of an earlier monitor.
    pub(in crate::types) fn create(resource: &str, minor: u32) -> io::Result<Self> {
        create_directory()?;
        let _ = fs::remove_file(link_path(minor));
        symlink(socket_path(resource), link_path(minor)).map(|()| Self { minor })
    }

    pub(in crate::types) fn exists(&self) -> bool {
        link_path(self.minor).is_symlink()
    }
}

impl Drop for DeviceLink {
    fn drop(&mut self) {
        let _ = fs::remove_file(link_path(self.minor));
    }
}

fn link_path(minor: u32) -> PathBuf {
    file_path(&minor.to_string(), "device")
}

/// Whether `device` is a DRBD device of which the cluster has made this node the only primary.
pub(in crate::types) fn is_managed_primary(device: &Path) -> bool {
    fs::metadata(device).is_ok_and(|file| {
        file.file_type().is_block_device()
            && rustix::fs::major(file.rdev()) == DRBD_MAJOR
            && std::os::unix::net::UnixStream::connect(link_path(rustix::fs::minor(file.rdev()))).is_ok()
    })
}
