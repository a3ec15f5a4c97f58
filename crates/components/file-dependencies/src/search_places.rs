//! The search paths for programs, agents, libraries and units.

use std::path::PathBuf;

/// The search paths of a machine.
#[derive(Debug, Clone)]
pub struct SearchPaths {
    /// Program directories in search order: the `PATH` with which resources run.
    pub path: Vec<PathBuf>,
    /// `OCF_ROOT`.
    pub ocf_root: PathBuf,
    /// The dynamic loader's current search configuration.
    pub search: elf::Search,
    /// The loader's search configuration according to `ld.so.conf`, from which its cache is generated.
    pub configured: elf::Search,
    /// Directories of systemd units, in search order.
    pub unit_dirs: Vec<PathBuf>,
    /// All directories that the running systemd searches. Units outside `unit_dirs` are not part of baselines.
    pub live_unit_dirs: Vec<PathBuf>,
}

impl SearchPaths {
    /// Returns the search paths that resource monitors use on this machine.
    pub fn of_this_machine() -> Self {
        let path = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];
        let units = [
            "/etc/systemd/system",
            "/run/systemd/system",
            "/usr/local/lib/systemd/system",
            "/usr/lib/systemd/system",
            "/lib/systemd/system",
        ];
        let environment = std::fs::read("/proc/1/environ").unwrap_or_default();
        let environment = String::from_utf8_lossy(&environment);
        let own = environment.split('\0').find_map(|entry| entry.strip_prefix("SYSTEMD_UNIT_PATH="));
        let own = own.into_iter().flat_map(|path| path.split(':')).filter(|dir| !dir.is_empty());
        let generated = ["/run/systemd/transient", "/run/systemd/generator", "/run/systemd/generator.late"];
        Self {
            live_unit_dirs: own.chain(units).chain(generated).map(PathBuf::from).collect(),
            path: path.map(PathBuf::from).into(),
            ocf_root: PathBuf::from("/usr/lib/ocf"),
            search: elf::Search::of_this_machine(),
            configured: elf::Search::without_cache(),
            unit_dirs: units.map(PathBuf::from).into(),
        }
    }
}
