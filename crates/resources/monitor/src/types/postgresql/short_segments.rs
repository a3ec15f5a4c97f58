//! Repairs WAL segment files that are too short.
//!
//! PostgreSQL recycles a segment file without checking its size, and `pg_rewind` copies it to other nodes. A replica that
//! receives WAL into such a file acknowledges it, but cannot replay the last page, which it reads only whole. Its
//! promotion would lose the commits in that page.

use super::files::sorted_file_names;
use super::operation::{OperationResult, failed};
use super::server::Server;
use super::timelines::segment_offset;
use std::path::Path;
use std::{fs, io};

/// The server must be stopped, or a standby that no longer receives WAL.
pub(super) async fn repair_wal_files(server: &Server, segment_bytes: u64) -> OperationResult<()> {
    let repair = move |dir: &Path| repair_short_segments(&dir.join("pg_wal"), segment_bytes);
    for name in server.host.with_data_dir(repair).await? {
        tracing::warn!(id = %server.spec.id, name, "removed or extended a truncated WAL file");
    }
    Ok(())
}

/// The same for a standby that accepts connections. Its control file may be changing, so the size comes from a query.
pub(super) async fn repair_wal_files_of_standby(server: &mut Server) -> OperationResult<()> {
    let row = server.query_row("SELECT pg_size_bytes(current_setting('wal_segment_size'))").await?;
    let segment_bytes = row.number_at(0).ok_or_else(|| failed("the server reported no WAL segment size"))?;
    repair_wal_files(server, segment_bytes).await
}

/// Removes the empty segment files, and fills the other short ones with zeros, as a new file is. Returns the names of both.
///
/// An empty file is not filled, because it could then be archived in the place of the lost segment.
fn repair_short_segments(wal_dir: &Path, segment_bytes: u64) -> io::Result<Vec<String>> {
    let mut repaired = Vec::new();
    for name in sorted_file_names(wal_dir)? {
        let path = wal_dir.join(&name);
        if segment_offset(&name, segment_bytes).is_none() {
            continue;
        }
        match optional_fs::read_metadata(&path)?.map(|metadata| metadata.len()) {
            Some(0) => optional_fs::remove_if_present(&path)?,
            Some(bytes) if bytes < segment_bytes => extend_file(&path, segment_bytes)?,
            _ => continue,
        }
        repaired.push(name);
    }
    Ok(repaired)
}

fn extend_file(path: &Path, bytes: u64) -> io::Result<()> {
    let extend = || {
        let file = fs::File::options().write(true).open(path)?;
        file.set_len(bytes)?;
        file.sync_all()
    };
    extend()
        .map_err(|error| io::Error::new(error.kind(), format!("cannot extend {}: {error}", path.display())))
}

#[cfg(test)]
mod tests {
    use super::super::timelines::segment_name;
    use super::*;

    const SEGMENT_BYTES: u64 = 8;

    #[test]
    fn empty_segment_is_removed_and_short_one_keeps_its_contents() {
        let dir = tempfile::tempdir().unwrap();
        let [empty, short, whole] =
            [1, 2, 3].map(|number| segment_name(1, number * SEGMENT_BYTES, SEGMENT_BYTES));
        let partial = format!("{short}.partial");
        let files = [
            (&*empty, ""),
            (&short, "abc"),
            (&whole, "12345678"),
            (&partial, "abc"),
            ("00000002.history", ""),
        ];
        files.iter().for_each(|(name, contents)| fs::write(dir.path().join(name), contents).unwrap());

        assert_eq!(repair_short_segments(dir.path(), SEGMENT_BYTES).unwrap(), [&*empty, &short]);
        let found = files.map(|(name, _)| optional_fs::read_text(dir.path().join(name)).unwrap());
        assert_eq!(
            found.each_ref().map(Option::as_deref),
            [None, Some("abc\0\0\0\0\0"), Some("12345678"), Some("abc"), Some("")]
        );
        assert!(repair_short_segments(dir.path(), SEGMENT_BYTES).unwrap().is_empty());
    }

    #[test]
    fn unreadable_segment_is_not_treated_as_missing() {
        let dir = tempfile::tempdir().unwrap();
        let name = segment_name(1, 0, SEGMENT_BYTES);
        // Not even root can read a link to itself.
        std::os::unix::fs::symlink(&name, dir.path().join(&name)).unwrap();
        assert!(repair_short_segments(dir.path(), SEGMENT_BYTES).unwrap_err().to_string().contains(&name));
    }
}
