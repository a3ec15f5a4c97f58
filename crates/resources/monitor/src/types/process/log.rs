//! The output of a program, in a file of bounded size.
//!
//! The program writes directly to the file instead of a pipe to the monitor. It therefore gets no SIGPIPE when the
//! monitor exits, and its last output is not lost. In exchange, the monitor must poll the size: every second, and more
//! often while the file grows quickly. When the file is too large, its tail is copied to a backup and it is truncated.
//! The program continues to append. Output from the few microseconds between the copy and the truncation is lost.

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// About one day of output of a verbose service. A thousand such files take one gigabyte of disk or memory.
const LOG_MAX_BYTES: u64 = 1 << 20;

/// The size of the tail that is kept when the file is truncated.
const RETAINED_BYTES: u64 = LOG_MAX_BYTES / 2;

/// The normal interval between size checks.
const SIZE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The interval between size checks once the file is large. It limits output of one gigabyte per second to a few tens
/// of megabytes.
const FAST_SIZE_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The log of a resource.
#[derive(Debug, Clone)]
pub(in crate::types) struct Log {
    file: PathBuf,
}

impl Log {
    pub(in crate::types) fn new(file: PathBuf) -> Self {
        Self { file }
    }

    /// Returns the file to which the program writes.
    pub(super) fn path(&self) -> &Path {
        &self.file
    }

    /// Prepares for a new run by moving the previous log to the backup file.
    pub(super) fn rotate(&self) -> io::Result<()> {
        if let Some(dir) = self.file.parent() {
            fs::create_dir_all(dir)?;
        }
        match fs::rename(&self.file, self.backup_path()) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Appends text to a log that no program has open. A full log is first moved to the backup file.
    pub(in crate::types) fn append_text(&self, text: &str) -> io::Result<()> {
        if !self.file.exists() || self.length() > RETAINED_BYTES {
            self.rotate()?;
        }
        File::options().create(true).append(true).open(&self.file)?.write_all(text.as_bytes())
    }

    /// Truncates the log if it is too large. Returns the time until the next check.
    pub(super) fn enforce_size_limit(&self) -> Duration {
        let Ok(length) = fs::metadata(&self.file).map(|found| found.len()) else {
            return SIZE_CHECK_INTERVAL;
        };
        if length > LOG_MAX_BYTES {
            // Truncate even if the copy fails: a full disk is worse than lost output.
            let _ = self.back_up_tail();
            let _ = File::options().write(true).open(&self.file).and_then(|file| file.set_len(0));
        }
        if length > LOG_MAX_BYTES / 8 { FAST_SIZE_CHECK_INTERVAL } else { SIZE_CHECK_INTERVAL }
    }

    /// Returns the tail of the log, to help explain why the program exited.
    pub(super) fn tail(&self) -> String {
        self.read_end(resource_api::Outcome::OUTPUT_MAX_BYTES as u64)
    }

    /// Returns the last `count` bytes, as text.
    pub(super) fn read_end(&self, count: u64) -> String {
        self.read_last_bytes(count)
            .map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
            .unwrap_or_default()
    }

    /// Returns the size in bytes.
    pub(super) fn length(&self) -> u64 {
        fs::metadata(&self.file).map_or(0, |found| found.len())
    }

    /// Returns the tail of the output after offset `length`. If the log was truncated since, all of it counts as new.
    pub(super) fn tail_since(&self, length: u64) -> String {
        let now = self.length();
        let new = if now < length { now } else { now - length };
        self.read_end(new.min(resource_api::Outcome::OUTPUT_MAX_BYTES as u64))
    }

    fn read_last_bytes(&self, count: u64) -> io::Result<Vec<u8>> {
        let mut file = File::open(&self.file)?;
        let length = file.metadata()?.len();
        file.seek(SeekFrom::Start(length.saturating_sub(count)))?;
        let mut bytes = Vec::new();
        file.take(count).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// Omits the partial first line, in which the rest of a secret would not be recognized and masked.
    fn back_up_tail(&self) -> io::Result<()> {
        let tail = self.read_last_bytes(RETAINED_BYTES)?;
        let start = tail.iter().position(|byte| *byte == b'\n').map_or(0, |newline| newline + 1);
        fs::write(self.backup_path(), &tail[if start < tail.len() { start } else { 0 }..])
    }

    fn backup_path(&self) -> PathBuf {
        self.file.with_added_extension("1")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_log_is_truncated_with_backup_and_new_run_starts_empty() {
        let dir = tempfile::tempdir().unwrap();
        let log = Log::new(dir.path().join("log/g+a"));
        log.rotate().unwrap();
        assert_eq!(log.tail(), "");
        fs::write(log.path(), "calm\n").unwrap();
        assert_eq!((log.enforce_size_limit(), log.tail().as_str()), (SIZE_CHECK_INTERVAL, "calm\n"));
        assert_eq!(
            (log.length(), log.tail_since(2).as_str(), log.tail_since(99).as_str()),
            (5, "lm\n", "calm\n")
        );
        let flood = format!("{}the end\n", "x".repeat(LOG_MAX_BYTES as usize));
        fs::write(log.path(), flood).unwrap();
        assert!(log.tail().ends_with("xthe end\n"));
        assert_eq!((log.enforce_size_limit(), log.tail().as_str()), (FAST_SIZE_CHECK_INTERVAL, ""));
        let rotated = fs::read(log.backup_path()).unwrap();
        assert!(rotated.len() as u64 == RETAINED_BYTES && rotated.ends_with(b"the end\n"));
        fs::write(log.path(), b"\xff\n").unwrap();
        assert_eq!(log.tail(), "\u{fffd}\n");
        log.rotate().unwrap();
        assert_eq!((log.tail().as_str(), fs::read(log.backup_path()).unwrap().len()), ("", 2));
    }

    #[test]
    fn backup_begins_with_a_complete_line() {
        let dir = tempfile::tempdir().unwrap();
        let log = Log::new(dir.path().join("g+a"));
        fs::write(log.path(), "a password\n".repeat(LOG_MAX_BYTES as usize / 10)).unwrap();
        log.enforce_size_limit();
        assert!(fs::read(log.backup_path()).unwrap().starts_with(b"a password\n"));
    }
}
