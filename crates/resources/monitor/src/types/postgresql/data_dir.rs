//! File operations on the data directory and its siblings. They block, so call them through `Host::with_data_dir`.
//!
//! Data is never deleted. New data is prepared in the sibling `NAME.incomplete` and then renamed, so the data directory
//! is always empty or whole. The exception is a rewind, during which the sibling `NAME.rewinding` exists.

use super::files::{setting_name, sorted_file_names, sync_parent, unused_sibling};
use super::pid_file::find_postmaster;
use super::{start_guard, timelines};
use optional_fs::ignore_missing;
use replica_supervision::Contents;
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

/// An empty file in the data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Marker {
    /// Exists from the end of a rewind until the server is consistent. Until then the server may need WAL from the
    /// primary, and unlike after a base backup, the control file does not say so.
    Rewound,
    /// The server was promoted outside the cluster. The cluster may give the number of its timeline to another primary,
    /// and neither replication nor `pg_rewind` would notice that their data differs.
    UnclaimedTimeline,
    /// The data was recovered from a backup, and has not been promoted since.
    Restored,
    /// The server could not replay all WAL that it had received, and has not been promoted since.
    DamagedWal,
    /// An administrator accepts that the adoption empties unlogged tables.
    DiscardUnlogged,
    /// Makes the server start as a standby, even if an administrator starts it.
    StandbySignal,
    /// Makes the server recover from the archive. The server removes it at the end.
    RecoverySignal,
}

impl Marker {
    pub(super) fn path_in(self, dir: &Path) -> PathBuf {
        dir.join(match self {
            Self::Rewound => "steadfast.rewound",
            Self::UnclaimedTimeline => "steadfast.unclaimed-timeline",
            Self::Restored => "steadfast.restored",
            Self::DamagedWal => "steadfast.damaged-wal",
            Self::DiscardUnlogged => "steadfast.discard-unlogged",
            Self::StandbySignal => "standby.signal",
            Self::RecoverySignal => "recovery.signal",
        })
    }

    pub(super) fn exists(self, dir: &Path) -> io::Result<bool> {
        self.path_in(dir).try_exists()
    }

    /// Creates or removes the file durably.
    pub(super) fn set(self, dir: &Path, is_wanted: bool) -> io::Result<()> {
        let path = self.path_in(dir);
        if is_wanted == path.try_exists()? {
            return Ok(());
        }
        if is_wanted { File::create(&path).map(drop) } else { fs::remove_file(&path) }?;
        sync_parent(&path)
    }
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

/// Removes what an interrupted clone or initialization has left.
pub(super) fn discard_staging(dir: &Path) -> io::Result<()> {
    ignore_missing(fs::remove_dir_all(staging_dir(dir)))
}

/// Makes the staged data the data directory. The kernel refuses this unless the data directory is empty.
pub(super) fn install_staging(dir: &Path) -> io::Result<()> {
    remove_replication_overrides(&staging_dir(dir))?;
    fs::rename(staging_dir(dir), dir)?;
    mark_rewinding(dir, false)
}

pub(super) fn mark_rewinding(dir: &Path, is_rewinding: bool) -> io::Result<()> {
    let marker = rewind_marker(dir);
    if is_rewinding { File::create(&marker).map(drop) } else { ignore_missing(fs::remove_file(&marker)) }?;
    sync_parent(&marker)
}

pub(super) fn mark_damaged_wal(dir: &Path) -> io::Result<()> {
    Marker::DamagedWal.set(dir, true)
}

/// Records that a rewind has succeeded.
pub(super) fn finish_rewind(dir: &Path) -> io::Result<()> {
    mark_standby(dir)?;
    remove_replication_overrides(dir)?;
    Marker::Rewound.set(dir, true)?;
    Marker::UnclaimedTimeline.set(dir, false)?;
    mark_rewinding(dir, false)
}

/// The siblings that hold replaced data, which an administrator may remove.
pub(super) fn kept_siblings(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let (parent, own) = (dir.parent().unwrap_or(dir), dir.file_name().unwrap_or_default().to_string_lossy());
    let is_kept = |name: &String| {
        name.strip_prefix(&*own)
            .is_some_and(|rest| rest.starts_with(".replaced-") || rest.starts_with(".diverged-wal-"))
    };
    Ok(sorted_file_names(parent)?.into_iter().filter(is_kept).map(|name| parent.join(name)).collect())
}

/// Renames the data directory, and returns its new path.
pub(super) fn set_aside(dir: &Path) -> io::Result<PathBuf> {
    let kept = unused_sibling(dir, "replaced");
    fs::rename(dir, &kept)?;
    mark_rewinding(dir, false)?;
    Ok(kept)
}

/// Lets anyone start the server, but only as a standby.
pub(super) fn mark_standby(dir: &Path) -> io::Result<()> {
    if !optional_fs::is_present(dir.join("PG_VERSION"))? {
        return Ok(());
    }
    Marker::StandbySignal.set(dir, true)?;
    start_guard::allow_start(dir)
}

/// Removes what would prevent a start. No server may be running.
pub(super) fn prepare_start(dir: &Path) -> io::Result<()> {
    // After a reboot, another process may have the PID, and the server would refuse to start.
    let pid_file = dir.join("postmaster.pid");
    let pid = optional_fs::read_text(&pid_file)?
        .unwrap_or_default()
        .lines()
        .next()
        .and_then(|pid| pid.parse::<u32>().ok());
    if pid.is_none_or(|pid| Path::new(&format!("/proc/{pid}")).exists()) && find_postmaster(dir)?.is_none() {
        ignore_missing(fs::remove_file(pid_file))?;
    }
    timelines::remove_trailing_placeholders(&dir.join("pg_wal"))
}

/// Removes the `ALTER SYSTEM` settings that would override replication or end a standby's recovery.
pub(super) fn remove_replication_overrides(dir: &Path) -> io::Result<()> {
    remove_overrides(dir, |name| PROTECTED_SETTINGS.contains(&name) || name.starts_with("recovery_target"))
}

pub(super) fn remove_overrides(dir: &Path, is_forbidden: impl Fn(&str) -> bool) -> io::Result<()> {
    edit_overrides(dir, |line| is_forbidden(&setting_name(line)).then(String::new))
}

/// Replaces the lines of `postgresql.auto.conf` for which `edit` returns a text. The others keep their bytes, because
/// `ALTER SYSTEM` writes in the encoding of the database.
pub(super) fn edit_overrides(dir: &Path, edit: impl Fn(&str) -> Option<String>) -> io::Result<()> {
    let path = dir.join("postgresql.auto.conf");
    let before = optional_fs::read_bytes(&path)?.unwrap_or_default();
    let edit_line =
        |line: &[u8]| edit(&String::from_utf8_lossy(line)).map_or_else(|| line.to_vec(), String::into_bytes);
    let after: Vec<u8> = before.split_inclusive(|byte| *byte == b'\n').flat_map(edit_line).collect();
    if after == before { Ok(()) } else { file_store::write_atomic(&path, &after) }
}

#[cfg(test)]
mod tests {
    use super::super::files::read_config_file;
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
        fs::write(
            &path,
            b"search_path = 'caf\xe9'\nSynchronous_Standby_Names=''\nrecovery_target_name = 'x'\n",
        )
        .unwrap();
        remove_replication_overrides(dir.path()).unwrap();
        assert_eq!(fs::read(path).unwrap(), b"search_path = 'caf\xe9'\n");
    }

    #[test]
    fn unreadable_files_are_not_treated_as_missing() {
        type Operation = fn(&Path) -> io::Result<()>;
        let cases: [(&str, Operation); 7] = [
            ("pg_hba.conf", |dir| read_config_file(&dir.join("pg_hba.conf")).map(drop)),
            ("postgresql.auto.conf", remove_replication_overrides),
            ("PG_VERSION", mark_standby),
            ("postmaster.pid", prepare_start),
            ("pg_wal/00000002.history", prepare_start),
            ("pg_wal/00000002.history", |dir| timelines::reserve_timeline(&dir.join("pg_wal"), 2, 4)),
            ("pg_wal/00000003.history", |dir| timelines::reserve_timeline(&dir.join("pg_wal"), 2, 4)),
        ];
        for (name, operation) in cases {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join(name);
            fs::create_dir(dir.path().join("pg_wal")).unwrap();
            // Not even root can read a link to itself.
            std::os::unix::fs::symlink(&path, &path).unwrap();
            assert!(operation(dir.path()).expect_err(name).to_string().contains(name));
            fs::remove_file(path).unwrap();
            operation(dir.path()).unwrap();
        }
    }
}
