//! `physical-disk`: a disk, checked and mounted on the node that owns the group.
//!
//! * The device is either a stable name, which is resolved every time, or an image file. An image gets its own loop
//!   device, which is released on unmount (`device.rs`).
//! * `online` fails if this machine uses the device elsewhere. Otherwise the file system is detected
//!   (`filesystem.rs`), checked and mounted (`online.rs`).
//! * If the disks support persistent reservations, they are reserved for this node while mounted. A logical volume is
//!   active only during that time (`storage.rs`, `layout.rs`, `reservation.rs`, `volume_group.rs`).
//! * `validate` checks that this node can reach and mount the disks. The daemon calls it periodically on each standby.
//! * `offline` unmounts it. Processes that still use it get SIGTERM and then SIGKILL, and are named in the error if the
//!   unmount still fails (`offline.rs`, `users.rs`).
//! * The state is read from the kernel's mount table (`mounts.rs`); nothing is cached. `is-alive` also reads from the
//!   disk, bypassing all caches.
//! * The resource counts as stopped only if nothing on this node uses the device in any other way (`holder.rs`).
//! * Kernel notifications show a manual unmount or a file system error immediately (`notifications.rs`).
//!
//! I/O on a failed disk can block indefinitely. All disk operations therefore run on the blocking pool, one at a time.
//! While one is blocked, the next health check reports that promptly instead of blocking too.
//!
//! Without a reservation, a mount on *another machine* cannot be detected, except by ext4's multi-mount protection,
//! which is respected. For every other file system, the outcome of `online` reports this limitation. No marker is ever
//! written to the user's file system.

mod check;
mod device;
mod filesystem;
mod holder;
mod layout;
mod member;
pub(super) mod mounts;
mod notifications;
mod offline;
mod online;
pub(super) mod openers;
pub(super) mod options;
mod path_groups;
mod record;
mod reservation;
mod storage;
pub(super) mod users;
mod validation;
mod volume_group;

use super::params;
use crate::kind::{Future, MonitorContext, Request, Resource, ResourceType, unimplemented};
use device::Device;
use holder::DiskHolder;
use mounts::{Mount, MountAccess};
use resource_api::{Failure, Instance, Outcome, TypeDescription, Verb};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use storage::Storage;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::timeout;
use validation::Validation;

/// Describes any remaining use of a disk on this node, for a disk that appears to be unmounted.
pub(super) fn describe_remaining_use(device: &Path) -> Option<String> {
    match holder::find_by_name(device) {
        Ok(holder) => holder.map(|holder| holder.why),
        Err(error) => Some(format!("cannot determine whether {} is in use: {error}", device.display())),
    }
}

pub(super) struct PhysicalDisk;

impl ResourceType for PhysicalDisk {
    fn describe(&self) -> Future<Result<TypeDescription, String>> {
        params::describe("physical-disk")
    }

    fn open(&self, instance: &Instance, context: &Arc<MonitorContext>) -> Result<Arc<dyn Resource>, Outcome> {
        let path = |name| match params::required_string(instance, name) {
            Ok(path) if !path.starts_with('/') => {
                Err(params::invalid_parameter(name, "must be an absolute path"))
            }
            other => other.map(PathBuf::from),
        };
        let check = params::flag(instance, "check")?;
        let device = path("device")?;
        let disk = Disk {
            mount_point: path("mount_point")?,
            filesystem: params::optional_string(instance, "filesystem")?.map(str::to_owned),
            options: params::string_list(instance, "options")?.to_vec(),
            check,
            storage: Storage::new(&device, instance, context)?,
            device,
        };
        Ok(Arc::new(DiskResource {
            disk: Arc::new(disk),
            operation_lock: Arc::default(),
            validation: Validation::default(),
        }))
    }
}

/// The configuration of a disk resource.
struct Disk {
    device: PathBuf,
    mount_point: PathBuf,
    filesystem: Option<String>,
    options: Vec<String>,
    check: bool,
    storage: Storage,
}

/// The state of the mount point.
enum MountState {
    Unmounted,
    /// Another device is mounted.
    Foreign(Mount),
    Ours(Mount, Device),
    /// A file system is mounted, but the device no longer exists. The mount is most likely of that device.
    Orphan(Mount, String),
}

impl Disk {
    /// Returns the canonical mount point, as it appears in the mount table.
    fn canonical_mount_point(&self) -> PathBuf {
        std::fs::canonicalize(&self.mount_point).unwrap_or_else(|_| self.mount_point.clone())
    }

    fn mount_state(&self) -> Result<MountState, Outcome> {
        let mount = mounts::find_mount_at(&self.canonical_mount_point())
            .map_err(|error| failed("read the mount table", error))?;
        Ok(match (mount, Device::resolve(&self.device)) {
            (None, _) => MountState::Unmounted,
            (Some(mount), Ok(device)) if device.is_source_of(&mount) => MountState::Ours(mount, device),
            (Some(mount), Ok(_)) => MountState::Foreign(mount),
            (Some(mount), Err(_)) if self.storage.is_inactive_volume() => MountState::Foreign(mount),
            (Some(mount), Err(why)) => MountState::Orphan(mount, why),
        })
    }

    /// Checks that the disk is mounted and usable. With `thorough`, also reads from the disk.
    fn check_state(&self, thorough: bool) -> Outcome {
        match self.mount_state() {
            Err(outcome) => outcome,
            Ok(MountState::Unmounted) => self.check_unmounted(String::new()),
            Ok(MountState::Foreign(mount)) => self.check_unmounted(describe_foreign_mount(&mount)),
            Ok(MountState::Orphan(mount, why)) => {
                let why = format!("{why}; {} is still mounted", mount.mount_point.display());
                Outcome::failed(Failure::Generic, why)
            }
            Ok(MountState::Ours(mount, _)) => self.check_mounted(&mount, thorough),
        }
    }

    /// Checks that a mounted disk is still reserved for this node and usable.
    fn check_mounted(&self, mount: &Mount, thorough: bool) -> Outcome {
        // Check the reservation first: if another node has taken it, that is the cause of any write errors.
        let reservation_state = match self.storage.check_reservation() {
            Ok(reservation_state) => reservation_state,
            Err(why) => return Outcome::failed(Failure::Generic, why),
        };
        match self.check_usable(mount, thorough) {
            Ok(()) => Outcome { text: reservation_state.status_text(), ..Outcome::running() },
            Err(why) => Outcome::failed(Failure::Generic, format!("{} {why}", mount.mount_point.display())),
        }
    }

    /// Checks that a disk that is not at its mount point is not in use in any other way.
    fn check_unmounted(&self, text: String) -> Outcome {
        match self.find_holder() {
            Ok(None) => match self.storage.check_stopped() {
                Ok(()) => Outcome { text, ..Outcome::not_running() },
                Err(why) => Outcome::failed(Failure::Generic, why),
            },
            Ok(Some(holder)) => Outcome::failed(Failure::Generic, holder.why),
            Err(outcome) => outcome,
        }
    }

    /// Finds any use of the device other than a mount at the mount point.
    fn find_holder(&self) -> Result<Option<DiskHolder>, Outcome> {
        holder::find_by_name(&self.device)
            .map_err(|error| failed(format!("determine whether {} is in use", self.device.display()), error))
    }

    /// Checks that the mount is usable as configured. The error is a phrase that follows the mount point.
    fn check_usable(&self, mount: &Mount, thorough: bool) -> Result<(), String> {
        match mount.access {
            MountAccess::ShutDown => {
                let why = "had a file system error, and the kernel has disabled writes";
                return Err(format!(
                    "{why}; see `dmesg` for the error, and restart the resource to check the disk"
                ));
            }
            MountAccess::ReadOnly if !options::is_read_only(&self.options) => {
                let why = "is read-only, because of a manual remount or a disk error";
                return Err(format!("{why}; see the kernel log (`dmesg`)"));
            }
            MountAccess::ReadOnly | MountAccess::ReadWrite => {}
        }
        if thorough {
            std::fs::metadata(&mount.mount_point).map_err(|error| format!("cannot be accessed: {error}"))?;
            if mount.source.starts_with("/dev") {
                let disk = mount.source.display();
                read_first_block(&mount.source)
                    .map_err(|error| format!("is mounted, but reading {disk} failed: {error}"))?;
            }
        }
        Ok(())
    }

    /// Checks that the disk could be brought online on this node.
    fn validate(&self) -> Outcome {
        let checked = self.storage.check_readiness().and_then(|()| online::check_preconditions(self));
        checked.err().unwrap_or_else(Outcome::done)
    }
}

/// Reads the first block with direct I/O, because a cached read would succeed even on a failed disk.
fn read_first_block(disk: &Path) -> rustix::io::Result<()> {
    // Satisfies the size and alignment that direct I/O requires on all current disks.
    const BLOCK: usize = 4096;
    let flags = OFlags::RDONLY | OFlags::DIRECT | OFlags::CLOEXEC;
    let disk = rustix::fs::open(disk, flags, Mode::empty())?;
    let mut buffer = vec![0; 2 * BLOCK];
    let from = buffer.as_ptr().align_offset(BLOCK).min(BLOCK);
    match rustix::io::pread(&disk, &mut buffer[from..from + BLOCK], 0)? {
        0 => Err(Errno::NODATA),
        _ => Ok(()),
    }
}

fn describe_foreign_mount(mount: &Mount) -> String {
    format!("another device, {}, is mounted at {}", mount.source.display(), mount.mount_point.display())
}

fn failed(what: impl fmt::Display, error: impl fmt::Display) -> Outcome {
    Outcome::failed(Failure::Generic, format!("cannot {what}: {error}"))
}

/// A check of a healthy disk takes milliseconds. A check that a kernel notification triggers may overlap with another,
/// and both must succeed; but an operation that holds the lock for longer than this is blocked on a failed disk.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);

/// A disk resource, with a lock that serializes operations on the disk.
struct DiskResource {
    disk: Arc<Disk>,
    operation_lock: Arc<Mutex<()>>,
    /// Runs without the lock: it changes nothing, and must not delay a start while it waits for a failed path.
    validation: Validation,
}

impl DiskResource {
    /// Runs an operation that may block indefinitely on the blocking pool. The lock is held until the operation
    /// returns, even if the caller has been cancelled.
    async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Disk) -> Result<T, Outcome> + Send + 'static,
    ) -> Result<T, Outcome> {
        self.run_with_lock(self.operation_lock.clone().lock_owned().await, work).await
    }

    /// Like [`Self::run_blocking`], but for a health check, which waits only briefly for the lock.
    async fn run_check(&self, work: impl FnOnce(&Disk) -> Outcome + Send + 'static) -> Outcome {
        let Ok(guard) = timeout(LOCK_TIMEOUT, self.operation_lock.clone().lock_owned()).await else {
            let device = self.disk.device.display();
            let why = format!("{device} is not responding: an earlier operation has not completed");
            return Outcome::failed(Failure::Generic, why);
        };
        self.run_with_lock(guard, |disk| Ok(work(disk))).await.unwrap_or_else(|outcome| outcome)
    }

    async fn run_with_lock<T: Send + 'static>(
        &self,
        guard: OwnedMutexGuard<()>,
        work: impl FnOnce(&Disk) -> Result<T, Outcome> + Send + 'static,
    ) -> Result<T, Outcome> {
        let disk = self.disk.clone();
        let work = scheduling::spawn_blocking(move || {
            let done = work(&disk);
            drop(guard);
            done
        });
        work.await.unwrap_or_else(|error| Err(failed("run the disk operation", error)))
    }
}

impl Resource for DiskResource {
    fn call(self: Arc<Self>, request: Request) -> Future<Outcome> {
        Box::pin(async move {
            let done = match request.verb {
                Verb::Validate => {
                    let disk = self.disk.clone();
                    return self.validation.run(&self.disk.device, move || disk.validate()).await;
                }
                Verb::Probe | Verb::LooksAlive => {
                    return self.run_check(|disk| disk.check_state(false)).await;
                }
                Verb::IsAlive => {
                    return self.run_check(|disk| disk.check_state(true)).await;
                }
                Verb::Online => online::online(&self, request.deadline).await,
                Verb::Offline => offline::offline(&self, request.deadline, false).await,
                Verb::Terminate => offline::offline(&self, request.deadline, true).await,
                other => return unimplemented(other),
            };
            done.unwrap_or_else(|outcome| outcome)
        })
    }

    fn changed(self: Arc<Self>) -> Future<Outcome> {
        Box::pin(async move {
            match notifications::wait_for_failure(&self).await {
                Ok(outcome) => outcome,
                Err(error) => {
                    let device = self.disk.device.display();
                    tracing::warn!(%device, %error, "cannot watch the mount table for changes");
                    std::future::pending().await
                }
            }
        })
    }
}
