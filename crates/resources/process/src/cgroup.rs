//! Control groups (cgroup v2), used to track exactly the processes that a resource started.

use optional_fs::kernel;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A cgroup in the v2 hierarchy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cgroup(PathBuf);

/// A failed operation on a cgroup.
#[derive(Debug, thiserror::Error)]
#[error("cannot {what} {}: {source}", path.display())]
pub struct CgroupError {
    what: &'static str,
    path: PathBuf,
    #[source]
    source: io::Error,
}

impl Cgroup {
    /// Returns the directory of this process's own v2 cgroup, if child cgroups can be created in it.
    pub fn writable_base() -> Option<PathBuf> {
        let own = fs::read_to_string("/proc/self/cgroup").ok()?;
        let path = own.lines().find_map(|line| line.strip_prefix("0::"))?;
        let mounts = fs::read_to_string("/proc/self/mounts").ok()?;
        let mount = mounts.lines().find_map(|line| {
            let mut words = line.split(' ');
            let (point, kind) = (words.nth(1)?, words.next()?);
            (kind == "cgroup2").then(|| PathBuf::from(point))
        })?;
        let dir = mount.join(path.trim_start_matches('/'));
        // Test by creating a cgroup: the hierarchy may be mounted read-only, or be owned by another user.
        let trial = Self::open_or_create(&dir, &format!("steadfast-trial-{}", std::process::id())).ok()?;
        trial.remove().ok()?;
        Some(dir)
    }

    /// The directory of the cgroups that have resource limits, given that of the other resources' cgroups.
    ///
    /// A cgroup with processes cannot delegate controllers, and systemd starts the daemon in the top cgroup of its unit.
    /// The directory is therefore at the root of the hierarchy. It is named after the parent of `resources_dir`.
    pub fn limited_dir(resources_dir: &Path) -> PathBuf {
        let owner = resources_dir.parent().unwrap_or(resources_dir);
        let root = owner.ancestors().filter(|dir| dir.join("cgroup.procs").exists()).last().unwrap_or(owner);
        root.join(format!("{}-limited", owner.file_name().unwrap_or_default().display()))
    }

    /// Opens the cgroup `name` under `dir`, creating it if necessary. This process must be allowed to create
    /// cgroups in `dir`, and `dir` must not both contain processes and enforce limits.
    pub fn open_or_create(dir: &Path, name: &str) -> Result<Self, CgroupError> {
        let path = dir.join(name);
        let error = |what, source| CgroupError { what, path: path.clone(), source };
        match fs::create_dir(&path) {
            Err(source) if source.kind() != io::ErrorKind::AlreadyExists => {
                return Err(error("create the cgroup", source));
            }
            _ => {}
        }
        if let Err(source) = fs::metadata(path.join("cgroup.procs")) {
            return Err(error("access the cgroup", source));
        }
        Ok(Self(path))
    }

    /// Refers to the cgroup at `path`, without any I/O. While it does not exist, it is empty.
    pub fn from_path(path: PathBuf) -> Self {
        Self(path)
    }

    /// Opens a cgroup, unless it is known not to exist.
    pub fn open(path: &Path) -> Option<Self> {
        (path.is_absolute() && optional_fs::may_exist(path.join("cgroup.procs")))
            .then(|| Self(path.to_owned()))
    }

    /// The cgroup's directory.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Opens `cgroup.procs`, to which a process writes in order to join the cgroup.
    pub(crate) fn open_procs_file(&self) -> Result<File, CgroupError> {
        let path = self.0.join("cgroup.procs");
        File::options().write(true).open(&path).map_err(|source| CgroupError { what: "open", path, source })
    }

    /// The PIDs in the cgroup and its descendants. A cgroup that has been removed has none.
    pub fn pids(&self) -> io::Result<Vec<i32>> {
        let listed = match kernel::read_text(self.0.join("cgroup.procs")) {
            // The processes of a threaded cgroup are listed in an ancestor, its thread root.
            Err(error) if error.kind() == io::ErrorKind::Unsupported => None,
            listed => listed?,
        };
        let mut found: Vec<i32> =
            listed.unwrap_or_default().lines().filter_map(|line| line.parse().ok()).collect();
        for child in kernel::list_subdirs(&self.0)? {
            found.extend(Self(child).pids()?);
        }
        Ok(found)
    }

    /// Whether the cgroup contains no processes.
    pub fn is_empty(&self) -> io::Result<bool> {
        match kernel::read_text(self.0.join("cgroup.events"))? {
            Some(events) => Ok(events.lines().any(|line| line == "populated 0")),
            None => Ok(self.pids()?.is_empty()),
        }
    }

    /// Kills every process in the cgroup and waits until it is empty. Returns `false` if it is not known to be empty
    /// after `timeout`; [`Self::is_empty`] then shows whether it is unreadable.
    pub async fn kill(&self, timeout: Duration) -> bool {
        let all_at_once = fs::write(self.0.join("cgroup.kill"), "1").is_ok();
        let until = tokio::time::Instant::now() + timeout;
        while !matches!(self.is_empty(), Ok(true)) {
            if !all_at_once {
                // Kernels before 5.14 lack `cgroup.kill`. A process forked meanwhile is killed in the next iteration.
                for pid in
                    self.pids().unwrap_or_default().into_iter().filter_map(rustix::process::Pid::from_raw)
                {
                    let _ = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
                }
            }
            if tokio::time::Instant::now() >= until {
                return false;
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        true
    }

    /// Removes the cgroup, which must be empty.
    pub fn remove(&self) -> Result<(), CgroupError> {
        match fs::remove_dir(&self.0) {
            Err(source) if source.kind() != io::ErrorKind::NotFound => {
                Err(CgroupError { what: "remove the cgroup", path: self.0.clone(), source })
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn unreadable_cgroup_is_not_empty_and_removed_one_is() {
        let dir = tempfile::tempdir().unwrap();
        let cgroup = Cgroup::from_path(dir.path().join("resource"));
        assert!(cgroup.is_empty().unwrap() && cgroup.pids().unwrap().is_empty());
        assert!(cgroup.kill(Duration::ZERO).await);
        for file in ["child/cgroup.procs", "cgroup.events"] {
            // Not even root can read a directory as a file.
            fs::create_dir_all(cgroup.path().join(file)).unwrap();
            assert!(cgroup.is_empty().unwrap_err().to_string().contains(file));
            assert!(cgroup.pids().is_err() && !cgroup.kill(Duration::ZERO).await);
        }
    }
}
