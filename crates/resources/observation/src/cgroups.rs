//! The cgroups of a service, which identify its processes and its sockets.

use crate::sockets::BoundSocket;
use optional_fs::kernel;
use process::Cgroup;
use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::Duration;

/// Some cgroups with their descendants, at one time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServiceCgroups {
    roots: Vec<PathBuf>,
    /// The ID of a cgroup is the inode number of its directory. It changes if the cgroup is created again.
    ids: BTreeSet<u64>,
}

impl ServiceCgroups {
    /// Reads the cgroups at these paths. A path that does not exist has no processes.
    pub fn read(roots: Vec<PathBuf>) -> io::Result<Self> {
        let (mut pending, mut ids) = (roots.clone(), BTreeSet::new());
        while let Some(dir) = pending.pop() {
            ids.extend(optional_fs::read_metadata(&dir)?.map(|metadata| metadata.ino()));
            pending.extend(kernel::list_subdirs(&dir)?);
        }
        Ok(Self { roots, ids })
    }

    /// The IDs, as [`BoundSocket::cgroup_id`] has them.
    pub fn ids(&self) -> &BTreeSet<u64> {
        &self.ids
    }

    /// Whether one of the service's processes has created the socket.
    pub fn owns_socket(&self, socket: &BoundSocket) -> bool {
        socket.cgroup_id.is_some_and(|id| self.ids.contains(&id))
    }

    /// The processes that are in the cgroups now.
    pub fn list_pids(&self) -> io::Result<Vec<i32>> {
        let mut pids = Vec::new();
        for root in &self.roots {
            pids.extend(Cgroup::from_path(root.clone()).pids()?);
        }
        Ok(pids)
    }

    /// The CPU time that the processes have used, including those that have exited.
    pub fn read_cpu_time(&self) -> io::Result<Duration> {
        let mut total = Duration::ZERO;
        for root in &self.roots {
            let counters = kernel::read_text(root.join("cpu.stat"))?.unwrap_or_default();
            let micros = counters.lines().find_map(|line| line.strip_prefix("usage_usec ")?.parse().ok());
            total += Duration::from_micros(micros.unwrap_or(0));
        }
        Ok(total)
    }

    /// Whether a signal or a debugger has stopped one of the processes.
    pub fn has_stopped_process(&self) -> io::Result<bool> {
        for pid in self.list_pids()? {
            if process::ProcessStat::try_read(pid)?.is_some_and(|stat| matches!(stat.state, 'T' | 't')) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
