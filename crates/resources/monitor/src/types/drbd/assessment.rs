//! Derives the in-sync set and the replication report from DRBD's status and settings.

use super::settings::{Host, Settings};
use super::status::{Connection, Disk, Status};
use model::NodeId;
use model::stored::{DataIdentity, ReplicationReport, ReplicationState};
use resource_api::replication::{Peer, ReplicationView};
use std::collections::BTreeSet;

/// Adds the obstacle to a demotion to a report. It is also a problem, which raises an alarm.
pub(in crate::types) fn with_obstacle(
    report: ReplicationReport,
    resource: &str,
    obstacle: Option<String>,
) -> ReplicationReport {
    let Some(users) = &obstacle else { return report };
    let others = report.problem.iter().map(|problem| format!("; {problem}")).collect::<String>();
    let problem = Some(format!("DRBD resource {resource} cannot be demoted because {users}{others}"));
    ReplicationReport { problem, demotion_obstacle: obstacle, ..report }
}

/// The state of a resource on this node. `status` must have been read after `view`.
pub(in crate::types) struct Assessment<'a> {
    pub(in crate::types) resource: &'a str,
    /// The name of this node.
    pub(in crate::types) node: &'a str,
    pub(in crate::types) view: &'a ReplicationView,
    pub(in crate::types) status: &'a Status,
    /// The error is the reason why the settings are unknown.
    pub(in crate::types) settings: &'a Result<Settings, String>,
    /// DRBD has called the `split-brain` handler, and has not been connected since.
    pub(in crate::types) has_split_brain: bool,
}

impl Assessment<'_> {
    /// The nodes that have every write of this primary.
    ///
    /// With unsafe settings a replica can fall behind unnoticed, so it is a member only as the target of a move.
    pub(in crate::types) fn select_members(&self) -> BTreeSet<NodeId> {
        let is_safe = self.settings.as_ref().is_ok_and(Settings::keeps_replicas_current);
        let has_data = self.status.disk == Disk::UpToDate;
        let current = self.status.connections.iter().filter(|connection| connection.is_current());
        let peers = current.filter_map(|connection| self.find_peer(connection));
        let peers = peers.filter(|peer| is_safe || peer.is_move_target || !has_data).map(|peer| peer.id);
        peers.chain(has_data.then_some(self.view.me)).collect()
    }

    /// The node at the other end of a connection; `None` unless exactly one matches.
    fn find_peer(&self, connection: &Connection) -> Option<&Peer> {
        let hosts = &self.settings.as_ref().ok()?.hosts;
        let is_named = |host: &Host| host.names.contains(&connection.name);
        // DRBD 8.4 does not name its only peer. The host that is this node matches no peer.
        let candidates = hosts.iter().filter(|host| is_named(host) || hosts.len() == 2);
        let mut matching = candidates.filter_map(|host| {
            let has_address =
                |peer: &&Peer| host.address.is_some_and(|address| peer.addresses.contains(&address));
            let has_name = |peer: &&Peer| host.names.iter().any(|name| is_same_host(name, &peer.name));
            self.view.peers.iter().find(has_address).or_else(|| self.view.peers.iter().find(has_name))
        });
        matching.next().filter(|_| matching.next().is_none())
    }

    pub(in crate::types) fn report(&self) -> ReplicationReport {
        let status = self.status;
        let source = status.connections.iter().find(|peer| peer.is_sync_source());
        let state = match status.disk {
            _ if status.is_primary => ReplicationState::Primary,
            _ if source.is_some() => ReplicationState::Cloning,
            Disk::Unknown => ReplicationState::Recovering,
            Disk::Diskless | Disk::Inconsistent => ReplicationState::Blocked,
            Disk::Outdated => ReplicationState::Idle,
            _ if status.connections.iter().any(|peer| peer.is_primary) => ReplicationState::Streaming,
            Disk::Consistent | Disk::UpToDate => ReplicationState::Disconnected,
        };
        let connected = status.connections.iter().filter(|peer| status.is_primary && peer.is_connected);
        let lag =
            |peer: &Connection| Some((self.find_peer(peer)?.id, peer.out_of_sync_kib.saturating_mul(1024)));
        let percent_done = |source: &Connection| {
            let done = status.size_kib.saturating_sub(source.out_of_sync_kib).saturating_mul(100);
            u8::try_from(done.checked_div(status.size_kib)?).ok()
        };
        let problems = [
            self.describe_disk(state),
            self.describe_connection(),
            self.describe_differences(),
            self.describe_settings(),
        ];
        let problems: Vec<String> = problems.into_iter().flatten().collect();
        ReplicationReport {
            state,
            identity: Some(DataIdentity::of_drbd_resource(self.resource)),
            position: None,
            is_verified: status.disk == Disk::UpToDate
                && !status.connections.is_empty()
                && status.connections.iter().all(|peer| peer.disk() != Disk::Unknown),
            replicas: connected.filter_map(lag).collect(),
            percent_done: source.and_then(percent_done),
            problem: (!problems.is_empty()).then(|| problems.join("; ")),
            ..ReplicationReport::default()
        }
    }

    /// Whether the settings are unsafe, and the record has already been reduced to this node.
    fn has_unsafe_settings(&self) -> bool {
        self.settings.as_ref().is_ok_and(|settings| !settings.keeps_replicas_current())
            && self.view.record.in_sync.iter().all(|member| *member == self.view.me)
    }

    pub(in crate::types) fn describe_settings(&self) -> Option<String> {
        match self.settings {
            Ok(settings) => settings.describe_problem(self.resource),
            Err(why) => Some(format!("the settings of DRBD resource {} are unknown: {why}", self.resource)),
        }
    }

    fn describe_disk(&self, state: ReplicationState) -> Option<String> {
        let resource = self.resource;
        match self.status.disk {
            Disk::Diskless => Some(format!(
                "DRBD resource {resource} has no disk; repair the disk, then run `drbdadm attach {resource}`"
            )),
            Disk::Inconsistent if state == ReplicationState::Blocked => Some(format!(
                "the disk of DRBD resource {resource} is inconsistent, and needs a peer with current data"
            )),
            // With unsafe settings no peer is in the in-sync set, so resuming cannot leave a stale member.
            _ if self.status.is_suspended && self.has_unsafe_settings() => Some(format!(
                "the I/O of DRBD resource {resource} is suspended, and all writes hang; run `drbdadm resume-io {resource}`"
            )),
            _ if self.status.is_suspended => {
                Some(format!("the I/O of DRBD resource {resource} is suspended"))
            }
            _ => None,
        }
    }

    /// The replica stays in the in-sync set, because a verification also marks blocks that were changed while it ran.
    fn describe_differences(&self) -> Option<String> {
        let (resource, status) = (self.resource, self.status);
        let differing = status.connections.iter().find(|peer| peer.has_differing_blocks());
        let peer = differing.filter(|_| status.is_primary && status.disk == Disk::UpToDate)?;
        let node = self.find_peer(peer).map_or("the replica", |peer| peer.name.as_str());
        Some(format!(
            "DRBD resource {resource} has blocks that differ on {node}; to overwrite that copy, run `drbdadm invalidate \
             {resource}` there"
        ))
    }

    fn describe_connection(&self) -> Option<String> {
        let (resource, connections) = (self.resource, &self.status.connections);
        if connections.is_empty() || connections.iter().any(|peer| peer.is_standalone) {
            return Some(match self.has_split_brain {
                true => self.describe_split_brain(),
                false => format!(
                    "DRBD resource {resource} does not try to connect (StandAlone); run `drbdadm connect {resource}`, \
                     and if that does not last, see `dmesg` for a split brain or unrelated data"
                ),
            });
        }
        let is_unknown = |peer: &Connection| peer.is_current() && self.find_peer(peer).is_none();
        let lacks_member =
            self.view.peers.iter().any(|peer| peer.is_up && !self.view.record.in_sync.contains(&peer.id));
        (self.status.is_primary && self.settings.is_ok() && lacks_member && connections.iter().any(is_unknown)).then(|| {
            format!(
                "a peer of DRBD resource {resource} belongs to no known node and cannot be promoted; its `on` section \
                 must have the name or an address of its node"
            )
        })
    }

    /// The text is the same on both sides, so that the alarm has it once.
    fn describe_split_brain(&self) -> String {
        let (resource, view) = (self.resource, self.view);
        let nodes =
            || view.peers.iter().map(|peer| (peer.id, peer.name.as_str())).chain([(view.me, self.node)]);
        let survivor = nodes().find(|(id, _)| Some(*id) == view.record.primary).map(|(_, name)| name);
        let others: Vec<&str> =
            nodes().map(|(_, name)| name).filter(|name| Some(*name) != survivor).collect();
        let victim = if let [only] = others[..] { only } else { "the diverged node" };
        let survivor = survivor.unwrap_or("the other node");
        format!(
            "DRBD resource {resource} has a split brain; to keep the data of {survivor} and discard the changes of \
             {victim}, run `drbdadm disconnect {resource}; drbdadm connect --discard-my-data {resource}` on {victim}, \
             then `drbdadm adjust {resource}` on {survivor}"
        )
    }
}

/// Either name may lack the domain.
fn is_same_host(first: &str, second: &str) -> bool {
    let is_short_form =
        |short: &str, full: &str| full.split('.').next().is_some_and(|own| own.eq_ignore_ascii_case(short));
    first.eq_ignore_ascii_case(second) || is_short_form(first, second) || is_short_form(second, first)
}
