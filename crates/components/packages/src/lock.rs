//! Takes dpkg's locks in the same order as apt: first `lock-frontend`, held by the program that decides what to
//! install, then `lock`, held by the process that writes the database.
//!
//! The locks are open file description locks (`F_OFD_SETLK` in fcntl(2)). A process-associated lock would be lost as
//! soon as any thread closed the same file, and the daemon checks the lock files every two seconds. The drawback is
//! that waiting programs report the lock holder as "process -1".
//!
//! The kernel releases the locks when the holder exits for any reason.

use crate::DatabaseError;
use crate::dpkg::Dpkg;
use crate::rpm::DATABASE_DIRS;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// Both dpkg locks of a system. They are released on drop.
#[derive(Debug)]
pub struct DpkgLock {
    root: PathBuf,
    /// The database lock. It is released while dpkg runs, because dpkg takes this lock itself.
    database: Option<File>,
    _frontend: File,
}

/// The process that holds a lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockHolder {
    /// The process ID; `None` if the process is in another container or has just exited.
    pub pid: Option<i32>,
    /// The command line of the process.
    pub command: String,
}

/// A lock could not be taken for a reason other than contention.
#[derive(Debug, thiserror::Error)]
#[error("cannot lock dpkg's database at {}: {source}", path.display())]
pub struct LockError {
    /// Path of the lock file.
    pub path: PathBuf,
    /// The operating system error.
    pub source: io::Error,
}

/// Tries to take both locks of the system at `root` without blocking. Returns `None` if another process holds one of
/// them; [`find_holder`] identifies that process.
pub fn try_lock(root: &Path) -> Result<Option<DpkgLock>, LockError> {
    let Some(frontend) = try_lock_file(&frontend_lock_path(root))? else { return Ok(None) };
    let database = try_lock_file(&database_lock_path(root))?;
    Ok(database.map(|file| DpkgLock { root: root.to_owned(), database: Some(file), _frontend: frontend }))
}

/// Returns the process that currently holds a lock of dpkg, rpm or zypper, if any.
pub fn find_holder(root: &Path) -> Option<LockHolder> {
    [frontend_lock_path(root), database_lock_path(root)]
        .iter()
        .find_map(|path| find_file_holder(path))
        .or_else(|| find_rpm_holder(root))
}

/// Returns the process that holds the lock of rpm or zypper. This crate never takes the rpm lock, because the rpm
/// process that it starts would block on it.
pub fn find_rpm_holder(root: &Path) -> Option<LockHolder> {
    let holder = DATABASE_DIRS.iter().find_map(|dir| find_file_holder(&root.join(dir).join(".rpm.lock")));
    holder.or_else(|| find_zypp_holder(root))
}

/// Returns the process that holds the lock of libzypp, such as zypper or YaST. They hold the rpm lock only while they
/// install one package. The lock is a PID file, which remains after a crash.
pub fn find_zypp_holder(root: &Path) -> Option<LockHolder> {
    let pid = std::fs::read_to_string(root.join("run/zypp.pid")).ok()?.trim().parse().ok()?;
    Some(LockHolder { pid: Some(pid), command: read_command_line(pid)? })
}

/// Returns the packages that dpkg left half-installed, unconfigured or awaiting triggers. No installation should
/// start on such a system. `dpkg --audit` shows details, and `dpkg --configure -a` repairs most cases.
pub fn unfinished_packages(root: &Path) -> Result<Vec<String>, DatabaseError> {
    let packages = Dpkg::read(root)?.map(|dpkg| dpkg.packages().to_vec()).unwrap_or_default();
    Ok(packages
        .into_iter()
        .filter(|package| !package.is_fully_installed)
        .map(|package| package.name)
        .collect())
}

impl DpkgLock {
    /// Returns the root directory of the locked system.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Releases the database lock for a dpkg child process. The frontend lock still excludes other installers.
    pub(crate) fn release_database(&mut self) {
        self.database = None;
    }

    /// Reacquires the database lock. Returns the holder if another process has taken it.
    pub(crate) fn reacquire_database(&mut self) -> Result<Option<LockHolder>, LockError> {
        let path = database_lock_path(&self.root);
        self.database = try_lock_file(&path)?;
        let unknown = || LockHolder { pid: None, command: "an unknown process".to_owned() };
        Ok(self.database.is_none().then(|| find_file_holder(&path).unwrap_or_else(unknown)))
    }

    /// Returns whether the database lock is held. It is not if reacquiring it failed.
    pub(crate) fn holds_database(&self) -> bool {
        self.database.is_some()
    }
}

impl std::fmt::Display for LockHolder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.pid {
            Some(pid) => write!(f, "{} (process {pid})", self.command),
            None => f.write_str(&self.command),
        }
    }
}

fn frontend_lock_path(root: &Path) -> PathBuf {
    root.join("var/lib/dpkg/lock-frontend")
}

fn database_lock_path(root: &Path) -> PathBuf {
    root.join("var/lib/dpkg/lock")
}

/// Describes a write lock on the whole file, as dpkg takes it.
const fn whole_file_lock() -> libc::flock {
    libc::flock {
        l_type: libc::F_WRLCK as libc::c_short,
        l_whence: libc::SEEK_SET as libc::c_short,
        l_start: 0,
        l_len: 0,
        l_pid: 0,
    }
}

fn try_lock_file(path: &Path) -> Result<Option<File>, LockError> {
    let error = |source| LockError { path: path.to_owned(), source };
    // Use the same file mode as dpkg.
    let open = OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(0o640).open(path);
    let file = open.map_err(error)?;
    match fcntl(&file, FcntlArg::F_OFD_SETLK(&whole_file_lock())) {
        Ok(_) => Ok(Some(file)),
        Err(nix::Error::EAGAIN | nix::Error::EACCES) => Ok(None),
        Err(source) => Err(error(source.into())),
    }
}

fn find_file_holder(path: &Path) -> Option<LockHolder> {
    let file = File::open(path).ok()?;
    let mut found = whole_file_lock();
    fcntl(&file, FcntlArg::F_GETLK(&mut found)).ok()?;
    if found.l_type == libc::F_UNLCK as libc::c_short {
        return None;
    }
    drop(file);
    // An open file description lock has no process ID, so find a process that has the file open.
    let pid = Some(found.l_pid).filter(|pid| *pid > 0).or_else(|| find_pid_with_open_file(path));
    let command = pid.and_then(read_command_line).unwrap_or_else(|| "an unidentified process".to_owned());
    Some(LockHolder { pid, command })
}

fn find_pid_with_open_file(path: &Path) -> Option<i32> {
    let path = path.canonicalize().ok()?;
    let has_file_open = |pid: &i32| {
        let files = std::fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        files.into_iter().any(|file| std::fs::read_link(file.path()).is_ok_and(|to| to == path))
    };
    let all = std::fs::read_dir("/proc").ok()?.flatten();
    all.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).find(has_file_open)
}

/// Returns the command line of a process as a single, truncated line.
fn read_command_line(pid: i32) -> Option<String> {
    const COMMAND_CHARS_MAX: usize = 200;
    let line = std::fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    let line = model::SecretMask::mask_command_line(&line).replace(|char: char| char.is_control(), " ");
    Some(line.trim().chars().take(COMMAND_CHARS_MAX).collect()).filter(|line: &String| !line.is_empty())
}

/// Returns whether a file is write-locked, including by a lock that has no process ID.
pub fn is_locked(path: &Path) -> bool {
    let Ok(file) = File::open(path) else { return false };
    // Test for a read lock, which conflicts with any write lock.
    let mut found = libc::flock { l_type: libc::F_RDLCK as libc::c_short, ..whole_file_lock() };
    fcntl(&file, FcntlArg::F_GETLK(&mut found)).is_ok() && found.l_type != libc::F_UNLCK as libc::c_short
}
