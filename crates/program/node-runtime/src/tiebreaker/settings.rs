//! Setting, showing and clearing the tiebreaker (`steadfast quorum`).

use super::{Tiebreaker, check_readable};
use crate::fence_devices::{self, STORAGE_ONLY};
use crate::member::LocalMember;
use crate::problems::require_old_nodes_down;
use crate::vote_state::health::exceeded_limit;
use crate::vote_state::{ACCESS_TIMEOUT, FENCE_LOCATION, is_fence};
use api::endpoint::PeerEndpoint;
use api::endpoint::caller::Peer;
use api::{Problem, ProblemKind, TiebreakerRequest, TiebreakerStatus};
use model::stored::{Actor, ClusterState, Command, VotePlace};
use model::{NodeId, NodeName, Revision};
use node_data::clock;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use store::engine::{VotePlaces, first_vote_record, vote_record_name};
use tokio::time::Instant;
use vote_storage::{Latency, VoteLocation};

/// The time that a node may take to test a location.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(20);

/// The latency of a location, as measured on one node.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct MeasuredLatency {
    /// The median time of a read and a write, in milliseconds.
    pub median_ms: u64,
    /// The median time of a read on a new connection, in milliseconds. Daemons of protocol 2 omit and ignore it.
    #[serde(default)]
    pub cold_ms: u64,
}

fn conflict_problem(text: impl std::fmt::Display) -> Problem {
    Problem::new(ProblemKind::Conflict, text.to_string())
}

/// Tests a location on every node that is up, and makes it the tiebreaker. Returns the revision and a summary.
///
/// Fails if the location is unsuitable, too slow or not the same on all nodes, or if the write fails.
pub async fn set(
    tiebreaker: &Tiebreaker,
    actor: Actor,
    request: &TiebreakerRequest,
) -> Result<(Revision, String), Problem> {
    let node = &tiebreaker.node;
    let state = node.state();
    let place = new_location(node, &state, request)?;
    if is_fence(&place) {
        return set_fence(tiebreaker, actor, &state, place).await;
    }
    if let Some((_, known)) = state.vote_place().filter(|(id, known)| {
        known.at == place.at && known.credentials == place.credentials && node.vote.is_up(*id)
    }) {
        let problem = node.vote.problem().map(|problem| format!(", but {problem}")).unwrap_or_default();
        return Ok((state.revision, format!("{} is already the tiebreaker{problem}", known.at)));
    }
    let mut slowest = (measure_latency(&place).await?, node.name().clone());
    require_low_latency(node, &state, &place, slowest.0, node.name())?;
    write_first_record(node, &state, &place).await?;
    let mut absent = Vec::new();
    for other in node.other_nodes() {
        if !node.is_up(other.id) {
            absent.push(other.name.to_string());
            continue;
        }
        let tried = measure_latency_on(node, other.id, &other.name, &place).await?;
        require_low_latency(node, &state, &place, tried, &other.name)?;
        if tried.median_ms > slowest.0.median_ms {
            slowest = (tried, other.name);
        }
    }
    let mut text = format!(
        "{} is now the tiebreaker; an update takes {} ms (median, on {})",
        place.at, slowest.0.median_ms, slowest.1
    );
    if !absent.is_empty() {
        text.push_str(&format!("; not tested on {} (down)", absent.join(" and ")));
    }
    let written = node.write(actor, Command::SetVotePlace { place }).await?;
    Ok((written.revision, text))
}

/// Asks another node to test a location.
async fn measure_latency_on(
    node: &LocalMember,
    id: NodeId,
    name: &NodeName,
    place: &VotePlace,
) -> Result<MeasuredLatency, Problem> {
    let timeout = TRIAL_TIMEOUT + ACCESS_TIMEOUT;
    node.call(id, TRY_VOTE_PLACE, place, timeout).await.map_err(|error| {
        conflict_problem(format!("{} cannot be the tiebreaker; the test on {name} failed: {error}", place.at))
            .next("when all nodes can reach it: steadfast quorum set PLACE")
    })
}

/// Makes the fence devices the tiebreaker, if they pass a check.
async fn set_fence(
    tiebreaker: &Tiebreaker,
    actor: Actor,
    state: &ClusterState,
    place: VotePlace,
) -> Result<(Revision, String), Problem> {
    require_old_nodes_down(state, "the fence devices")?;
    if let Some((_, record)) = state.nodes.iter().find(|(id, _)| !state.has_fence_device(**id)) {
        let text = format!("{} has no fence device, and both nodes need one", record.name);
        return Err(conflict_problem(text)
            .next("add one to the cluster configuration: fence = [\"/etc/steadfast/fence-NODE\"]"));
    }
    for other in tiebreaker.node.other_nodes() {
        for path in state.spec.fence_devices(&other.name) {
            if fence_devices::load_and_check(&tiebreaker.fences, &other.name, path)
                .await
                .map_err(conflict_problem)?
                .needs_unfencing()
                .await
            {
                return Err(conflict_problem(format!("{path}: {STORAGE_ONLY}"))
                    .next("steadfast quorum set disk:DEVICE"));
            }
        }
    }
    if state.vote_place().is_some_and(|(_, known)| is_fence(known)) {
        return Ok((state.revision, "the fence devices are already the tiebreaker".to_owned()));
    }
    let written = tiebreaker.node.write(actor, Command::SetVotePlace { place }).await?;
    Ok((written.revision, "the fence devices are now the tiebreaker".to_owned()))
}

fn new_location(
    node: &LocalMember,
    state: &ClusterState,
    request: &TiebreakerRequest,
) -> Result<VotePlace, Problem> {
    let invalid = |error: &dyn std::fmt::Display| Problem::new(ProblemKind::BadRequest, error.to_string());
    if request.place != FENCE_LOCATION {
        let place = VoteLocation::parse(&request.place)
            .map_err(|error| invalid(&error).next("steadfast quorum set --help"))?;
        if place.needs_protocol_3() && !state.supports_protocol(3) {
            let text = "the options `style` and `proxy` need protocol 3 on all nodes";
            return Err(conflict_problem(text).next("upgrade all nodes, then: steadfast cluster upgrade"));
        }
    }
    let credentials = request.credentials.as_deref().map(str::parse).transpose();
    let credentials = credentials.map_err(|error| invalid(&error))?;
    let quorum = node.quorum();
    let Some(cluster) = state.cluster.as_ref().filter(|_| quorum.has) else {
        return Err(node.no_quorum(&quorum, false));
    };
    let witness = state.witnesses.values().find(|witness| witness.place.is_none());
    if let Some(witness) = witness {
        let text =
            format!("the cluster already has witness {}; only one tiebreaker is allowed", witness.name);
        return Err(conflict_problem(text).next(format!("steadfast node evict {}", witness.name)));
    }
    let nonce = clock::random::<16>().iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let record = format!("{}/{nonce}", cluster.id);
    Ok(VotePlace { at: request.place.clone(), credentials, record, number: 1 })
}

/// Tests a location on this node, and measures its latency.
async fn measure_latency(place: &VotePlace) -> Result<MeasuredLatency, Problem> {
    let refused = |error: &dyn std::fmt::Display| conflict_problem(error);
    let parsed = VoteLocation::parse(&place.at).map_err(|error| refused(&error))?;
    let credentials = place.credentials.as_ref().map(model::AbsolutePath::as_path);
    let storage = parsed.open(credentials).map_err(|error| refused(&error))?;
    let trial = storage.run_trial(Instant::now() + TRIAL_TIMEOUT).await.map_err(|error| refused(&error))?;
    Ok(MeasuredLatency { median_ms: trial.median_ms, cold_ms: trial.cold_ms })
}

/// Tests a location at the request of another node, and verifies that both nodes see the same storage.
///
/// Fails if the location is unsuitable, or lacks the record that the other node wrote.
pub async fn test_location(node: &LocalMember, place: &VotePlace) -> Result<MeasuredLatency, Problem> {
    let tried = measure_latency(place).await?;
    let record = node.vote.locations.read(place, ACCESS_TIMEOUT).await.map_err(conflict_problem)?;
    if record.and_then(|record| vote_record_name(&record)).as_ref() == Some(&place.record) {
        return Ok(tried);
    }
    Err(conflict_problem(
        "the location refers to different storage: the record written by the first node is missing",
    ))
}

/// Writes the initial record, unless the location holds the vote of another cluster.
async fn write_first_record(
    node: &LocalMember,
    state: &ClusterState,
    place: &VotePlace,
) -> Result<(), Problem> {
    let places = &node.vote.locations;
    let found = places.read(place, ACCESS_TIMEOUT).await.map_err(conflict_problem)?;
    if let Some(name) = found.and_then(|record| vote_record_name(&record)) {
        let is_owner = |id: model::ClusterId| name.starts_with(&id.to_string());
        if !state.own_and_former_ids().any(is_owner) {
            let text = format!("{} is already the tiebreaker of another cluster", place.at);
            return Err(
                conflict_problem(text).next("use a separate directory or object key for each cluster")
            );
        }
        // A trial restore must not take the tiebreaker from the cluster that is still in production.
        if !state.cluster.as_ref().is_some_and(|cluster| is_owner(cluster.id)) {
            require_old_nodes_down(state, &format!("the tiebreaker {}", place.at))?;
        }
    }
    // The probe finds the form of conditional write that an object store expects.
    places.probe(place).await.map_err(conflict_problem)?;
    match places.replace(place, first_vote_record(place), ACCESS_TIMEOUT).await.map_err(conflict_problem)? {
        true => Ok(()),
        false => {
            Err(conflict_problem(format!("{} was modified concurrently", place.at)).next("retry the command"))
        }
    }
}

/// Rejects a slow location. While a node is absent, each lease renewal waits for the tiebreaker, and the leader cancels
/// requests that take longer than a heartbeat interval.
fn require_low_latency(
    node: &LocalMember,
    state: &ClusterState,
    place: &VotePlace,
    measured: MeasuredLatency,
    on: &NodeName,
) -> Result<(), Problem> {
    let latency = Latency {
        warm: Duration::from_millis(measured.median_ms),
        cold: Duration::from_millis(measured.cold_ms),
    };
    let Some(exceeded) = exceeded_limit(latency, &node.timers()) else { return Ok(()) };
    let text =
        format!("{} is too slow for the profile `{}`: on {on}, {exceeded}", place.at, state.spec.profile);
    Err(conflict_problem(text)
        .next("use a closer location, or `profile = \"patient\"` in the cluster configuration"))
}

/// Checks the tiebreaker now, and returns its status; `None` if there is none, or if it is a witness process.
pub async fn show(tiebreaker: &Tiebreaker) -> Option<TiebreakerStatus> {
    let node = &tiebreaker.node;
    let state = node.state();
    let (id, place) = state.vote_place()?;
    let started = Instant::now();
    let problem = match node.engine() {
        Some(engine) => check_readable(tiebreaker, &engine, place).await,
        None => Some("this node's database is not open".to_owned()),
    };
    // Writes are evaluated by the periodic checks, because one sample says little about latency.
    let problem = problem.or_else(|| {
        node.vote.lock_check_result().as_ref().filter(|last| last.voter == id)?.health.write_problem()
    });
    Some(TiebreakerStatus {
        place: place.at.clone(),
        credentials: place.credentials.as_ref().map(ToString::to_string),
        votes: node.raft_status().is_some_and(|raft_status| raft_status.voters.contains(&id)),
        answered_in_ms: problem.is_none().then(|| started.elapsed().as_millis() as u64),
        problem,
    })
}

/// Removes the tiebreaker.
///
/// Fails if there is none other than a witness process, or if the write fails.
pub async fn clear(node: &LocalMember, actor: Actor) -> Result<(Revision, String), Problem> {
    let state = node.state();
    let record = state.witnesses.values().find_map(|record| Some((record, record.place.as_ref()?)));
    let Some((record, place)) = record else {
        return Err(Problem::new(ProblemKind::NotFound, "no storage or fence tiebreaker is configured")
            .next("to remove a witness: steadfast node evict NAME"));
    };
    let written = node.write(actor, Command::Evict { node: record.name.clone() }).await?;
    Ok((written.revision, format!("{} is no longer the tiebreaker", place.at)))
}

/// Tests a tiebreaker location from the peer. Since protocol 2.
pub const TRY_VOTE_PLACE: PeerEndpoint<Peer, VotePlace, MeasuredLatency> =
    PeerEndpoint::new("/peer/v1/try-vote-place");

#[cfg(test)]
crate::golden::formats!("tiebreaker-settings": MeasuredLatency);
