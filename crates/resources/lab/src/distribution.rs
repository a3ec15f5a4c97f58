//! The distribution that a host runs: this machine's, or the root file system of another one in a directory.

use std::path::{Path, PathBuf};
use std::{env, fs};

/// Names the root file system of all new hosts.
const ROOT_VARIABLE: &str = "STEADFAST_LAB_ROOT";

/// The top-level directories that belong to a distribution or are mounted for each host, besides `lib*`.
const SYSTEM_DIRS: [&str; 14] = [
    "bin",
    "boot",
    "dev",
    "etc",
    "lost+found",
    "media",
    "mnt",
    "proc",
    "run",
    "sbin",
    "srv",
    "sys",
    "usr",
    "var",
];

/// The system software of a host. The other top-level directories of this machine, such as `/home` and `/tmp`, are
/// visible with every distribution, because they contain the programs under test.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Distribution {
    root: PathBuf,
}

impl Distribution {
    /// The distribution of this machine.
    pub fn of_machine() -> Self {
        Self::in_dir("/")
    }

    /// The root file system in `dir`, an absolute path. Hosts never write to it.
    pub fn in_dir(dir: impl Into<PathBuf>) -> Self {
        Self { root: dir.into() }
    }

    /// The distribution of new hosts: the one in `STEADFAST_LAB_ROOT`, or else this machine's.
    pub fn selected() -> Self {
        env::var_os(ROOT_VARIABLE).map_or_else(Self::of_machine, Self::in_dir)
    }

    /// The location on this machine of the file that a host finds at `path`.
    pub fn path(&self, path: &str) -> PathBuf {
        self.root.join(path.trim_start_matches('/'))
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    pub(crate) fn is_of_machine(&self) -> bool {
        self.root == Path::new("/")
    }

    /// Selects the directories of this machine that are mounted on the root, parents first. `disks` are the machine's
    /// mount points.
    pub(crate) fn machine_dirs(&self, disks: Vec<PathBuf>) -> Vec<PathBuf> {
        if self.is_of_machine() {
            return disks;
        }
        let entries = fs::read_dir("/").into_iter().flatten().flatten();
        let top_level = entries
            .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
            .map(|entry| entry.path());
        let nested = disks.into_iter().filter(|disk| disk.parent() != Some(Path::new("/")));
        top_level.chain(nested).filter(|dir| !is_system_path(dir)).collect()
    }
}

fn is_system_path(path: &Path) -> bool {
    let top_level = path.iter().nth(1).unwrap_or_default().to_string_lossy();
    top_level.starts_with("lib") || SYSTEM_DIRS.contains(&top_level.as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_distribution_hides_the_system_directories_of_the_machine() {
        let disks = || ["/var", "/tmp", "/usr/local", "/home/build"].map(PathBuf::from).to_vec();
        assert_eq!(Distribution::of_machine().machine_dirs(disks()), disks());
        let dirs = Distribution::in_dir("/roots/sid").machine_dirs(disks());
        let count = |path: &str| dirs.iter().filter(|dir| *dir == Path::new(path)).count();
        assert_eq!(["/tmp", "/home/build", "/var", "/usr/local", "/etc"].map(count), [1, 1, 0, 0, 0]);
    }
}
