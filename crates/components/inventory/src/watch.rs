//! Kernel notifications of file changes, from fanotify(7) and the mount table.
//!
//! A mark on a directory reports, by name, every entry that is created, removed, renamed or written. A mark on a file
//! also reports changes through a hard link elsewhere. Each event identifies the process responsible. No file is opened
//! for an event and no permission events are used, so a hang of this process cannot block any other.

mod events;
mod mounts;

use events::Event;
use mounts::Mounts;
use nix::errno::Errno;
use nix::sys::fanotify::{EventFFlags, Fanotify, InitFlags, MarkFlags, MaskFlags};
use rustix::event::{PollFd, PollFlags, poll};
use std::ffi::OsString;
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::Path;
use std::time::Duration;

/// Flags of `fanotify_init(2)` that report names instead of open descriptors. Available since Linux 5.9.
const REPORT_FID: u32 = 0x200;
const REPORT_DIR_FID: u32 = 0x400;
const REPORT_NAME: u32 = 0x800;

/// fanotify could not be initialized.
#[derive(Debug, thiserror::Error)]
#[error("fanotify is not available: {0}")]
pub struct WatchError(io::Error);

/// An event from the kernel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WatchEvent {
    /// A file or directory changed.
    Change(Change),
    /// A file system was mounted or unmounted.
    Mounts,
    /// The kernel's event queue overflowed, and events were lost.
    Overflow,
}

/// A change to a file or directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// The file name without its directory, if known. For a change through a hard link, the name of that link.
    pub name: Option<OsString>,
    /// The process that made the change.
    pub process: i32,
    /// Whether more events are likely to follow immediately: the file was created, written but not closed, or removed.
    pub is_in_progress: bool,
}

/// A watch on directories, files and mounts.
#[derive(Debug)]
pub struct Watch {
    fanotify: OwnedFd,
    marks: Fanotify,
    mounts: Option<Mounts>,
    is_partial: bool,
}

impl Watch {
    /// Creates a watch. It reports only mount changes until paths are added.
    ///
    /// # Errors
    /// The kernel is too old, or the process lacks the privileges for fanotify.
    pub fn new() -> Result<Self, WatchError> {
        let names = InitFlags::from_bits_retain(REPORT_FID | REPORT_DIR_FID | REPORT_NAME);
        let flags = InitFlags::FAN_CLASS_NOTIF | InitFlags::FAN_CLOEXEC | InitFlags::FAN_NONBLOCK | names;
        let marks = Fanotify::init(flags, EventFFlags::O_RDONLY).map_err(|error| WatchError(error.into()))?;
        let fanotify = marks.as_fd().try_clone_to_owned().map_err(WatchError)?;
        Ok(Self { fanotify, marks, mounts: Mounts::open().ok(), is_partial: false })
    }

    /// Returns whether the kernel refused to watch an existing path. It refuses btrfs subvolumes before Linux 6.8, and
    /// in later versions if other file systems are watched as well.
    pub fn is_partial(&self) -> bool {
        self.is_partial
    }

    /// Adds directories and files to the watch. A path is skipped if it does not exist, or if its file system does not
    /// support file handles (see [`Self::is_partial`]).
    pub fn add<'a>(
        &mut self,
        dirs: impl IntoIterator<Item = &'a Path>,
        files: impl IntoIterator<Item = &'a Path>,
    ) {
        let dir_mask = MaskFlags::FAN_CREATE
            | MaskFlags::FAN_DELETE
            | MaskFlags::FAN_MOVED_FROM
            | MaskFlags::FAN_MOVED_TO
            | MaskFlags::FAN_MODIFY
            | MaskFlags::FAN_CLOSE_WRITE
            | MaskFlags::FAN_ATTRIB
            | MaskFlags::FAN_DELETE_SELF
            | MaskFlags::FAN_MOVE_SELF
            | MaskFlags::FAN_ONDIR
            | MaskFlags::FAN_EVENT_ON_CHILD;
        let file_mask = MaskFlags::FAN_MODIFY | MaskFlags::FAN_CLOSE_WRITE | MaskFlags::FAN_ATTRIB;
        for dir in dirs {
            self.add_mark(dir, dir_mask, MarkFlags::FAN_MARK_ONLYDIR);
        }
        for file in files {
            self.add_mark(file, file_mask, MarkFlags::FAN_MARK_DONT_FOLLOW);
        }
    }

    fn add_mark(&mut self, path: &Path, what: MaskFlags, how: MarkFlags) {
        // Always mark again: a replaced path refers to a new inode, and marking is idempotent.
        if let Err(error) = self.marks.mark(MarkFlags::FAN_MARK_ADD | how, what, rustix::fs::CWD, Some(path))
        {
            tracing::debug!(path = %path.display(), %error, "cannot watch path");
            self.is_partial |= !matches!(error, Errno::ENOENT | Errno::ENOTDIR);
        }
    }

    /// Waits until events arrive, `other` becomes readable, or `timeout` expires. Returns the pending events.
    pub fn wait(&mut self, timeout: Duration, other: &OwnedFd) -> io::Result<Vec<WatchEvent>> {
        let timeout = rustix::event::Timespec {
            tv_sec: i64::try_from(timeout.as_secs()).unwrap_or(i64::MAX),
            tv_nsec: i64::from(timeout.subsec_nanos()),
        };
        let mut poll_fds =
            vec![PollFd::new(&self.fanotify, PollFlags::IN), PollFd::new(other, PollFlags::IN)];
        if let Some(mounts) = &self.mounts {
            poll_fds.push(PollFd::new(mounts.file(), PollFlags::PRI | PollFlags::ERR));
        }
        match poll(&mut poll_fds, Some(&timeout)) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let has_events = poll_fds[0].revents().contains(PollFlags::IN);
        let has_mounts =
            poll_fds.get(2).is_some_and(|fd| fd.revents().intersects(PollFlags::PRI | PollFlags::ERR));
        let mut watch_events = Vec::new();
        if has_events {
            for event in events::read_all(&self.fanotify)? {
                watch_events.push(match event {
                    Event::Overflow => WatchEvent::Overflow,
                    Event::Change(change) => WatchEvent::Change(change),
                });
            }
        }
        if has_mounts && self.mounts.as_mut().is_some_and(Mounts::has_changed) {
            watch_events.push(WatchEvent::Mounts);
        }
        Ok(watch_events)
    }
}

#[cfg(test)]
mod tests;
