//! Recovers a backup that an administrator has put into the data directory, up to its recovery target.
//!
//! The server does that as it would without the cluster, except that it accepts no TCP connections and archives nothing.
//! It ends on a timeline of its own, and is then restarted as a standby, which only an administrator's consent promotes.

use super::archive_files::Progress;
use super::data_dir::{self, Marker};
use super::files::{read_config_file, setting_name};
use replica_supervision::Restore;
use std::io;
use std::path::Path;

/// The settings that end a recovery early.
pub(super) const RECOVERY_TARGETS: [&str; 5] = [
    "recovery_target",
    "recovery_target_lsn",
    "recovery_target_name",
    "recovery_target_time",
    "recovery_target_xid",
];

/// The settings of the server that recovers the backup.
pub(super) const SETTINGS: [&str; 4] =
    ["archive_mode=off", "hot_standby=off", "listen_addresses=", "recovery_target_action=promote"];

fn sets_target(text: &str) -> bool {
    text.lines().any(|line| {
        let value = line.trim_start().trim_start_matches(|c: char| c.is_ascii_alphabetic() || c == '_');
        let value = value.trim_start_matches([' ', '\t', '=']);
        RECOVERY_TARGETS.contains(&setting_name(line).as_str())
            && !value.is_empty()
            && !value.starts_with("''")
    })
}

/// A target in `postgresql.conf` counts only with `recovery.signal`, because it stays there after the recovery.
pub(super) fn find_request(dir: &Path, config_dir: &Path) -> io::Result<Option<Restore>> {
    let has_target = |path: &Path| read_config_file(path).map(|text| sets_target(&text));
    let is_signalled = Marker::RecoverySignal.exists(dir)?;
    let is_targeted = (is_signalled && has_target(&config_dir.join("postgresql.conf"))?)
        || ((is_signalled || optional_fs::is_present(dir.join("backup_label"))?)
            && has_target(&dir.join("postgresql.auto.conf"))?);
    Ok(if is_targeted { Some(Restore::ToTarget) } else { is_signalled.then_some(Restore::Complete) })
}

/// Prepares the data directory for the recovery. No server may be running.
pub(super) fn prepare_recovery(dir: &Path) -> io::Result<()> {
    Marker::Restored.set(dir, true)?;
    Marker::RecoverySignal.set(dir, true)?;
    Marker::StandbySignal.set(dir, false)?;
    Progress::remove(dir)?;
    data_dir::remove_overrides(dir, |name| data_dir::PROTECTED_SETTINGS.contains(&name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn empty_or_commented_target_is_none() {
        assert!(sets_target("a = 1\n Recovery_Target_Time='2026-01-01 10:00'"));
        assert!(sets_target("recovery_target immediate"));
        assert!(!sets_target("#recovery_target = 'immediate'\nrecovery_target_xid = '' # none"));
        assert!(!sets_target("recovery_target_timeline = 'latest'\nrecovery_target_action = 'pause'"));
    }

    #[test]
    fn target_that_an_earlier_recovery_has_left_requests_nothing() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = temporary.path();
        let request_after = |name: &str, text: &str| {
            fs::write(dir.join(name), text).unwrap();
            find_request(dir, dir).unwrap()
        };
        assert_eq!(request_after("postgresql.conf", "recovery_target_name = 'x'"), None);
        assert_eq!(request_after("backup_label", ""), None, "a clone has this file too");
        assert_eq!(request_after("recovery.signal", ""), Some(Restore::ToTarget));
        assert_eq!(request_after("postgresql.conf", ""), Some(Restore::Complete));
        fs::remove_file(dir.join("recovery.signal")).unwrap();
        assert_eq!(
            request_after("postgresql.auto.conf", "recovery_target_xid = '7'"),
            Some(Restore::ToTarget)
        );
    }

    #[test]
    fn unreadable_configuration_does_not_drop_the_recovery_target() {
        let dir = tempfile::tempdir().unwrap();
        Marker::RecoverySignal.set(dir.path(), true).unwrap();
        std::fs::create_dir(dir.path().join("postgresql.auto.conf")).unwrap();
        assert!(find_request(dir.path(), dir.path()).is_err());
    }
}
