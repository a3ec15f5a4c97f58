//! `/run` of the copy: the node's directories and links, and the few files there that are configuration.
//!
//! Many of these directories belong to the users of services, who change them while they are copied.

use super::files::{copy_dir_access, copy_file, copy_link};
use super::mounts::restrict_like;
use crate::selinux::copy_label;
use confined::{Dir, Refusal, descriptor_path, if_found};
use rustix::fs::{Mode, fchmod};
use rustix::mount::mount_bind;
use std::ffi::OsStr;
use std::io;
use std::path::Path;

/// The directories in `/run` whose files are configuration. All others are copied empty, because PID files and sockets
/// describe the processes of the node.
const RUN_CONFIGURATION: [&str; 9] = [
    "/run/systemd/system",
    "/run/systemd/system.attached",
    "/run/systemd/system.control",
    "/run/systemd/generator.early",
    "/run/systemd/generator",
    "/run/systemd/generator.late",
    "/run/systemd/resolve",
    "/run/resolvconf",
    "/run/NetworkManager",
];

/// The directories in `/run` that describe the node's init system, devices and sessions.
const RUN_EXCLUDED: [&str; 4] = ["/run/systemd", "/run/udev", "/run/user", "/run/steadfast"];

/// The entries that are copied from a directory, and the number of levels below it.
#[derive(Clone, Copy)]
enum Selection {
    Directories(usize),
    Files(usize),
}

/// `scratch` is the memory file system, and `copy` the root of the copy.
pub(super) fn mount_run(scratch: &Dir, copy: &Dir) -> io::Result<()> {
    let run = Path::new("/run");
    mount_bind(descriptor_path(&scratch.create_dir("run", 0o755)?), descriptor_path(&copy.resolve(run)?))?;
    copy_tree(&Dir::open(run)?, &copy.resolve(run)?, Selection::Directories(3))?;
    for path in RUN_CONFIGURATION.map(Path::new) {
        let copy_all =
            || copy_tree(&Dir::open(path)?, &copy.resolve_or_create(path, 0o755)?, Selection::Files(16));
        omit_unavailable(copy_all())?;
    }
    for path in ["/run/systemd", "/run/systemd/journal", "/run/lock"].map(Path::new) {
        copy_label(path, &descriptor_path(&copy.resolve_or_create(path, 0o755)?));
    }
    fchmod(copy.resolve(Path::new("/run/lock"))?.open_file()?, Mode::from_raw_mode(0o1777))?;
    restrict_like(&descriptor_path(&copy.resolve(run)?), run)
}

/// Enters no other mount.
fn copy_tree(original: &Dir, copy: &Dir, selection: Selection) -> io::Result<()> {
    for name in original.list_names()? {
        omit_unavailable(copy_entry(original, copy, &name?.0, selection))?;
    }
    copy_dir_access(original, copy)
}

fn copy_entry(original: &Dir, copy: &Dir, name: &OsStr, selection: Selection) -> io::Result<()> {
    let (entry, existing) = (original.entry(name)?, if_found(copy.entry(name))?);
    let kind = entry.metadata().file_type();
    let below = match selection {
        Selection::Directories(levels) => levels.checked_sub(1).map(Selection::Directories),
        Selection::Files(levels) => levels.checked_sub(1).map(Selection::Files),
    };
    let is_excluded = RUN_EXCLUDED.iter().any(|excluded| entry.display_path() == Path::new(excluded));
    match (existing, below) {
        (existing, Some(below)) if kind.is_dir() && !is_excluded => {
            let dir = existing.map_or_else(|| copy.create_dir(name, 0o700), |it| it.into_dir())?;
            copy_tree(&entry.into_dir()?, &dir, below)
        }
        (None, _) if kind.is_symlink() => copy_link(&entry, copy, name),
        (None, _) if kind.is_file() && matches!(selection, Selection::Files(_)) => {
            copy_file(&entry, copy, name)
        }
        _ => Ok(()),
    }
}

/// An entry that has disappeared or been replaced, a mount point and an oversized file are absent from the copy.
pub(super) fn omit_unavailable(result: io::Result<()>) -> io::Result<()> {
    match if_found(result) {
        Err(error) if Refusal::from_error(&error).is_none() => Err(error),
        _ => Ok(()),
    }
}
