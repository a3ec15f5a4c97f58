//! Kernel notifications of mount table changes, file system errors and new paths.
//!
//! A mount notification has no details, so the table is read again. Errors are reported through fanotify, which needs
//! root and file system support (ext4; others in later kernels). Without it, the regular health checks detect them.
//!
//! The disk rejects writes through a path that is not registered, so the kernel's event for a new block device triggers
//! the registration. multipathd learns of the path later, through udev.

use super::{DiskResource, MountState};
use nix::sys::fanotify::{EventFFlags, Fanotify, InitFlags, MarkFlags, MaskFlags};
use resource_api::Outcome;
use rustix::fs::{CWD, Mode, OFlags};
use rustix::net::netlink::{KOBJECT_UEVENT, SocketAddrNetlink};
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, socket_with};
use std::convert::Infallible;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::UnixStream;
use tokio::net::unix::pipe::Receiver;
use tokio::time::sleep;

/// Error events identify the affected file, and the kernel requires this flag for them.
const FAN_REPORT_FID: u32 = 0x200;

/// The netlink group of the kernel's own device events, as opposed to those of udev.
const KERNEL_UEVENT_GROUP: u32 = 1;

/// Delays before each check after an error event. The kernel sends the event before it acts on the error, and in
/// between it records the error on the disk, which may be slow or broken.
const ERROR_RECHECK_DELAYS: [Duration; 3] =
    [Duration::from_millis(10), Duration::from_millis(100), Duration::from_secs(1)];

/// Waits until the disk is no longer mounted and healthy, and returns its state.
pub(super) async fn wait_for_failure(resource: &DiskResource) -> io::Result<Outcome> {
    tokio::select! {
        state = watch_mount(resource) => state,
        Err(error) = watch_paths(resource) => Err(error),
    }
}

/// Registers new paths of a reserved multipath device as soon as they appear.
async fn watch_paths(resource: &DiskResource) -> io::Result<Infallible> {
    if !resource.disk.storage.has_reserved_multipath() {
        return std::future::pending().await;
    }
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = socket_with(AddressFamily::NETLINK, SocketType::DGRAM, flags, Some(KOBJECT_UEVENT))?;
    bind(&socket, &SocketAddrNetlink::new(0, KERNEL_UEVENT_GROUP))?;
    let events = Receiver::from_owned_fd_unchecked(socket)?;
    loop {
        let disk = resource.disk.clone();
        scheduling::spawn_blocking(move || disk.storage.register_new_paths()).await?;
        next_block_event(&events).await?;
    }
}

/// Waits for an event of a block device, and discards all events that are queued.
async fn next_block_event(events: &Receiver) -> io::Result<()> {
    let (mut buffer, mut is_relevant) = ([0; 8192], false);
    loop {
        match events.try_read(&mut buffer) {
            Ok(length) => {
                is_relevant |=
                    buffer[..length].split(|byte| *byte == 0).any(|field| field == b"SUBSYSTEM=block");
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && is_relevant => return Ok(()),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => events.readable().await?,
            // The queue has overflowed.
            Err(_) => return Ok(()),
        }
    }
}

async fn watch_mount(resource: &DiskResource) -> io::Result<Outcome> {
    // Subscribe before reading the state, so that no change is missed.
    let mounts = MountWatcher::open()?;
    let errors = resource.run_blocking(|disk| {
        let MountState::Ours(mount, _) = disk.mount_state()? else { return Ok(None) };
        Ok(watch_errors(&mount.mount_point))
    });
    let errors = errors.await.ok().flatten().and_then(|fd| Receiver::from_owned_fd_unchecked(fd).ok());
    loop {
        let state = current_state(resource).await;
        if !state.is_success() {
            return Ok(state);
        }
        let had_error = tokio::select! {
            changed = mounts.changed() => changed.map(|()| false)?,
            () = next_error(errors.as_ref()) => true,
        };
        for pause in ERROR_RECHECK_DELAYS.into_iter().filter(|_| had_error) {
            sleep(pause).await;
            let state = self::current_state(resource).await;
            if !state.is_success() {
                return Ok(state);
            }
        }
    }
}

/// Watches the kernel's mount table for changes.
///
/// The file is always readable and wakes its waiters at every change, so tokio's cached readiness is cleared after
/// each wait. Wrapping the file as a socket allows that without `unsafe`; nothing is read from or written to it.
struct MountWatcher(UnixStream);

impl MountWatcher {
    fn open() -> io::Result<Self> {
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let list = rustix::fs::open("/proc/self/mountinfo", flags, Mode::empty())?;
        Ok(Self(UnixStream::from_std(list.into())?))
    }

    async fn changed(&self) -> io::Result<()> {
        self.0.readable().await?;
        let wiped = || io::Result::<()>::Err(io::ErrorKind::WouldBlock.into());
        let _ = self.0.try_io(Interest::READABLE, wiped);
        Ok(())
    }
}

/// Sends no command to the disk while the mount is usable. A command can wait for a failing path for seconds, during which
/// a health check would find the resource locked.
async fn current_state(resource: &DiskResource) -> Outcome {
    let state = resource.run_blocking(|disk| match disk.mount_state()? {
        MountState::Ours(mount, _) if disk.check_usable(&mount, false).is_ok() => Ok(Outcome::running()),
        _ => Ok(disk.check_state(false)),
    });
    state.await.unwrap_or_else(|outcome| outcome)
}

/// Returns a fanotify descriptor that becomes readable when the file system at `mount_point` has an error.
fn watch_errors(mount_point: &Path) -> Option<OwnedFd> {
    let flags =
        InitFlags::FAN_CLOEXEC | InitFlags::FAN_NONBLOCK | InitFlags::from_bits_retain(FAN_REPORT_FID);
    let group = Fanotify::init(flags, EventFFlags::O_RDONLY).ok()?;
    let marked = MarkFlags::FAN_MARK_ADD | MarkFlags::FAN_MARK_FILESYSTEM;
    group.mark(marked, MaskFlags::FAN_FS_ERROR, CWD, Some(mount_point)).ok()?;
    Some(group.into())
}

/// Waits for the next error event. The details are in the kernel log.
async fn next_error(errors: Option<&Receiver>) {
    let Some(errors) = errors else { return std::future::pending().await };
    let mut buffer = [0; 4096];
    loop {
        if errors.readable().await.is_err() {
            return std::future::pending().await;
        }
        match errors.try_read(&mut buffer) {
            Ok(_) => return,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(_) => return std::future::pending().await,
        }
    }
}
