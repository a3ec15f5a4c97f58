//! Timeline history files and WAL segments. The functions block, so call them through `Host::with_data_dir`.
//!
//! A promoted server takes the first timeline for which it has no history file. Two nodes that are promoted in a row
//! could thus take the same one, and neither replication nor `pg_rewind` would notice that their data differs. Before
//! a promotion, the missing files below the claimed epoch are therefore created, which makes the epoch the timeline.

use super::files::{sorted_file_names, sync_parent, unused_sibling};
use model::stored::{Lineage, LogPosition};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The content of the history file of a timeline that this data never had. PostgreSQL ignores comments.
const PLACEHOLDER: &str = "# Steadfast: this timeline was used by another node, or skipped.\n";
/// The number of ancestors in the record. A replica that missed more promotions is cloned again.
const FORKS_MAX: usize = 64;

/// Parses an LSN such as `0/1500718`.
pub(super) fn parse_lsn(text: &str) -> Option<u64> {
    let (high, low) = text.split_once('/')?;
    Some(u64::from(u32::from_str_radix(high, 16).ok()?) << 32 | u64::from(u32::from_str_radix(low, 16).ok()?))
}

pub(super) fn history_name(timeline: u64) -> String {
    format!("{timeline:08X}.history")
}

fn history_path(wal_dir: &Path, timeline: u64) -> PathBuf {
    wal_dir.join(history_name(timeline))
}

fn parse_fork(line: &str) -> Option<LogPosition> {
    let mut words = line.split_whitespace();
    Some(LogPosition { timeline: words.next()?.parse().ok()?, offset: parse_lsn(words.next()?)? })
}

pub(super) fn read_lineage(wal_dir: &Path, timeline: u64) -> io::Result<Lineage> {
    let mut forks: Vec<_> =
        fs::read_to_string(history_path(wal_dir, timeline))?.lines().filter_map(parse_fork).collect();
    forks.drain(..forks.len().saturating_sub(FORKS_MAX));
    Ok(Lineage { timeline, forks })
}

/// Creates the missing history files below `epoch`, for data on `timeline`. That includes its ancestors: a clone lacks
/// their files, but a replica on an older timeline requests every one.
pub(super) fn reserve_timeline(wal_dir: &Path, timeline: u64, epoch: u64) -> io::Result<()> {
    let history = optional_fs::read_text(history_path(wal_dir, timeline))?.unwrap_or_default();
    let forks = || history.lines().filter_map(|line| Some((parse_fork(line)?.timeline, line)));
    let oldest = forks().rev().take(FORKS_MAX).last().map_or(timeline, |(oldest, _)| oldest);
    for missing in oldest + 1..epoch {
        if optional_fs::is_present(history_path(wal_dir, missing))? {
            continue;
        }
        let ancestors: Vec<&str> =
            forks().filter(|(older, _)| *older < missing).map(|(_, line)| line).collect();
        let is_ancestor = forks().any(|(own, _)| own == missing);
        let text = if is_ancestor { ancestors.join("\n") + "\n" } else { PLACEHOLDER.to_owned() };
        file_store::write_atomic(&history_path(wal_dir, missing), text.as_bytes())?;
    }
    Ok(())
}

/// Removes the placeholders of a promotion that did not finish. A standby would try to follow the latest one.
pub(super) fn remove_trailing_placeholders(wal_dir: &Path) -> io::Result<()> {
    let histories = sorted_file_names(wal_dir)?.into_iter().rev().filter(|name| name.ends_with(".history"));
    for path in histories.map(|name| wal_dir.join(name)) {
        if optional_fs::read_text(&path)?.as_deref() != Some(PLACEHOLDER) {
            break;
        }
        fs::remove_file(path)?;
    }
    Ok(())
}

/// The file name of the WAL segment that contains `offset`.
pub(super) fn segment_name(timeline: u64, offset: u64, segment_bytes: u64) -> String {
    format!("{timeline:08X}{:08X}{:08X}", offset >> 32, (offset & 0xffff_ffff) / segment_bytes)
}

/// The offset at which a WAL segment with this file name starts.
pub(super) fn segment_offset(name: &str, segment_bytes: u64) -> Option<u64> {
    let part = |range| u64::from_str_radix(name.get(range).filter(|_| name.len() == 24)?, 16).ok();
    (part(8..16)? << 32).checked_add(part(16..24)?.checked_mul(segment_bytes)?)
}

/// Copies the WAL between two offsets to a sibling of the data directory, and returns that sibling.
pub(super) fn keep_wal(dir: &Path, from: u64, to: u64, segment_bytes: u64) -> io::Result<PathBuf> {
    use std::os::unix::fs::DirBuilderExt as _;
    let (wal_dir, kept) = (dir.join("pg_wal"), unused_sibling(dir, "diverged-wal"));
    fs::DirBuilder::new().mode(0o700).create(&kept)?;
    let is_diverged = |start: u64| start < to && start.saturating_add(segment_bytes) > from;
    let mut names = sorted_file_names(&wal_dir)?;
    names.retain(|name| segment_offset(name, segment_bytes).is_some_and(is_diverged));
    let copied = names.iter().try_for_each(|name| {
        fs::copy(wal_dir.join(name), kept.join(name))?;
        fs::File::open(kept.join(name))?.sync_all()?;
        sync_parent(&kept.join(name))
    });
    // The originals still exist, so an incomplete copy is of no use.
    copied.inspect_err(|_| drop(fs::remove_dir_all(&kept)))?;
    sync_parent(&kept)?;
    Ok(kept)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_timeline_fills_all_gaps_and_can_be_undone() {
        let dir = tempfile::tempdir().unwrap();
        let read = |timeline| fs::read_to_string(history_path(dir.path(), timeline)).ok();
        fs::write(history_path(dir.path(), 4), "1\t0/100\tx\n\n3\t0/200\ty\n").unwrap();
        reserve_timeline(dir.path(), 4, 7).unwrap();
        assert_eq!(read(3).as_deref(), Some("1\t0/100\tx\n"));
        assert!([2, 5, 6].iter().all(|timeline| read(*timeline).as_deref() == Some(PLACEHOLDER)));
        assert_eq!(read(7), None);

        remove_trailing_placeholders(dir.path()).unwrap();
        assert_eq!((read(2).is_some(), read(5), read(6)), (true, None, None));
        let forks = read_lineage(dir.path(), 4).unwrap().forks;
        assert_eq!(
            forks,
            [LogPosition { timeline: 1, offset: 0x100 }, LogPosition { timeline: 3, offset: 0x200 }]
        );
    }

    #[test]
    fn only_the_diverged_segments_are_kept() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("data");
        fs::create_dir_all(dir.join("pg_wal")).unwrap();
        let names = [
            "0000000200000000000000FE",
            "0000000200000000000000FF",
            "000000020000000100000000",
            "000000020000000100000001",
        ];
        for name in names.into_iter().chain(["00000002.history"]) {
            fs::write(dir.join("pg_wal").join(name), name).unwrap();
        }
        let kept = keep_wal(&dir, 0xff00_0010, 0x1_0000_0010, 16 << 20).unwrap();
        assert_eq!(sorted_file_names(&kept).unwrap(), names[1..3]);
    }
}
