//! An empty, read-only file system between a directory and the volume. If the volume is unmounted by hand, the service's
//! writes fail. They would otherwise succeed on the local disk, and be missing after the next start.

use crate::types::physical_disk::mounts::find_mount_at;
use rustix::mount::{MountFlags, UnmountFlags, mount, mount_bind, unmount};
use std::io;
use std::path::Path;

/// The source of the mount, by which it is recognized.
const SOURCE: &str = "steadfast-cover";

/// Covers `directory`, and binds `inner` on top.
pub(super) fn bind_over(directory: &Path, inner: &Path) -> io::Result<()> {
    // A service's user may own a directory above the mount point, and must not choose where it appears.
    let open = || confined::Dir::open_or_create(directory, 0o755);
    mount(SOURCE, confined::descriptor_path(&open()?), "tmpfs", MountFlags::RDONLY, c"mode=755")?;
    Ok(mount_bind(inner, confined::descriptor_path(&open()?))?)
}

/// Removes the cover if it is the topmost mount at `directory`.
pub(super) fn remove(directory: &Path) -> io::Result<()> {
    let path = optional_fs::canonical_path(directory)?.unwrap_or_default();
    match find_mount_at(&path)?.filter(|mount| mount.source == Path::new(SOURCE)) {
        Some(_) => match unmount(&path, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW) {
            // A mount of a parent hides the cover.
            Ok(()) | Err(rustix::io::Errno::INVAL) => Ok(()),
            Err(error) => Err(error.into()),
        },
        None => Ok(()),
    }
}
