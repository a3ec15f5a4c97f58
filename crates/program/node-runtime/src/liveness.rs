//! Gathers evidence that nodes which this node cannot reach are alive, for `quorum force`, `node confirm-down` and
//! `status`. `membership::liveness` evaluates it. Before protocol 4, other members and the tiebreaker provide none.

use crate::member::LocalMember;
use crate::member::sightings::{Sighting, unreachable_nodes};
use crate::tiebreaker::is_responsive;
use crate::vote_state::{ACCESS_TIMEOUT, is_fence};
use api::endpoint::PeerEndpoint;
use api::endpoint::caller::AnyIncarnation;
use membership::incarnation::Incarnations;
use membership::liveness::{HeartbeatAges, Liveness, RECORD_SILENCE, RECORD_UPDATE_INTERVAL, RecordWatch};
use model::stored::{ClusterState, MemberHint, VotePlace};
use model::{Moment, NodeId};
use node_data::clock;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The timeout for a member's response.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// The delay before a command repeats an undecided query of the members.
const QUERY_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The interval at which a node without quorum gathers evidence, and at which the tiebreaker's record is read.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The response to [`HEARTBEAT_AGES`]. Since protocol 4.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatReport {
    /// How long the member has been running.
    uptime_ms: u64,
    /// The age of the latest heartbeat or request, by sender.
    ages_ms: BTreeMap<NodeId, u64>,
    /// The peers that a node counts as up, which it may do for longer than their ages suggest. A witness lists none.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    up: BTreeSet<NodeId>,
}

impl HeartbeatReport {
    /// The report of a member that has been running since `started`.
    pub fn new(incarnations: &Incarnations, started: Moment) -> Self {
        let now = clock::moment();
        let age_ms = |at: Moment| u64::try_from(now.since(at).as_millis()).unwrap_or(u64::MAX);
        let ages_ms = incarnations.last_messages().map(|(node, at)| (node, age_ms(at))).collect();
        Self { uptime_ms: age_ms(started), ages_ms, up: BTreeSet::new() }
    }

    fn into_ages(self) -> HeartbeatAges {
        let ages = self.ages_ms.into_iter().map(|(node, ms)| (node, Duration::from_millis(ms))).collect();
        HeartbeatAges { uptime: Duration::from_millis(self.uptime_ms), ages }
    }
}

/// The evidence of all sources about a set of nodes.
#[derive(Debug, Default)]
pub(crate) struct Evidence {
    pub(crate) sightings: Vec<Sighting>,
    /// The members and tiebreakers that show all of the nodes to be silent.
    pub(crate) silent_at: BTreeSet<NodeId>,
    /// Whether the leader counts one of the nodes as up, and so may still assign groups to it.
    pub(crate) is_up_at_leader: bool,
    /// Whether a source must be observed for longer.
    is_undecided: bool,
}

/// This node's response to [`HEARTBEAT_AGES`].
pub fn own_report(node: &LocalMember) -> HeartbeatReport {
    let report = node.incarnations(|incarnations| HeartbeatReport::new(incarnations, node.liveness.started));
    HeartbeatReport { up: node.peers(|peers| peers.up_nodes().collect()), ..report }
}

/// The tiebreaker whose record a leader updates while a node is unreachable.
fn updated_record(state: &ClusterState) -> Option<(NodeId, &VotePlace)> {
    state.vote_place().filter(|(_, place)| !is_fence(place) && state.supports_protocol(4))
}

/// Queries this node and the selected members once. A member that does not respond shows nothing.
async fn query_once(
    node: &LocalMember,
    is_selected: impl Fn(&MemberHint) -> bool,
    targets: &[NodeId],
    recent: Duration,
) -> Evidence {
    let mut observers = if node.supports_protocol(4) { node.other_members() } else { Vec::new() };
    observers.retain(is_selected);
    let ids = observers.iter().map(|observer| observer.id).collect();
    let responses = node.call_all(ids, HEARTBEAT_AGES, &(), QUERY_TIMEOUT).await;
    let reports = responses.into_iter().filter_map(|(id, report)| Some((id, report.ok()?)));
    let own = node.id().map(|id| (id, own_report(node)));
    let (mut evidence, silence) = (Evidence::default(), node.heartbeat_timers().silence);
    let leader = node.quorum().leader;
    for (observer, report) in reports.chain(own) {
        if Some(observer) == leader {
            evidence.is_up_at_leader = targets.iter().any(|target| report.up.contains(target));
        }
        let (ages, mut are_all_silent) = (report.into_ages(), true);
        for target in targets {
            let liveness = ages.evaluate(*target, recent, silence);
            are_all_silent &= liveness == Liveness::Silent;
            evidence.is_undecided |= liveness == Liveness::Undecided;
            if liveness == Liveness::Alive {
                evidence.sightings.push(Sighting::Heartbeats { node: *target, observer });
            }
        }
        evidence.silent_at.extend(are_all_silent.then_some(observer));
    }
    let ages = node
        .liveness
        .advertisements
        .lock()
        .iter()
        .map(|(id, it)| (*id, clock::moment().since(it.latest)))
        .collect();
    let advertisements = HeartbeatAges { uptime: silence, ages };
    for target in targets {
        match advertisements.evaluate(*target, recent, silence) {
            Liveness::Alive => evidence.sightings.push(Sighting::Advertisements { node: *target }),
            Liveness::Undecided => evidence.is_undecided = true,
            Liveness::Silent => {}
        }
    }
    evidence
}

/// Queries the reachable members until one receives a new heartbeat from one of `targets`, or all show them to be
/// silent and the leader counts them as down. This takes at most about twice the failure detection timeout.
pub(crate) async fn query_members(node: &LocalMember, targets: &[NodeId]) -> Evidence {
    // A witness with a full disk sends no heartbeats, but still receives them.
    let is_reachable = |member: &MemberHint| member.witness || node.is_up(member.id);
    let (started, timeout) = (clock::moment(), node.heartbeat_timers().silence * 2);
    loop {
        let elapsed = clock::moment().since(started);
        let evidence = query_once(node, is_reachable, targets, elapsed).await;
        let must_wait = evidence.is_undecided || evidence.is_up_at_leader;
        if !must_wait || !evidence.sightings.is_empty() || elapsed > timeout {
            return evidence;
        }
        tokio::time::sleep(QUERY_RETRY_DELAY).await;
    }
}

/// Reads the tiebreaker's record once. Returns `None` if there is no such record, or it cannot be read.
async fn read_record(node: &LocalMember, watch: &mut RecordWatch) -> Option<(NodeId, Liveness)> {
    let state = node.state().ok()?;
    let (tiebreaker, place) = updated_record(&state)?;
    let number = node.engine()?.read_vote_number(place, ACCESS_TIMEOUT).await.ok()?;
    Some((tiebreaker, watch.observe(clock::moment(), number)))
}

/// Gathers the evidence of the members about `targets`, and then that of the tiebreaker's record. The record is
/// evidence only for a node without quorum, because any leader may be updating it.
pub(crate) async fn query_members_and_record(node: &LocalMember, targets: &[NodeId]) -> Evidence {
    let mut evidence = query_members(node, targets).await;
    let (mut watch, started) = (RecordWatch::default(), clock::moment());
    while evidence.sightings.is_empty() && clock::moment().since(started) < RECORD_SILENCE * 3 {
        match read_record(node, &mut watch).await {
            Some((_, Liveness::Undecided)) => tokio::time::sleep(POLL_INTERVAL).await,
            Some((_, Liveness::Alive)) => evidence.sightings.push(Sighting::Record),
            Some((tiebreaker, Liveness::Silent)) => {
                evidence.silent_at.insert(tiebreaker);
                break;
            }
            None => break,
        }
    }
    evidence
}

/// Keeps [`current_sightings`] up to date while this node has no quorum. Never returns.
pub(crate) async fn watch_unreachable_nodes(node: Arc<LocalMember>) {
    let (mut watch, mut was_cut_off) = (RecordWatch::default(), false);
    loop {
        clock::next_tick(POLL_INTERVAL).await;
        let targets = if node.quorum().has { Vec::new() } else { unreachable_nodes(&node) };
        // The first interval is skipped, so that reading the record does not delay an election that needs its vote.
        if !std::mem::replace(&mut was_cut_off, !targets.is_empty()) || targets.is_empty() {
            watch = RecordWatch::default();
            node.liveness.lock_sightings().clear();
            continue;
        }
        // Querying only voters limits the number of requests in a large cluster.
        let voters = node.raft_status().map(|raft_status| raft_status.voters).unwrap_or_default();
        let is_selected =
            |member: &MemberHint| node.is_up(member.id) && (member.witness || voters.contains(&member.id));
        let recent = node.heartbeat_timers().silence / 2;
        let mut sightings = query_once(&node, is_selected, &targets, recent).await.sightings;
        if let Some((_, Liveness::Alive)) = read_record(&node, &mut watch).await {
            sightings.push(Sighting::Record);
        }
        *node.liveness.lock_sightings() = sightings;
    }
}

/// On the leader, raises the sequence number of the tiebreaker's record while a node is unreachable, which shows that
/// node that the cluster is running. Never returns.
pub(crate) async fn update_record(node: Arc<LocalMember>) {
    loop {
        clock::next_tick(RECORD_UPDATE_INTERVAL).await;
        let Some(engine) = node.engine() else { continue };
        let state = engine.state();
        let Some((_, place)) = updated_record(&state).filter(|_| node.quorum().leader == node.id()) else {
            continue;
        };
        let raft_status = engine.raft_status();
        let is_reachable =
            |id: &&NodeId| node.is_up(**id) && is_responsive(&node, &raft_status, &state, **id);
        let reachable: Vec<&NodeId> = state.nodes.keys().filter(is_reachable).collect();
        // While the majority depends on the tiebreaker, an additional access would delay the renewal of leases.
        let votes = reachable.iter().filter(|id| raft_status.voters.contains(**id)).count();
        if reachable.len() < state.nodes.len()
            && votes * 2 > raft_status.voters.len()
            && let Err(error) = engine.raise_vote_number(place, ACCESS_TIMEOUT).await
        {
            // The periodic check of the tiebreaker raises the alarm.
            tracing::debug!(%error, "could not update the tiebreaker's record");
        }
    }
}

/// Returns how long ago a node or a witness last heard from each node. Since protocol 4.
pub const HEARTBEAT_AGES: PeerEndpoint<AnyIncarnation, (), HeartbeatReport> =
    PeerEndpoint::new("/peer/v1/heartbeat-ages");

#[cfg(test)]
crate::golden::formats!("liveness": HeartbeatReport);
