//! The LVM volume group of a disk resource: its physical volumes, and the activation of its logical volumes.
//!
//! An active volume caches the volume group's metadata in the kernel, and thin, cache and RAID volumes write as soon as
//! they are active. A volume is therefore active only while the physical volumes are reserved for this node.

// needs-packages-full: lvm2

use super::online::run_system_program;
use nonpoison::Mutex;
use optional_fs::kernel;
use process::{RunResult, Termination};
use resource_api::{Failure, Outcome};
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::MutexGuard;
use std::time::Duration;
use tokio::runtime::Handle;

/// Timeout for one LVM command. It reads every disk of the machine, and may have to wait for a path failover.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);

/// With this file, LVM ignores the disks that it does not list (lvmdevices(8)). `vgcreate` and `vgextend` add a disk only
/// on the node on which they run.
const DEVICES_FILE: &str = "/etc/lvm/devices/system.devices";

/// One logical volume, and the volume group that contains it.
pub(super) struct VolumeGroup {
    pub(super) name: String,
    volume: String,
    /// The canonical paths of the physical volumes when they were last listed. Health checks run no LVM command.
    listed: Mutex<Vec<PathBuf>>,
}

/// The volumes that an operation applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    Volume,
    WholeGroup,
}

impl VolumeGroup {
    /// Returns `None` unless `device` is `/dev/NAME/VOLUME`, with names that LVM accepts.
    pub(super) fn new(name: &str, device: &Path) -> Option<Self> {
        let volume = model::desired::logical_volume_name(name, device.to_str()?)?;
        Some(Self { name: name.to_owned(), volume: volume.to_owned(), listed: Mutex::default() })
    }

    fn listed(&self) -> MutexGuard<'_, Vec<PathBuf>> {
        self.listed.lock()
    }

    /// The physical volumes that [`Self::list_physical_volumes`] last found.
    pub(super) fn known_physical_volumes(&self) -> Vec<PathBuf> {
        self.listed().clone()
    }

    /// Reads the physical volumes from the disks, without writing to them. Fails if one is missing on this node.
    pub(super) fn list_physical_volumes(&self) -> Result<Vec<PathBuf>, Outcome> {
        let name = self.name.as_str();
        let listed =
            run("lvm", ["vgs", "--readonly", "--noheadings", "--nameprefixes", "--options=pv_name", name])?;
        let is_complete = listed.termination == Termination::Exited(0) && !listed.overflowed;
        let volumes = parse_physical_volumes(&listed.output).filter(|_| is_complete);
        let volumes =
            volumes.and_then(|paths| paths.iter().map(|path| fs::canonicalize(path).ok()).collect());
        let volumes: Vec<PathBuf> = volumes.ok_or_else(|| {
            let remedy = match Path::new(DEVICES_FILE).exists() {
                true => {
                    format!("add its disks to this node's devices file with `lvm vgimportdevices {name}`")
                }
                false => format!("run `vgs -o +pv_name {name}`"),
            };
            let why = format!("cannot find all physical volumes of the volume group {name}; {remedy}");
            Outcome::failed(Failure::Generic, why).with_output(&listed.output)
        })?;
        self.listed().clone_from(&volumes);
        Ok(volumes)
    }

    pub(super) fn activate(&self) -> Result<(), Outcome> {
        let volume = format!("{}/{}", self.name, self.volume);
        let ended = run("lvm", ["lvchange", "--activate=y", "--activationmode=complete", volume.as_str()])?;
        if ended.termination == Termination::Exited(0) && self.is_active(Scope::Volume)? {
            return Ok(());
        }
        let why = format!("cannot activate {volume}; see `lvs {volume}`, and `volume_list` in lvm.conf");
        Err(Outcome::failed(Failure::Generic, why).with_output(&ended.output))
    }

    pub(super) fn deactivate(&self, scope: Scope) -> Result<(), Outcome> {
        if !self.is_active(scope)? {
            return Ok(());
        }
        let (command, target) = match scope {
            Scope::Volume => ("lvchange", format!("{}/{}", self.name, self.volume)),
            Scope::WholeGroup => ("vgchange", self.name.clone()),
        };
        let ended = run("lvm", [command, "--activate=n", target.as_str()])?;
        // LVM does nothing if it cannot read the disks. Each pass removes one layer, and never an open device.
        let mut left = self.active_maps(scope)?;
        while !left.is_empty() {
            for map in &left {
                run("dmsetup", ["remove", map.as_str()])?;
            }
            let before = std::mem::replace(&mut left, self.active_maps(scope)?);
            if left.len() >= before.len() {
                let why = format!("cannot deactivate {target}: {} is in use; see `lsblk`", left.join(", "));
                return Err(Outcome::failed(Failure::Generic, why).with_output(&ended.output));
            }
        }
        Ok(())
    }

    pub(super) fn is_active(&self, scope: Scope) -> Result<bool, Outcome> {
        Ok(!self.active_maps(scope)?.is_empty())
    }

    /// The names of the device-mapper devices of the active volumes.
    fn active_maps(&self, scope: Scope) -> Result<Vec<String>, Outcome> {
        let mut maps = list_lvm_maps(Path::new("/sys/block")).map_err(|error| {
            super::failed(format!("determine whether the volume group {} is active", self.name), error)
        })?;
        maps.retain(|name| self.owns_map(name, scope));
        Ok(maps)
    }

    /// LVM joins both names with a hyphen, and doubles the hyphens within them.
    fn owns_map(&self, map: &str, scope: Scope) -> bool {
        let volume = map.strip_prefix(&self.name.replace('-', "--")).and_then(|rest| rest.strip_prefix('-'));
        volume.is_some_and(|volume| match scope {
            Scope::Volume => volume == self.volume.replace('-', "--"),
            Scope::WholeGroup => !volume.starts_with('-'),
        })
    }
}

fn run<const N: usize>(program: &str, arguments: [&str; N]) -> Result<RunResult, Outcome> {
    Handle::current().block_on(run_system_program(program, arguments.map(OsStr::new), COMMAND_TIMEOUT))
}

/// Parses the output of `vgs`, which may include warnings. `None` if a physical volume is missing.
fn parse_physical_volumes(output: &str) -> Option<Vec<PathBuf>> {
    let names =
        output.lines().filter_map(|line| line.trim().strip_prefix("LVM2_PV_NAME='")?.strip_suffix('\''));
    let paths: Option<Vec<PathBuf>> = names.map(|name| name.starts_with('/').then(|| name.into())).collect();
    paths.filter(|paths| !paths.is_empty())
}

/// The names of all device-mapper devices that belong to LVM.
fn list_lvm_maps(sys_block: &Path) -> std::io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in kernel::list_dir(sys_block)? {
        if read_map_attribute(&entry, "uuid")?.is_some_and(|uuid| uuid.starts_with("LVM-")) {
            names.extend(read_map_attribute(&entry, "name")?);
        }
    }
    Ok(names)
}

fn read_map_attribute(entry: &Path, name: &str) -> std::io::Result<Option<String>> {
    match kernel::read_text(entry.join("dm").join(name)) {
        // Device-mapper returns `EINVAL` for a device that is being removed.
        Err(error) if error.kind() == std::io::ErrorKind::InvalidInput => Ok(None),
        text => Ok(text?.map(|text| text.trim_end().to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_physical_volume_is_detected() {
        let listed = "  WARNING: something\n  LVM2_PV_NAME='/dev/mapper/a'\n  LVM2_PV_NAME='/dev/sdb1'\n";
        assert_eq!(
            parse_physical_volumes(listed).unwrap(),
            ["/dev/mapper/a", "/dev/sdb1"].map(PathBuf::from)
        );
        assert_eq!(parse_physical_volumes(&format!("{listed}  LVM2_PV_NAME='[unknown]'\n")), None);
        assert_eq!(parse_physical_volumes("  Volume group \"shop\" not found\n"), None);
    }

    #[test]
    fn maps_of_similarly_named_groups_are_distinguished() {
        let group = VolumeGroup::new("my-shop", Path::new("/dev/my-shop/db-1")).unwrap();
        let scopes = |map| [Scope::Volume, Scope::WholeGroup].map(|scope| group.owns_map(map, scope));
        assert_eq!(scopes("my--shop-db--1"), [true, true]);
        assert_eq!(scopes("my--shop-pool-tpool"), [false, true]);
        assert_eq!(scopes("my--shop--2-db--1"), [false, false]);
    }

    #[test]
    fn unreadable_map_is_not_an_inactive_volume() {
        let sys = tempfile::tempdir().unwrap();
        for dir in ["sda", "dm-0/dm"] {
            fs::create_dir_all(sys.path().join(dir)).unwrap();
        }
        fs::write(sys.path().join("dm-0/dm/uuid"), "LVM-1\n").unwrap();
        fs::write(sys.path().join("dm-0/dm/name"), "shop-data\n").unwrap();
        assert_eq!(list_lvm_maps(sys.path()).unwrap(), ["shop-data"]);
        fs::create_dir_all(sys.path().join("dm-1/dm/uuid")).unwrap();
        assert!(list_lvm_maps(sys.path()).is_err());
    }
}
