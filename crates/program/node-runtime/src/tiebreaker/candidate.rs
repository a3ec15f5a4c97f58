//! Tests a location on all nodes, and creates its vote record.
//!
//! The location may hold the record that votes now, for example if only the credentials change. A record is therefore
//! replaced only after the tests, and put back if the command fails after that. Putting it back is safe, because no node
//! can vote with either record in the meantime.

use super::settings::conflict_problem;
use super::site;
use crate::member::LocalMember;
use crate::problems::require_old_nodes_down;
use crate::vote_state::ACCESS_TIMEOUT;
use crate::vote_state::health::exceeded_limit;
use api::Problem;
use api::endpoint::PeerEndpoint;
use api::endpoint::caller::Peer;
use execution::forecast::TiebreakerSite;
use model::NodeName;
use model::stored::{ClusterState, MemberHint, VotePlace};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use store::engine::{first_vote_record, vote_record_name};
use tokio::time::Instant;
use vote_storage::{Latency, RecordSnapshot, ReplaceOutcome, VoteLocation, VoteStorage};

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

/// The request of [`RACE_AT_VOTE_PLACE`]. Since protocol 5.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RaceRequest {
    place: VotePlace,
    /// The ID of the scratch record.
    race: u64,
}

/// A location that `quorum set` is testing.
pub(super) struct Candidate<'a> {
    node: &'a LocalMember,
    state: &'a ClusterState,
    place: &'a VotePlace,
    storage: VoteStorage,
    /// The content of the location before the new record, once its write has been attempted.
    replaced: Option<RecordSnapshot>,
}

impl<'a> Candidate<'a> {
    pub(super) fn open(
        node: &'a LocalMember,
        state: &'a ClusterState,
        place: &'a VotePlace,
    ) -> Result<Self, Problem> {
        Ok(Self { node, state, place, storage: open(place)?, replaced: None })
    }

    /// Runs all tests, and writes the first record. Returns a summary. After an error, call [`Self::undo`].
    pub(super) async fn test_and_write_record(&mut self) -> Result<String, Problem> {
        let (node, place) = (self.node, self.place);
        let own = measure_latency(&self.storage).await?;
        require_low_latency(node, self.state, place, own, node.name())?;
        let (others, absent): (Vec<_>, Vec<_>) =
            node.other_nodes().into_iter().partition(|it| node.is_up(it.id));
        // The other nodes look for a record, to verify that they see the same storage.
        let existing = self.read_replaceable().await?.record.as_deref().and_then(vote_record_name);
        if existing.is_none() {
            self.write_record().await?;
        }
        let record = existing.clone().unwrap_or_else(|| place.record.clone());
        let mut slowest = (own.median_ms, node.name());
        for other in &others {
            let measured =
                self.test_on(other, &VotePlace { record: record.clone(), ..place.clone() }).await?;
            slowest = std::cmp::max_by_key((measured.median_ms, &other.name), slowest, |(ms, _)| *ms);
            if self.state.supports_protocol(5) {
                self.race_with(other).await?;
            }
        }
        let mut summary = format!("an update takes {} ms (median, on {})", slowest.0, slowest.1);
        if !absent.is_empty() {
            let names: Vec<&str> = absent.iter().map(|other| other.name.as_str()).collect();
            summary.push_str(&format!("; not tested on {} (down)", names.join(" and ")));
        }
        summary.push_str(&self.site_warning().await?);
        if existing.is_some() {
            self.write_record().await?;
            // Without a race, only the new record distinguishes the same storage from a copy of it.
            for other in others.iter().filter(|_| !self.state.supports_protocol(5)) {
                self.test_on(other, place).await?;
            }
        }
        Ok(summary)
    }

    /// Puts back the previous content of the location. Returns `problem`, with a note if that fails.
    pub(super) async fn undo(self, mut problem: Problem) -> Problem {
        if let Some(replaced) = &self.replaced
            && let Err(error) = self.storage.undo_replace(replaced.record.as_deref(), access_deadline()).await
        {
            problem.message.push_str(&format!(
                "; the previous content of the location could not be put back ({error}), so check `steadfast quorum show`"
            ));
        }
        problem
    }

    /// Reads the location. Fails if it holds the vote of another cluster.
    async fn read_replaceable(&self) -> Result<RecordSnapshot, Problem> {
        let (state, at) = (self.state, &self.place.at);
        let found = self.storage.read(access_deadline()).await.map_err(conflict_problem)?;
        let Some(name) = found.record.as_deref().and_then(vote_record_name) else { return Ok(found) };
        let is_owner = |id: model::ClusterId| name.starts_with(&id.to_string());
        if !state.own_and_former_ids().any(is_owner) {
            let text = format!("{at} is already the tiebreaker of another cluster");
            return Err(
                conflict_problem(text).next("use a separate directory or object key for each cluster")
            );
        }
        // A trial restore must not take the tiebreaker from the cluster that is still in production.
        if !state.cluster.as_ref().is_some_and(|cluster| is_owner(cluster.id)) {
            require_old_nodes_down(state, &format!("the tiebreaker {at}"))?;
        }
        Ok(found)
    }

    async fn write_record(&mut self) -> Result<(), Problem> {
        let found = self.read_replaceable().await?;
        let (version, record) = (found.version.clone(), first_vote_record(self.place));
        self.replaced = Some(found);
        match self.storage.replace(&version, &record, access_deadline()).await.map_err(conflict_problem)? {
            ReplaceOutcome::Replaced(_) => Ok(()),
            ReplaceOutcome::Conflict => {
                Err(conflict_problem(format!("{} was modified concurrently", self.place.at))
                    .next("retry the command"))
            }
        }
    }

    /// Asks another node to test the location, and to find the record that `place` names.
    async fn test_on(&self, other: &MemberHint, place: &VotePlace) -> Result<MeasuredLatency, Problem> {
        let tested = self.node.call(other.id, TRY_VOTE_PLACE, place, TRIAL_TIMEOUT + ACCESS_TIMEOUT).await;
        let measured = tested.map_err(|error| self.failed_test(other, &error))?;
        require_low_latency(self.node, self.state, place, measured, &other.name)?;
        Ok(measured)
    }

    /// Lets this node and another update one scratch record at the same time.
    async fn race_with(&self, other: &MemberHint) -> Result<(), Problem> {
        let race = self.storage.begin_race(access_deadline()).await.map_err(conflict_problem)?;
        let request = RaceRequest { place: self.place.clone(), race: race.id() };
        let own = async { race.run(Instant::now() + TRIAL_TIMEOUT).await.map_err(conflict_problem) };
        let theirs = async {
            let written = self.node.call(other.id, RACE_AT_VOTE_PLACE, &request, TRIAL_TIMEOUT).await;
            written.map_err(|error| self.failed_test(other, &error))
        };
        let written = futures::future::try_join(own, theirs).await;
        let result = written.and_then(|(own, theirs)| race.evaluate(&own, &theirs).map_err(conflict_problem));
        result.and(race.remove(access_deadline()).await.map_err(conflict_problem))
    }

    fn failed_test(&self, on: &MemberHint, error: &dyn std::fmt::Display) -> Problem {
        let (at, name) = (&self.place.at, &on.name);
        conflict_problem(format!("{at} cannot be the tiebreaker; the test on {name} failed: {error}"))
            .next("when all nodes can reach it: steadfast quorum set PLACE")
    }

    /// A clause for the summary if this node finds the location on a node. The forecast combines the views of all nodes.
    async fn site_warning(&self) -> Result<String, Problem> {
        let server = self.storage.server(access_deadline()).await.map_err(conflict_problem)?;
        let site = site::locate(self.node, self.state, &server).await.map_err(conflict_problem)?;
        let TiebreakerSite::Nodes(hosts) = site else { return Ok(String::new()) };
        let warning = |(id, address)| {
            let name = self.node.members.name(id);
            format!("; warning: {address} is an address of {name}, so the tiebreaker is lost with that node")
        };
        Ok(hosts.into_iter().map(warning).collect())
    }
}

fn access_deadline() -> Instant {
    Instant::now() + ACCESS_TIMEOUT
}

/// Opens a location apart from the engine's handle, whose cached version a test must not change.
fn open(place: &VotePlace) -> Result<VoteStorage, Problem> {
    let parsed = VoteLocation::parse(&place.at).map_err(conflict_problem)?;
    parsed.open(place.credentials.as_ref().map(model::AbsolutePath::as_path)).map_err(conflict_problem)
}

async fn measure_latency(storage: &VoteStorage) -> Result<MeasuredLatency, Problem> {
    let trial = storage.run_trial(Instant::now() + TRIAL_TIMEOUT).await.map_err(conflict_problem)?;
    Ok(MeasuredLatency { median_ms: trial.median_ms, cold_ms: trial.cold_ms })
}

/// Tests a location at the request of another node, and verifies that both nodes see the same storage.
///
/// Fails if the location is unsuitable, or lacks the record that the other node has found or written.
pub async fn test_location(place: &VotePlace) -> Result<MeasuredLatency, Problem> {
    let storage = open(place)?;
    let measured = measure_latency(&storage).await?;
    let record = storage.read(access_deadline()).await.map_err(conflict_problem)?.record;
    if record.as_deref().and_then(vote_record_name).as_ref() == Some(&place.record) {
        return Ok(measured);
    }
    Err(conflict_problem(
        "the location refers to different storage: the record written by the first node is missing",
    ))
}

/// Takes part in a race at the request of another node. Returns the values that this node has written.
pub async fn join_race(request: &RaceRequest) -> Result<Vec<u64>, Problem> {
    let storage = open(&request.place)?;
    storage.join_race(request.race, Instant::now() + TRIAL_TIMEOUT).await.map_err(conflict_problem)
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

/// Tests a tiebreaker location from the peer. Since protocol 2.
pub const TRY_VOTE_PLACE: PeerEndpoint<Peer, VotePlace, MeasuredLatency> =
    PeerEndpoint::new("/peer/v1/try-vote-place");

/// Makes the peer update a scratch record while the caller does so too. Since protocol 5.
pub const RACE_AT_VOTE_PLACE: PeerEndpoint<Peer, RaceRequest, Vec<u64>> =
    PeerEndpoint::new("/peer/v1/race-at-vote-place");

#[cfg(test)]
crate::golden::formats!("tiebreaker-settings": MeasuredLatency, RaceRequest);
