//! The file of the outage history: a header, then one observation per line, as JSON.
//!
//! Observations are appended, and the file is rewritten when it has grown well beyond the retained ones. A line that
//! cannot be read is skipped, because the other nodes have a copy. A second, empty file records in its modification
//! time until when the daemon was running.

use history::{FileHeader, OBSERVATIONS_MAX, Observation};
use model::stored::Versioned;
use model::{ClusterId, Timestamp};
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

/// The number of lines above which the file is rewritten.
const LINES_MAX: usize = OBSERVATIONS_MAX + OBSERVATIONS_MAX / 4;

/// The history file of one cluster.
#[derive(Debug)]
pub struct HistoryFile {
    path: PathBuf,
    header: FileHeader,
    /// The number of observations in the file; `None` if the file must be rewritten before anything is appended.
    lines: Option<usize>,
    is_damaged: bool,
    has_unsynced_lines: bool,
}

impl HistoryFile {
    /// Reads the file. One that is missing or from another cluster counts as empty. An unreadable one counts as
    /// damaged, and is renamed so that the next write does not replace it.
    pub fn open(path: PathBuf, cluster: ClusterId) -> (Self, Vec<Observation>) {
        let header = FileHeader { cluster };
        let read = optional_fs::read_bytes(&path).inspect_err(|error| {
            let aside = path.with_extension(format!("damaged-{}", crate::clock::wall().unix_ms()));
            let renamed = fs::rename(&path, &aside);
            tracing::warn!(%error, aside = %aside.display(), ?renamed, "could not read the outage history");
        });
        let (is_unreadable, bytes) =
            read.map_or((true, Vec::new()), |bytes| (false, bytes.unwrap_or_default()));
        let mut lines = bytes.split_inclusive(|byte| *byte == b'\n');
        let is_ours = lines.next().is_some_and(|line| Versioned::decode(line).ok() == Some(header));
        let lines: Vec<&[u8]> = lines.filter(|_| is_ours).collect();
        let saved: Vec<Observation> =
            lines.iter().filter_map(|line| serde_json::from_slice(line).ok()).collect();
        let is_damaged = is_unreadable || saved.len() < lines.len();
        if saved.len() < lines.len() {
            let skipped = lines.len() - saved.len();
            tracing::warn!(file = %path.display(), skipped, "skipped unreadable lines of the outage history");
        }
        let lines = (is_ours && !is_damaged && bytes.ends_with(b"\n")).then_some(saved.len());
        (Self { path, header, lines, is_damaged, has_unsynced_lines: false }, saved)
    }

    /// Whether lines were skipped when the file was read.
    pub fn is_damaged(&self) -> bool {
        self.is_damaged
    }

    /// Whether the next write must be [`Self::rewrite_all`].
    pub fn needs_rewrite(&self) -> bool {
        self.lines.is_none_or(|lines| lines > LINES_MAX)
    }

    /// Replaces the file atomically.
    ///
    /// # Errors
    /// The file cannot be written. It still needs a rewrite.
    pub fn rewrite_all(&mut self, observations: &[Arc<Observation>]) -> io::Result<()> {
        let mut bytes = Versioned::encode(self.header);
        bytes.push(b'\n');
        bytes.extend(encode_lines(observations)?);
        file_store::write_atomic(&self.path, &bytes)?;
        (self.lines, self.has_unsynced_lines) = (Some(observations.len()), false);
        Ok(())
    }

    /// Appends observations without an fsync, which would compete with those of the cluster database during a failover.
    ///
    /// # Errors
    /// The file cannot be written. It then needs a rewrite.
    pub fn append_lines(&mut self, observations: &[Arc<Observation>]) -> io::Result<()> {
        let lines = self.lines.take();
        OpenOptions::new().append(true).open(&self.path)?.write_all(&encode_lines(observations)?)?;
        (self.lines, self.has_unsynced_lines) = (lines.map(|lines| lines + observations.len()), true);
        Ok(())
    }

    /// Makes the appended lines durable.
    pub fn sync_lines(&mut self) -> io::Result<()> {
        match std::mem::take(&mut self.has_unsynced_lines) {
            true => fs::File::open(&self.path)?.sync_data(),
            false => Ok(()),
        }
    }

    /// The time of the last [`Self::mark_alive`], by any daemon.
    pub fn last_alive(&self) -> Option<Timestamp> {
        let modified = fs::metadata(self.path.with_extension("alive")).ok()?.modified().ok()?;
        Some(Timestamp::default().plus(modified.duration_since(UNIX_EPOCH).ok()?))
    }

    /// Records that the daemon is running now. The kernel writes the time to disk within seconds.
    pub fn mark_alive(&self) -> io::Result<()> {
        let path = self.path.with_extension("alive");
        OpenOptions::new().create(true).append(true).mode(0o600).open(path)?.set_modified(SystemTime::now())
    }
}

fn encode_lines(observations: &[Arc<Observation>]) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    for observation in observations {
        serde_json::to_writer(&mut bytes, &**observation)?;
        bytes.push(b'\n');
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn observation(seq: u64) -> Arc<Observation> {
        let (origin, fact) = (model::Incarnation([1; 8]), history::Fact::Wanted { online: true });
        Arc::new(Observation { origin, seq, at: Timestamp::default(), group: "web".parse().ok(), fact })
    }

    fn cluster(digit: &str) -> ClusterId {
        digit.repeat(size_of::<ClusterId>() * 2).parse().unwrap()
    }

    #[test]
    fn torn_line_is_skipped_and_file_of_other_cluster_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("history.jsonl");
        let (mut file, saved) = HistoryFile::open(path.clone(), cluster("1"));
        assert!(saved.is_empty() && file.needs_rewrite() && file.last_alive().is_none());
        file.rewrite_all(&[observation(1)]).unwrap();
        file.append_lines(&[observation(2), observation(3)]).unwrap();
        file.mark_alive().unwrap();
        let (file, saved) = HistoryFile::open(path.clone(), cluster("1"));
        assert!(saved.len() == 3 && !file.needs_rewrite() && file.last_alive().is_some());

        let bytes = fs::read(&path).unwrap();
        fs::write(&path, &bytes[..bytes.len() - 9]).unwrap();
        let (file, saved) = HistoryFile::open(path.clone(), cluster("1"));
        assert!(saved.len() == 2 && file.is_damaged() && file.needs_rewrite());
        assert_eq!(HistoryFile::open(path, cluster("2")).1, []);
    }

    #[test]
    fn failed_append_is_followed_by_rewrite() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("history.jsonl");
        let (mut file, _) = HistoryFile::open(path.clone(), cluster("1"));
        file.rewrite_all(&[]).unwrap();
        fs::remove_file(&path).unwrap();
        assert!(file.append_lines(&[observation(1)]).is_err() && file.needs_rewrite());
    }

    #[test]
    fn unreadable_file_is_damaged_and_kept() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("history.jsonl");
        std::os::unix::fs::symlink(&path, &path).unwrap();
        let (mut file, _) = HistoryFile::open(path, cluster("1"));
        assert!(file.is_damaged());
        file.rewrite_all(&[]).unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
    }
}
