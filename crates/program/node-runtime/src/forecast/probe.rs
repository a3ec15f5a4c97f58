//! Probes the failover conditions that the leader cannot see by itself.
//!
//! The leader may reach everything while the followers cannot reach each other, the tiebreaker or a fence device. Then its
//! loss stops the cluster. So it asks each voter regularly to try these, as that voter would after a failure.

use crate::node::Node;
use crate::planning;
use crate::third_vote::fence_vote::is_fence;
use bytes::Bytes;
use execution::forecast::alarms::ProtectionHistory;
use futures::future::join_all;
use model::NodeId;
use model::stored::ClusterState;
use node_data::clock;
use peer_network::{CallError, paths};
use planner::FailoverConditions;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const PROBE_INTERVAL: Duration = Duration::from_secs(4);

/// How long a voter waits for another one.
const LINK_TIMEOUT: Duration = Duration::from_secs(2);

/// How long the leader waits for a voter's response on each network. It exceeds [`LINK_TIMEOUT`].
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The leader's request to a voter.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ProbeRequest {
    /// The voters that are up, and that the asked node should reach.
    voters: BTreeSet<NodeId>,
    /// For the next leader.
    history: ProtectionHistory,
}

/// What a voter would lack in a failover.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ProbeResponse {
    /// The voters from which it gets no heartbeat or no response.
    unreachable: BTreeSet<NodeId>,
    /// It cannot rely on the directory, object or disk that has the tiebreaker's vote.
    lacks_vote_place: bool,
    /// The nodes that it could not fence.
    unusable_fences: BTreeSet<NodeId>,
}

/// The latest response of each voter, and the one before.
#[derive(Debug, Default)]
pub(super) struct Results {
    latest: BTreeMap<NodeId, ProbeResponse>,
    previous: BTreeMap<NodeId, ProbeResponse>,
}

/// Probes the voters while this node leads. Never returns.
pub(crate) async fn run(node: Arc<Node>) {
    loop {
        clock::beat(PROBE_INTERVAL).await;
        let Some(standing) = node.standing().filter(|_| planning::leads(&node)) else {
            node.forecaster.shared().probes = Results::default();
            continue;
        };
        let state = node.state();
        let runs_program = |id: &NodeId| state.vote_place().is_none_or(|(place, _)| place != *id);
        let voters = standing.voters.iter().copied().filter(runs_program).filter(|id| node.is_up(*id));
        let request =
            ProbeRequest { voters: voters.collect(), history: node.forecaster.shared().history.clone() };
        // A request divides its timeout among the networks of its target.
        let timeout = |id| PROBE_TIMEOUT * u32::try_from(node.book.endpoints(id).len()).unwrap_or(1);
        let probe = async |id: NodeId| match Some(id) == node.id() {
            true => Some((id, check(&node, &request.voters).await)),
            // An older release has no such route, and a node that the leader cannot reach has an alarm of its own.
            false => Some((id, node.call_json(id, paths::FAILOVER_PROBE, &request, timeout(id)).await.ok()?)),
        };
        let nodes = request.voters.iter().copied().filter(|id| state.nodes.contains_key(id));
        let responses = join_all(nodes.map(probe)).await.into_iter().flatten().collect();
        let probes = &mut node.forecaster.shared().probes;
        probes.previous = std::mem::replace(&mut probes.latest, responses);
    }
}

/// Responds to the leader's probe.
pub async fn respond(node: &Node, request: ProbeRequest) -> ProbeResponse {
    node.forecaster.shared().history = request.history;
    check(node, &request.voters).await
}

async fn check(node: &Node, voters: &BTreeSet<NodeId>) -> ProbeResponse {
    let state = node.state();
    let unreachable = async |id: NodeId| {
        // A witness has no route for reading. It rejects an empty greeting without any effect, which proves the link.
        let path = if state.witnesses.contains_key(&id) { paths::HELLO } else { paths::MEMBERS };
        let response = node.call(id, path, Bytes::from_static(b"null"), LINK_TIMEOUT).await;
        let responds = matches!(response, Ok(_) | Err(CallError::Refused(_)));
        (!responds || !node.is_up(id)).then_some(id)
    };
    let others = voters.iter().copied().filter(|id| Some(*id) != node.id());
    let unreachable = join_all(others.map(unreachable)).await.into_iter().flatten().collect();
    ProbeResponse { unreachable, ..local_findings(node, &state) }
}

/// The findings that need no request.
fn local_findings(node: &Node, state: &ClusterState) -> ProbeResponse {
    let with_fence = state.nodes.keys().copied().filter(|id| Some(*id) != node.id() && state.has_fence(*id));
    ProbeResponse {
        unreachable: BTreeSet::new(),
        lacks_vote_place: node.third_vote.problem().is_some(),
        unusable_fences: with_fence.filter(|id| !node.leading.fences.is_usable(state, *id)).collect(),
    }
}

/// The conditions that a failover would meet now, without the takeover waits.
pub(super) fn conditions(node: &Node, state: &ClusterState) -> FailoverConditions {
    let voters = node.standing().map(|standing| standing.voters).unwrap_or_default();
    let name = |id: &NodeId| state.nodes.get(id).map(|member| member.name.clone());
    let tiebreaker = state.witnesses.iter().find(|(id, _)| voters.contains(id));
    let mut conditions = FailoverConditions {
        voters: voters.iter().filter_map(name).collect(),
        tiebreaker: tiebreaker.map(|(_, witness)| witness.name.clone()),
        ..FailoverConditions::default()
    };
    let mut findings = node.forecaster.shared().probes.confirmed();
    if let Some(id) = node.id() {
        let unreachable = findings.remove(&id).unwrap_or_default().unreachable;
        findings.insert(id, ProbeResponse { unreachable, ..local_findings(node, state) });
    }
    let fences_vote = state.vote_place().is_some_and(|(_, place)| is_fence(place));
    for (id, found) in findings.iter().filter(|(id, _)| node.is_up(**id)) {
        let Some(from) = name(id) else { continue };
        let unreachable = || found.unreachable.iter().filter(|other| node.is_up(**other));
        conditions.broken_links.extend(unreachable().filter_map(|other| Some((from.clone(), name(other)?))));
        conditions.unusable_fences.extend(found.unusable_fences.iter().filter_map(name));
        let lacks_witness = unreachable().any(|other| state.witnesses.contains_key(other));
        if lacks_witness || found.lacks_vote_place || (fences_vote && !found.unusable_fences.is_empty()) {
            conditions.without_tiebreaker.insert(from);
        }
    }
    conditions
}

impl Results {
    /// The latest responses, with only those links that have failed twice in a row: a voter that has just started may not
    /// be reachable at the first attempt.
    fn confirmed(&self) -> BTreeMap<NodeId, ProbeResponse> {
        let mut responses = self.latest.clone();
        for (id, response) in &mut responses {
            let before = self.previous.get(id);
            response
                .unreachable
                .retain(|other| before.is_some_and(|before| before.unreachable.contains(other)));
        }
        responses
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_counts_as_broken_after_two_failed_probes_and_as_repaired_after_one_success() {
        let responses = |unreachable: &[u64]| {
            let unreachable = unreachable.iter().map(|id| NodeId(*id)).collect();
            BTreeMap::from([(NodeId(2), ProbeResponse { unreachable, ..ProbeResponse::default() })])
        };
        let broken = |previous, latest| {
            let results = Results { previous: responses(previous), latest: responses(latest) };
            results.confirmed()[&NodeId(2)].unreachable.len()
        };
        assert_eq!(
            [broken(&[], &[3]), broken(&[3], &[3]), broken(&[3], &[]), broken(&[1], &[3])],
            [0, 1, 0, 0]
        );
    }
}
