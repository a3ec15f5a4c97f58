//! The mount option that a `physical-disk` gets because an NFS server of its group uses it.
//!
//! NFS clients rely on a file being created, renamed or removed on stable storage when the server replies, and cannot
//! sync a directory. NFS-Ganesha syncs neither these operations nor the directories in which it records its clients,
//! and `rpc.statd` does not sync its directory either. Without `dirsync`, a power failure therefore leaves clients with
//! stale file handles and with locks that they may not reclaim.

use model::catalogue::Feature;
use model::desired::{GroupSpec, ResourceSpec, Value};
use std::collections::BTreeMap;
use std::path::Path;

/// Whether `disk` is a `physical-disk` that holds an NFS share of the group, or the state of an NFS server.
pub(super) fn needs_dirsync(group: &GroupSpec, disk: &ResourceSpec) -> bool {
    let mount_point = text(disk, "mount_point").filter(|_| disk.kind.has(Feature::PhysicalDisk));
    mount_point.is_some_and(|mount_point| {
        group.resources.iter().flat_map(nfs_directories).any(|dir| Path::new(dir).starts_with(mount_point))
    })
}

/// Adds `dirsync` to the parameters of a `physical-disk`.
pub(super) fn add_dirsync(parameters: &mut BTreeMap<String, Value>) {
    if let Value::List(options) = parameters.entry("options".to_owned()).or_insert(Value::List(Vec::new())) {
        options.push("dirsync".to_owned());
    }
}

fn nfs_directories(resource: &ResourceSpec) -> impl Iterator<Item = &str> {
    let is_nfs = resource.kind.has(Feature::NfsServer) || text(resource, "protocol") == Some("nfs");
    let names = if is_nfs { resource.kind.facts().shared_directories } else { &[] };
    names.iter().filter_map(move |name| text(resource, name))
}

fn text<'r>(resource: &'r ResourceSpec, parameter: &str) -> Option<&'r str> {
    match resource.parameters.get(parameter)? {
        Value::Text(text) => Some(text),
        _ => None,
    }
}
