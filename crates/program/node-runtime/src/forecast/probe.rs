//! Queries the other voters for problems that would prevent a failover if the leader were lost.
//!
//! Each node checks the fence devices and the tiebreaker's storage itself, and only its own results count once it
//! leads.

use super::Forecaster;
use crate::member::LocalMember;
use crate::peer_endpoints;
use crate::recipient_failures::recipient_alarms;
use crate::tiebreaker::slow_witness_alarm;
use crate::vote_state::is_fence;
use execution::forecast::VoterFindings;
use execution::forecast::alarms::ProtectionHistory;
use model::NodeId;
use node_data::{clock, disk_space};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const PROBE_INTERVAL: Duration = Duration::from_secs(4);

const PROBE_TIMEOUT: Duration = Duration::from_secs(4);

/// Probes the voters while this node leads. Never returns.
pub(crate) async fn run(forecaster: Arc<Forecaster>) {
    let node = &forecaster.node;
    loop {
        clock::next_tick(PROBE_INTERVAL).await;
        let state = node.state();
        let Some(raft_status) = node.raft_status().filter(|_| node.is_leader() && state.supports_protocol(3))
        else {
            forecaster.lock_shared().findings.clear();
            continue;
        };
        let history = forecaster.lock_shared().history.clone();
        let is_probed =
            |id: &NodeId| *id != raft_status.node && state.nodes.contains_key(id) && node.is_up(*id);
        // A learner takes no part in a failover, but it sends notifications.
        let is_voter = |id: &NodeId| raft_status.voters.contains(id);
        let is_relevant = |id: &NodeId| is_voter(id) || !state.spec.notify.is_empty();
        let probed = state.nodes.keys().copied().filter(is_probed).filter(is_relevant).collect();
        let responses = node.call_all(probed, peer_endpoints::FAILOVER_PROBE, &history, PROBE_TIMEOUT).await;
        let relevant_part = |id: NodeId, found: VoterFindings| match is_voter(&id) {
            true => (id, found),
            false => (id, VoterFindings { failed_recipients: found.failed_recipients, ..Default::default() }),
        };
        // A node that does not respond has an alarm of its own.
        forecaster.lock_shared().findings =
            responses.into_iter().filter_map(|(id, found)| Some(relevant_part(id, found.ok()?))).collect();
    }
}

/// Responds to the leader's probe, and keeps its history in case this node leads next.
pub fn respond(forecaster: &Forecaster, history: ProtectionHistory) -> VoterFindings {
    forecaster.lock_shared().history = history;
    let mut findings = own_findings(forecaster);
    findings.tiebreaker_site.take_if(|_| !forecaster.node.state().supports_protocol(5));
    findings
}

/// The alarms for this node and, on the leader, the others, if they cannot write or cannot notify a recipient.
pub(crate) fn voter_alarms(forecaster: &Forecaster) -> Vec<api::Alarm> {
    let (node, findings) = (&forecaster.node, forecaster.lock_shared().findings.clone());
    let mut alarms =
        recipient_alarms(node.name().as_str(), &node.recipients.current_errors(&node.state().spec));
    alarms.extend(own_write_failure_alarm(node));
    for (id, found) in findings {
        let name = node.members.name(id);
        alarms.extend(recipient_alarms(&name, &found.failed_recipients));
        alarms.extend(found.write_failure.map(|problem| write_failure_alarm(name, &problem)));
    }
    alarms
}

fn own_write_failure_alarm(node: &LocalMember) -> Option<api::Alarm> {
    Some(write_failure_alarm(node.name().to_string(), &node.dir.write_probe().problem()?))
}

fn write_failure_alarm(node: String, problem: &str) -> api::Alarm {
    let text =
        format!("the node cannot write to its data directory, and could not vote in a failover: {problem}");
    api::Alarm { event: events::DataDirectoryUnwritable::ENTRY.id, node, text }
}

pub(super) fn own_findings(forecaster: &Forecaster) -> VoterFindings {
    let node = &forecaster.node;
    let state = node.state();
    let is_unusable = |id: &NodeId| {
        Some(*id) != node.id() && state.has_fence_device(*id) && !forecaster.fences.is_usable(&state, *id)
    };
    let unusable_fences: BTreeSet<NodeId> = state.nodes.keys().copied().filter(is_unusable).collect();
    let lacks_vote_place = match state.vote_place() {
        Some((_, place)) if is_fence(place) => !unusable_fences.is_empty(),
        _ => node.vote.problem().is_some() || node.is_leader() && slow_witness_alarm(node).is_some(),
    };
    let write_failure = node.dir.write_probe().problem();
    // A disk that hangs must not be accessed.
    let is_disk_full = write_failure.is_some() || disk_space::is_full(node.dir.path());
    let failed_recipients = node.recipients.current_errors(&state.spec);
    let tiebreaker_site = node.vote.site.lock().clone();
    VoterFindings {
        lacks_vote_place,
        is_disk_full,
        write_failure,
        unusable_fences,
        failed_recipients,
        tiebreaker_site,
    }
}
