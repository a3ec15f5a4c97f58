//! Proposes a disk resource's changes of its reservation record, and identifies the tiebreaker's disk.

use super::{LocalResources, with_runner};
use model::stored::{Actor, ClusterState, ReservationChange};
use resource_api::ResourceId;
use resource_api::reservation::{disk_identities, sysfs_dir};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

/// The resource repeats a request that has no effect, so a failure needs no handling.
pub(super) fn propose_change(running: &Arc<LocalResources>, id: &ResourceId, change: ReservationChange) {
    let Ok(state) = running.node.state() else { return };
    let Some(command) =
        with_runner(running, |runner| runner.reservation_command(&state, id, change)).flatten()
    else {
        return;
    };
    let running = running.clone();
    scheduling::spawn(async move {
        match running.node.write(Actor::Node(running.node.name().clone()), command).await {
            Ok(written) => running.node.catch_up(written.revision).await,
            Err(error) => tracing::debug!(%error, "could not change the reservation record"),
        }
    });
}

/// The disk that the tiebreaker occupies entirely. It holds no data of any group, so it is not shared storage.
#[derive(Debug, Default)]
pub(super) struct TiebreakerDisk {
    device: Option<String>,
    /// Kept while the device is missing, because a lost disk is still reported.
    identities: BTreeSet<String>,
}

impl TiebreakerDisk {
    pub(super) fn identities(&self) -> &BTreeSet<String> {
        &self.identities
    }

    /// Follows the tiebreaker of `state`. Reads sysfs until the disk has been found.
    pub(super) fn update(&mut self, state: &ClusterState) {
        let device = state.vote_place().and_then(|(_, place)| place.at.strip_prefix("disk:"));
        let device = device.filter(|_| state.supports_protocol(3));
        if self.device.as_deref() != device {
            *self = Self { device: device.map(str::to_owned), identities: BTreeSet::new() };
        }
        let root = Path::new("/");
        if let Some(device) = device.map(Path::new).filter(|_| self.identities.is_empty())
            && sysfs_dir(root, device).is_some_and(|dir| is_whole_disk(&dir))
        {
            self.identities = disk_identities(root, device);
        }
    }
}

/// Whether a sysfs directory is that of a disk or a multipath map, and not of a partition or a volume.
fn is_whole_disk(dir: &Path) -> bool {
    match std::fs::read_to_string(dir.join("dm/uuid")) {
        Ok(uuid) => uuid.starts_with("mpath-"),
        Err(_) => !dir.join("partition").exists() && dir.join("device").exists(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_and_volumes_are_not_whole_disks() {
        for (file, text, is_whole) in [
            ("device/wwid", "naa.6", true),
            ("dm/uuid", "mpath-36001405", true),
            ("dm/uuid", "part1-mpath-36001405", false),
            ("dm/uuid", "LVM-abc", false),
            ("partition", "1", false),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join(file);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
            assert_eq!(is_whole_disk(dir.path()), is_whole, "{file}: {text}");
        }
    }
}
