//! Control groups (cgroup v2), used to track exactly the processes that a resource started.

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

    /// Opens an existing cgroup.
    pub fn open(path: &Path) -> Option<Self> {
        (path.is_absolute() && path.join("cgroup.procs").exists()).then(|| Self(path.to_owned()))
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

    /// The PIDs in the cgroup and its descendants. An unreadable cgroup is treated as empty.
    pub fn pids(&self) -> Vec<i32> {
        let mut found: Vec<i32> = fs::read_to_string(self.0.join("cgroup.procs"))
            .unwrap_or_default()
            .lines()
            .filter_map(|line| line.parse().ok())
            .collect();
        for entry in fs::read_dir(&self.0).into_iter().flatten().flatten() {
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                found.extend(Self(entry.path()).pids());
            }
        }
        found
    }

    /// Whether the cgroup contains no processes.
    pub fn is_empty(&self) -> bool {
        match fs::read_to_string(self.0.join("cgroup.events")) {
            Ok(events) => events.lines().any(|line| line == "populated 0"),
            Err(_) => self.pids().is_empty(),
        }
    }

    /// Kills every process in the cgroup and waits until it is empty. Returns `false` on timeout.
    pub async fn kill(&self, timeout: Duration) -> bool {
        let all_at_once = fs::write(self.0.join("cgroup.kill"), "1").is_ok();
        let until = tokio::time::Instant::now() + timeout;
        while !self.is_empty() {
            if !all_at_once {
                // Kernels before 5.14 lack `cgroup.kill`. A process forked meanwhile is killed in the next iteration.
                for pid in self.pids().into_iter().filter_map(rustix::process::Pid::from_raw) {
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
