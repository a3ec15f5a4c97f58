//! Tiebreakers without a process: a file share, disk or cloud witness, or the fence devices. This module gives the
//! engine access to the vote record, and checks periodically that the tiebreaker is reliable.
//!
//! * `settings`: setting, showing and clearing the tiebreaker.
//! * `candidate`: testing a location, and creating its record.
//! * `clones`: what keeps a clone of a node from using the vote.
//! * `comparison`: whether the nodes still use the same storage.
//! * `site`: whether the tiebreaker is on a node.
//! * `fence_vote`: fence devices as the tiebreaker.

pub mod candidate;
pub(crate) mod clones;
pub mod comparison;
pub mod fence_vote;
pub mod settings;
mod site;

use crate::fence_devices::FenceDevices;
use crate::member::{LocalMember, NodeEngine};
use crate::vote_state::health::{DisabledRecord, Health};
use crate::vote_state::{ACCESS_TIMEOUT, CheckResults, is_fence};
use api::Alarm;
use model::NodeId;
use model::stored::{Actor, ClusterState, Command, VotePlace};
use node_data::clock;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use store::engine::{RaftStatus, Role, VotePlaceError};
use tokio::time::Instant;
use vote_storage::VoteStorage;

/// The interval at which this node determines whether a check is due.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The interval between checks, in milliseconds. The nodes that are up take turns.
const CHECK_INTERVAL_MS: u64 = 10_000;

/// The check interval while this node, as the sole voter, waits for confirmation from the tiebreaker.
const CONFIRMATION_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The interval at which the record's sequence number is raised. A restored copy with an older number cannot vote.
const RENUMBER_INTERVAL: Duration = Duration::from_secs(3600);

/// Checks and changes the tiebreaker.
pub struct Tiebreaker {
    node: Arc<LocalMember>,
    fences: Arc<FenceDevices>,
}

impl Tiebreaker {
    pub(crate) fn new(node: &Arc<LocalMember>, fences: &Arc<FenceDevices>) -> Arc<Self> {
        Arc::new(Self { node: node.clone(), fences: fences.clone() })
    }
}

/// The alarm for a disk witness on one of several partitions of a disk, which earlier releases accepted.
pub(crate) fn shared_disk_alarms(node: &LocalMember) -> Vec<api::Alarm> {
    let shares_disk =
        node.vote.lock_check_result().as_ref().is_some_and(|checked| checked.health.shares_disk);
    let alarm = shares_disk.then(|| api::Alarm {
        event: events::ThirdVoteUnusable::ENTRY.id,
        node: node.name().to_string(),
        text: "the disk witness shares its disk with other partitions, which therefore cannot be reserved; move it to \
               a dedicated disk with `steadfast quorum set disk:DEVICE`"
            .to_owned(),
    });
    alarm.into_iter().collect()
}

/// Updates the health of the tiebreaker `voter`, and logs an event if that makes it unreliable.
fn update_health(node: &LocalMember, (voter, place): (NodeId, &VotePlace), update: impl FnOnce(&mut Health)) {
    let new_problem = {
        let mut checked = node.vote.lock_check_result();
        let Some(checked) = checked.as_mut().filter(|checked| checked.voter == voter) else { return };
        let was_reliable = checked.health.problem().is_none();
        update(&mut checked.health);
        checked.health.problem().filter(|_| was_reliable)
    };
    if let Some(problem) = new_problem {
        node.log.raise(events::ThirdVoteUnusable { place: place.at.clone(), problem });
    }
}

/// Checks the tiebreaker whenever a check is due. Never returns.
pub async fn run_checks(tiebreaker: Arc<Tiebreaker>) {
    let node = &tiebreaker.node;
    let (mut renumbered_at, mut compared_at) = (Instant::now(), Instant::now());
    let mut locator = site::Locator::default();
    loop {
        node.idle.next_poll(POLL_INTERVAL).await;
        let Some(engine) = node.engine() else { continue };
        let state = engine.state();
        locator.refresh(node, &state).await;
        let Some((voter, place)) = state.vote_place() else {
            *node.vote.lock_check_result() = None;
            continue;
        };
        let turn = clock::wall().unix_ms() / CHECK_INTERVAL_MS;
        if !is_due(node, &state, voter, turn) {
            continue;
        }
        check_once(&tiebreaker, &engine, (voter, place), turn).await;
        if clones::has_foreign_leader(node, &engine, place).await {
            disable_record(node, &engine, (voter, place), clones::FOREIGN_LEADER_PROBLEM.to_owned()).await;
        }
        let has_failed =
            node.vote.lock_check_result().as_ref().is_some_and(|last| last.health.renumber_error.is_some());
        let is_outdated =
            renumbered_at.elapsed() > RENUMBER_INTERVAL && engine.raft_status().role == Role::Leader;
        if (has_failed || is_outdated) && !is_fence(place) && node.vote.is_up(voter) {
            renumbered_at = Instant::now();
            raise_sequence_number(node, &engine, (voter, place)).await;
        }
        let may_compare = !is_fence(place) && state.supports_protocol(5) && node.vote.is_up(voter);
        let has_alarm =
            node.vote.lock_check_result().as_ref().is_some_and(|last| last.health.disabled.is_some());
        if may_compare && (has_alarm || compared_at.elapsed() > comparison::INTERVAL) {
            compared_at = Instant::now();
            disable_copied_record(node, &engine, (voter, place)).await;
        }
    }
}

/// Disables this node's record if another node has a different one, so that at most one of the two can vote.
async fn disable_copied_record(
    node: &LocalMember,
    engine: &NodeEngine,
    (voter, place): (NodeId, &VotePlace),
) {
    match comparison::compare_storage(node, engine, place).await {
        Some(comparison::Storage::CopiedTo(other)) => {
            disable_record(node, engine, (voter, place), comparison::describe_copy(&other)).await;
        }
        // The disabled record was a copy, which has been removed.
        Some(comparison::Storage::Shared) => {
            update_health(node, (voter, place), |health| health.disabled = None);
        }
        None => {}
    }
}

/// Takes the vote away from the record, and reports `problem` until the record is replaced.
async fn disable_record(
    node: &LocalMember,
    engine: &NodeEngine,
    (voter, place): (NodeId, &VotePlace),
    problem: String,
) {
    let disabled = DisabledRecord { name: place.record.clone(), problem };
    update_health(node, (voter, place), |health| health.disabled = Some(disabled));
    if let Err(error) = engine.retire_vote_place(place, ACCESS_TIMEOUT).await {
        tracing::warn!(%error, "could not disable the tiebreaker's record; the next check tries again");
    }
}

/// Whether a check is due: immediately if there is no result yet, then in this node's turn or at an early interval.
fn is_due(node: &LocalMember, state: &ClusterState, voter: NodeId, turn: u64) -> bool {
    // `is_up` locks the check results, so it must be called before they are locked here.
    let up_nodes: Vec<&NodeId> = state.nodes.keys().filter(|id| node.is_up(**id)).collect();
    let checked = node.vote.lock_check_result();
    let Some(last) = checked.as_ref().filter(|last| last.voter == voter) else { return true };
    let position = up_nodes.iter().position(|id| Some(**id) == node.id()).unwrap_or(0);
    let is_own_turn = turn % (up_nodes.len().max(1) as u64) == position as u64;
    let awaits = node.confirmation.is_awaited.load(Ordering::Relaxed);
    let early = if awaits { Some(CONFIRMATION_CHECK_INTERVAL) } else { last.health.early_check_interval() };
    (is_own_turn && last.turn != turn) || early.is_some_and(|interval| last.at.elapsed() > interval)
}

/// Reads the record and, if that succeeds, probes whether it could be written in time.
async fn check_once(
    tiebreaker: &Tiebreaker,
    engine: &NodeEngine,
    (voter, place): (NodeId, &VotePlace),
    turn: u64,
) {
    let node = &tiebreaker.node;
    let read_error = check_readable(tiebreaker, engine, place).await;
    let is_readable = read_error.is_none();
    let new_problem = {
        let mut checked = node.vote.lock_check_result();
        let last = checked.take().filter(|last| last.voter == voter);
        let mut health = last.map(|last| last.health).unwrap_or_default();
        health.disabled.take_if(|disabled| disabled.name != place.record);
        let new_problem = read_error.clone().filter(|_| health.problem().is_none());
        health.read_error = read_error;
        *checked = Some(CheckResults { voter, health, at: Instant::now(), turn });
        new_problem
    };
    if let Some(problem) = new_problem {
        node.log.raise(events::ThirdVoteUnusable { place: place.at.clone(), problem });
    }
    // Fence devices have no record to write, and cannot show whether another node has forced quorum.
    if is_fence(place) {
        return;
    }
    let places = &node.vote.locations;
    if is_readable {
        // Forcing quorum replaces the record first, so a valid record confirms that this node was not replaced.
        node.confirmation.is_given.store(true, Ordering::Relaxed);
        let probe = places.probe(place).await;
        let (has_succeeded, timers) = (probe.is_ok(), node.timers());
        update_health(node, (voter, place), |health| match probe {
            Ok((probe, server)) => {
                health.record_probe(probe, &timers);
                health.server = Some(server);
            }
            Err(error) => health.record_failed_probe(strip_location(place, &error)),
        });
        if has_succeeded {
            return;
        }
    }
    if let Err(error) = places.reload(place, VoteStorage::reconnect).await {
        tracing::info!(%error, "could not reconnect to the tiebreaker");
    }
}

/// The reason why the record cannot be read now, or why the fence devices cannot be used.
async fn check_readable(tiebreaker: &Tiebreaker, engine: &NodeEngine, place: &VotePlace) -> Option<String> {
    if is_fence(place) {
        return fence_vote::problem(&tiebreaker.fences, &engine.state());
    }
    let reloaded = tiebreaker.node.vote.locations.reload(place, VoteStorage::reload_credentials).await;
    let unreadable = engine.check_vote_place(place, ACCESS_TIMEOUT).await.err()?;
    // A bad credentials file is harmless while the previous keys work, and the likely cause when they do not.
    Some(strip_location(place, &reloaded.err().unwrap_or(unreadable)))
}

/// Removes the location from the start of an error message, for callers that print the location themselves.
fn strip_location(place: &VotePlace, error: &VotePlaceError) -> String {
    let message = error.to_string();
    let rest = message.strip_prefix(place.at.as_str());
    rest.map_or_else(
        || message.clone(),
        |rest| rest.strip_prefix(": ").map_or_else(|| format!("it{rest}"), str::to_owned),
    )
}

/// A failure to raise the sequence number, in the record or in the database.
#[derive(Debug, thiserror::Error)]
enum RenumberError {
    #[error(transparent)]
    Record(#[from] VotePlaceError),
    #[error(transparent)]
    Database(#[from] crate::member::write::WriteError),
}

/// Raises the sequence number in the record, and then in the database. Returns whether both were raised.
async fn raise_sequence_number(
    node: &LocalMember,
    engine: &NodeEngine,
    (voter, place): (NodeId, &VotePlace),
) -> bool {
    let number = engine.raise_vote_number(place, ACCESS_TIMEOUT).await;
    let error = number.as_ref().err().map(|error| strip_location(place, error));
    update_health(node, (voter, place), |health| health.renumber_error = error);
    let raised: Result<(), RenumberError> = async {
        let command = Command::NumberVotePlace { node: voter, number: number? };
        node.write(Actor::Node(node.name().clone()), command).await?;
        Ok(())
    }
    .await;
    if let Err(problem) = &raised {
        tracing::info!(%problem, "could not raise the sequence number of the tiebreaker's record; retrying");
    }
    raised.is_ok()
}

/// Prepares a change of the voters to `chosen`. A tiebreaker that regains its vote is renumbered first, so that an
/// older copy of its record cannot vote. Returns whether the change may proceed.
pub(crate) async fn prepare_voter_change(
    node: &LocalMember,
    engine: &NodeEngine,
    raft_status: &RaftStatus,
    state: &ClusterState,
    chosen: &BTreeSet<NodeId>,
) -> bool {
    let Some((voter, place)) = state.vote_place() else { return true };
    let regains_vote = chosen.contains(&voter) && !raft_status.voters.contains(&voter) && !is_fence(place);
    !regains_vote || raise_sequence_number(node, engine, (voter, place)).await
}

/// Whether this node leads as the only voter, although the tiebreaker's record shows a later leader. That leader was
/// elected with a record that had been rolled back, and runs the groups too.
pub(crate) fn is_superseded(node: &LocalMember, engine: &NodeEngine, raft_status: &RaftStatus) -> bool {
    let Ok(_not_overruled) = node.vote.overruled.try_read() else { return false };
    let state = engine.state();
    let has_later_leader = state.vote_place().is_some_and(|(_, place)| {
        node.vote.locations.history.lock().has_later_leader(place, raft_status.term, raft_status.node)
    });
    // Checked after the record, because this node may have handed over its vote since `raft_status` was taken.
    let leads_alone = |now: RaftStatus| {
        now.role == Role::Leader && now.term == raft_status.term && now.voters.iter().eq([&now.node])
    };
    has_later_leader && leads_alone(engine.raft_status())
}

/// Whether a node responds to the leader promptly enough to remain a voter.
pub(crate) fn is_responsive(
    node: &LocalMember,
    raft_status: &RaftStatus,
    state: &ClusterState,
    id: NodeId,
) -> bool {
    let age = raft_status.peers.get(&id).and_then(|peer| peer.response_age);
    id == raft_status.node || membership::reconcile::is_responsive(state, &node.timers(), id, age)
}

/// The alarm for a witness whose heartbeats arrive but whose Raft responses are too late. Only the leader knows it.
pub(crate) fn slow_witness_alarm(node: &LocalMember) -> Option<Alarm> {
    let (state, timers) = (node.state().ok()?, node.timers());
    let (id, record) =
        state.witnesses.iter().find(|(id, witness)| witness.place.is_none() && node.is_up(**id))?;
    let age = node.raft_status()?.peers.get(id)?.response_age?;
    (age > timers.silence * 2).then(|| Alarm {
        event: events::ThirdVoteUnusable::ENTRY.id,
        node: record.name.to_string(),
        text: format!(
            "the witness does not respond within {}, so a failover may fail; check the network and the firewall for \
             its TCP port, or use a slower profile",
            model::HumanDuration(timers.heartbeat)
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn location_prefix_is_stripped_from_errors() {
        let place =
            VotePlace { at: "dir:/votes".to_owned(), credentials: None, record: String::new(), number: 1 };
        for (message, expect) in [
            ("dir:/votes did not answer in time", "it did not answer in time"),
            ("dir:/votes: permission denied", "permission denied"),
            ("its record is gone", "its record is gone"),
        ] {
            assert_eq!(strip_location(&place, &VotePlaceError::storage(message)), expect);
        }
    }
}
