//! Derives the directories in which a service keeps state. Logs, caches, locks and temporary files are no state.

use crate::ProcessScan;
use rustix::fs::{AtFlags, CWD, FileType, StatxFlags};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

/// The directories in which each service has a subdirectory for its state, according to the FHS.
const STATE_PARENTS: [&str; 2] = ["/var/lib", "/var/spool"];

const KERNEL_DIRS: [&str; 3] = ["/dev", "/proc", "/sys"];

/// A file is no state if a directory in its path has one of these names.
const VOLATILE_DIR_NAMES: [&str; 7] = ["cache", "lock", "log", "logs", "run", "temp", "tmp"];

const VOLATILE_EXTENSIONS: [&str; 6] = ["lck", "lock", "log", "out", "pid", "tmp"];

/// Root and `nobody` own the files of many services.
const SHARED_USER_IDS: [u32; 2] = [0, 65_534];

impl ProcessScan {
    /// The directories with the service's state. Some services write only at long intervals or at their exit, so a
    /// directory also counts if it was made for the service.
    pub fn find_state_dirs(&self) -> io::Result<BTreeSet<PathBuf>> {
        let mut dirs = self.used_state_dirs();
        let users: Vec<u32> =
            self.user_ids.iter().copied().filter(|id| !SHARED_USER_IDS.contains(id)).collect();
        for parent in STATE_PARENTS.iter().filter(|_| !users.is_empty()) {
            // A chroot belongs to the service's user although the service writes nothing there.
            let candidates =
                optional_fs::list_dir(parent)?.into_iter().filter(|dir| !self.root_dirs.contains(dir));
            dirs.extend(candidates.filter(|dir| {
                find_dir_owner(dir).is_some_and(|id| users.contains(&id) && is_named_after_user(dir, id))
            }));
        }
        Ok(dirs)
    }

    fn used_state_dirs(&self) -> BTreeSet<PathBuf> {
        let written = self.written_files.iter().filter(|file| is_durable_file(file)).map(|file| {
            let parent = file.parent().filter(|dir| dir.parent().is_some());
            find_service_dir(file).or(parent).unwrap_or(file)
        });
        let working = self.working_dirs.iter().filter_map(|dir| find_service_dir(dir));
        let declared = self.declared_dirs.iter().map(PathBuf::as_path).filter(|dir| dir.is_absolute());
        written
            .chain(working)
            .chain(declared)
            .filter(|dir| dir.to_str().is_some())
            .map(Path::to_owned)
            .collect()
    }
}

/// Whether the file is neither the kernel's nor volatile.
pub(crate) fn is_durable_file(file: &Path) -> bool {
    let is_volatile_dir =
        |name: &std::ffi::OsStr| VOLATILE_DIR_NAMES.iter().any(|volatile| name == *volatile);
    !KERNEL_DIRS.iter().any(|dir| file.starts_with(dir))
        && !file.as_os_str().as_encoded_bytes().ends_with(b" (deleted)")
        && !file.parent().is_some_and(|dir| dir.iter().any(is_volatile_dir))
        && !file.extension().is_some_and(|end| VOLATILE_EXTENSIONS.iter().any(|volatile| end == *volatile))
}

/// The entry of one of the [`STATE_PARENTS`] that contains the path.
pub(crate) fn find_service_dir(path: &Path) -> Option<&Path> {
    path.ancestors().find(|dir| STATE_PARENTS.iter().any(|parent| dir.parent() == Some(Path::new(parent))))
}

/// A user such as `www-data` also owns the directories of other services. System users may have a leading underscore.
fn is_named_after_user(dir: &Path, user_id: u32) -> bool {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let is_user =
        |name: String| process::local_account(&name).is_some_and(|account| account.ids.uid == user_id);
    [name.to_string(), format!("_{name}")].into_iter().any(is_user)
}

/// Uses cached attributes, so that the mount point of an unreachable server does not block.
fn find_dir_owner(path: &Path) -> Option<u32> {
    let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::NO_AUTOMOUNT | AtFlags::STATX_DONT_SYNC;
    let found = rustix::fs::statx(CWD, path, flags, StatxFlags::TYPE | StatxFlags::UID).ok()?;
    (FileType::from_raw_mode(found.stx_mode.into()) == FileType::Directory).then_some(found.stx_uid)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paths(texts: &[&str]) -> BTreeSet<PathBuf> {
        texts.iter().map(PathBuf::from).collect()
    }

    #[test]
    fn logs_caches_locks_and_temporary_files_are_no_state() {
        let written_files = paths(&[
            "/var/log/kea/dhcp4",
            "/var/cache/bind/managed-keys.bind.jnl",
            "/run/kea/kea-dhcp4.kea-dhcp4.pid",
            "/opt/tomcat/logs/localhost_access_log.txt",
            "/opt/app/server.log",
            "/var/lib/postfix/master.lock",
            "/var/tmp/sort1",
            "/dev/net/tun",
            "/memfd:buffer (deleted)",
        ]);
        let scan =
            ProcessScan { written_files, working_dirs: paths(&["/", "/opt/app"]), ..Default::default() };
        assert_eq!(scan.used_state_dirs(), paths(&[]));
    }

    #[test]
    fn directory_belongs_to_a_service_only_if_it_has_the_name_of_its_user() {
        assert!(is_named_after_user(Path::new("/var/lib/root"), 0));
        assert!(
            !is_named_after_user(Path::new("/var/lib/root"), 33)
                && !is_named_after_user(Path::new("/var/lib/shop"), 0)
        );
    }

    #[test]
    fn state_is_named_by_the_directory_of_its_service() {
        let scan = ProcessScan {
            written_files: paths(&["/var/lib/samba/private/passdb.tdb", "/opt/app/db/app.sqlite", "/app.db"]),
            working_dirs: paths(&["/var/spool/postfix/active"]),
            declared_dirs: paths(&["/var/lib/kea", ""]),
            ..Default::default()
        };
        let expected = ["/var/lib/samba", "/opt/app/db", "/app.db", "/var/spool/postfix", "/var/lib/kea"];
        assert_eq!(scan.used_state_dirs(), paths(&expected));
    }
}
