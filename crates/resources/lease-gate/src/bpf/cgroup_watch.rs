//! Detects the removal of cgroups, so that a renewal need not look up the path of each gated cgroup.
//!
//! A cgroup cannot be renamed, and its parent cannot be removed before it. A path therefore names the same cgroup until
//! an entry of its parent directory is removed, and the kernel queues that event before `rmdir` returns.

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use rustix::io::Errno;
use std::os::fd::OwnedFd;
use std::path::Path;

/// Holds at least one event with a name of the maximum length.
const EVENT_BUFFER_BYTES: usize = 512;

#[derive(Debug, Default)]
pub(super) struct CgroupWatch {
    /// `None` until a cgroup is watched, and while the user's limit of inotify instances is reached.
    inotify: Option<OwnedFd>,
    epoch: u64,
}

impl CgroupWatch {
    /// Returns whether the removal of the cgroup will be detected.
    pub(super) fn add(&mut self, cgroup: &Path) -> bool {
        if self.inotify.is_none() {
            self.inotify = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC).ok();
        }
        let (Some(inotify), Some(parent)) = (&self.inotify, cgroup.parent()) else { return false };
        inotify::add_watch(inotify, parent, WatchFlags::DELETE).is_ok()
    }

    /// A number that has increased if a watched cgroup may have been removed since the previous call.
    pub(super) fn epoch(&mut self) -> u64 {
        while let Some(inotify) = &self.inotify {
            let read = rustix::io::read(inotify, &mut [0_u8; EVENT_BUFFER_BYTES]);
            // An overflow of the queue is an event too.
            self.epoch += u64::from(read != Err(Errno::AGAIN));
            if !read.is_ok_and(|bytes| bytes > 0) {
                break;
            }
        }
        self.epoch
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epoch_increases_only_after_a_removal() {
        let parent = tempfile::tempdir().unwrap();
        let (mut watch, path) = (CgroupWatch::default(), parent.path().join("a"));
        assert!(!watch.add(&path.join("missing")));
        assert!(watch.add(&path));
        std::fs::create_dir(&path).unwrap();
        assert_eq!(watch.epoch(), 0);
        std::fs::remove_dir(&path).unwrap();
        std::fs::create_dir(&path).unwrap();
        assert_eq!([watch.epoch(), watch.epoch()], [1, 1]);
    }
}
