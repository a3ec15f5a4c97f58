//! The workspace of a test: a directory and, if possible, a cgroup, as a daemon would provide them.

use crate::failure::CliError;
use process::Cgroup;
use resource_api::message::MonitorEnvironment;
use std::path::PathBuf;
use tempfile::TempDir;

/// The directory and the cgroup are removed on drop. A cgroup that still contains processes remains.
pub(super) struct Workspace {
    dir: TempDir,
    cgroup: Option<PathBuf>,
}

impl Workspace {
    pub(super) fn new() -> Result<Self, CliError> {
        let dir = tempfile::tempdir()
            .map_err(|error| CliError::new("cannot create a temporary directory").because(error))?;
        // Without a cgroup, the resource's processes are tracked by process group.
        let name = format!("steadfast-type-test-{}", std::process::id());
        let cgroup = Cgroup::writable_base().and_then(|base| Cgroup::open_or_create(&base, &name).ok());
        Ok(Self { dir, cgroup: cgroup.map(|cgroup| cgroup.path().to_owned()) })
    }

    pub(super) fn place(&self) -> MonitorEnvironment {
        let (run_dir, cgroup) = (self.dir.path().to_owned(), self.cgroup.clone());
        MonitorEnvironment { node: "localhost".to_owned(), run_dir, cgroup }
    }
}

impl Drop for Workspace {
    fn drop(&mut self) {
        let Some(cgroup) = &self.cgroup else { return };
        let below = std::fs::read_dir(cgroup).into_iter().flatten().flatten().map(|entry| entry.path());
        for dir in below.filter(|path| path.is_dir()).chain([cgroup.clone()]) {
            let _ = std::fs::remove_dir(dir);
        }
    }
}
