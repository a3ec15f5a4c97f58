//! Verifies that a disk is really unused when `ocf:heartbeat:Filesystem` reports it as not mounted.
//!
//! The agent reads the mount table, which omits a file system that was detached with `umount -l` or that is mounted
//! only in a container. Mounting such a disk on another node would corrupt it.

use crate::types::physical_disk;
use model::desired::Value;
use resource_api::{CallVerdict, Instance, Outcome, Verb};
use std::path::PathBuf;

/// File systems that several nodes may have mounted at the same time.
const SHARED_FILESYSTEMS: [&str; 6] = ["ceph", "gfs2", "glusterfs", "lustre", "nfs", "ocfs2"];

/// If `outcome` reports the resource as stopped but its disk is still in use, returns a message that names the user.
pub(super) async fn find_remaining_use(instance: &Instance, verb: Verb, outcome: &Outcome) -> Option<String> {
    let is_stopped = matches!(verb, Verb::Offline | Verb::Terminate) && outcome.is_success();
    if !is_stopped && outcome.verdict != CallVerdict::NotRunning {
        return None;
    }
    let device = exclusive_device(instance)?;
    let result = scheduling::spawn_blocking(move || physical_disk::describe_remaining_use(&device)).await;
    // If the check itself failed, assume that the disk is still in use.
    result.unwrap_or_else(|error| Some(format!("cannot determine whether the disk is in use: {error}")))
}

/// Returns the resource's device if only one node at a time may mount it.
fn exclusive_device(instance: &Instance) -> Option<PathBuf> {
    let given = |name: &str| match instance.parameters.get(name) {
        Some(Value::Text(text)) => text.as_str(),
        _ => "",
    };
    let is_shared = SHARED_FILESYSTEMS.iter().any(|kind| given("fstype").starts_with(kind));
    let is_bound = given("options").split(',').any(|option| matches!(option, "bind" | "rbind"));
    let is_agent = instance.kind.as_str() == "ocf:heartbeat:Filesystem";
    (is_agent && !is_shared && !is_bound).then(|| device_path(given("device"))).flatten()
}

/// Resolves the `device` parameter to a path. Like `mount`, the agent also accepts a UUID or a label.
fn device_path(device: &str) -> Option<PathBuf> {
    let by = |prefixes: [&str; 2], dir: &str| {
        let name = prefixes.iter().find_map(|prefix| device.strip_prefix(prefix))?;
        Some(PathBuf::from(dir).join(name.trim().trim_matches('"')))
    };
    let named =
        by(["-U", "UUID="], "/dev/disk/by-uuid").or_else(|| by(["-L", "LABEL="], "/dev/disk/by-label"));
    named.or_else(|| device.starts_with("/dev/").then(|| PathBuf::from(device)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use resource_api::{Checks, ResourceId};

    fn device(kind: &str, given: &[(&str, &str)]) -> Option<PathBuf> {
        let text = |(name, value): &(&str, &str)| ((*name).to_owned(), Value::Text((*value).to_owned()));
        exclusive_device(&Instance {
            id: ResourceId { group: "g".parse().unwrap(), resource: "fs".parse().unwrap() },
            kind: kind.parse().unwrap(),
            parameters: given.iter().map(text).collect(),
            checks: Checks::default(),
            reserved: true,
        })
    }

    #[test]
    fn only_exclusive_disks_are_verified() {
        let (agent, disk) = ("ocf:heartbeat:Filesystem", ("device", "/dev/sdb1"));
        assert_eq!(device(agent, &[disk, ("fstype", "ext4")]), Some("/dev/sdb1".into()));
        assert_eq!(device(agent, &[("device", "-U 12ab")]), Some("/dev/disk/by-uuid/12ab".into()));
        assert_eq!(device(agent, &[("device", "LABEL=data")]), Some("/dev/disk/by-label/data".into()));
        assert_eq!(device(agent, &[disk, ("fstype", "ocfs2")]), None);
        assert_eq!(device(agent, &[disk, ("options", "noatime,bind")]), None);
        assert_eq!(device(agent, &[("device", "nas:/export"), ("fstype", "nfs4")]), None);
        assert_eq!(device("ocf:heartbeat:LVM", &[disk]), None);
    }
}
