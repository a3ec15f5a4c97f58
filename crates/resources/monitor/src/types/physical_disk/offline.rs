//! Takes a disk offline: terminates the processes that use it, unmounts it, deactivates its logical volume and
//! releases its reservation.

use super::holder::DiskHolder;
use super::mounts::{self, Mount};
use super::users::{self, User, describe_terminated, signal_users};
use super::{Disk, DiskResource, MountState, failed};
use resource_api::{Failure, Outcome};
use rustix::io::Errno;
use rustix::mount::{UnmountFlags, unmount};
use rustix::process::Signal;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Maximum time between SIGTERM and SIGKILL. It is also limited to half of the deadline.
const GRACE_MAX: Duration = Duration::from_secs(5);

/// Delay between unmount attempts.
const UNMOUNT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// Part of the deadline that is reserved for reporting what blocks the unmount.
const DEADLINE_MARGIN: Duration = Duration::from_millis(250);

/// Time to wait for a holder that cannot be signalled to go away, such as a killed process or a stopping container.
const HOLDER_EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The result of an unmount attempt.
enum UnmountResult {
    /// The disk is no longer in use on this node.
    Released,
    /// The disk is still mounted and in use by these processes.
    Busy(Mount, Vec<User>),
    /// The disk is no longer mounted at its mount point, but is still in use.
    Held(DiskHolder),
}

impl UnmountResult {
    fn users(&self) -> &[User] {
        match self {
            Self::Released => &[],
            Self::Busy(_, users) => users,
            Self::Held(holder) => &holder.users,
        }
    }
}

pub(super) async fn offline(
    resource: &DiskResource,
    deadline: Duration,
    force: bool,
) -> Result<Outcome, Outcome> {
    let began = Instant::now();
    let grace = if force { Duration::ZERO } else { GRACE_MAX.min(deadline / 2) };
    let time_limit = deadline.saturating_sub(DEADLINE_MARGIN);
    let retry_limit = if force { time_limit / 2 } else { time_limit };
    let (mut sent_sigterm, mut terminated) = (false, Vec::<User>::new());
    let blocker = loop {
        let found = resource.run_blocking(try_unmount).await?;
        if let UnmountResult::Released = found {
            resource.run_blocking(|disk| disk.storage.deactivate()).await?;
            let terminated = describe_terminated(&terminated);
            let left = release_reservation(resource, time_limit.saturating_sub(began.elapsed())).await;
            let messages: Vec<String> =
                [terminated, left].into_iter().filter(|text| !text.is_empty()).collect();
            return Ok(Outcome { text: messages.join("; "), ..Outcome::done() });
        }
        let users = found.users();
        for user in users {
            if !terminated.contains(user) {
                terminated.push(user.clone());
            }
        }
        if began.elapsed() >= grace {
            signal_users(users, Signal::KILL);
        } else if !sent_sigterm && !users.is_empty() {
            signal_users(users, Signal::TERM);
            sent_sigterm = true;
        }
        let cannot_signal = matches!(&found, UnmountResult::Held(holder) if holder.users.is_empty());
        let retry_limit =
            if cannot_signal { retry_limit.min(grace.max(HOLDER_EXIT_TIMEOUT)) } else { retry_limit };
        if began.elapsed() + UNMOUNT_RETRY_DELAY >= retry_limit {
            break found;
        }
        sleep(UNMOUNT_RETRY_DELAY).await;
    };
    let (mount, users) = match blocker {
        UnmountResult::Released => return Ok(Outcome::done()),
        UnmountResult::Held(holder) => return Err(Outcome::failed(Failure::Generic, holder.why)),
        UnmountResult::Busy(mount, users) => (mount, users),
    };
    Err(fail_busy_mount(resource, mount, &users, force).await)
}

/// Releases the reservation, and returns a message if it remains. That is not a failure: the disk is no longer in use
/// on this node, and the next node to mount it removes the reservation.
async fn release_reservation(resource: &DiskResource, limit: Duration) -> String {
    let released = resource
        .run_blocking(|disk| disk.storage.release().map_err(|why| Outcome::failed(Failure::Generic, why)));
    let why = match timeout(limit, released).await {
        Ok(Ok(())) => return String::new(),
        Ok(Err(outcome)) => outcome.text,
        Err(_) => "the disk is not responding".to_owned(),
    };
    format!("the reservation remains until another node mounts the disk: {why}")
}

/// Returns a failure that names the users of the mount. With `force`, also detaches the mount (lazy unmount).
async fn fail_busy_mount(resource: &DiskResource, mount: Mount, users: &[User], force: bool) -> Outcome {
    let who = match users {
        [] => "the kernel (a swap file, an NFS export or a loop device) or another mount namespace; no \
               process that uses it was found"
            .to_owned(),
        users => users::format_list(users),
    };
    let at = mount.mount_point.display().to_string();
    if !force {
        return Outcome::failed(Failure::Generic, format!("{at} is still in use by {who}"));
    }
    // A lazy unmount prevents new opens, but open files stay open, so the outcome is still a failure.
    let detached =
        match resource.run_blocking(move |_| Ok(unmount(&mount.mount_point, UnmountFlags::DETACH))).await {
            Ok(detached) => detached,
            Err(outcome) => return outcome,
        };
    let detached = if detached.is_ok() { "was detached (lazy unmount), but is" } else { "is" };
    Outcome::failed(Failure::Generic, format!("{at} {detached} still in use by {who}"))
}

/// Unmounts all mounts of this disk at the mount point.
fn try_unmount(disk: &Disk) -> Result<UnmountResult, Outcome> {
    loop {
        let mount = match disk.mount_state()? {
            MountState::Unmounted | MountState::Foreign(_) => {
                return Ok(disk.find_holder()?.map_or(UnmountResult::Released, UnmountResult::Held));
            }
            MountState::Ours(mount, _) | MountState::Orphan(mount, _) => mount,
        };
        match unmount(&mount.mount_point, UnmountFlags::empty()) {
            // The next iteration finds any further mount underneath.
            Ok(()) | Err(Errno::INVAL | Errno::NOENT) => {}
            Err(Errno::BUSY) => {
                if let Some(inner) = find_nested_mount(&mount)? {
                    let (inner, at) = (inner.mount_point.display(), mount.mount_point.display());
                    let why = format!("{inner} is mounted below {at}; take that mount offline first");
                    return Err(Outcome::failed(Failure::Generic, why));
                }
                let users = users::mount_users(&mount);
                return Ok(UnmountResult::Busy(mount, users));
            }
            Err(error) => return Err(failed(format!("unmount {}", mount.mount_point.display()), error)),
        }
    }
}

/// Finds a mount below `mount`.
fn find_nested_mount(mount: &Mount) -> Result<Option<Mount>, Outcome> {
    let all = mounts::local_mounts().map_err(|error| failed("read the mount table", error))?;
    Ok(all.into_iter().find(|other| {
        other.mount_point != mount.mount_point && other.mount_point.starts_with(&mount.mount_point)
    }))
}
