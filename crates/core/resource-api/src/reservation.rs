//! The state of the reservation records as a monitor sees it, and the disk identifiers that the records contain.

use crate::ResourceId;
use model::stored::ReservationChange;
use model::{GroupName, Revision};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// The reservation records, as this node has applied them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReservationView {
    /// The revision of the latest change. After a restart, a daemon can send a view that is older than an earlier one.
    pub version: Revision,
    /// The records of the groups that this node owns.
    pub records: Vec<RecordView>,
    /// The groups whose resources have no records: the clones.
    pub untracked: BTreeSet<GroupName>,
    /// The other nodes that only a reservation keeps from writing.
    pub former_owners: Vec<FormerOwnerView>,
}

/// The record of a resource that this node owns.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordView {
    /// The resource.
    pub id: ResourceId,
    /// The version of the record.
    pub version: Revision,
    /// The token of the latest withdrawal.
    pub token: u64,
    /// The disks whose reservation is a fence against this node. Empty while the fence is withdrawn.
    pub fenced_disks: BTreeSet<String>,
}

/// A lost node that may still have a disk mounted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerOwnerView {
    /// The node name.
    pub name: String,
    /// The resource that it ran.
    pub id: ResourceId,
    /// The identifiers of the resource's disks.
    pub disks: BTreeSet<String>,
}

impl ReservationView {
    /// The record of a resource.
    pub fn record(&self, id: &ResourceId) -> Option<&RecordView> {
        self.records.iter().find(|record| record.id == *id)
    }

    /// The next request of a resource that has reserved `disks` and is not registering; `None` if the record is
    /// current. `token` must be new.
    pub fn next_change(
        &self,
        id: &ResourceId,
        disks: &BTreeSet<String>,
        token: u64,
    ) -> Option<ReservationChange> {
        match self.record(id) {
            _ if self.untracked.contains(&id.group) => None,
            // Only a withdrawal creates a record, so that every `Finish` names a version.
            None => Some(ReservationChange::Withdraw { token }),
            Some(record) if record.fenced_disks == *disks => None,
            Some(record) => {
                Some(ReservationChange::Finish { if_version: record.version, disks: disks.clone() })
            }
        }
    }

    /// The names of the former owners of a resource, and of its disks under any other resource name.
    pub fn former_owners_of(&self, id: &ResourceId, disks: &BTreeSet<String>) -> Vec<String> {
        let former =
            self.former_owners.iter().filter(|former| former.id == *id || !former.disks.is_disjoint(disks));
        former.map(|former| former.name.clone()).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Encodes the view for a file.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Decodes the result of [`Self::to_json`].
    pub fn from_json(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }
}

/// The WWID or serial number of the disk with this sysfs directory.
pub fn disk_identity(dir: &Path) -> Option<String> {
    let text = |file: &str| fs::read_to_string(dir.join(file)).unwrap_or_default().trim().to_owned();
    ["wwid", "device/wwid", "serial", "device/serial"].into_iter().map(text).find(|text| !text.is_empty())
}

/// Adds the names of a block device's disk and of all devices below it. `device` is a sysfs directory.
pub fn collect_disks(device: &Path, found: &mut BTreeSet<String>) {
    let Ok(device) = fs::canonicalize(device) else { return };
    let disk = if device.join("partition").exists() { device.parent() } else { Some(device.as_path()) };
    let name = disk.and_then(Path::file_name).and_then(|name| name.to_str());
    if let Some(name) = name
        && found.insert(name.to_owned())
    {
        for part in fs::read_dir(device.join("slaves")).into_iter().flatten().flatten() {
            collect_disks(&part.path(), found);
        }
    }
}

/// The identifiers of the disks that back a device file. `root` contains `sys`.
pub fn disk_identities(root: &Path, device: &Path) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    if let Some(dir) = sysfs_dir(root, device) {
        collect_disks(&dir, &mut names);
    }
    names.iter().filter_map(|name| disk_identity(&root.join("sys/block").join(name))).collect()
}

/// The sysfs directory of a block device file. Without udev, the files in `/dev/mapper` are not symbolic links, so the
/// device number is used instead of the name.
pub fn sysfs_dir(root: &Path, device: &Path) -> Option<std::path::PathBuf> {
    use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
    let number = fs::metadata(device).ok().filter(|file| file.file_type().is_block_device())?.rdev();
    // The encoding of `dev_t` in Linux: 12 bits of major number between the two parts of the 20-bit minor number.
    let (major, minor) = ((number >> 8) & 0xfff, (number & 0xff) | ((number >> 12) & 0xf_ff00));
    Some(root.join(format!("sys/dev/block/{major}:{minor}")))
}

#[cfg(test)]
crate::golden::formats!("reservation": ReservationView, RecordView, FormerOwnerView);
