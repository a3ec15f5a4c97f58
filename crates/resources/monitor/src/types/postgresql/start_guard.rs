//! Keeps other programs from starting a writable server, such as a unit of the distribution after a power cut.
//!
//! A server exits if it cannot write `postmaster.opts`, which it does once, before it starts any child process. Unlike
//! `standby.signal`, that file affects neither a running server that restarts its processes after a crash, nor backups.
//! These functions block, so call them through `Host::with_data_dir`.

use super::files::sync_parent;
use optional_fs::ignore_missing;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _, symlink};
use std::path::Path;

const OPTIONS_FILE: &str = "postmaster.opts";
/// The next version of that file. Backup tools omit files with this prefix.
const TEMPORARY_FILE: &str = "pgsql_tmp.steadfast-opts";
pub(super) const OWNER_WRITE: u32 = 0o200;

/// Lets any program start the server. `standby.signal` must exist.
pub(super) fn allow_start(dir: &Path) -> io::Result<()> {
    let path = dir.join(OPTIONS_FILE);
    match path.symlink_metadata() {
        Ok(file) if file.is_symlink() => fs::remove_file(&path).and_then(|()| sync_parent(&path)),
        Ok(file) if file.permissions().mode() & OWNER_WRITE == 0 => {
            fs::set_permissions(&path, fs::Permissions::from_mode(file.permissions().mode() | OWNER_WRITE))?;
            File::open(&path)?.sync_all()
        }
        other => ignore_missing(other.map(drop)),
    }
}

/// Allows a start until the next boot, with a symbolic link into `volatile_dir`, whose parent a boot empties. Nothing else
/// may create that directory.
pub(super) fn allow_start_until_boot(dir: &Path, volatile_dir: &Path) -> io::Result<()> {
    fs::create_dir_all(volatile_dir)?;
    replace_file(dir, |temporary| symlink(volatile_dir.join(OPTIONS_FILE), temporary))
}

/// Makes the file read-only. It keeps its content, which `pg_ctl status` shows.
pub(super) fn prevent_start(dir: &Path) -> io::Result<()> {
    let path = dir.join(OPTIONS_FILE);
    match path.symlink_metadata() {
        Ok(file) if file.is_file() && file.permissions().mode() & OWNER_WRITE == 0 => Ok(()),
        // This needs no free space.
        Ok(file) if file.is_file() => {
            fs::set_permissions(&path, fs::Permissions::from_mode(file.permissions().mode() & !0o222))?;
            File::open(&path)?.sync_all()
        }
        _ => replace_file(dir, |temporary| {
            let mut file = File::options().write(true).create_new(true).mode(0o400).open(temporary)?;
            file.write_all(&fs::read(&path).unwrap_or_default())?;
            file.sync_all()
        }),
    }
}

/// The file is never missing in between, which would allow a start.
fn replace_file(dir: &Path, create: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    let temporary = dir.join(TEMPORARY_FILE);
    ignore_missing(fs::remove_file(&temporary))?;
    create(&temporary)?;
    fs::rename(&temporary, dir.join(OPTIONS_FILE))?;
    sync_parent(&temporary)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_of_a_primary_is_possible_only_until_the_next_boot() {
        let (data, run) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (dir, volatile_dir) = (data.path(), run.path().join("start"));
        let path = dir.join(OPTIONS_FILE);
        // Root could write a read-only file.
        let start = || {
            path.metadata().ok().is_none_or(|file| !file.permissions().readonly())
                && fs::write(&path, "postgres").is_ok()
        };
        prevent_start(dir).unwrap();
        assert!(!start());
        allow_start_until_boot(dir, &volatile_dir).unwrap();
        assert!(start());
        prevent_start(dir).unwrap();
        assert!(!start() && !path.is_symlink());
        assert_eq!(fs::read_to_string(&path).unwrap(), "postgres");

        allow_start_until_boot(dir, &volatile_dir).unwrap();
        fs::remove_dir_all(&volatile_dir).unwrap();
        assert!(!start());
        for _ in ["a link", "a read-only file"] {
            allow_start(dir).unwrap();
            assert!(start());
            prevent_start(dir).unwrap();
            assert!(!start());
        }
    }
}
