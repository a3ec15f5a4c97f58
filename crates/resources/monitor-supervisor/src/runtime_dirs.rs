//! The directory and the cgroups in which monitors run.

use process::Cgroup;
use resource_api::message::MonitorEnvironment;
use std::ffi::OsString;
use std::fs::DirBuilder;
use std::io;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// The file in the runtime directory that contains the path of the cgroup.
const CGROUP_FILE: &str = "cgroup";

/// The directory and the cgroups in which the monitors of a node run. They survive a daemon restart, so that a monitor
/// finds what its predecessor started. They are new after a reboot, when none of that is running.
#[derive(Debug)]
pub struct RuntimeDirs {
    node: String,
    run_dir: PathBuf,
    /// The name of the cgroup; `None` if cgroups are disabled.
    cgroup_name: Option<String>,
    /// The path of the cgroup, resolved on first use. Its child `monitors` holds the monitors, and `resources` the
    /// processes that they start.
    cgroup: OnceLock<Option<PathBuf>>,
}

impl RuntimeDirs {
    /// The paths for a node with this local socket. `id` distinguishes the node's data directory from all others on
    /// this machine. Cgroups are used if cgroup v2 is mounted and this process may create cgroups.
    pub fn of_node(node: &str, socket: &Path, id: &str) -> Self {
        let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        let boot = boot.split('-').next().unwrap_or_default().trim();
        // Next to the socket, because nodes that share a machine already have separate sockets.
        let run_dir = socket.with_extension(format!("run-{boot}"));
        let short: String = id.chars().take(8).collect();
        let cgroup_name = Some(format!("steadfast-{node}-{short}"));
        Self { node: node.to_owned(), run_dir, cgroup_name, cgroup: OnceLock::new() }
    }

    pub(crate) fn run_dir(&self) -> &Path {
        &self.run_dir
    }

    /// Uses the given directory and no cgroups.
    pub fn without_cgroups(node: &str, run_dir: PathBuf) -> Self {
        Self { node: node.to_owned(), run_dir, cgroup_name: None, cgroup: OnceLock::new() }
    }

    fn cgroup(&self) -> Option<&Path> {
        let made = self.cgroup.get_or_init(|| {
            let name = self.cgroup_name.as_deref()?;
            self.find_inherited_cgroup().or_else(|| self.create_cgroup(name))
        });
        made.as_deref()
    }

    /// The cgroup of the previous daemon, if resources still run in it. That daemon may have been started from another
    /// shell or unit. The lease gates of its resources belong to their cgroups, and would close unless they are renewed.
    fn find_inherited_cgroup(&self) -> Option<PathBuf> {
        // Other users have no gates, and may be unable to move a process there.
        if !rustix::process::geteuid().is_root() {
            return None;
        }
        let recorded = optional_fs::read_bytes(self.run_dir.join(CGROUP_FILE)).inspect_err(|error| {
            tracing::warn!(%error, "could not read the cgroup of the previous daemon");
        });
        let dir = PathBuf::from(OsString::from_vec(recorded.ok()??));
        let is_unused = matches!(Cgroup::open(&dir.join("resources"))?.is_empty(), Ok(true));
        (!is_unused).then_some(dir)
    }

    /// Creates the cgroup below that of this process, and records it for the next daemon.
    fn create_cgroup(&self, name: &str) -> Option<PathBuf> {
        // No controller is enabled below it, so the daemon may stay in its own cgroup.
        let made = Cgroup::open_or_create(&Cgroup::writable_base()?, name).inspect_err(|error| {
            tracing::warn!(%error, "could not create a cgroup; resources run without cgroups");
        });
        let dir = made.ok()?.path().to_owned();
        let record = |()| std::fs::write(self.run_dir.join(CGROUP_FILE), dir.as_os_str().as_bytes());
        if let Err(error) = self.create_run_dir().and_then(record) {
            tracing::warn!(%error, "could not record the cgroup for the next daemon");
        }
        Some(dir)
    }

    fn create_run_dir(&self) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.run_dir)
    }

    /// Creates the directory and any missing cgroups, and returns their paths in the form that a monitor receives.
    pub(super) fn create(&self) -> io::Result<MonitorEnvironment> {
        self.create_run_dir()?;
        let cgroup = self.resources_cgroup();
        Ok(MonitorEnvironment { node: self.node.clone(), run_dir: self.run_dir.clone(), cgroup })
    }

    /// The parent of the per-resource cgroups.
    pub(super) fn resources_cgroup(&self) -> Option<PathBuf> {
        self.child_cgroup("resources")
    }

    /// The cgroup of a monitor's own process.
    pub(super) fn monitors_cgroup(&self) -> Option<PathBuf> {
        self.child_cgroup("monitors")
    }

    fn child_cgroup(&self, name: &str) -> Option<PathBuf> {
        let dir = self.cgroup()?;
        // systemd removes an inherited cgroup together with its unit. If this fails, so does the next step.
        let _ = std::fs::create_dir_all(dir);
        Some(Cgroup::open_or_create(dir, name).ok()?.path().to_owned())
    }

    /// Removes the cgroups without processes.
    pub(super) fn remove_empty_cgroups(&self) {
        let Some(dir) = self.cgroup() else { return };
        let resources = dir.join("resources");
        for path in [Cgroup::limited_dir(&resources), dir.join("monitors"), resources, dir.to_owned()] {
            // Removal fails, as intended, while a cgroup still has processes.
            let _ = std::fs::remove_dir(path);
        }
    }
}
