//! Recovers a backup that an administrator has put into the data directory, up to its recovery target.
//!
//! The server does that as it would without the cluster, except that it accepts no TCP connections and archives nothing.
//! It ends on a timeline of its own, and is then restarted as a standby, which only an administrator's consent promotes.

use super::data_dir::{self, Marker, setting_name};
use super::instance::Supervised;
use super::server::StartOptions;
use super::{Attempt, failed};
use model::stored::{ReplicationReport, ReplicationState};
use resource_api::Role;
use resource_api::replication::ReplicationView;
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

/// The recovery that the files in a data directory request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Recovery {
    /// Up to the end of the archive.
    Complete,
    ToTarget,
}

/// A target in `postgresql.conf` counts only with `recovery.signal`, because it stays there after the recovery.
fn find_request(dir: &Path, config_dir: &Path) -> io::Result<Option<Recovery>> {
    let has_target = |path: &Path| data_dir::read_config_file(path).map(|text| sets_target(&text));
    let is_signalled = Marker::RecoverySignal.exists(dir)?;
    let is_targeted = (is_signalled && has_target(&config_dir.join("postgresql.conf"))?)
        || ((is_signalled || optional_fs::is_present(dir.join("backup_label"))?)
            && has_target(&dir.join("postgresql.auto.conf"))?);
    Ok(if is_targeted { Some(Recovery::ToTarget) } else { is_signalled.then_some(Recovery::Complete) })
}

/// Prepares the data directory for the recovery. No server may be running.
pub(super) fn prepare_recovery(dir: &Path) -> io::Result<()> {
    Marker::Restored.set(dir, true)?;
    Marker::RecoverySignal.set(dir, true)?;
    Marker::StandbySignal.set(dir, false)?;
    super::archive_files::Progress::remove(dir)?;
    data_dir::remove_overrides(dir, |name| data_dir::PROTECTED_SETTINGS.contains(&name))
}

impl Supervised {
    /// Starts the recovery of a restored backup. Returns `None` if the data directory holds none.
    pub(super) async fn start_restore(
        &mut self,
        view: &ReplicationView,
    ) -> Attempt<Option<ReplicationReport>> {
        let config_dir = self.host.config_dir().to_owned();
        match (self.host.with_data_dir(move |dir| find_request(dir, &config_dir)).await?, view.source()) {
            (None, _) => Ok(None),
            (Some(Recovery::ToTarget), Some(primary)) => Err(failed(format!(
                "{} holds a backup with a recovery target, but {} is the primary; to restore it, run `steadfast group \
                 offline {}` and move the data away on the other nodes, or else remove the target",
                self.spec.data_dir.display(),
                primary.name,
                self.context.configured_group(&self.spec.id.group)
            ))),
            // The backup becomes a replica.
            (Some(Recovery::Complete), Some(_)) => {
                let as_standby = |dir: &Path| {
                    data_dir::mark_standby(dir).and_then(|()| Marker::RecoverySignal.set(dir, false))
                };
                self.host.with_data_dir(as_standby).await.map(|()| None)
            }
            (Some(_), None) => {
                let options = StartOptions { is_restore: true, ..StartOptions::default() };
                self.start_server(view, Role::Replica, &options).await?;
                Ok(Some(self.create_report(ReplicationState::Recovering)))
            }
        }
    }

    /// Changes the report of a recovered backup, so that the leader does not promote it by itself.
    pub(super) async fn hold_restored_data(
        &mut self,
        report: ReplicationReport,
    ) -> Attempt<ReplicationReport> {
        if report.state != ReplicationState::Disconnected || !self.has_marker(Marker::Restored).await? {
            return Ok(report);
        }
        let problem =
            "a restored backup has been recovered, and can be inspected with psql before its promotion";
        Ok(ReplicationReport { state: ReplicationState::Idle, problem: Some(problem.to_owned()), ..report })
    }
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
        assert_eq!(request_after("recovery.signal", ""), Some(Recovery::ToTarget));
        assert_eq!(request_after("postgresql.conf", ""), Some(Recovery::Complete));
        fs::remove_file(dir.join("recovery.signal")).unwrap();
        assert_eq!(
            request_after("postgresql.auto.conf", "recovery_target_xid = '7'"),
            Some(Recovery::ToTarget)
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
