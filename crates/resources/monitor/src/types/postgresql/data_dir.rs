//! File operations on the data directory and its siblings. They block, so call them through `Host::with_data_dir`.
//!
//! Data is never deleted. New data is prepared in the sibling `NAME.incomplete` and then renamed, so the data directory
//! is always empty or whole. The exception is a rewind, during which the sibling `NAME.rewinding` exists.

use super::preflight::find_postmaster;
use super::timelines;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// Settings that `ALTER SYSTEM` must not override, and that the command line cannot fix because they change.
pub(super) const PROTECTED_SETTINGS: [&str; 5] = [
    "synchronous_standby_names",
    "synchronous_commit",
    "primary_conninfo",
    "primary_slot_name",
    "recovery_min_apply_delay",
];

/// A file in the data directory from the end of a rewind until the server is consistent. Until then the server may need
/// WAL from the primary, and unlike after a base backup, the control file does not say so.
const REWOUND_MARKER: &str = "steadfast.rewound";

/// A file in the data directory whose server was promoted outside the cluster. The cluster may give the number of its
/// timeline to another primary, and neither replication nor `pg_rewind` would notice that their data differs.
const UNCLAIMED_TIMELINE_MARKER: &str = "steadfast.unclaimed-timeline";

/// The contents of a data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Contents {
    /// The directory is empty or missing.
    Empty,
    Database,
    /// A rewind was interrupted, so the data is inconsistent.
    HalfRewound,
    /// Files that are not a database.
    Other,
}

pub(super) fn inspect_contents(dir: &Path) -> io::Result<Contents> {
    let is_empty = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => true,
        entries => entries?.next().is_none(),
    };
    Ok(match is_empty {
        true => Contents::Empty,
        false if rewind_marker(dir).try_exists()? => Contents::HalfRewound,
        false if dir.join("PG_VERSION").try_exists()? => Contents::Database,
        false => Contents::Other,
    })
}

pub(super) fn staging_dir(dir: &Path) -> PathBuf {
    dir.with_added_extension("incomplete")
}

fn rewind_marker(dir: &Path) -> PathBuf {
    dir.with_added_extension("rewinding")
}

/// Treats a missing file as removed.
pub(super) fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// Makes the entry of `path` in its parent directory durable.
pub(super) fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(path.parent().unwrap_or(path))?.sync_all()
}

/// Removes what an interrupted clone or initialization has left.
pub(super) fn discard_staging(dir: &Path) -> io::Result<()> {
    ignore_missing(fs::remove_dir_all(staging_dir(dir)))
}

/// Makes the staged data the data directory. The kernel refuses this unless the data directory is empty.
pub(super) fn install_staging(dir: &Path) -> io::Result<()> {
    fs::rename(staging_dir(dir), dir)?;
    mark_rewinding(dir, false)
}

pub(super) fn mark_rewinding(dir: &Path, is_rewinding: bool) -> io::Result<()> {
    let marker = rewind_marker(dir);
    if is_rewinding { File::create(&marker).map(drop) } else { ignore_missing(fs::remove_file(&marker)) }?;
    sync_parent(&marker)
}

/// Records that a rewind has succeeded.
pub(super) fn finish_rewind(dir: &Path) -> io::Result<()> {
    mark_standby(dir)?;
    let marker = dir.join(REWOUND_MARKER);
    File::create(&marker).and_then(|_| sync_parent(&marker))?;
    mark_timeline_unclaimed(dir, false)?;
    mark_rewinding(dir, false)
}

pub(super) fn mark_timeline_unclaimed(dir: &Path, is_unclaimed: bool) -> io::Result<()> {
    let marker = dir.join(UNCLAIMED_TIMELINE_MARKER);
    if is_unclaimed == marker.try_exists()? {
        return Ok(());
    }
    if is_unclaimed { File::create(&marker).map(drop) } else { fs::remove_file(&marker) }?;
    sync_parent(&marker)
}

pub(super) fn has_unclaimed_timeline(dir: &Path) -> io::Result<bool> {
    dir.join(UNCLAIMED_TIMELINE_MARKER).try_exists()
}

/// Whether the data was rewound, and its server has not become consistent since.
pub(super) fn is_rewound(dir: &Path) -> io::Result<bool> {
    dir.join(REWOUND_MARKER).try_exists()
}

/// Records that the server is consistent. This must be durable before it can be promoted.
pub(super) fn mark_consistent(dir: &Path) -> io::Result<()> {
    let marker = dir.join(REWOUND_MARKER);
    if is_rewound(dir)? { fs::remove_file(&marker).and_then(|()| sync_parent(&marker)) } else { Ok(()) }
}

/// An unused sibling such as `NAME.replaced-2`.
pub(super) fn unused_sibling(dir: &Path, label: &str) -> PathBuf {
    let mut candidates = (1u32..).map(|number| dir.with_added_extension(format!("{label}-{number}")));
    candidates.find(|path| path.symlink_metadata().is_err()).unwrap_or_default()
}

/// Renames the data directory, and returns its new path.
pub(super) fn set_aside(dir: &Path) -> io::Result<PathBuf> {
    let kept = unused_sibling(dir, "replaced");
    fs::rename(dir, &kept)?;
    mark_rewinding(dir, false)?;
    Ok(kept)
}

/// Makes the server start as a standby, even if an administrator starts it.
pub(super) fn mark_standby(dir: &Path) -> io::Result<()> {
    let signal = dir.join("standby.signal");
    match dir.join("PG_VERSION").exists() && !signal.exists() {
        true => File::create(&signal).and_then(|_| sync_parent(&signal)),
        false => Ok(()),
    }
}

/// Removes what would prevent a start or override the replication settings. No server may be running.
pub(super) fn prepare_start(dir: &Path) -> io::Result<()> {
    // After a reboot, another process may have the PID, and the server would refuse to start.
    let pid_file = dir.join("postmaster.pid");
    let pid = fs::read_to_string(&pid_file)
        .unwrap_or_default()
        .lines()
        .next()
        .and_then(|pid| pid.parse::<u32>().ok());
    if pid.is_none_or(|pid| Path::new(&format!("/proc/{pid}")).exists()) && find_postmaster(dir).is_none() {
        ignore_missing(fs::remove_file(pid_file))?;
    }
    timelines::remove_trailing_placeholders(&dir.join("pg_wal"))?;
    let path = dir.join("postgresql.auto.conf");
    let overrides = fs::read_to_string(&path).unwrap_or_default();
    let is_allowed = |line: &&str| {
        let name = line.trim_start().split([' ', '=', '\t']).next().unwrap_or_default().to_ascii_lowercase();
        !PROTECTED_SETTINGS.contains(&name.as_str()) && !name.starts_with("recovery_target")
    };
    let kept: Vec<&str> = overrides.lines().filter(is_allowed).collect();
    if kept.len() != overrides.lines().count() {
        file_store::write_atomic(&path, (kept.join("\n") + "\n").as_bytes())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn staged_data_never_replaces_existing_files() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("15.main");
        assert_eq!(inspect_contents(&dir).unwrap(), Contents::Empty);
        for path in [&dir, &staging_dir(&dir)] {
            fs::create_dir(path).unwrap();
        }
        fs::write(dir.join("notes"), "x").unwrap();
        fs::write(staging_dir(&dir).join("PG_VERSION"), "15").unwrap();
        assert_eq!(inspect_contents(&dir).unwrap(), Contents::Other);
        assert!(install_staging(&dir).is_err());
        mark_rewinding(&dir, true).unwrap();
        assert_eq!(inspect_contents(&dir).unwrap(), Contents::HalfRewound);

        assert!(set_aside(&dir).unwrap().join("notes").exists());
        install_staging(&dir).unwrap();
        assert_eq!(inspect_contents(&dir).unwrap(), Contents::Database);
        assert_eq!(set_aside(&dir).unwrap(), parent.path().join("15.main.replaced-2"));
    }

    #[test]
    fn start_removes_only_the_overrides_of_replication() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("postgresql.auto.conf");
        fs::create_dir(dir.path().join("pg_wal")).unwrap();
        fs::write(&path, "work_mem = '8MB'\nSynchronous_Standby_Names=''\nrecovery_target_name = 'x'\n")
            .unwrap();
        prepare_start(dir.path()).unwrap();
        assert_eq!(fs::read_to_string(path).unwrap(), "work_mem = '8MB'\n");
    }
}
