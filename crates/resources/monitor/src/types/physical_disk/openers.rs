//! Lists everything that keeps a block device open: processes, mounts and the devices on top of it.

use super::device::{Device, find_loop_devices};
use super::{holder, mounts, users};
use std::path::Path;

/// One use of a block device.
#[derive(Debug, Clone)]
pub(in crate::types) struct Opener {
    /// Stays the same for as long as the use lasts.
    pub(in crate::types) key: String,
    /// A clause that names the device and its user.
    pub(in crate::types) description: String,
}

/// Reads the descriptors of every process, and the mount table of every namespace.
pub(in crate::types) fn find_openers(path: &Path) -> Vec<Opener> {
    let name = path.display();
    let processes =
        users::raw_openers(path).into_iter().map(|user| format!("process {user} has {name} open"));
    let loop_devices =
        find_loop_devices(path).unwrap_or_default().into_iter().map(|upper| upper.display().to_string());
    let devices = holder::stacked_devices(path).into_iter().chain(loop_devices);
    let devices = devices.map(|upper| format!("{upper} is active on {name}"));
    let all = processes.chain(devices).map(|description| Opener { key: description.clone(), description });
    all.chain(find_mounts(path)).collect()
}

/// The local mounts come first, because the others may be their propagated copies.
fn find_mounts(path: &Path) -> Vec<Opener> {
    let (name, device) = (path.display(), Device::Block(path.to_owned()));
    let opener = |mount: &mounts::Mount, place: String| {
        let at = mount.mount_point.display();
        Opener { key: format!("{} {at}", mount.id), description: format!("{name} is mounted at {at}{place}") }
    };
    let mut local = mounts::local_mounts().unwrap_or_default();
    local.retain(|mount| device.is_source_of(mount));
    let mut others = mounts::other_namespace_mounts();
    others.retain(|found| device.is_source_of(&found.mount));
    let others = others.iter().map(|found| {
        let (pid, command) = (found.pid, users::process_name(found.pid));
        opener(&found.mount, format!(" in the mount namespace of process {pid} ({command})"))
    });
    local.iter().map(|mount| opener(mount, String::new())).chain(others).collect()
}
