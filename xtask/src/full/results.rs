//! The directory with the record and the log of each part, and the lock that allows one run at a time.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use super::record::{Outcome, Record};

const LOCK_FILE: &str = "lock";

/// Contains `PART.result`, `PART.log`, `PART.previous.log` and `PART.skipped`.
pub(super) struct ResultsDir(PathBuf);

/// The right to run parts and to change their records.
pub(super) struct RunLock(File);

impl RunLock {
    /// An empty file for the standard input of a part. The part shares the lock through it, so a part that outlives a
    /// killed runner keeps the next run from starting beside it.
    pub(super) fn share_with_child(&self) -> io::Result<File> {
        self.0.try_clone()
    }
}

impl Drop for RunLock {
    /// Closing the file would not release the lock while a process that a finished part has leaked is alive.
    fn drop(&mut self) {
        if let Err(error) = self.0.unlock() {
            eprintln!("xtask: could not release the lock of the results: {error}");
        }
    }
}

impl ResultsDir {
    pub(super) fn new(path: PathBuf) -> Self {
        Self(path)
    }

    pub(super) fn record_path(&self, part: &str) -> PathBuf {
        self.0.join(format!("{part}.result"))
    }

    pub(super) fn log_path(&self, part: &str) -> PathBuf {
        self.0.join(format!("{part}.log"))
    }

    /// The file to which the part's tests append their skips.
    pub(super) fn skipped_log_path(&self, part: &str) -> PathBuf {
        self.0.join(format!("{part}.skipped"))
    }

    /// Creates the directory and locks it, without waiting.
    pub(super) fn lock_for_run(&self) -> Result<RunLock, String> {
        fs::create_dir_all(&self.0).map_err(io_error("create", &self.0))?;
        let path = self.0.join(LOCK_FILE);
        let file = File::options().read(true).append(true).create(true).open(&path);
        let file = file.map_err(io_error("open", &path))?;
        match file.try_lock() {
            Ok(()) => Ok(RunLock(file)),
            Err(TryLockError::Error(error)) => Err(io_error("lock", &path)(error)),
            Err(TryLockError::WouldBlock) => Err(format!(
                "another run, or a part that a killed run has left, is active; `fuser -v {}` lists its processes",
                path.display()
            )),
        }
    }

    fn is_locked(&self) -> bool {
        let lock = File::open(self.0.join(LOCK_FILE)).map(RunLock);
        lock.is_ok_and(|lock| matches!(lock.0.try_lock_shared(), Err(TryLockError::WouldBlock)))
    }

    /// Returns `None` if the part has never run, and an error if its record is damaged.
    pub(super) fn read_record(&self, part: &str) -> Result<Option<Record>, String> {
        let path = self.record_path(part);
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            result => result.map_err(io_error("read", &path))?,
        };
        let mut record: Record = text.parse().map_err(|error| format!("{}: {error}", path.display()))?;
        if record.outcome == Outcome::Running && !self.is_locked() {
            record.outcome = Outcome::Interrupted;
        }
        Ok(Some(record))
    }

    /// Replaces the record atomically.
    pub(super) fn write_record(&self, part: &str, record: &Record, _lock: &RunLock) -> Result<(), String> {
        let (path, temporary) = (self.record_path(part), self.0.join(format!("{part}.new")));
        let write = || {
            let mut file = File::create(&temporary)?;
            file.write_all(record.to_string().as_bytes())?;
            file.sync_all()?;
            fs::rename(&temporary, &path)
        };
        write().map_err(io_error("write", &path))
    }

    /// Marks the part that a killed run has left as running. It would otherwise appear to belong to this run.
    pub(super) fn mark_interrupted(&self, lock: &RunLock) -> Result<(), String> {
        for path in self.list_files()? {
            let name = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".result"));
            if let Some(part) = name
                && let Ok(Some(record)) = self.read_record(part)
                && record.outcome == Outcome::Running
            {
                self.write_record(part, &Record { outcome: Outcome::Interrupted, ..record }, lock)?;
            }
        }
        Ok(())
    }

    /// Empties the list of skipped tests, and returns a new log. The last log is kept, because a failure may not recur.
    pub(super) fn create_logs(&self, part: &str) -> Result<File, String> {
        let (log, skipped) = (self.log_path(part), self.skipped_log_path(part));
        if log.is_file() {
            fs::rename(&log, log.with_extension("previous.log")).map_err(io_error("rename", &log))?;
        }
        File::create(&skipped).map_err(io_error("create", &skipped))?;
        File::options().append(true).create(true).open(&log).map_err(io_error("create", &log))
    }

    /// Removes all records and logs, unless a run is active.
    pub(super) fn remove_all(&self) -> Result<(), String> {
        let _lock = self.lock_for_run()?;
        let mut files = self.list_files()?.into_iter().filter(|path| !path.ends_with(LOCK_FILE));
        files.try_for_each(|path| fs::remove_file(&path).map_err(io_error("remove", &path)))
    }

    fn list_files(&self) -> Result<Vec<PathBuf>, String> {
        let paths =
            fs::read_dir(&self.0).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
        paths.map_err(io_error("read", &self.0))
    }
}

/// Describes a failed file operation.
pub(super) fn io_error(action: &str, path: &Path) -> impl FnOnce(io::Error) -> String {
    move |error| format!("could not {action} {}: {error}", path.display())
}
