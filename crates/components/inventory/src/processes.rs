//! Detects processes that still use the old version of a replaced file.
//!
//! The kernel keeps a replaced file for as long as a process maps it. In `/proc/PID/maps`, such a mapping is marked
//! as deleted, or its inode differs from that of the file now at the path.

use rustix::fs::stat;
use std::collections::{BTreeSet, HashMap};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

/// Maximum number of bytes read from `/proc/PID/maps`. No service has that many mappings.
const MAPS_MAX: u64 = 16 << 20;

/// A process's mapping of a file that has been replaced.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct StaleMapping {
    /// The process ID.
    pub process: u32,
    /// The process name, from `/proc/PID/comm`.
    pub name: String,
    /// Path of the replaced file.
    pub path: PathBuf,
}

/// The files that a process has loaded.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct LoadedFiles {
    /// Programs and libraries with an executable mapping.
    pub files: BTreeSet<PathBuf>,
    /// Files that have been replaced since they were mapped.
    pub stale: Vec<StaleMapping>,
}

/// Scans the memory mappings of processes.
#[derive(Debug, Default)]
pub struct ProcessScanner {
    current_inodes: HashMap<PathBuf, Option<(u64, u64)>>,
}

impl ProcessScanner {
    /// Starts a new scan. The current inode of each path is looked up once and cached for all processes.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the files that a process has mapped as executable, and its stale mappings of `wanted` files.
    pub fn loaded_files(&mut self, process: u32, include: impl Fn(&Path) -> bool) -> LoadedFiles {
        let (mut files, mut replaced) = (BTreeSet::new(), BTreeSet::new());
        for map in read_mappings(process) {
            let now = self.current_inodes.entry(map.path.clone()).or_insert_with_key(|path| stat_inode(path));
            let is_replaced = map.deleted || now.is_some_and(|now| now.1 != map.inode);
            if is_replaced && include(&map.path) {
                replaced.insert(map.path);
            } else if map.is_executable && !map.deleted {
                files.insert(map.path);
            }
        }
        let stale = if replaced.is_empty() {
            Vec::new()
        } else {
            let name = read_process_name(process);
            replaced.into_iter().map(|path| StaleMapping { process, name: name.clone(), path }).collect()
        };
        LoadedFiles { files, stale }
    }
}

/// Returns the existing files that a process has mapped as executable.
pub(crate) fn executable_files(process: u32) -> BTreeSet<PathBuf> {
    read_mappings(process)
        .into_iter()
        .filter(|map| map.is_executable && !map.deleted)
        .map(|map| map.path)
        .collect()
}

struct Mapping {
    path: PathBuf,
    inode: u64,
    deleted: bool,
    /// Whether the mapping is executable.
    is_executable: bool,
}

fn read_mappings(process: u32) -> Vec<Mapping> {
    use std::io::Read as _;
    let Ok(file) = std::fs::File::open(format!("/proc/{process}/maps")) else { return Vec::new() };
    let mut text = Vec::new();
    // If the process exits during the read, it has no mappings left.
    let _ = file.take(MAPS_MAX).read_to_end(&mut text);
    text.split(|byte| *byte == b'\n').filter_map(parse_mapping).collect()
}

/// Parses a line of `/proc/PID/maps`: `address perms offset dev inode pathname`.
fn parse_mapping(line: &[u8]) -> Option<Mapping> {
    let mut fields = line.splitn(6, |byte| *byte == b' ');
    let runs = fields.nth(1)?.contains(&b'x');
    let inode = std::str::from_utf8(fields.nth(2)?).ok()?.parse().ok()?;
    let path = fields.next()?.trim_ascii_start();
    if !path.starts_with(b"/") {
        return None;
    }
    let (path, deleted) = match path.strip_suffix(b" (deleted)") {
        Some(path) => (path, true),
        None => (path, false),
    };
    Some(Mapping {
        path: PathBuf::from(std::ffi::OsStr::from_bytes(path)),
        inode,
        deleted,
        is_executable: runs,
    })
}

fn stat_inode(path: &Path) -> Option<(u64, u64)> {
    stat(path).ok().map(|stat| (stat.st_dev, stat.st_ino))
}

/// Reads the name of a process.
fn read_process_name(process: u32) -> String {
    let name = std::fs::read_to_string(format!("/proc/{process}/comm")).unwrap_or_default();
    name.trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaced_running_program_is_stale() {
        let dir = tempfile::tempdir().unwrap();
        let program = dir.path().join("sleeper");
        // A child of another test could inherit a descriptor that is open for writing, and the spawn would fail.
        assert!(std::process::Command::new("cp").arg("/bin/sleep").arg(&program).status().unwrap().success());
        let mut child = std::process::Command::new(&program).arg("1000").spawn().unwrap();
        let is_program = |path: &Path| path == program;
        // `spawn` may return before the kernel has mapped the program.
        let loaded = || ProcessScanner::new().loaded_files(child.id(), is_program);
        while !loaded().files.contains(&program) {
            assert!(std::path::Path::new(&format!("/proc/{}", child.id())).exists(), "the child is running");
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        assert_eq!(loaded().stale, []);
        let other = dir.path().join("other");
        std::fs::copy("/bin/sleep", &other).unwrap();
        std::fs::rename(&other, &program).unwrap();
        let stale = loaded().stale;
        let expected =
            StaleMapping { process: child.id(), name: "sleeper".to_owned(), path: program.clone() };
        assert_eq!(stale, [expected]);
        std::fs::remove_file(&program).unwrap();
        assert_eq!(loaded().stale.len(), 1, "a deleted file is stale too");
        assert!(!loaded().files.contains(&program), "a deleted file is not listed as loaded");
        let id = child.id();
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(ProcessScanner::new().loaded_files(id, is_program), LoadedFiles::default());
    }
}
