//! Reads from `/proc` what the processes of a service have open. It never accesses those files themselves, which may
//! be on a network file system that hangs.

use crate::FileUse;
use optional_fs::kernel;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The limits of one scan. A server opens its files and listeners before its connections, so they have the lowest
/// descriptors, and its workers resemble each other.
const PROCESSES_MAX: usize = 64;
const DESCRIPTORS_PER_PROCESS_MAX: usize = 512;

/// The processes whose memory maps are read.
const MAPPED_PROCESSES_MAX: usize = 4;

/// The permission bit of a link in `/proc/PID/fd` whose file is open for writing.
const OPEN_FOR_WRITING: u32 = 0o200;

/// One look at the processes of a service.
#[derive(Debug, Default)]
pub struct ProcessScan {
    /// The inodes of their sockets.
    pub sockets: BTreeSet<u32>,
    /// The files that are open for writing, other than standard output and standard error.
    pub(crate) written_files: BTreeSet<PathBuf>,
    pub(crate) user_ids: BTreeSet<u32>,
    /// The working directories of the processes that are not confined to theirs.
    pub(crate) working_dirs: BTreeSet<PathBuf>,
    pub(crate) root_dirs: BTreeSet<PathBuf>,
    /// The `StateDirectory=` of a unit, which systemd passes in the environment.
    pub(crate) declared_dirs: BTreeSet<PathBuf>,
}

/// All that is known about the start of a service if that was not traced.
#[derive(Debug)]
pub struct ProcessStart {
    /// The files that its processes have mapped, or that their command lines name.
    pub files: Vec<(PathBuf, FileUse)>,
    /// One line for each process.
    pub command_lines: String,
}

impl ProcessScan {
    /// Scans these processes. One that exits meanwhile is skipped.
    pub fn read(pids: &[i32]) -> io::Result<Self> {
        let mut scan = Self::default();
        for pid in pids.iter().take(PROCESSES_MAX) {
            let dir = Path::new("/proc").join(pid.to_string());
            match scan.add_descriptors(&dir).and_then(|()| scan.add_attributes(&dir)) {
                // The kernel denies access to the links of a process that is exiting.
                Err(_) if has_exited(*pid)? => {}
                added => added?,
            }
        }
        Ok(scan)
    }

    /// The user of the processes that do not run as root, if they all have the same.
    pub fn find_unprivileged_user(&self) -> Option<u32> {
        let mut others = self.user_ids.iter().copied().filter(|id| *id != 0);
        others.next().filter(|_| others.next().is_none())
    }

    /// Whether one of the processes runs as root.
    pub fn has_root_process(&self) -> bool {
        self.user_ids.contains(&0)
    }

    /// The files that are open for writing.
    pub fn list_writes(&self) -> impl Iterator<Item = (PathBuf, FileUse)> {
        self.written_files.iter().map(|path| (path.clone(), FileUse::Written))
    }

    /// Reads the memory maps and the command lines of the first of these processes.
    pub fn read_start(pids: &[i32]) -> io::Result<ProcessStart> {
        let (mut files, mut command_lines) = (Vec::new(), String::new());
        for pid in pids.iter().take(MAPPED_PROCESSES_MAX) {
            let read = |name| match kernel::read_bytes(format!("/proc/{pid}/{name}")) {
                Err(_) if has_exited(*pid)? => Ok(String::new()),
                bytes => io::Result::Ok(String::from_utf8_lossy(&bytes?.unwrap_or_default()).into_owned()),
            };
            let (maps, arguments) = (read("maps")?, read("cmdline")?);
            let mapped = maps.lines().filter_map(|line| line.get(line.find(" /")? + 1..));
            files.extend(mapped.map(|path| (PathBuf::from(path), FileUse::Read)));
            // The program and its script come first. Any later argument may also be data.
            let words =
                arguments.split(['\0', ' ', '=']).enumerate().filter(|(_, word)| word.starts_with('/'));
            files.extend(words.map(|(index, word)| {
                (word.into(), if index < 2 { FileUse::Started } else { FileUse::Read })
            }));
            command_lines += &format!("{arguments}\n");
        }
        Ok(ProcessStart { files, command_lines })
    }

    fn add_descriptors(&mut self, process_dir: &Path) -> io::Result<()> {
        let dir = process_dir.join("fd");
        let outputs = [kernel::link_target(dir.join("1"))?, kernel::link_target(dir.join("2"))?];
        for entry in std::fs::read_dir(dir)?.take(DESCRIPTORS_PER_PROCESS_MAX) {
            let link = entry?.path();
            let Some(target) = kernel::link_target(&link)? else { continue };
            self.sockets.extend(parse_socket_inode(&target));
            if target.is_absolute() && !outputs.iter().flatten().any(|output| *output == target) {
                match link.symlink_metadata() {
                    Ok(metadata) if metadata.mode() & OPEN_FOR_WRITING != 0 => {
                        self.written_files.insert(target);
                    }
                    Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                    _ => {}
                }
            }
        }
        Ok(())
    }

    fn add_attributes(&mut self, process_dir: &Path) -> io::Result<()> {
        let status = kernel::read_text(process_dir.join("status"))?.unwrap_or_default();
        let ids = status.lines().find_map(|line| line.strip_prefix("Uid:")).unwrap_or_default();
        self.user_ids.extend(ids.split_whitespace().filter_map(|id| id.parse::<u32>().ok()));
        let root = kernel::link_target(process_dir.join("root"))?;
        let working_dir = kernel::link_target(process_dir.join("cwd"))?;
        self.working_dirs.extend(working_dir.filter(|dir| Some(dir) != root.as_ref()));
        self.root_dirs.extend(root);
        let environment = kernel::read_bytes(process_dir.join("environ"))?.unwrap_or_default();
        let declared =
            environment.split(|byte| *byte == 0).find_map(|entry| entry.strip_prefix(b"STATE_DIRECTORY="));
        let dirs = declared.into_iter().flat_map(|list| list.split(|byte| *byte == b':'));
        self.declared_dirs.extend(dirs.map(|dir| PathBuf::from(OsStr::from_bytes(dir))));
        Ok(())
    }
}

fn has_exited(pid: i32) -> io::Result<bool> {
    Ok(process::ProcessStat::try_read(pid)?.is_none_or(|stat| matches!(stat.state, 'Z' | 'X')))
}

fn parse_socket_inode(target: &Path) -> Option<u32> {
    target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scan_finds_sockets_and_only_the_files_that_are_open_for_writing() {
        let dir = tempfile::tempdir().unwrap();
        let [read, written] = ["read", "written"].map(|name| dir.path().canonicalize().unwrap().join(name));
        std::fs::write(&read, "").unwrap();
        let _files = (std::fs::File::open(&read).unwrap(), std::fs::File::create(&written).unwrap());
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let scan = ProcessScan::read(&[std::process::id().cast_signed(), i32::MAX]).unwrap();
        assert!(scan.written_files.contains(&written) && !scan.written_files.contains(&read), "{scan:?}");
        let inode = rustix::fs::fstat(&socket).unwrap().st_ino;
        assert!(scan.sockets.contains(&u32::try_from(inode).unwrap()), "{scan:?}");
    }
}
