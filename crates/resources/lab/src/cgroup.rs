//! Kills and freezes cgroups (version 2). No controller is required.
//!
//! A cgroup contains every descendant of the processes started in it, even those that daemonize, so a
//! single write kills or freezes an entire host.

use std::fs::{self, File, OpenOptions};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use crate::LabError;
use crate::error::IoContext;
use crate::wait::{KERNEL_TIMEOUT, wait_for};

/// A cgroup. Clones refer to the same cgroup, which must be removed explicitly.
#[derive(Debug, Clone)]
pub(crate) struct Cgroup(PathBuf);

impl Cgroup {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self(path)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    pub(crate) fn child(&self, name: &str) -> Self {
        Self(self.0.join(name))
    }

    /// Creates the cgroup and its ancestors if they do not exist.
    pub(crate) fn create(&self) -> Result<(), LabError> {
        fs::create_dir_all(&self.0).with_context(|| format!("create cgroup {}", self.0.display()))
    }

    /// Opens `cgroup.procs`, to which a process writes its PID to join the cgroup.
    pub(crate) fn open_procs(&self) -> Result<File, LabError> {
        let path = self.0.join("cgroup.procs");
        OpenOptions::new().write(true).open(&path).with_context(|| format!("open {}", path.display()))
    }

    /// Kills all processes in the cgroup and waits until none is running.
    pub(crate) fn kill(&self) -> Result<(), LabError> {
        self.write("cgroup.kill", "1")?;
        let what = format!("exit of all processes in {}", self.0.display());
        wait_for(&what, KERNEL_TIMEOUT, || self.is_dead().then_some(()))
    }

    /// Returns whether no process is running. PID 1 of a host exits only after all other processes have been
    /// reaped, and since Linux 7 its cgroup counts as populated until then. So one cgroup may stay populated.
    fn is_dead(&self) -> bool {
        self.populated_groups().is_some_and(|groups| groups <= 1)
    }

    /// Counts the populated cgroups in this subtree. Returns `None` if one has a process that is not exiting.
    fn populated_groups(&self) -> Option<usize> {
        if !self.has_event("populated 1") {
            return Some(0);
        }
        let lists_processes = fs::read(self.0.join("cgroup.procs")).is_ok_and(|listed| !listed.is_empty());
        let entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        let groups = entries.filter(|entry| entry.path().is_dir()).map(|entry| Self(entry.path()));
        let within = groups.map(|group| group.populated_groups()).sum::<Option<usize>>()?;
        (!lists_processes).then_some(within.max(1))
    }

    /// Freezes or thaws the cgroup and waits until the change has taken effect.
    pub(crate) fn set_frozen(&self, frozen: bool) -> Result<(), LabError> {
        let digit = if frozen { "1" } else { "0" };
        self.write("cgroup.freeze", digit)?;
        self.wait_for_event(&format!("frozen {digit}"))
    }

    /// Returns whether the cgroup is frozen, directly or through an ancestor.
    pub(crate) fn is_frozen(&self) -> bool {
        self.has_event("frozen 1")
    }

    /// Removes the cgroup and its children, which must have no running processes.
    pub(crate) fn remove(&self) -> Result<(), LabError> {
        let entries = match fs::read_dir(&self.0) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            entries => entries.with_context(|| format!("list {}", self.0.display()))?,
        };
        for entry in entries.flatten().filter(|entry| entry.path().is_dir()) {
            Self(entry.path()).remove()?;
        }
        // Some kernels (6.18) no longer list an exiting process but return EBUSY until its last thread is gone.
        let removed =
            wait_for(&format!("the last thread to leave {}", self.0.display()), KERNEL_TIMEOUT, || {
                match fs::remove_dir(&self.0) {
                    Err(error) if error.kind() == ErrorKind::ResourceBusy => None,
                    result => Some(result),
                }
            })?;
        removed.with_context(|| format!("remove cgroup {}", self.0.display()))
    }

    fn write(&self, file: &str, text: &str) -> Result<(), LabError> {
        let path = self.0.join(file);
        fs::write(&path, text).with_context(|| format!("write {text} to {}", path.display()))
    }

    fn has_event(&self, line: &str) -> bool {
        let events = fs::read_to_string(self.0.join("cgroup.events")).unwrap_or_default();
        events.lines().any(|event| event == line)
    }

    fn wait_for_event(&self, line: &str) -> Result<(), LabError> {
        let what = format!("\"{line}\" in {}", self.0.join("cgroup.events").display());
        wait_for(&what, KERNEL_TIMEOUT, || self.has_event(line).then_some(()))
    }
}

/// Returns the cgroup v2 mount point. In the hybrid layout it is not /sys/fs/cgroup itself, and a machine
/// with only version 1 has none. Mounts below `lab_base` are ignored, because they belong to other labs
/// and are removed with them.
pub(crate) fn mount_point(lab_base: &Path) -> Option<PathBuf> {
    find_mount_point(&fs::read_to_string("/proc/self/mounts").unwrap_or_default(), lab_base)
}

fn find_mount_point(mounts: &str, lab_base: &Path) -> Option<PathBuf> {
    mounts.lines().find_map(|line| {
        let mut fields = line.split_whitespace().skip(1);
        let (point, kind) = (fields.next()?, fields.next()?);
        (kind == "cgroup2" && !Path::new(point).starts_with(lab_base)).then(|| PathBuf::from(point))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_cgroup2_in_both_layouts_and_ignores_other_labs() {
        let find = |mounts: &str| find_mount_point(mounts, Path::new("/var/lib/lab"));
        let unified = "proc /proc proc rw 0 0\ncgroup2 /sys/fs/cgroup cgroup2 rw,nsdelegate 0 0\n";
        assert_eq!(find(unified), Some("/sys/fs/cgroup".into()));
        let hybrid = "cgroup /sys/fs/cgroup/cpu cgroup rw,cpu 0 0\n\
                      cgroup2 /sys/fs/cgroup/unified cgroup2 rw 0 0\n";
        assert_eq!(find(hybrid), Some("/sys/fs/cgroup/unified".into()));
        assert_eq!(find("cgroup2 /var/lib/lab/1-1.cgroup cgroup2 rw 0 0\n"), None);
    }
}
