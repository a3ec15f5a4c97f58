//! Describes a replica to the daemon: whether it can be promoted, and what needs an administrator.

use super::link::{Endpoints, find_partner};
use super::link_history::LinkHistory;
use super::observation::Observation;
use super::replica::LocalReplica;
use crate::types::drbd::status::{Connection, Disk};
use model::GroupName;
use model::stored::{ReplicationReport, ReplicationState};
use replication::volume::{Integrity, Standing};
use resource_api::replication::ReplicationView;
use std::io;
use std::time::Duration;
use volume_storage::run_blocking;

pub(super) struct Reporter<'a> {
    pub(super) replica: &'a LocalReplica,
    /// The configured name of the group.
    pub(super) group: &'a GroupName,
    pub(super) node: &'a str,
    pub(super) view: &'a ReplicationView,
    pub(super) found: &'a Observation,
    pub(super) link: &'a LinkHistory,
    /// The length of the pause for which the primary stays disconnected.
    pub(super) pause: Option<Duration>,
}

impl Reporter<'_> {
    /// `trouble` is the failure of the latest step or chore.
    pub(super) async fn create_report(&self, trouble: Option<io::Error>) -> io::Result<ReplicationReport> {
        let Observation { status, state: stored, .. } = self.found;
        let (report, settings) =
            self.replica.record.assess(self.view, status, |it| (it.report(), it.describe_settings()));
        let state = self.derive_state(report.state).await?;
        let problem = trouble.map(|error| error.to_string()).or_else(|| self.describe_disk(state));
        let is_verified = report.is_verified && status.is_connected();
        let settings = settings.filter(|_| status.is_connected());
        let problem = problem.or_else(|| self.describe_link()).or(settings);
        // The repair of another problem can overwrite the blocks that differ, so it must not hide them.
        let problems: Vec<_> = problem.into_iter().chain(self.describe_integrity()).collect();
        Ok(ReplicationReport {
            state,
            identity: report.identity.filter(|_| state != ReplicationState::Empty),
            // Members that start together are compared, so that one that was restored from a snapshot does not win.
            position: (state == ReplicationState::Disconnected && !is_verified).then_some(stored.position),
            problem: (!problems.is_empty()).then(|| problems.join("; ")),
            is_verified,
            ..report
        })
    }

    /// `of_drbd` is the state that follows from DRBD's status alone.
    async fn derive_state(&self, of_drbd: ReplicationState) -> io::Result<ReplicationState> {
        let (record, status) = (&self.view.record, &self.found.status);
        Ok(match self.found.state.standing {
            _ if status.is_primary
                || status.disk == Disk::Diskless
                || of_drbd == ReplicationState::Cloning =>
            {
                of_drbd
            }
            Standing::Creating if record.in_sync.contains(&self.view.me) => ReplicationState::Disconnected,
            Standing::Blank | Standing::Creating => {
                match record.identity.is_none() && self.is_source().await? {
                    true => ReplicationState::Idle,
                    false => ReplicationState::Empty,
                }
            }
            _ if status.disk == Disk::Inconsistent && self.view.designated.is_some() => {
                ReplicationState::Recovering
            }
            _ if status.disk == Disk::Inconsistent => ReplicationState::Blocked,
            _ if self.found.state.integrity.requires_consent(record, self.view.me) => ReplicationState::Idle,
            _ if record.identity.is_none() || !self.found.is_promotable() => ReplicationState::Idle,
            _ => of_drbd,
        })
    }

    /// Whether this node has the files for a new volume.
    async fn is_source(&self) -> io::Result<bool> {
        let settings = &self.replica.settings;
        if let Some(source) = &settings.source {
            return Ok(source.as_str() == self.node);
        }
        for directory in settings.directories() {
            if run_blocking("inspect", directory, |path| Ok(!optional_fs::list_dir(path)?.is_empty())).await?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn describe_disk(&self, state: ReplicationState) -> Option<String> {
        let problem = match self.found.status.disk {
            Disk::Diskless => "the disk of the volume has failed; see `dmesg`",
            Disk::Inconsistent if state == ReplicationState::Blocked => {
                "the replica is incomplete, because its synchronization was interrupted; start the other node"
            }
            _ if self.found.status.is_suspended => {
                "DRBD has suspended writes, as it does until a lost replica has left the in-sync set"
            }
            _ if self.found.status.is_primary && self.found.state.standing == Standing::Creating => {
                "replication begins when the first start of the service has copied its files in"
            }
            _ => return None,
        };
        Some(problem.to_owned())
    }

    /// The alarm outlasts DRBD's own record of a difference. Without verifications, nothing could end it.
    fn describe_integrity(&self) -> Option<String> {
        let problem = match self.found.state.integrity {
            Integrity::Intact => return None,
            Integrity::Differing if self.found.peer().is_some_and(Connection::has_differing_blocks) => {
                return None;
            }
            Integrity::Differing => "the verification has found blocks that differ between the replicas",
            Integrity::Overwritten => {
                "a resynchronization has overwritten blocks in which the verification had found a difference"
            }
        };
        self.replica.settings.verify_interval.map(|_| {
            format!(
                "{problem}; check both disks and the service's data; the next verification ends this alarm, and a shorter \
                 `verify_interval` starts one"
            )
        })
    }

    fn describe_link(&self) -> Option<String> {
        let Self { replica, group, node, view, found, link, pause } = *self;
        let Some((partner, endpoints)) = find_partner(view).zip(Endpoints::select(view, &replica.settings))
        else {
            return Some(
                "the volume has no second node; add one to the cluster and to `possible_owners`".to_owned(),
            );
        };
        let peer = &partner.name;
        if let Some(pause) = pause {
            return Some(format!(
                "replication is paused for {}, because {peer} did not complete a write in time; check its disk, and the MTU \
                 and the packet loss of the link",
                model::HumanDuration(pause)
            ));
        }
        if found.status.is_primary {
            return (found.peer()?.has_differing_blocks()).then(|| {
                format!(
                    "the verification has found blocks that differ on {peer}; either disk may be the damaged one, so check both; \
                     to keep the data of {node}, run `steadfast group reclone {group} --on {peer}`; to keep that of {peer}, stop \
                     the daemon on {node}, and run `steadfast group promote {group} --on {peer} --accept-data-loss`"
                )
            });
        }
        match link.is_refused() {
            _ if view.designated != Some(partner.id) => None,
            true => Some(format!(
                "DRBD refuses to connect to {peer}; if `dmesg` shows a split brain or unrelated data, this replica has writes \
                 that {peer} lacks, and `steadfast group reclone {group} --on {node}` discards them"
            )),
            false if link.is_overdue() && found.status.local_requests > 0 => {
                Some("the disk of the volume does not respond; see `dmesg`".to_owned())
            }
            false if link.is_overdue() => Some(format!(
                "the replica cannot reach {peer} at {}; unless {peer} is still copying files in or has paused replication, \
                 allow that TCP port in both directions",
                endpoints.remote
            )),
            false => None,
        }
    }
}
