//! The root file system of the copy: an overlay on each local mount, with all upper layers in bounded memory (rule D2).
//!
//! Until `pivot_root`, an absolute link in the copy leads to the node. Every path in the copy is therefore resolved from
//! the copy's root directory, and mounts are made on descriptors.

use super::files::{copy_dir_access, copy_file};
use super::kernel_files::{mount_dev, mount_proc, mount_selinuxfs};
use super::mounts::{mount_new, read_restrictions};
use super::run_dir::{mount_run, omit_unavailable};
use crate::error::{Context as _, DrillError};
use crate::messages::Request;
use crate::mount_table::LocalMount;
use confined::{Dir, descriptor_path};
use nix::sched::{CloneFlags, unshare};
use rustix::mount::{MountFlags, MountPropagationFlags, UnmountFlags, mount, mount_bind, mount_remount};
use std::ffi::CString;
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::Path;

/// The sockets on which SSSD and nslcd answer lookups of users and groups.
const LOOKUP_SOCKETS: [&str; 2] = ["/var/lib/sss/pipes/nss", "/run/nslcd/socket"];

/// Builds the root in a new mount namespace, and leaves the node's. Returns the memory file system.
pub(super) fn enter(request: &Request, mounts: &[LocalMount]) -> Result<Dir, DrillError> {
    let (scratch, size_bytes) = (&request.scratch_dir, request.memory_bytes);
    unshare(CloneFlags::CLONE_NEWNS).context("create a mount namespace")?;
    rustix::mount::mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)
        .context("make the mounts private")?;
    mount_new("tmpfs", scratch, MountFlags::NODEV, &format!("mode=755,size={size_bytes}"))?;
    // Relative paths need no escapes in the options of an overlay.
    std::env::set_current_dir(scratch).context("enter the memory file system")?;
    let scratch = Dir::open_unconfined(Path::new(".")).context("open the memory file system")?;
    scratch.create_dir("root", 0o755).context("create the root directory")?;
    if mounts.first().is_none_or(|root| root.point != Path::new("/")) {
        return Err("it is not a local file system").context("copy the root file system");
    }
    for (index, local) in mounts.iter().enumerate() {
        // A service that needs an omitted file system fails on every node, which is no verdict.
        match mount_overlay(&scratch, &index.to_string(), &local.point) {
            Err(error) if index == 0 => return Err(error).context("mount an overlay on /"),
            _ => {}
        }
    }
    let copy = open_copy(&scratch).context("open the copy")?;
    mount_run(&scratch, &copy).context("create /run")?;
    mount_dev()?;
    mount_proc()?;
    request.plan.image_store.as_ref().map(|store| super::containers::prepare(&copy, store)).transpose()?;
    for socket in LOOKUP_SOCKETS {
        omit_unavailable(share_socket(&copy, Path::new(socket))).context(format_args!("share {socket}"))?;
    }
    mount_new("sysfs", Path::new("root/sys"), MountFlags::RDONLY, "")?;
    // systemd labels the directories of a unit. Podman must not find SELinux: it cannot label mounts in a user namespace.
    if super::needs_systemd(&request.plan) && request.plan.image_store.is_none() {
        mount_selinuxfs().context("mount selinuxfs")?;
    }
    std::env::set_current_dir("root").context("enter the copy")?;
    rustix::process::pivot_root(".", ".").context("make the copy the root")?;
    rustix::mount::unmount(".", UnmountFlags::DETACH).context("detach the node's mounts")?;
    std::env::set_current_dir("/").context("enter the copy")?;
    Ok(scratch)
}

/// Opens the topmost mount on the root directory of the copy.
fn open_copy(scratch: &Dir) -> io::Result<Dir> {
    scratch.entry_or_mount("root")?.into_dir()
}

/// A socket can be connected through a bind mount. Its directory belongs to a service, which must not be able to share
/// anything else, nor the socket of another.
fn share_socket(copy: &Dir, path: &Path) -> io::Result<()> {
    let socket = confined::find_entry(path)?;
    if socket.metadata().file_type().is_socket() && socket.metadata().nlink() == 1 {
        mount_bind(descriptor_path(&socket), descriptor_path(&copy.resolve_or_create_file(path)?))?;
    }
    Ok(())
}

fn mount_overlay(scratch: &Dir, layer: &str, point: &Path) -> io::Result<()> {
    let (original, target) = (confined::find_entry(point)?, open_copy(scratch)?.resolve_entry(point)?);
    let (dir, flags) = (scratch.create_dir(layer, 0o755)?, read_restrictions(&descriptor_path(&original))?);
    if original.metadata().is_file() {
        // Container runtimes mount single files, such as `/etc/hosts`.
        copy_file(&original, &dir, "upper".as_ref())?;
        let upper = format!("{layer}/upper");
        // A bind mount gets the flags of its source.
        mount_bind(&upper, &upper)?;
        mount_remount(&upper, MountFlags::BIND | flags, "")?;
        return Ok(mount_bind(upper, descriptor_path(&target))?);
    }
    let original = original.into_dir()?;
    dir.create_dir("work", 0o755)?;
    copy_dir_access(&original, &dir.create_dir("upper", 0o700)?)?;
    mount_bind(descriptor_path(&original), descriptor_path(&dir.create_dir("lower", 0o755)?))?;
    let options = format!(
        "lowerdir={layer}/lower,upperdir={layer}/upper,workdir={layer}/work,index=off,redirect_dir=on"
    );
    // A read-only mount is reported by the check of the directories that the drill wrote to.
    Ok(mount("overlay", descriptor_path(&target), "overlay", flags, Some(CString::new(options)?.as_c_str()))?)
}
