//! Queries the other voters for problems that would prevent a failover if the leader were lost.
//!
//! Each node checks the fence devices and the tiebreaker's storage itself, and only its own results count once it
//! leads.

use super::Forecaster;
use crate::peer_endpoints;
use crate::recipient_failures::recipient_alarms;
use crate::tiebreaker::slow_witness_alarm;
use crate::vote_state::is_fence;
use execution::forecast::VoterFindings;
use execution::forecast::alarms::ProtectionHistory;
use model::NodeId;
use model::stored::ClusterState;
use node_data::{clock, disk_space};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const PROBE_INTERVAL: Duration = Duration::from_secs(4);

const PROBE_TIMEOUT: Duration = Duration::from_secs(4);

/// A learner without problems is probed in one of this many rounds, unless it has notification recipients.
const LEARNER_PERIOD: u64 = 4;

/// The same in a large cluster.
const LARGE_CLUSTER_LEARNER_PERIOD: u64 = 16;

/// The events of the alarms that [`own_alarms`] returns.
pub(crate) const OWN_ALARM_EVENTS: [u32; 3] = [
    events::DataFilesLost::ENTRY.id,
    events::DataDirectoryUnwritable::ENTRY.id,
    events::PathProbeFailed::ENTRY.id,
];

/// Probes the other nodes while this node leads. Never returns.
pub(crate) async fn run(forecaster: Arc<Forecaster>) {
    let node = &forecaster.node;
    let mut round = 0_u64;
    loop {
        clock::next_tick(PROBE_INTERVAL).await;
        round = round.wrapping_add(1);
        let Ok(state) = node.state() else {
            forecaster.lock_shared().findings.clear();
            continue;
        };
        let Some(raft_status) = node.raft_status().filter(|_| node.is_leader() && state.supports_protocol(3))
        else {
            forecaster.lock_shared().findings.clear();
            continue;
        };
        let history = forecaster.lock_shared().history.clone();
        let known = forecaster.lock_shared().findings.clone();
        let period = if node.is_in_large_cluster() { LARGE_CLUSTER_LEARNER_PERIOD } else { LEARNER_PERIOD };
        let is_voter = |id: &NodeId| raft_status.voters.contains(id);
        let is_due = |id: &NodeId| {
            is_voter(id)
                || !state.spec.notify.is_empty()
                || round.wrapping_add(id.0).is_multiple_of(period)
                || known.get(id).is_some_and(|found| *found != VoterFindings::default())
        };
        let others = state.nodes.keys().copied().filter(|id| *id != raft_status.node && node.is_up(*id));
        let probed = others.filter(is_due).collect();
        let responses = node.call_all(probed, peer_endpoints::FAILOVER_PROBE, &history, PROBE_TIMEOUT).await;
        // A learner never leads a failover, but it takes over groups and sends notifications.
        let relevant_part = |id: NodeId, found: VoterFindings| match is_voter(&id) {
            true => (id, found),
            false => (
                id,
                VoterFindings {
                    lacks_vote_place: false,
                    unusable_fences: BTreeSet::new(),
                    tiebreaker_site: None,
                    ..found
                },
            ),
        };
        // A node that does not respond has an alarm of its own.
        forecaster.lock_shared().findings =
            responses.into_iter().filter_map(|(id, found)| Some(relevant_part(id, found.ok()?))).collect();
    }
}

/// Responds to the leader's probe, and keeps its history in case this node leads next.
pub fn respond(
    forecaster: &Forecaster,
    history: ProtectionHistory,
) -> Result<VoterFindings, crate::member::DatabaseClosed> {
    forecaster.lock_shared().history = history;
    let mut findings = own_findings(forecaster, &*forecaster.node.last_known_state()?);
    findings.tiebreaker_site.take_if(|_| !forecaster.node.supports_protocol(5));
    Ok(findings)
}

/// The alarms for this node and, on the leader, the others: about their disks, their paths and their recipients.
pub(crate) fn voter_alarms(forecaster: &Forecaster, state: &ClusterState) -> Vec<api::Alarm> {
    let (node, findings) = (&forecaster.node, forecaster.lock_shared().findings.clone());
    let mut alarms = recipient_alarms(node.name().as_str(), &node.recipients.current_errors(&state.spec));
    alarms.extend(own_alarms(forecaster));
    for (id, found) in findings {
        let name = node.members.name(id);
        alarms.extend(recipient_alarms(&name, &found.failed_recipients));
        alarms.extend(disk_and_path_alarms(&name, found));
    }
    alarms
}

/// The alarms about this node's data directory and paths.
pub(crate) fn own_alarms(forecaster: &Forecaster) -> Vec<api::Alarm> {
    disk_and_path_alarms(forecaster.node.name().as_str(), probe_results(forecaster))
}

fn disk_and_path_alarms(node: &str, found: VoterFindings) -> Vec<api::Alarm> {
    let alarm = |event: u32, text: String| api::Alarm { event, node: node.to_owned(), text };
    let lost = found.lost_files.map(|problem| {
        let text = format!("the node could not restart as a member of the cluster: {problem}");
        alarm(events::DataFilesLost::ENTRY.id, text)
    });
    let unwritable = found.write_failure.map(|problem| {
        let text = format!(
            "the node cannot write to its data directory, and could not vote in a failover: {problem}"
        );
        alarm(events::DataDirectoryUnwritable::ENTRY.id, text)
    });
    let paths = found.path_faults.into_iter().map(|it| alarm(events::PathProbeFailed::ENTRY.id, it.problem));
    lost.into_iter().chain(unwritable).chain(paths).collect()
}

/// The latest results of this node's periodic checks. Does not access the disk.
fn probe_results(forecaster: &Forecaster) -> VoterFindings {
    VoterFindings {
        write_failure: forecaster.node.dir.write_probe().problem(),
        lost_files: forecaster.node.dir.file_watch().lost_files(),
        path_faults: forecaster.lock_shared().paths.current_faults(),
        ..VoterFindings::default()
    }
}

pub(super) fn own_findings(forecaster: &Forecaster, state: &ClusterState) -> VoterFindings {
    let node = &forecaster.node;
    let is_unusable = |id: &NodeId| {
        Some(*id) != node.id() && state.has_fence_device(*id) && !forecaster.fences.is_usable(state, *id)
    };
    let unusable_fences: BTreeSet<NodeId> = state.nodes.keys().copied().filter(is_unusable).collect();
    let lacks_vote_place = match state.vote_place() {
        Some((_, place)) if is_fence(place) => !unusable_fences.is_empty(),
        _ => node.vote.problem().is_some() || node.is_leader() && slow_witness_alarm(node).is_some(),
    };
    let probed = probe_results(forecaster);
    // A disk that hangs must not be accessed.
    let is_disk_full =
        probed.write_failure.is_some() || probed.lost_files.is_some() || disk_space::is_full(node.dir.path());
    let failed_recipients = node.recipients.current_errors(&state.spec);
    let tiebreaker_site = node.vote.site.lock().clone();
    VoterFindings {
        lacks_vote_place,
        is_disk_full,
        unusable_fences,
        failed_recipients,
        tiebreaker_site,
        ..probed
    }
}
