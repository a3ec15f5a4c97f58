//! Basic operations on the files in one directory. All names are relative to the open directory descriptor.

use super::DirectoryError;
use rustix::fs::{AtFlags, CWD, Dir, Mode, OFlags, fsync, linkat, openat, statat, unlinkat};
use rustix::io::Errno;
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::Path;

/// A directory opened for a single access. An NFS client revalidates its cache whenever a directory is opened.
pub(super) struct OpenDir(OwnedFd);

impl OpenDir {
    pub(super) fn open(path: &Path) -> Result<Self, DirectoryError> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        openat(CWD, path, flags, Mode::empty()).map(Self).map_err(|errno| DirectoryError::new("open", errno))
    }

    /// Opens a file for reading, without following symbolic links or blocking on a FIFO.
    fn open_file(&self, name: &str) -> Result<Option<OwnedFd>, DirectoryError> {
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        none_if_missing(openat(&self.0, name, flags, Mode::empty()), "read a file in")
    }

    /// Whether a file exists. The file is opened, because an NFS client may serve a mere `stat` from its cache.
    pub(super) fn file_exists(&self, name: &str) -> Result<bool, DirectoryError> {
        Ok(self.open_file(name)?.is_some())
    }

    /// Reads at most `bytes_max + 1` bytes of a file. Returns `None` if it does not exist.
    pub(super) fn read(&self, name: &str, bytes_max: usize) -> Result<Option<Vec<u8>>, DirectoryError> {
        let Some(file) = self.open_file(name)? else { return Ok(None) };
        let mut content = Vec::new();
        let read = File::from(file).take(bytes_max as u64 + 1).read_to_end(&mut content);
        read.map_err(|error| DirectoryError::from_io("read a file in", &error))?;
        Ok(Some(content))
    }

    /// Creates a file and syncs its content to stable storage.
    pub(super) fn write(&self, name: &str, content: &[u8]) -> Result<(), DirectoryError> {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let file = openat(&self.0, name, flags, Mode::from_raw_mode(0o644));
        let mut file = File::from(file.map_err(|errno| DirectoryError::new("write to", errno))?);
        let written = file.write_all(content).and_then(|()| file.sync_all());
        written.map_err(|error| DirectoryError::from_io("write to", &error))
    }

    /// Creates a hard link. Fails with `EEXIST` if `to` already exists.
    ///
    /// `RENAME_NOREPLACE` is not a safe fallback on file systems without hard links: the Linux SMB client checks for
    /// the name itself, and then lets the server replace a file that was created after the check.
    pub(super) fn link(&self, from: &str, to: &str) -> Result<(), DirectoryError> {
        let linked = linkat(&self.0, from, &self.0, to, AtFlags::empty());
        linked.map_err(|errno| match errno {
            Errno::PERM | Errno::NOSYS => DirectoryError::new("write to", Errno::OPNOTSUPP),
            other => DirectoryError::new("write to", other),
        })
    }

    /// Syncs the directory entries to stable storage.
    pub(super) fn sync(&self) -> Result<(), DirectoryError> {
        match fsync(&self.0) {
            // Some network file systems write directory entries synchronously and have nothing to sync.
            Ok(()) | Err(Errno::INVAL | Errno::OPNOTSUPP) => Ok(()),
            Err(errno) => Err(DirectoryError::new("write to", errno)),
        }
    }

    /// Removes a file, if it exists.
    pub(super) fn remove(&self, name: &str) -> Result<(), DirectoryError> {
        none_if_missing(unlinkat(&self.0, name, AtFlags::empty()), "remove a file from").map(drop)
    }

    /// A file's modification time, in seconds by the file server's clock. Returns `None` if it does not exist.
    pub(super) fn modified(&self, name: &str) -> Result<Option<i64>, DirectoryError> {
        let status = none_if_missing(statat(&self.0, name, AtFlags::SYMLINK_NOFOLLOW), "read a file in")?;
        Ok(status.map(|status| status.st_mtime))
    }

    /// The line of the mount table for the mount that contains this directory (proc_pid_mountinfo(5)).
    pub(super) fn mount_entry(&self) -> Result<String, DirectoryError> {
        const OPERATION: &str = "find the mount of";
        let read = |file: &str| match std::fs::read(format!("/proc/thread-self/{file}")) {
            Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
            Err(error) => Err(DirectoryError::from_io(OPERATION, &error)),
        };
        let (info, table) = (read(&format!("fdinfo/{}", self.0.as_raw_fd()))?, read("mountinfo")?);
        let id = info.lines().find_map(|line| line.strip_prefix("mnt_id:")).map(str::trim);
        let entry = table.lines().find(|line| line.split(' ').next() == id);
        entry.map(str::to_owned).ok_or_else(|| DirectoryError::new(OPERATION, Errno::NODEV))
    }

    /// Lists the file names. The client may serve them from its cache, so the newest files can be missing.
    pub(super) fn list_names(&self) -> Result<Vec<String>, DirectoryError> {
        let list = || -> Result<Vec<String>, Errno> {
            let entries = Dir::read_from(&self.0)?;
            entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
        };
        list().map_err(|errno| DirectoryError::new("list", errno))
    }
}

fn none_if_missing<T>(
    result: Result<T, Errno>,
    operation: &'static str,
) -> Result<Option<T>, DirectoryError> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(Errno::NOENT) => Ok(None),
        Err(errno) => Err(DirectoryError::new(operation, errno)),
    }
}
