//! Queries the other voters for problems that would prevent a failover if the leader were lost.
//!
//! Each node checks the fence devices and the tiebreaker's storage itself, and only its own results count once it
//! leads.

use super::Forecaster;
use crate::member::LocalMember;
use crate::peer_endpoints;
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
        let voters = raft_status.voters.iter().copied().filter(is_probed).collect();
        let responses = node.call_all(voters, peer_endpoints::FAILOVER_PROBE, &history, PROBE_TIMEOUT).await;
        // A voter that does not respond has an alarm of its own.
        forecaster.lock_shared().findings =
            responses.into_iter().filter_map(|(id, findings)| Some((id, findings.ok()?))).collect();
    }
}

/// Responds to the leader's probe, and keeps its history in case this node leads next.
pub fn respond(forecaster: &Forecaster, history: ProtectionHistory) -> VoterFindings {
    forecaster.lock_shared().history = history;
    own_findings(forecaster)
}

/// The alarms for this node and, on the leader, the other voters, if they cannot write.
pub(crate) fn write_failure_alarms(forecaster: &Forecaster) -> Vec<api::Alarm> {
    let findings = forecaster.lock_shared().findings.clone();
    let alarm = |(id, found): (NodeId, VoterFindings)| {
        Some(write_failure_alarm(forecaster.node.members.name(id), &found.write_failure?))
    };
    findings.into_iter().filter_map(alarm).chain(own_write_failure_alarm(&forecaster.node)).collect()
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
    VoterFindings { lacks_vote_place, is_disk_full, write_failure, unusable_fences }
}
