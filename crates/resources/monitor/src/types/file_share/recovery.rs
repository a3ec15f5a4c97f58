//! The state on the share's disk that lets NFS clients recover after a restart of Ganesha on any node.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

/// Ganesha's directories with one subdirectory for each client: of the current run, and of the previous one until the
/// grace period ends.
const CURRENT_CLIENTS: &str = "v4recov";
const PREVIOUS_CLIENTS: &str = "v4old";

/// The file with the epoch of the latest start.
const EPOCH: &str = "epoch";

/// Prepares the state directory for a start of Ganesha, and returns the epoch for that start.
pub(super) fn prepare_start(state: &Path, now: SystemTime) -> io::Result<u64> {
    // Ganesha deletes the previous clients when it starts. If it were restarted repeatedly within the grace period, it
    // would forget those that have not reconnected yet.
    let previous = state.join(PREVIOUS_CLIENTS);
    if previous.try_exists()? {
        merge_into(&previous, &state.join(CURRENT_CLIENTS))?;
    }
    let epoch = advance_epoch(state, now)?;
    File::open(state)?.sync_all()?;
    Ok(epoch)
}

/// Moves the contents of `from` into `to`, and removes `from`.
fn merge_into(from: &Path, to: &Path) -> io::Result<()> {
    if !to.try_exists()? || !from.is_dir() {
        return fs::rename(from, to);
    }
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        merge_into(&from.join(&name), &to.join(&name))?;
    }
    fs::remove_dir(from)
}

/// Records and returns an epoch that is higher than all earlier ones. The epoch is the write verifier and a part of
/// client IDs: clients resend their uncommitted writes only if it has changed. Ganesha's default, the time in seconds,
/// can repeat after a quick restart or on a node with another clock.
fn advance_epoch(state: &Path, now: SystemTime) -> io::Result<u64> {
    let last = match fs::read(state.join(EPOCH)) {
        // Ganesha uses 32 bits. The time replaces a damaged value.
        Ok(bytes) => String::from_utf8_lossy(&bytes).trim().parse::<u32>().unwrap_or(0),
        Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
        Err(error) => return Err(error),
    };
    let epoch = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs().max(u64::from(last) + 1);
    let temporary = state.join(EPOCH).with_extension("new");
    let mut file = File::create(&temporary)?;
    writeln!(file, "{epoch}")?;
    file.sync_all()?;
    fs::rename(temporary, state.join(EPOCH))?;
    Ok(epoch)
}

/// Returns the mount point of the file system that contains `dir`, unless that writes directory changes synchronously.
/// `mountinfo` is the text of `/proc/self/mountinfo`, and `dir` is canonical.
pub(super) fn mount_without_dirsync(mountinfo: &str, dir: &Path) -> Option<String> {
    let mounts = mountinfo.lines().filter_map(|line| {
        let mount_point = line.split(' ').nth(4)?.replace("\\040", " ");
        dir.starts_with(&mount_point).then_some((mount_point, line.rsplit(' ').next()?))
    });
    // Of several mounts at one mount point, the last is visible.
    let (mount_point, options) = mounts.max_by_key(|(mount_point, _)| mount_point.len())?;
    let is_synchronous = options.split(',').any(|option| matches!(option, "dirsync" | "sync" | "wsync"));
    (!is_synchronous).then_some(mount_point)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn epoch_increases_whatever_the_clock_says() {
        let state = tempfile::tempdir().unwrap();
        let start = |now_s| prepare_start(state.path(), UNIX_EPOCH + Duration::from_secs(now_s)).unwrap();
        assert_eq!([1_000, 1_000, 500, 2_000].map(start), [1_000, 1_001, 1_002, 2_000]);
        fs::write(state.path().join(EPOCH), b"\xff damaged").unwrap();
        assert_eq!(start(3_000), 3_000);
    }

    #[test]
    fn clients_of_an_interrupted_grace_period_are_kept_once() {
        let state = tempfile::tempdir().unwrap();
        for client in ["v4old/node0/slow", "v4old/node0/fast", "v4recov/node0/fast", "v4old/node0/long/name"]
        {
            fs::create_dir_all(state.path().join(client)).unwrap();
        }
        prepare_start(state.path(), UNIX_EPOCH).unwrap();
        for client in ["slow", "fast", "long/name"] {
            assert!(state.path().join("v4recov/node0").join(client).is_dir(), "{client}");
        }
        assert!(!state.path().join("v4old").exists());
    }

    #[test]
    fn innermost_mount_determines_whether_directories_are_synchronous() {
        let mountinfo = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n\
                         2 1 8:2 / /srv/my\\040data rw - xfs /dev/sdb rw,dirsync,attr2\n\
                         3 2 8:3 / /srv/my\\040data/other rw - ext4 /dev/sdc rw,errors=remount-ro\n";
        let found = |dir: &str| mount_without_dirsync(mountinfo, Path::new(dir));
        assert_eq!(found("/srv/my data/projects"), None);
        assert_eq!(found("/srv/my data/other/projects").as_deref(), Some("/srv/my data/other"));
        assert_eq!(found("/srv/my database").as_deref(), Some("/"));
    }
}
