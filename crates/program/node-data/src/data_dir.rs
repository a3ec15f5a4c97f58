//! The data directory. One daemon at a time locks it, and its files are written atomically.

use crate::file_watch::{FileWatch, Fingerprint};
use rustix::fs::{FlockOperation, flock};
use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

/// The data directory, locked by this process until the value is dropped.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    write_probe: crate::WriteProbe,
    file_watch: FileWatch,
    _lock: File,
}

/// The reason why the data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// Another daemon holds the lock.
    #[error(
        "another Steadfast daemon{} is already using the data directory {}; daemons cannot share one, so \
         stop the other daemon or configure a different `data_dir`",
        holder.map(|pid| format!(" (process {pid})")).unwrap_or_default(), path.display()
    )]
    InUse {
        /// The directory.
        path: PathBuf,
        /// The PID of the other daemon, if it can be read.
        holder: Option<u32>,
    },
    /// The directory cannot be created or opened.
    #[error("cannot use the data directory {}: {source}; {}", path.display(), remedy_for(source))]
    Io {
        /// The directory or file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

/// The remedy for a failed access to the data directory.
pub(crate) fn remedy_for(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => "free space on the disk of `data_dir`",
        io::ErrorKind::PermissionDenied => {
            "make the service's user the owner of `data_dir` and its files (`chown -R`), and check their permissions"
        }
        io::ErrorKind::ReadOnlyFilesystem => "make the file system of `data_dir` writable",
        _ => "check `data_dir` and its disk",
    }
}

impl DataDir {
    /// Creates the directory if necessary, and locks it for this process.
    ///
    /// # Errors
    /// Another daemon holds the lock, or the directory cannot be created or opened.
    pub fn take(path: &Path) -> Result<Self, DataDirError> {
        let io = |source| DataDirError::Io { path: path.to_owned(), source };
        DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(io)?;
        let lock_path = path.join("lock");
        let mut lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .read(true)
            .write(true)
            .mode(0o600)
            .open(&lock_path)
            .map_err(io)?;
        if flock(&lock, FlockOperation::NonBlockingLockExclusive).is_err() {
            let mut text = String::new();
            let _ = lock.read_to_string(&mut text);
            return Err(DataDirError::InUse { path: path.to_owned(), holder: text.trim().parse().ok() });
        }
        // The PID is informational and is used in the error above. A full disk must not prevent startup.
        let _ = lock.set_len(0).and_then(|()| writeln!(lock, "{}", std::process::id()));
        Ok(Self {
            path: path.to_owned(),
            write_probe: Default::default(),
            file_watch: FileWatch::default(),
            _lock: lock,
        })
    }

    /// The state of the periodic write to the directory.
    pub fn write_probe(&self) -> &crate::WriteProbe {
        &self.write_probe
    }

    /// The state of the files that the next start needs.
    pub fn file_watch(&self) -> &FileWatch {
        &self.file_watch
    }

    /// Watches the cluster database, which the caller has just opened.
    pub fn watch_database(&self) -> io::Result<()> {
        self.file_watch.watch_file(self.database(), Fingerprint::of_inode(&self.database())?);
        Ok(())
    }

    /// Replaces a file that the next start needs, and watches it.
    pub(crate) fn write_watched(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        let previous = self.file_watch.unwatch_file(path);
        let written = file_store::write_atomic(path, content);
        if let Some(expected) =
            if written.is_ok() { Some(Fingerprint::of_content(content)) } else { previous }
        {
            self.file_watch.watch_file(path.to_owned(), expected);
        }
        written
    }

    /// The path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The path of the cluster database.
    pub fn database(&self) -> PathBuf {
        self.path.join("cluster.redb")
    }

    /// The path of the event log.
    pub fn events(&self) -> PathBuf {
        self.path.join("events.redb")
    }

    /// The path of the outage history.
    pub fn outage_history(&self) -> PathBuf {
        self.path.join("history.jsonl")
    }

    /// The path of the plan record.
    pub fn plans(&self) -> PathBuf {
        self.path.join("plans.redb")
    }

    /// The path of the file that records the components with which the node was last ready.
    pub fn last_ready_components(&self) -> PathBuf {
        self.path.join("components-last-ready.json")
    }

    /// The path of the file that records how far the drills have come.
    pub fn drill_history(&self) -> PathBuf {
        self.path.join("drills.json")
    }

    /// The path of the identity file.
    pub fn identity(&self) -> PathBuf {
        self.path.join("identity.json")
    }

    /// The directory for the published files of groups: their archives, the journals, and the copies of local edits.
    pub fn group_files(&self) -> PathBuf {
        self.path.join("files")
    }

    /// The path of the file that lists the incarnations of this directory.
    pub fn incarnations(&self) -> PathBuf {
        self.path.join("incarnations.json")
    }

    /// Moves the cluster database and the identity into a subdirectory, so that the node can join a cluster again.
    /// Nothing is deleted. Returns the path of the subdirectory.
    ///
    /// # Errors
    /// A file system operation failed. Some files may have been moved; another call completes the move.
    pub fn set_aside(&self, label: &str) -> io::Result<PathBuf> {
        let aside = self.path.join(format!("set-aside-{label}"));
        DirBuilder::new().recursive(true).mode(0o700).create(&aside)?;
        // The identity is moved last: while it exists, the node knows that it was a member.
        for file in [self.database(), self.identity()] {
            self.file_watch.unwatch_file(&file);
            match std::fs::rename(&file, aside.join(file.file_name().unwrap_or_default())) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        file_store::sync_dir(&self.path)?;
        Ok(aside)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_daemon_is_rejected_with_pid_of_first() {
        let dir = tempfile::tempdir().unwrap();
        let first = DataDir::take(dir.path()).unwrap();
        let error = DataDir::take(dir.path()).unwrap_err().to_string();
        assert!(error.contains(&format!("process {}", std::process::id())), "{error}");
        drop(first);
        DataDir::take(dir.path()).unwrap();
    }

    #[test]
    fn remedy_matches_the_cause() {
        let text =
            |kind: io::ErrorKind| DataDirError::Io { path: "/data".into(), source: kind.into() }.to_string();
        let denied = text(io::ErrorKind::PermissionDenied);
        assert!(denied.contains("chown") && !denied.contains("free space"), "{denied}");
        assert!(text(io::ErrorKind::StorageFull).contains("free space"));
    }

    #[test]
    fn setting_aside_deletes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let data = DataDir::take(dir.path()).unwrap();
        std::fs::write(data.identity(), "i").unwrap();
        std::fs::write(data.database(), "d").unwrap();
        let aside = data.set_aside("1").unwrap();
        assert!(!data.identity().exists() && !data.database().exists());
        assert_eq!(std::fs::read(aside.join("cluster.redb")).unwrap(), b"d");
        assert_eq!(std::fs::read(aside.join("identity.json")).unwrap(), b"i");
    }
}
