//! Brings a disk online: reserves it, checks its file system and mounts it.

use super::check::check_filesystem;
use super::device::Device;
use super::filesystem::{self, Filesystem};
use super::reservation::ReservationState;
use super::{Disk, DiskResource, MountState, describe_foreign_mount, failed, options};
use crate::types::drbd;
use process::{Job, RunResult, Termination, run};
use resource_api::{Failure, Outcome};
use rustix::fs::{Advice, fadvise};
use rustix::io::Errno;
use std::ffi::CString;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The directories that are searched for system programs.
const SYSTEM_BIN_DIRS: [&str; 4] = ["/usr/sbin", "/sbin", "/usr/bin", "/bin"];

/// A device that may be mounted.
struct MountableDevice {
    device: Device,
    kind: String,
    /// Whether the file system has multi-mount protection.
    is_guarded: bool,
    /// Whether the file system is mounted elsewhere on this node, so that it cannot be checked.
    is_active: bool,
}

pub(super) async fn online(resource: &DiskResource, deadline: Duration) -> Result<Outcome, Outcome> {
    let (ready, reservation_state) = match resource.run_blocking(inspect_and_reserve).await? {
        PreparedDevice::Mounted(reservation_state) => {
            return Ok(Outcome { text: reservation_state.status_text(), ..Outcome::done() });
        }
        PreparedDevice::Ready(ready, reservation_state) => (ready, reservation_state),
    };
    let repaired =
        match filesystem::fsck_command(&ready.kind).filter(|_| resource.disk.check && !ready.is_active) {
            Some((program, argument)) => {
                check_filesystem(program, argument, ready.device.path(), deadline).await?
            }
            None => None,
        };
    let MountableDevice { device, kind, is_guarded, .. } = ready;
    match device {
        Device::Block(path) => {
            let kind = kind.clone();
            resource.run_blocking(move |disk| mount_device(disk, &path, &kind, is_guarded)).await?;
        }
        Device::Image(file) => {
            let loop_device = attach_loop_device(&file, deadline).await?;
            let (path, kind) = (loop_device.clone(), kind.clone());
            // Do not touch a loop device that is already in use.
            resource.run_blocking(move |disk| check_unused(disk, &Device::Block(path))).await?;
            let path = loop_device.clone();
            let mounted =
                resource.run_blocking(move |disk| mount_device(disk, &path, &kind, is_guarded)).await;
            // A mounted loop device is released when it is unmounted; an unmounted one is released now.
            detach_loop_device(&loop_device, deadline).await?;
            mounted?;
        }
    }
    let repaired = repaired.unwrap_or_else(Outcome::done);
    let unknown = "no multi-mount protection, so a simultaneous mount on another machine cannot be detected";
    let is_guarded = is_guarded || reservation_state == ReservationState::Reserved;
    let unknown = if is_guarded { String::new() } else { format!("{kind} has {unknown}") };
    let maps = resource.disk.storage.reserved_multipath_devices();
    let warning = super::path_groups::find_warning(maps).await.unwrap_or_default();
    let mut messages = vec![repaired.text, reservation_state.status_text(), unknown, warning];
    messages.retain(|text| !text.is_empty());
    Ok(Outcome { text: messages.join("; "), ..Outcome::done() }.with_output(&repaired.output))
}

/// A device that has been inspected, and reserved if possible.
enum PreparedDevice {
    /// The device is already mounted.
    Mounted(ReservationState),
    /// The device can be checked and mounted.
    Ready(MountableDevice, ReservationState),
}

/// A device that has been inspected.
enum InspectedDevice {
    Mounted,
    Unused(MountableDevice),
}

/// Checks the preconditions for mounting and only then reserves the disk, so that a failed check preempts no node. A
/// logical volume can be inspected only after it has been activated.
fn inspect_and_reserve(disk: &Disk) -> Result<PreparedDevice, Outcome> {
    let is_volume_needed =
        disk.storage.is_logical_volume() && matches!(disk.mount_state()?, MountState::Unmounted);
    let taken = is_volume_needed.then(|| disk.storage.take_over()).transpose()?;
    Ok(match inspect_device(disk)? {
        InspectedDevice::Mounted => {
            let reservation_state = disk.storage.check_reservation();
            PreparedDevice::Mounted(reservation_state.map_err(|why| Outcome::failed(Failure::Generic, why))?)
        }
        InspectedDevice::Unused(ready) => {
            let reservation_state = taken.map_or_else(|| disk.storage.take_over(), Ok)?;
            drop_cached_blocks(&ready.device)?;
            PreparedDevice::Ready(ready, reservation_state)
        }
    })
}

/// The kernel keeps the blocks that were read from a device while any process has it open, and the previous owner may
/// have changed them since.
fn drop_cached_blocks(device: &Device) -> Result<(), Outcome> {
    let Device::Block(path) = device else { return Ok(()) };
    let dropped = std::fs::File::open(path).and_then(|file| Ok(fadvise(&file, 0, None, Advice::DontNeed)?));
    dropped.map_err(|error| failed(format!("drop the cached blocks of {}", path.display()), error))
}

fn inspect_device(disk: &Disk) -> Result<InspectedDevice, Outcome> {
    let node_error = |why| Outcome::failed(Failure::Arguments, why);
    let refused = |why| Outcome::failed(Failure::Generic, why);
    let (device, is_here) = match disk.mount_state()? {
        MountState::Unmounted => (Device::resolve(&disk.device).map_err(node_error)?, false),
        MountState::Ours(_, device) => (device, true),
        MountState::Foreign(mount) => return Err(node_error(describe_foreign_mount(&mount))),
        MountState::Orphan(_, why) => return Err(refused(why)),
    };
    if is_here {
        return check_no_other_mount(disk, &device).map(|()| InspectedDevice::Mounted);
    }
    let is_active = drbd::is_managed_primary(device.path()) && describe_other_mount(disk, &device)?.is_some();
    if !is_active {
        check_unused(disk, &device)?;
    }
    let name = device.path().display();
    let found = filesystem::detect(device.path()).map_err(|error| failed(format!("read {name}"), error))?;
    let is_guarded = found.is_some_and(|found| found.has_mmp);
    let kind = match (disk.filesystem.clone(), found) {
        (None, None) => {
            let why = format!(
                "{name} has an unknown file system or a damaged superblock; inspect it with `wipefs {name}`, \
                 and set `filesystem` if the type is not detected automatically"
            );
            return Err(node_error(why));
        }
        (Some(requested), Some(Filesystem { kind, .. }))
            if !filesystem::is_mountable_as(kind, &requested) =>
        {
            return Err(node_error(format!("{name} contains {kind}, not {requested}")));
        }
        (Some(requested), _) => requested,
        (None, Some(Filesystem { kind, .. })) => kind.to_owned(),
    };
    Ok(InspectedDevice::Unused(MountableDevice { device, kind, is_guarded, is_active }))
}

/// Checks the local conditions of a start. It takes no claim on the device, because a start may be running concurrently.
pub(super) fn check_preconditions(disk: &Disk) -> Result<(), Outcome> {
    match disk.mount_state()? {
        MountState::Ours(..) | MountState::Orphan(..) => return Ok(()),
        // The cluster unmounts the disk of another group before this one starts.
        MountState::Foreign(mount) if !disk.storage.may_belong_to_cluster(&mount) => {
            return Err(Outcome::failed(Failure::Arguments, describe_foreign_mount(&mount)));
        }
        MountState::Foreign(_) | MountState::Unmounted => {}
    }
    // A logical volume has no device until it is activated.
    let Ok(device) = Device::resolve(&disk.device) else { return Ok(()) };
    check_no_other_mount(disk, &device)?;
    let detected = || Some(filesystem::detect(device.path()).ok()??.kind.to_owned());
    let kind = disk.check.then(|| disk.filesystem.clone().or_else(detected)).flatten();
    let fsck = kind.as_deref().and_then(filesystem::fsck_command);
    fsck.map_or(Ok(()), |(program, _)| find_system_program(program).map(drop))
}

fn describe_other_mount(disk: &Disk, device: &Device) -> Result<Option<String>, Outcome> {
    let found = device.describe_other_mount(&disk.canonical_mount_point());
    found.map_err(|error| failed("read the mount tables", error))
}

/// Checks that the device is not mounted anywhere else. A DRBD device may be, because that does not fail its stop.
fn check_no_other_mount(disk: &Disk, device: &Device) -> Result<(), Outcome> {
    match describe_other_mount(disk, device)?.filter(|_| !drbd::is_managed_primary(device.path())) {
        Some(why) => Err(Outcome::failed(Failure::Generic, why)),
        None => Ok(()),
    }
}

/// Checks that the device is not in use.
fn check_unused(disk: &Disk, device: &Device) -> Result<(), Outcome> {
    check_no_other_mount(disk, device)?;
    match device.describe_claim().map_err(|error| failed("determine whether the device is in use", error))? {
        Some(why) => Err(Outcome::failed(Failure::Generic, why)),
        None => Ok(()),
    }
}

/// Returns a loop device for `file`: the one that an interrupted monitor left behind, or a new one.
async fn attach_loop_device(file: &Path, deadline: Duration) -> Result<PathBuf, Outcome> {
    let arguments = ["--find".as_ref(), "--nooverlap".as_ref(), "--show".as_ref(), file.as_os_str()];
    let ended = run_system_program("losetup", arguments, deadline).await?;
    let loop_device = ended.output.trim();
    if ended.termination == Termination::Exited(0) && loop_device.starts_with("/dev/") {
        return Ok(loop_device.into());
    }
    let why = format!("cannot attach a loop device to {}", file.display());
    Err(Outcome::failed(Failure::Generic, why).with_output(&ended.output))
}

async fn detach_loop_device(loop_device: &Path, deadline: Duration) -> Result<(), Outcome> {
    let ended =
        run_system_program("losetup", ["--detach".as_ref(), loop_device.as_os_str()], deadline).await?;
    if ended.termination == Termination::Exited(0) {
        return Ok(());
    }
    let why = format!("cannot detach {}", loop_device.display());
    Err(Outcome::failed(Failure::Generic, why).with_output(&ended.output))
}

fn find_system_program(program: &str) -> Result<PathBuf, Outcome> {
    let found = SYSTEM_BIN_DIRS.iter().map(|dir| Path::new(dir).join(program)).find(|path| path.exists());
    found.ok_or_else(|| Outcome::failed(Failure::NotInstalled, format!("`{program}` is not installed")))
}

/// Runs a system program.
pub(super) async fn run_system_program<const N: usize>(
    program: &str,
    arguments: [&std::ffi::OsStr; N],
    deadline: Duration,
) -> Result<RunResult, Outcome> {
    let mut job =
        Job::new(find_system_program(program)?).env("PATH", SYSTEM_BIN_DIRS.join(":")).env("LC_ALL", "C");
    for argument in arguments {
        job = job.arg(argument);
    }
    run(&job, deadline).await.map_err(|error| Outcome::failed(Failure::Generic, error.to_string()))
}

fn mount_device(disk: &Disk, device: &Path, kind: &str, is_guarded: bool) -> Result<(), Outcome> {
    let point = disk.mount_point.display();
    // A service's user may own a directory above the mount point, and must not choose where the disk appears.
    let dir =
        confined::Dir::open_or_create(&disk.mount_point, 0o777).map_err(|error| match error.kind() {
            std::io::ErrorKind::NotADirectory => {
                Outcome::failed(Failure::Arguments, format!("`mount_point`: {point} is not a directory"))
            }
            _ => failed(format!("create {point}"), error),
        })?;
    let (flags, fs_options) = options::mount_options(kind, &disk.options);
    let fs_options = CString::new(fs_options).map_err(|error| failed("use `options`", error))?;
    rustix::mount::mount(device, confined::descriptor_path(&dir), kind, flags, fs_options.as_c_str()).map_err(
        |error| {
            let (failure, hint) = match error {
                Errno::NODEV => (Failure::NotInstalled, "the kernel does not support this file system"),
                Errno::BUSY if is_guarded => (Failure::Generic, "another machine has it mounted"),
                // File systems report corruption with these: "structure needs cleaning" and a bad checksum.
                Errno::UCLEAN | Errno::BADMSG => (Failure::Corrupt, filesystem::repair_hint(kind)),
                Errno::INVAL => (
                    Failure::Generic,
                    "an option is unknown or the superblock is damaged; see the kernel log (`dmesg`)",
                ),
                _ => (Failure::Generic, "see the kernel log (`dmesg`)"),
            };
            let name = device.display();
            let with = fs_options.to_string_lossy();
            let with = if with.is_empty() { String::new() } else { format!(" with `{with}`") };
            Outcome::failed(
                failure,
                format!("cannot mount {name} as {kind}{with} at {point}: {error}; {hint}"),
            )
        },
    )
}
