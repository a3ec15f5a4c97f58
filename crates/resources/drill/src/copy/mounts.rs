//! Mounts with the restrictions of the node. Those belong to a mount, and an overlay inherits none of them (mount(2)).

use crate::error::{Context as _, DrillError};
use confined::if_found;
use rustix::mount::{MountFlags, mount, mount_remount};
use std::ffi::CString;
use std::io;
use std::path::Path;

/// `ST_NOSUID`, `ST_NOEXEC` and `ST_NOSYMFOLLOW` (statfs(2)), each with its flag for a new mount.
const RESTRICTIONS: [(u64, MountFlags); 3] =
    [(0x2, MountFlags::NOSUID), (0x8, MountFlags::NOEXEC), (0x2000, MountFlags::NOSYMFOLLOW)];

pub(super) fn mount_new(
    kind: &str,
    point: &Path,
    flags: MountFlags,
    options: &str,
) -> Result<(), DrillError> {
    let options = CString::new(options).context("encode mount options")?;
    mount(kind, point, kind, flags, Some(options.as_c_str())).context(format_args!("mount {kind}"))
}

/// The flags for a copy of the mount that has `path`. No copy has device nodes.
pub(super) fn read_restrictions(path: &Path) -> io::Result<MountFlags> {
    let flags = rustix::fs::statvfs(path)?.f_flag.bits();
    let given = RESTRICTIONS.into_iter().filter(|(bit, _)| flags & bit != 0);
    Ok(given.fold(MountFlags::NODEV, |all, (_, flag)| all | flag))
}

/// Restricts the bind mount at `point` like the node's mount that has `original`, except for `noexec`: the drill keeps
/// programs of its own in memory.
pub(super) fn restrict_like(point: &Path, original: &Path) -> io::Result<()> {
    let flags = if_found(read_restrictions(original))?.unwrap_or(MountFlags::NODEV);
    Ok(mount_remount(point, MountFlags::BIND | flags.difference(MountFlags::NOEXEC), "")?)
}
