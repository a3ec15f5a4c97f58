//! The mount option that a disk gets because an NFS server of its group uses it.
//!
//! NFS clients rely on a file being created, renamed or removed on stable storage when the server replies, and cannot
//! sync a directory. NFS-Ganesha syncs neither these operations nor the directories in which it records its clients,
//! and `rpc.statd` does not sync its directory either. Without `dirsync`, a power failure therefore leaves clients with
//! stale file handles and with locks that they may not reclaim.

use model::catalogue::NfsRole;
use model::desired::{GroupSpec, ResourceSpec, Value};
use resource_api::Instance;
use std::path::Path;

/// Whether `disk` accepts mount options, and holds an NFS share of the group or the state of an NFS server.
pub(super) fn needs_dirsync(group: &GroupSpec, disk: &ResourceSpec) -> bool {
    disk.kind.facts().mount_options.is_some()
        && disk.mounted_directories().any(|mount_point| {
            group
                .resources
                .iter()
                .flat_map(nfs_directories)
                .any(|dir| Path::new(dir).starts_with(mount_point))
        })
}

/// Adds `dirsync` to the mount options of a disk.
pub(super) fn add_dirsync(disk: &mut Instance) {
    let Some(key) = disk.kind.facts().mount_options else { return };
    if let Value::List(options) = disk.parameters.entry(key.to_owned()).or_insert(Value::List(Vec::new())) {
        options.push("dirsync".to_owned());
    }
}

fn nfs_directories(resource: &ResourceSpec) -> impl Iterator<Item = &str> {
    let facts = resource.kind.facts();
    let is_server = match facts.nfs {
        Some(NfsRole::Server { .. }) => true,
        Some(NfsRole::ServerIf(key, value)) => resource.text_parameter(key) == Some(value),
        Some(NfsRole::Export) | None => false,
    };
    let names = if is_server { facts.shared_directories } else { &[] };
    names.iter().filter_map(move |name| resource.text_parameter(name))
}
