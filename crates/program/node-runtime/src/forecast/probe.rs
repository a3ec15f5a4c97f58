//! Queries the other voters for problems that would prevent a failover if the leader were lost.
//!
//! Each node checks the fence devices and the tiebreaker's storage itself, and only its own results count once it
//! leads.

use crate::node::Node;
use crate::peer_endpoints;
use crate::planning;
use crate::status::alarms::slow_witness_alarm;
use crate::tiebreaker::fence_vote::is_fence;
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
pub(crate) async fn run(node: Arc<Node>) {
    loop {
        clock::next_tick(PROBE_INTERVAL).await;
        let state = node.state();
        let Some(raft_status) =
            node.raft_status().filter(|_| planning::is_leader(&node) && state.supports_protocol(3))
        else {
            node.forecaster.lock_shared().findings.clear();
            continue;
        };
        let history = node.forecaster.lock_shared().history.clone();
        let is_probed =
            |id: &NodeId| *id != raft_status.node && state.nodes.contains_key(id) && node.is_up(*id);
        let voters = raft_status.voters.iter().copied().filter(is_probed).collect();
        let responses = node.call_all(voters, peer_endpoints::FAILOVER_PROBE, &history, PROBE_TIMEOUT).await;
        // A voter that does not respond has an alarm of its own.
        node.forecaster.lock_shared().findings =
            responses.into_iter().filter_map(|(id, findings)| Some((id, findings.ok()?))).collect();
    }
}

/// Responds to the leader's probe, and keeps its history in case this node leads next.
pub fn respond(node: &Node, history: ProtectionHistory) -> VoterFindings {
    node.forecaster.lock_shared().history = history;
    own_findings(node)
}

/// The alarms for this node and, on the leader, the other voters, if they cannot write.
pub(crate) fn write_failure_alarms(node: &Node) -> Vec<api::Alarm> {
    let findings = node.forecaster.lock_shared().findings.clone();
    let alarm = |(id, found): (NodeId, VoterFindings)| {
        Some(write_failure_alarm(node.members.name(id), &found.write_failure?))
    };
    findings.into_iter().filter_map(alarm).chain(own_write_failure_alarm(node)).collect()
}

fn own_write_failure_alarm(node: &Node) -> Option<api::Alarm> {
    Some(write_failure_alarm(node.name().to_string(), &node.dir.write_probe().problem()?))
}

fn write_failure_alarm(node: String, problem: &str) -> api::Alarm {
    let text =
        format!("the node cannot write to its data directory, and could not vote in a failover: {problem}");
    api::Alarm { event: events::DataDirectoryUnwritable::ENTRY.id, node, text }
}

pub(super) fn own_findings(node: &Node) -> VoterFindings {
    let state = node.state();
    let is_unusable = |id: &NodeId| {
        Some(*id) != node.id() && state.has_fence_device(*id) && !node.leading.fences.is_usable(&state, *id)
    };
    let unusable_fences: BTreeSet<NodeId> = state.nodes.keys().copied().filter(is_unusable).collect();
    let lacks_vote_place = match state.vote_place() {
        Some((_, place)) if is_fence(place) => !unusable_fences.is_empty(),
        _ => {
            node.tiebreaker.problem().is_some()
                || planning::is_leader(node) && slow_witness_alarm(node).is_some()
        }
    };
    let write_failure = node.dir.write_probe().problem();
    // A disk that hangs must not be accessed.
    let is_disk_full = write_failure.is_some() || disk_space::is_full(node.dir.path());
    VoterFindings { lacks_vote_place, is_disk_full, write_failure, unusable_fences }
}
