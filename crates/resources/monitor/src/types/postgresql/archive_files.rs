//! The files that record what has been archived. The functions block, so call them through `Host::with_data_dir`.
//!
//! The server archives the files that are marked `.ready`. A standby marks everything `.done`, so after a promotion it
//! would omit what the former primary had not archived yet. [`Progress`] records from where on those marks are untrue.

use super::files::sorted_file_names;
use super::timelines::{segment_name, segment_offset};
use model::NodeId;
use model::stored::{Lineage, LogPosition};
use optional_fs::ignore_missing;
use std::path::{Path, PathBuf};
use std::{fs, io};

const PROGRESS_FILE: &str = "steadfast.archived";

/// The knowledge of an instance about the archive. Clones and rewinds copy it from the primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Progress {
    /// All segments before this position have been archived.
    pub(super) position: LogPosition,
    /// The node whose marks are true, because it has streamed nothing since it was the primary.
    pub(super) archiver: Option<NodeId>,
}

impl Progress {
    pub(super) fn read(dir: &Path) -> io::Result<Option<Self>> {
        let text = optional_fs::read_text(dir.join(PROGRESS_FILE))?.unwrap_or_default();
        let archiver = text.split_whitespace().nth(2).and_then(|id| id.parse().ok()).map(NodeId);
        Ok(parse_position(&text).map(|position| Self { position, archiver }))
    }

    /// Writes the file, unless it is current.
    pub(super) fn save(self, dir: &Path) -> io::Result<()> {
        if Self::read(dir)? == Some(self) {
            return Ok(());
        }
        let archiver = self.archiver.map(|id| format!(" {id}")).unwrap_or_default();
        let text = format!("{}{archiver}\n", format_position(self.position));
        file_store::write_atomic(&dir.join(PROGRESS_FILE), text.as_bytes())
    }

    pub(super) fn remove(dir: &Path) -> io::Result<()> {
        ignore_missing(fs::remove_file(dir.join(PROGRESS_FILE)))
    }
}

pub(super) fn format_position(position: LogPosition) -> String {
    format!("{} {}", position.timeline, position.offset)
}

pub(super) fn parse_position(text: &str) -> Option<LogPosition> {
    let mut numbers = text.split_whitespace().map(str::parse);
    Some(LogPosition { timeline: numbers.next()?.ok()?, offset: numbers.next()?.ok()? })
}

/// The offset up to which a position shows that the WAL of `lineage` is archived. Its timeline may have been left earlier.
pub(super) fn common_offset(lineage: &Lineage, position: LogPosition) -> Option<u64> {
    let fork = lineage.forks.iter().find(|fork| fork.timeline == position.timeline);
    let end = if position.timeline == lineage.timeline { u64::MAX } else { fork?.offset };
    Some(position.offset.min(end))
}

fn mark_path(dir: &Path, name: &str, mark: &str) -> PathBuf {
    dir.join(format!("pg_wal/archive_status/{name}.{mark}"))
}

/// Whether the server knows of the file: it has archived it, or is going to.
pub(super) fn has_mark(dir: &Path, name: &str) -> bool {
    ["ready", "done"].iter().any(|mark| mark_path(dir, name, mark).exists())
}

pub(super) fn is_ready(dir: &Path, name: &str) -> bool {
    optional_fs::may_exist(mark_path(dir, name, "ready"))
}

/// Makes the server archive these files. The marks are durable when this returns.
pub(super) fn mark_ready(dir: &Path, names: &[String]) -> io::Result<()> {
    for name in names {
        fs::write(mark_path(dir, name, "ready"), "")?;
        ignore_missing(fs::remove_file(mark_path(dir, name, "done")))?;
    }
    if names.is_empty() { Ok(()) } else { file_store::sync_dir(&dir.join("pg_wal/archive_status")) }
}

pub(super) fn mark_done(dir: &Path, name: &str) -> io::Result<()> {
    ignore_missing(fs::rename(mark_path(dir, name, "ready"), mark_path(dir, name, "done")))
}

/// Marks the segments that end by `archived` as done. Returns the offset of the first one that is still ready.
pub(super) fn settle_marks(dir: &Path, archived: u64, segment_bytes: u64) -> io::Result<Option<u64>> {
    let mut first = None::<u64>;
    for file in sorted_file_names(&dir.join("pg_wal/archive_status"))? {
        let Some(name) = file.strip_suffix(".ready") else { continue };
        match segment_offset(name, segment_bytes) {
            Some(start) if start.saturating_add(segment_bytes) <= archived => mark_done(dir, name)?,
            Some(start) => first = Some(first.map_or(start, |first| first.min(start))),
            None => {}
        }
    }
    Ok(first)
}

/// The complete segments of the ancestors from `offset` on. The segment with a fork belongs to the later timeline.
fn inherited_segments(lineage: &Lineage, offset: u64, segment_bytes: u64) -> impl Iterator<Item = String> {
    (offset / segment_bytes..).map_while(move |number| {
        let owner = lineage.forks.iter().find(|fork| number < fork.offset / segment_bytes)?;
        Some(segment_name(owner.timeline, number * segment_bytes, segment_bytes))
    })
}

/// Makes a new primary archive the segments of its ancestors from `offset` on. Those that it lacks are listed in
/// [`gap_file`].
pub(super) fn inherit_segments(
    dir: &Path,
    lineage: &Lineage,
    offset: u64,
    segment_bytes: u64,
) -> io::Result<()> {
    let (present, missing): (Vec<String>, Vec<String>) = inherited_segments(lineage, offset, segment_bytes)
        .partition(|name| dir.join("pg_wal").join(name).exists());
    if !missing.is_empty() {
        let earlier = optional_fs::read_text(gap_file(dir))?.unwrap_or_default();
        file_store::write_atomic(&gap_file(dir), (earlier + &missing.join("\n") + "\n").as_bytes())?;
    }
    mark_ready(dir, &present)
}

/// Makes a primary that is promoted again archive the segments from `offset` on that it has completed, but that a crash has
/// left without a mark. It has recovered as a standby, which marks nothing. Returns whether there were any.
pub(super) fn mark_own_segments(
    dir: &Path,
    lineage: &Lineage,
    offset: u64,
    segment_bytes: u64,
) -> io::Result<bool> {
    let is_unmarked =
        |name: &String| optional_fs::may_exist(dir.join("pg_wal").join(name)) && !has_mark(dir, name);
    let unmarked: Vec<String> =
        inherited_segments(lineage, offset, segment_bytes).filter(is_unmarked).collect();
    mark_ready(dir, &unmarked).map(|()| !unmarked.is_empty())
}

/// Restores the segments that a replica needs to follow several promotions within one segment.
///
/// The server streams the end of a timeline from the next timeline's file. If that timeline ends in the same segment, a
/// promotion with archiving renames the file to `.partial`, and the server no longer finds it.
pub(super) fn restore_partial_segments(dir: &Path, lineage: &Lineage, segment_bytes: u64) -> io::Result<()> {
    for (earlier, later) in lineage.forks.iter().zip(lineage.forks.iter().skip(1)) {
        let name = segment_name(later.timeline, earlier.offset, segment_bytes);
        let segment = dir.join("pg_wal").join(&name);
        let (partial, copy) = (segment.with_extension("partial"), segment.with_extension("new"));
        if !optional_fs::is_present(&partial)? || optional_fs::is_present(&segment)? {
            continue;
        }
        // The archive must not receive an incomplete segment under this name.
        file_store::write_atomic(&mark_path(dir, &name, "done"), b"")?;
        // The server recycles both names, so a hard link would make two later segments share their contents.
        let copied = fs::copy(&partial, &copy).and_then(|_| fs::File::open(&copy)?.sync_all());
        copied.inspect_err(|_| drop(fs::remove_file(&copy)))?;
        fs::rename(&copy, &segment)?;
    }
    Ok(())
}

/// A sibling of the data directory, which raises an alarm until an administrator removes it.
pub(super) fn gap_file(dir: &Path) -> PathBuf {
    dir.with_added_extension("archive-gap")
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEGMENT: u64 = 16 << 20;

    /// Timeline 2 ends within segment 4, and timeline 5 within segment 6.
    fn lineage() -> Lineage {
        let fork = |timeline, segment: u64| LogPosition { timeline, offset: segment * SEGMENT + 100 };
        Lineage { timeline: 7, forks: vec![fork(2, 4), fork(5, 6)] }
    }

    #[test]
    fn new_primary_archives_the_complete_segments_of_its_ancestors_and_lists_the_missing_ones() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("data");
        fs::create_dir_all(dir.join("pg_wal/archive_status")).unwrap();
        let name = |timeline, segment: u64| segment_name(timeline, segment * SEGMENT, SEGMENT);
        for (timeline, segment) in [(2, 1), (2, 3), (2, 4), (5, 4), (5, 5), (5, 6), (7, 6)] {
            fs::write(dir.join("pg_wal").join(name(timeline, segment)), "").unwrap();
            fs::write(mark_path(&dir, &name(timeline, segment), "done"), "").unwrap();
        }
        let ready = || {
            let marks = sorted_file_names(&dir.join("pg_wal/archive_status")).unwrap();
            Vec::from_iter(marks.iter().filter_map(|mark| Some(mark.strip_suffix(".ready")?.to_owned())))
        };
        inherit_segments(&dir, &lineage(), 2 * SEGMENT, SEGMENT).unwrap();
        assert_eq!(ready(), [name(2, 3), name(5, 4), name(5, 5)]);
        assert_eq!(fs::read_to_string(gap_file(&dir)).unwrap(), "000000020000000000000002\n");
        assert_eq!(settle_marks(&dir, 4 * SEGMENT + 100, SEGMENT).unwrap(), Some(4 * SEGMENT));
        assert_eq!(ready(), [name(5, 4), name(5, 5)]);
    }

    #[test]
    fn primary_that_is_promoted_again_archives_its_unmarked_segments() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        fs::create_dir_all(dir.join("pg_wal/archive_status")).unwrap();
        let names = [(5, 4), (5, 5), (5, 6), (7, 6)]
            .map(|(timeline, at)| segment_name(timeline, at * SEGMENT, SEGMENT));
        names.iter().for_each(|name| fs::write(dir.join("pg_wal").join(name), "").unwrap());
        fs::write(mark_path(dir, &names[0], "done"), "").unwrap();
        for has_marked in [true, false] {
            assert_eq!(mark_own_segments(dir, &lineage(), 3 * SEGMENT, SEGMENT).unwrap(), has_marked);
            assert_eq!(names.each_ref().map(|name| is_ready(dir, name)), [false, true, false, false]);
        }
    }

    #[test]
    fn only_the_partial_segment_in_which_its_timeline_began_is_restored_and_it_is_not_archived() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, wal_dir) = (dir.path(), dir.path().join("pg_wal"));
        fs::create_dir_all(wal_dir.join("archive_status")).unwrap();
        let mut lineage = lineage();
        lineage.forks.push(LogPosition { timeline: 6, offset: 6 * SEGMENT + 200 });
        let names =
            [(2, 4), (5, 6), (6, 6)].map(|(timeline, at)| segment_name(timeline, at * SEGMENT, SEGMENT));
        let write_partials = |text| {
            names
                .iter()
                .for_each(|name| fs::write(wal_dir.join(name).with_extension("partial"), text).unwrap());
        };
        // The second round shows that the copy is a separate file, and is made only once.
        for text in ["first", "second"] {
            write_partials(text);
            restore_partial_segments(dir, &lineage, SEGMENT).unwrap();
            let restored = names.each_ref().map(|name| fs::read_to_string(wal_dir.join(name)).ok());
            assert_eq!(restored, [None, None, Some("first".to_owned())]);
            assert_eq!(
                sorted_file_names(&wal_dir.join("archive_status")).unwrap(),
                [format!("{}.done", names[2])]
            );
        }
    }

    #[test]
    fn position_counts_only_up_to_the_end_of_its_timeline() {
        let common = |timeline| common_offset(&lineage(), LogPosition { timeline, offset: 9 * SEGMENT });
        assert_eq!([2, 3, 7].map(common), [Some(4 * SEGMENT + 100), None, Some(9 * SEGMENT)]);
    }

    #[test]
    fn progress_is_read_as_it_was_saved_and_a_damaged_file_is_none() {
        let dir = tempfile::tempdir().unwrap();
        for archiver in [None, Some(NodeId(3))] {
            let progress = Progress { position: LogPosition { timeline: 2, offset: SEGMENT }, archiver };
            progress.save(dir.path()).unwrap();
            assert_eq!(Progress::read(dir.path()).unwrap(), Some(progress));
        }
        for text in ["", "2", "2 x", "-1 5"] {
            fs::write(dir.path().join(PROGRESS_FILE), text).unwrap();
            assert_eq!(Progress::read(dir.path()).unwrap(), None);
        }
    }
}
