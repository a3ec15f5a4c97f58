//! The storage below a file system: takes its disks over before the mount, and hands them back after the unmount.
//!
//! The order is: reserve the disks, activate the logical volume, mount; and the reverse. The resources of one group may
//! share disks and a volume group, so these steps run under one lock for each group.

use super::device::Device;
use super::layout::Layout;
use super::mounts::Mount;
use super::params;
use super::reservation::{Reservation, ReservationState};
use super::volume_group::{Scope, VolumeGroup};
use crate::kind::MonitorContext;
use model::GroupName;
use nonpoison::Mutex;
use resource_api::{Failure, Instance, Outcome};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, MutexGuard, Weak};

/// The lock of each group that has a disk resource.
static GROUP_LOCKS: Mutex<BTreeMap<GroupName, Weak<Mutex<()>>>> = Mutex::new(BTreeMap::new());

fn group_lock(group: &GroupName) -> Arc<Mutex<()>> {
    let mut locks = GROUP_LOCKS.lock();
    locks.retain(|_, lock| lock.strong_count() > 0);
    let lock = locks.get(group).and_then(Weak::upgrade).unwrap_or_default();
    locks.insert(group.clone(), Arc::downgrade(&lock));
    lock
}

/// The disks and the optional volume group of one resource.
pub(super) struct Storage {
    device: PathBuf,
    group: GroupName,
    volume_group: Option<VolumeGroup>,
    reservation: Reservation,
    lock: Arc<Mutex<()>>,
    context: Arc<MonitorContext>,
}

fn generic_failure(why: String) -> Outcome {
    Outcome::failed(Failure::Generic, why)
}

impl Storage {
    pub(super) fn new(
        device: &Path,
        instance: &Instance,
        context: &Arc<MonitorContext>,
    ) -> Result<Self, Outcome> {
        let mismatch = || {
            params::invalid_parameter("device", "must be /dev/VOLUME_GROUP/VOLUME if `volume_group` is set")
        };
        let name = params::optional_string(instance, "volume_group")?;
        Ok(Self {
            device: device.to_owned(),
            group: instance.id.group.clone(),
            volume_group: name.map(|name| VolumeGroup::new(name, device).ok_or_else(mismatch)).transpose()?,
            reservation: Reservation::new(instance, context)?,
            lock: group_lock(&instance.id.group),
            context: context.clone(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, ()> {
        self.lock.lock()
    }

    /// Whether the device is a logical volume, which exists only after [`Self::take_over`].
    pub(super) fn is_logical_volume(&self) -> bool {
        self.volume_group.is_some()
    }

    /// Whether the device is a logical volume that is known not to be active on this node.
    pub(super) fn is_inactive_volume(&self) -> bool {
        self.volume_group
            .as_ref()
            .is_some_and(|volumes| matches!(volumes.is_active(Scope::Volume), Ok(false)))
    }

    /// Reserves the disks, and then activates the logical volume. After an error, nothing must be mounted.
    pub(super) fn take_over(&self) -> Result<ReservationState, Outcome> {
        let _lock = self.lock();
        if let Some(volumes) = &self.volume_group {
            // A volume that was activated at boot may have outdated metadata.
            volumes.deactivate(self.unused_scope(volumes)?)?;
            volumes.list_physical_volumes()?;
        }
        let state = self.reservation.acquire(&self.layout()?).map_err(generic_failure)?;
        if let Some(volumes) = &self.volume_group {
            let recorded =
                self.reservation.record.update(|held| held.volume_groups.extend([volumes.name.clone()]));
            recorded.map_err(generic_failure)?;
            volumes.activate()?;
        }
        Ok(state)
    }

    /// Checks whether the disks of the mounted resource are still reserved. After an error, they must not be used.
    pub(super) fn check_reservation(&self) -> Result<ReservationState, String> {
        let _lock = self.lock();
        match self.layout() {
            Ok(layout) => self.reservation.check_state(&layout),
            Err(outcome) => Ok(ReservationState::Unknown(outcome.text)),
        }
    }

    /// Whether the resource has reserved a multipath device, which can get new paths.
    pub(super) fn has_reserved_multipath(&self) -> bool {
        !self.reserved_multipath_devices().is_empty()
    }

    pub(super) fn reserved_multipath_devices(&self) -> Vec<PathBuf> {
        self.reservation
            .record
            .read()
            .unwrap_or_default()
            .disks
            .into_iter()
            .filter(|disk| disk.starts_with("/dev/mapper"))
            .collect()
    }

    /// Registers new paths. Does nothing once the resource has stopped, so it may overlap with any other operation. The
    /// next health check reports a lost reservation.
    pub(super) fn register_new_paths(&self) {
        let _lock = self.lock();
        if self.has_reserved_multipath()
            && let Ok(layout) = self.layout()
            && self.reservation.has_unregistered_path(&layout)
            && let Err(why) = self.reservation.check_state(&layout)
        {
            tracing::warn!(device = %self.device.display(), why, "cannot register a new path");
        }
    }

    /// Checks that an unmounted resource has left nothing active.
    pub(super) fn check_stopped(&self) -> Result<(), String> {
        let _lock = self.lock();
        let is_active = |volumes: &VolumeGroup| volumes.is_active(self.unused_scope(volumes)?);
        match &self.volume_group {
            Some(volumes) if is_active(volumes).map_err(|failure| failure.text)? => Err(format!(
                "the volume group {0} is active, but {1} is not mounted; if it was activated at boot, run `vgchange \
                 --setautoactivation n {0}`",
                volumes.name,
                self.device.display()
            )),
            _ => {
                self.reservation.clear_fence();
                self.reservation.record.remove()
            }
        }
    }

    /// Deactivates the logical volume after the unmount, or the whole volume group if no other resource uses it.
    pub(super) fn deactivate(&self) -> Result<(), Outcome> {
        let _lock = self.lock();
        if let Some(volumes) = &self.volume_group {
            volumes.deactivate(self.unused_scope(volumes)?)?;
            // Resources stop concurrently, and the last one must see that the others are done.
            let recorded = self.reservation.record.update(|held| held.volume_groups.clear());
            recorded.map_err(generic_failure)?;
        }
        self.reservation.clear_fence();
        Ok(())
    }

    /// Releases the disks after [`Self::deactivate`]. After an error, a reservation remains.
    pub(super) fn release(&self) -> Result<(), String> {
        let _lock = self.lock();
        self.reservation.release(&self.layout().unwrap_or_default())
    }

    /// Checks that this node can reach the disks and could take them over. Writes nothing.
    pub(super) fn check_readiness(&self) -> Result<(), Outcome> {
        let check = || self.reservation.check_readiness(&self.layout()?).map_err(generic_failure);
        let Some(volumes) = &self.volume_group else { return check() };
        // LVM blocks on a multipath device that queues I/O while it has no path, so the known disks are tested first.
        let known = volumes.known_physical_volumes();
        if !known.is_empty() && known.iter().all(|volume| volume.exists()) {
            check()?;
        }
        volumes.list_physical_volumes()?;
        check()
    }

    /// Whether a mount may be that of a group's disk. Before protocol 3, the devices of other groups are unknown.
    pub(super) fn may_belong_to_cluster(&self, mount: &Mount) -> bool {
        let is_source =
            |device: &str| Device::resolve(Path::new(device)).is_ok_and(|found| found.is_source_of(mount));
        let users = self.context.cluster_facts().cluster.disk_users.clone();
        users.is_none_or(|users| users.iter().any(|user| is_source(&user.device)))
    }

    /// The volumes that may be deactivated without affecting the other resources of the group.
    fn unused_scope(&self, volumes: &VolumeGroup) -> Result<Scope, Outcome> {
        let others = self.reservation.record.others().map_err(generic_failure)?;
        Ok(if others.volume_groups.contains(&volumes.name) { Scope::Volume } else { Scope::WholeGroup })
    }

    fn layout(&self) -> Result<Layout, Outcome> {
        let unknown = |error| super::failed(format!("find the disks of {}", self.device.display()), error);
        let device = Device::resolve(&self.device);
        let volumes = match (&self.volume_group, device) {
            (Some(group), device) => {
                let mut volumes = group.known_physical_volumes();
                if volumes.is_empty() {
                    volumes = group.list_physical_volumes()?;
                }
                // The volume may have been extended to a new physical volume since.
                if let Ok(device) = device {
                    volumes.extend(reservations::mapped_physical_volumes(device.path()).map_err(unknown)?);
                }
                volumes
            }
            (None, Ok(Device::Block(path))) => vec![path],
            (None, Ok(Device::Image(_))) => {
                return Ok(Layout::unsupported("the device is an image file".to_owned()));
            }
            (None, Err(why)) => return Err(Outcome::failed(Failure::Arguments, why)),
        };
        let users = self.context.cluster_facts().cluster.disk_users.clone();
        let mut layout = Layout::inspect(&volumes, &self.group, users.as_deref()).map_err(unknown)?;
        layout.tolerates_foreign_holder &= self.volume_group.is_none();
        Ok(layout)
    }
}
