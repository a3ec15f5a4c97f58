//! Setting, showing and clearing the tiebreaker (`steadfast quorum`).

use super::candidate::Candidate;
use super::{Tiebreaker, check_readable};
use crate::fence_devices::{self, STORAGE_ONLY};
use crate::member::LocalMember;
use crate::problems::require_old_nodes_down;
use crate::vote_state::{FENCE_LOCATION, is_fence};
use api::{Problem, ProblemKind, TiebreakerRequest, TiebreakerStatus};
use model::Revision;
use model::stored::{Actor, ClusterState, Command, VotePlace};
use node_data::clock;
use tokio::time::Instant;
use vote_storage::VoteLocation;

pub(super) fn conflict_problem(text: impl std::fmt::Display) -> Problem {
    Problem::new(ProblemKind::Conflict, text.to_string())
}

/// Tests a location on every node that is up, and makes it the tiebreaker. Returns the revision and a summary.
///
/// Fails if the location is unsuitable, too slow or not the same on all nodes, or if the write fails. The record at
/// the location is then as it was before.
pub async fn set(
    tiebreaker: &Tiebreaker,
    actor: Actor,
    request: &TiebreakerRequest,
) -> Result<(Revision, String), Problem> {
    let node = &tiebreaker.node;
    let state = node.state()?;
    let place = new_location(node, &state, request).await?;
    if is_fence(&place) {
        return set_fence(tiebreaker, actor, &state, place).await;
    }
    // The latest periodic check is not enough: another node may just have invalidated the record.
    if let Some((_, known)) = state.vote_place()
        && (&known.at, &known.credentials) == (&place.at, &place.credentials)
        && let Some(engine) = node.engine()
        && check_readable(tiebreaker, &engine, known).await.is_none()
    {
        let unchecked = match state.supports_protocol(5) {
            true => super::comparison::check_other_nodes(node, &engine, known).await?,
            false => Vec::new(),
        };
        let problems: Vec<String> = node.vote.problem().into_iter().chain(unchecked).collect();
        let problem =
            if problems.is_empty() { String::new() } else { format!(", but {}", problems.join("; ")) };
        return Ok((state.revision, format!("{} is already the tiebreaker{problem}", known.at)));
    }
    let mut candidate = Candidate::open(node, &state, &place)?;
    let installed: Result<_, Problem> = async {
        let summary = candidate.test_and_write_record().await?;
        let written = node.write(actor, Command::SetVotePlace { place: place.clone() }).await?;
        Ok((written.revision, format!("{} is now the tiebreaker; {summary}", place.at)))
    }
    .await;
    match installed {
        Ok(installed) => Ok(installed),
        Err(problem) => Err(candidate.undo(problem).await),
    }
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
    let warning = super::fence_vote::power_cut_warning(&tiebreaker.fences, state).unwrap_or_default();
    Ok((written.revision, format!("the fence devices are now the tiebreaker{warning}")))
}

async fn new_location(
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
    let quorum = node.quorum_after_restart().await;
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

/// Checks the tiebreaker now, and returns its status; `None` if there is none, or if it is a witness process.
pub async fn show(
    tiebreaker: &Tiebreaker,
) -> Result<Option<TiebreakerStatus>, crate::member::DatabaseClosed> {
    Ok(describe(tiebreaker, &*tiebreaker.node.state()?).await)
}

async fn describe(tiebreaker: &Tiebreaker, state: &ClusterState) -> Option<TiebreakerStatus> {
    let node = &tiebreaker.node;
    let (id, place) = state.vote_place()?;
    let started = Instant::now();
    let problem = match node.engine() {
        Some(engine) => check_readable(tiebreaker, &engine, place).await,
        None => Some("this node's database is not open".to_owned()),
    };
    // Writes are evaluated by the periodic checks, because one sample says little about latency.
    let problem = match node.vote.lock_check_result().as_ref().filter(|last| last.voter == id) {
        Some(last) => last.health.problem_after_read(problem),
        None => problem,
    };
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
    let state = node.state()?;
    let record = state.witnesses.values().find_map(|record| Some((record, record.place.as_ref()?)));
    let Some((record, place)) = record else {
        return Err(Problem::new(ProblemKind::NotFound, "no storage or fence tiebreaker is configured")
            .next("to remove a witness: steadfast node evict NAME"));
    };
    let written = node.write(actor, Command::Evict { node: record.name.clone() }).await?;
    Ok((written.revision, format!("{} is no longer the tiebreaker", place.at)))
}
