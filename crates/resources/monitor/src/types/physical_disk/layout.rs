//! Finds the disks that a resource writes to, and decides whether they may be reserved.
//!
//! A reservation covers a whole disk. It would lock out any other user of that disk on another node, so the disk must
//! belong to the resource's group entirely.

use model::GroupName;
use reservations::{LogicalUnit, LogicalUnitError};
use resource_api::cluster::{DiskUser, RESERVATION_PREVENTED};
use std::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The disks of a resource.
#[derive(Debug, Default)]
pub(super) struct Layout {
    pub(super) units: Vec<LogicalUnit>,
    pub(super) hindrance: Option<Hindrance>,
    /// Version 0.2.0 mounted this kind of disk without a reservation, so one of `fence_scsi` must not fail the start.
    pub(super) tolerates_foreign_holder: bool,
}

/// The reason why the disks of a resource must not be reserved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Hindrance {
    /// The device or the cluster's protocol version does not support it.
    Unsupported(String),
    /// A disk has another user.
    Shared(String),
    /// multipathd registers its own key, according to this file.
    Multipathd(PathBuf),
}

impl fmt::Display for Hindrance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unsupported(why) => f.write_str(why),
            Self::Shared(why) => write!(f, "{RESERVATION_PREVENTED}{why}; give each group its own disk"),
            Self::Multipathd(file) => write!(
                f,
                "{RESERVATION_PREVENTED}multipathd registers its own key; remove `reservation_key` from {}",
                file.display()
            ),
        }
    }
}

impl Layout {
    pub(super) fn unsupported(why: String) -> Self {
        Self { hindrance: Some(Hindrance::Unsupported(why)), ..Self::default() }
    }

    /// Finds the disks of `volumes`, which are the canonical paths of a resource's device or of its physical volumes.
    /// `users` is `None` before protocol 3.
    pub(super) fn inspect(
        volumes: &[PathBuf],
        group: &GroupName,
        users: Option<&[DiskUser]>,
    ) -> io::Result<Self> {
        let mut units: Vec<LogicalUnit> = Vec::new();
        for volume in volumes {
            match LogicalUnit::of(volume) {
                Ok(unit) if units.contains(&unit) => {}
                Ok(unit) => units.push(unit),
                // An unknown layout is no reason to mount without a reservation.
                Err(LogicalUnitError::Unreadable(error)) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(error);
                }
                Err(error) => return Ok(Self::unsupported(error.to_string())),
            }
        }
        let users: Option<Vec<ResolvedUser>> =
            users.map(|users| users.iter().filter_map(ResolvedUser::new).collect());
        let mut layout = Self::default();
        for unit in &units {
            let partitions = unit.partitions()?;
            let requires_protocol_3 = unit.is_multipath() || unit.is_nvme() || partitions.len() > 1;
            let hindrance = match &users {
                None => requires_protocol_3.then(protocol_hindrance),
                Some(users) => {
                    let shared = find_sharing(unit.device(), &partitions, volumes, group, users);
                    unit.multipathd_key_file()?.map(Hindrance::Multipathd).or(shared.map(Hindrance::Shared))
                }
            };
            layout.hindrance = layout.hindrance.or(hindrance);
            layout.tolerates_foreign_holder |= requires_protocol_3;
        }
        Ok(Self { units, ..layout })
    }

    pub(super) fn devices(&self) -> Vec<PathBuf> {
        self.units.iter().map(|unit| unit.device().to_owned()).collect()
    }
}

/// A node with an earlier version cannot preempt a reservation on these disks, and would be locked out.
fn protocol_hindrance() -> Hindrance {
    let why = "reserving multipath devices, NVMe and disks with several partitions requires protocol 3; run `steadfast \
               cluster upgrade`";
    Hindrance::Unsupported(why.to_owned())
}

/// A user of a device that exists on this node.
struct ResolvedUser {
    /// `None` for the tiebreaker.
    group: Option<GroupName>,
    /// The canonical path of the device.
    volume: PathBuf,
    disk: PathBuf,
}

impl ResolvedUser {
    fn new(user: &DiskUser) -> Option<Self> {
        let volume = fs::canonicalize(&user.device).ok()?;
        let disk = LogicalUnit::of(&volume).ok()?.device().to_owned();
        Some(Self { group: user.group.clone(), volume, disk })
    }
}

/// Describes a use of `disk` outside `group`. A partition that the group does not use counts as one, because its user
/// may be unknown to the cluster.
fn find_sharing(
    disk: &Path,
    partitions: &[PathBuf],
    own_volumes: &[PathBuf],
    group: &GroupName,
    users: &[ResolvedUser],
) -> Option<String> {
    let name = disk.display();
    if let Some(other) = users.iter().find(|user| user.disk == disk && user.group.as_ref() != Some(group)) {
        return Some(match &other.group {
            Some(other) => format!("{name} is also used by group {other}"),
            None => format!("{name} also holds the disk witness"),
        });
    }
    let is_used = |partition: &PathBuf| {
        own_volumes.contains(partition) || users.iter().any(|user| user.volume == *partition)
    };
    let unused = partitions.iter().find(|partition| !is_used(partition))?;
    Some(format!("{name} has the partition {}, which group {group} does not use", unused.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks /dev/sdb, whose first partition the group `web` mounts, with one other user.
    fn sharing(group: Option<&str>, volume: &str, disk: &str) -> Option<String> {
        let name = |name| GroupName::new(name).unwrap();
        let user = ResolvedUser { group: group.map(name), volume: volume.into(), disk: disk.into() };
        let partitions = ["/dev/sdb1", "/dev/sdb2"].map(PathBuf::from);
        find_sharing(Path::new("/dev/sdb"), &partitions, &partitions[..1], &name("web"), &[user])
    }

    #[test]
    fn disk_must_belong_to_one_group_entirely() {
        assert_eq!(sharing(Some("web"), "/dev/sdb2", "/dev/sdb"), None);
        for (group, volume, disk, expected) in [
            (Some("db"), "/dev/sdb2", "/dev/sdb", "/dev/sdb is also used by group db"),
            (None, "/dev/sdb2", "/dev/sdb", "/dev/sdb also holds the disk witness"),
            (
                Some("db"),
                "/dev/sdc",
                "/dev/sdc",
                "/dev/sdb has the partition /dev/sdb2, which group web does not use",
            ),
        ] {
            assert_eq!(sharing(group, volume, disk).as_deref(), Some(expected));
        }
    }
}
