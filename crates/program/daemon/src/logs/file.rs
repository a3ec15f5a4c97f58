//! Reads the log file of a resource, together with its backup.
//!
//! The resource monitor rotates a log in two ways. It renames the file to the backup when a program starts or an agent's
//! log is full. It copies the file's tail to the backup and truncates the file when a running program has filled it. A
//! position identifies both cases by the inode and by a checksum of the preceding bytes.

use super::{Excerpt, LINE_BYTES_MAX, Limits, Position};
use model::SecretMask;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

/// The amount that is read from the end of a file. A log is larger only until the monitor next checks its size.
const READ_BYTES_MAX: u64 = 2 << 20;

/// The number of bytes before a position that its checksum covers.
const CHECKSUM_BYTES: usize = 256;

/// A reader that follows a log waits this long for the rest of an unterminated line that cannot end within a secret.
const PARTIAL_LINE_DELAY: Duration = Duration::from_secs(2);

/// The inode, the offset, and the checksum of the bytes before the offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FilePosition(u64, u64, u64);

/// The end of a file.
#[derive(Default)]
struct FileTail {
    inode: u64,
    /// The offset of `bytes` in the file.
    start: u64,
    bytes: Vec<u8>,
    is_being_written: bool,
}

impl FileTail {
    /// Returns `None` if the file does not exist.
    fn read_from(path: &Path) -> io::Result<Option<Self>> {
        let mut file = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        let metadata = file.metadata()?;
        let start = file.seek(SeekFrom::Start(metadata.len().saturating_sub(READ_BYTES_MAX)))?;
        let mut bytes = Vec::new();
        file.take(READ_BYTES_MAX).read_to_end(&mut bytes)?;
        let is_being_written = metadata.modified()?.elapsed().is_ok_and(|age| age < PARTIAL_LINE_DELAY);
        Ok(Some(Self { inode: metadata.ino(), start, bytes, is_being_written }))
    }

    fn checksum_before(&self, index: usize) -> u64 {
        let hash = blake3::hash(&self.bytes[index.saturating_sub(CHECKSUM_BYTES)..index]);
        hash.as_bytes().first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
    }

    /// Returns the index of a position, if it lies in this file and the file was not truncated since.
    fn index_of(&self, FilePosition(inode, offset, checksum): FilePosition) -> Option<usize> {
        let index = usize::try_from(offset.checked_sub(self.start)?).ok()?;
        let is_intact = index <= self.bytes.len() && self.checksum_before(index) == checksum;
        (inode == self.inode && is_intact).then_some(index)
    }

    /// Returns the index of a position in a copy of the file's tail, where its offset does not apply.
    fn find_by_checksum(&self, FilePosition(_, _, checksum): FilePosition) -> Option<usize> {
        let mut line_ends = (1..=self.bytes.len()).rev().filter(|index| self.bytes[index - 1] == b'\n');
        line_ends.find(|index| self.checksum_before(*index) == checksum)
    }

    /// Returns the index at which the next read continues. It precedes an unterminated line that may end within a
    /// secret, whose two parts would not be recognized, or that is likely to be completed while the reader follows.
    fn resume_index(&self, is_following: bool, mask: &SecretMask) -> usize {
        let end = self.bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |newline| newline + 1);
        let rest = &self.bytes[end..];
        let is_growing = is_following && self.is_being_written && rest.len() < LINE_BYTES_MAX;
        if is_growing || mask.incomplete_value_length(rest) > 0 { end } else { self.bytes.len() }
    }
}

/// Reads the latest lines of the log at `path`, or the lines after a position. A missing log is empty.
pub(super) fn read_log(
    path: &Path,
    after: Option<&Position>,
    limits: Limits,
    mask: &SecretMask,
) -> io::Result<Excerpt> {
    let after = match after {
        Some(Position::File(position)) => Some(*position),
        _ => None,
    };
    // Without the file, a rotation is in progress or the resource has never run here.
    let Some(current) = FileTail::read_from(path)? else { return Ok(Excerpt::default()) };
    let resumed = after.and_then(|position| current.index_of(position));
    let backup = match resumed {
        Some(_) => FileTail::default(),
        None => FileTail::read_from(&path.with_added_extension("1"))?.unwrap_or_default(),
    };
    // The file may have been renamed between the two reads.
    let backup = if backup.inode == current.inode { FileTail::default() } else { backup };
    let resumed_in_backup = after.and_then(|position| {
        let was_truncated = position.0 == current.inode;
        if was_truncated { backup.find_by_checksum(position) } else { backup.index_of(position) }
    });
    let start = resumed.unwrap_or(0);
    let end = current.resume_index(after.is_some(), mask).max(start);
    // The first read may be the only one, so it includes the unterminated line.
    let shown_end = if after.is_some() { end } else { current.bytes.len() };
    let parts = [&backup.bytes[resumed_in_backup.unwrap_or(0)..], &current.bytes[start..shown_end]];
    let lines = parts.into_iter().flat_map(|part| part.split_inclusive(|byte| *byte == b'\n'));
    // One line more than the limit shows that the limit was exceeded.
    let mut lines: Vec<_> =
        lines.rev().take(limits.lines + 1).map(|line| (None, decode_line(line, mask))).collect();
    lines.reverse();
    let position = FilePosition(current.inode, current.start + end as u64, current.checksum_before(end));
    let is_position_lost = after.is_some() && resumed.is_none() && resumed_in_backup.is_none();
    let mut excerpt = Excerpt { lines, has_gap: is_position_lost, position: Some(Position::File(position)) };
    excerpt.enforce_limits(limits, after.is_some());
    Ok(excerpt)
}

fn decode_line(bytes: &[u8], mask: &SecretMask) -> String {
    if !bytes.ends_with(b"\n") && mask.incomplete_value_length(bytes) > 0 {
        return mask.apply_to_incomplete(bytes);
    }
    String::from_utf8_lossy(bytes).trim_end_matches(['\n', '\r']).to_owned()
}

#[cfg(test)]
crate::golden::formats!("logs-file": FilePosition);

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;
    use std::path::PathBuf;

    const LIMITS: Limits = Limits { lines: 100, bytes: 1 << 20 };

    /// A log and a reader that follows it.
    struct FollowedLog {
        dir: tempfile::TempDir,
        position: Option<Position>,
    }

    impl FollowedLog {
        fn new() -> Self {
            Self { dir: tempfile::tempdir().unwrap(), position: None }
        }

        fn path(&self, suffix: &str) -> PathBuf {
            self.dir.path().join(format!("web+app{suffix}"))
        }

        fn append(&self, text: impl AsRef<[u8]>) -> File {
            let mut file = File::options().create(true).append(true).open(self.path("")).unwrap();
            file.write_all(text.as_ref()).unwrap();
            file
        }

        /// Returns the new lines joined by `|`, after `gap:` if lines were skipped.
        fn read_new(&mut self) -> String {
            let mask = SecretMask::without_secrets().with_arguments(&["password=Swordfish-1234".to_owned()]);
            let excerpt = read_log(&self.path(""), self.position.as_ref(), LIMITS, &mask).unwrap();
            self.position = excerpt.position.or(self.position.take());
            let lines: Vec<_> = excerpt.lines.into_iter().map(|(_, text)| mask.apply(&text)).collect();
            format!("{}{}", if excerpt.has_gap { "gap:" } else { "" }, lines.join("|"))
        }
    }

    #[test]
    fn first_read_includes_the_previous_run_and_an_unterminated_line() {
        let mut log = FollowedLog::new();
        assert_eq!(log.read_new(), "");
        std::fs::write(log.path(".1"), "old\r\nFATAL").unwrap();
        log.append(b"new\n\n\xffend");
        assert_eq!(log.read_new(), "old|FATAL|new||\u{fffd}end");
        assert_eq!(log.read_new(), "");
    }

    #[test]
    fn follower_gets_each_line_once_across_a_rename() {
        let mut log = FollowedLog::new();
        log.append("one\n");
        assert_eq!(log.read_new(), "one");
        log.append("two\n");
        std::fs::rename(log.path(""), log.path(".1")).unwrap();
        assert_eq!(log.read_new(), "");
        log.append("one\n");
        assert_eq!(log.read_new(), "two|one");
        assert_eq!(log.read_new(), "");
    }

    #[test]
    fn follower_gets_each_line_once_across_a_truncation_or_is_told_of_the_gap() {
        let mut log = FollowedLog::new();
        let long = format!("{}\n", "x".repeat(CHECKSUM_BYTES));
        log.append(format!("dropped\n{long}"));
        log.read_new();
        std::fs::write(log.path(".1"), format!("{long}unread\n")).unwrap();
        // The file has grown past the old offset again.
        std::fs::write(log.path(""), "y".repeat(400) + "\n").unwrap();
        assert_eq!(log.read_new(), format!("unread|{}", "y".repeat(400)));
        std::fs::write(log.path(".1"), "much later\n").unwrap();
        std::fs::write(log.path(""), "now\n").unwrap();
        assert_eq!(log.read_new(), "gap:much later|now");
    }

    #[test]
    fn follower_waits_for_the_rest_of_a_line_but_not_forever() {
        let mut log = FollowedLog::new();
        log.append("");
        log.read_new();
        let now = std::time::SystemTime::now;
        log.append("one\ntw").set_modified(now()).unwrap();
        assert_eq!(log.read_new(), "one");
        log.append("o\nFATAL").set_modified(now() - PARTIAL_LINE_DELAY).unwrap();
        assert_eq!(log.read_new(), "two|FATAL");
    }

    #[test]
    fn secret_that_is_written_in_two_parts_is_masked_wherever_it_is_split() {
        let (secret, long_ago) = ("Swordfish-1234", std::time::SystemTime::UNIX_EPOCH);
        for before in ["is ".to_owned(), "x".repeat(LINE_BYTES_MAX)] {
            for (first, second) in (1..secret.len()).map(|index| secret.split_at(index)) {
                let mut log = FollowedLog::new();
                log.append("");
                log.read_new();
                log.append(format!("{before}{first}")).set_modified(long_ago).unwrap();
                assert_eq!(log.read_new(), "");
                log.append(format!("{second}\n"));
                assert_eq!(log.read_new(), format!("{before}(secret)"));
            }
        }
    }

    #[test]
    fn partial_secret_is_masked_in_the_first_read_and_after_the_program_has_exited() {
        let mut log = FollowedLog::new();
        log.append("is Swordf");
        assert_eq!(log.read_new(), "is (secret)");
        log.append("ish-1234\nlast Sword");
        assert_eq!(log.read_new(), "is (secret)");
        std::fs::rename(log.path(""), log.path(".1")).unwrap();
        log.append("new\n");
        assert_eq!(log.read_new(), "last (secret)|new");
    }

    #[test]
    fn flood_and_invalid_position_are_bounded() {
        let mut log = FollowedLog::new();
        log.append("x\n".repeat(READ_BYTES_MAX as usize) + "last\n");
        log.position = Some(Position::File(FilePosition(u64::MAX, u64::MAX, 0)));
        assert_eq!(log.read_new(), format!("gap:{}last", "x|".repeat(LIMITS.lines - 1)));
    }
}
