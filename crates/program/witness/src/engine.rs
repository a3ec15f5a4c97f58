//! Supervises the Raft engine of one cluster membership.

use crate::cluster_membership::{Acceptance, ClusterMembership};
use axum::body::Bytes;
use events::Draft;
use membership::timers::Timers;
use model::{NodeId, Revision, Timestamp};
use node_data::{AcknowledgedFile, clock, disk_space};
use peer_network::links::CallError;
use peer_network::peer_endpoints::RAFT;
use std::io::ErrorKind;
use std::sync::{Arc, Weak};
use std::time::Duration;
use store::engine::{
    BoxFuture, DedicatedThread, Engine, EngineSettings, EngineStopReason, IfMissing, LeaseHooks, NoticeSink,
    Tokio, Transport, TransportError, open_file,
};
use tokio::time::Instant;

/// The interval at which the engine's state is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The delay between attempts to open an unusable database.
const OPEN_RETRY_DELAY: Duration = Duration::from_secs(3);

/// The interval at which the Raft log is checked for compaction.
const COMPACTION_INTERVAL: Duration = Duration::from_secs(10);

/// Starts the engine once the witness is accepted. Restarts it after a failure or a change of timers, and stops it if
/// the witness is rejected. Never returns.
pub(crate) async fn supervise(membership: Arc<ClusterMembership>) {
    let mut last_reported = String::new();
    let mut active_timers = membership.timers();
    let mut compacted_at = Instant::now();
    loop {
        clock::next_tick(POLL_INTERVAL).await;
        let acceptance = membership.acceptance();
        let Some(engine) = membership.engine() else {
            if acceptance == Acceptance::Accepted {
                active_timers = membership.timers();
                let started = start_engine(&membership, active_timers).await;
                *membership.open_error.lock() = started.as_ref().err().cloned();
                match started {
                    Ok(engine) => {
                        engine.enable_keepalives(clock::random());
                        drop(membership.set_engine(Some(engine)));
                    }
                    Err(error) => {
                        log_if_changed(&membership, &mut last_reported, error);
                        tokio::time::sleep(OPEN_RETRY_DELAY).await;
                    }
                }
            }
            continue;
        };
        let raft_status = engine.raft_status();
        if let Some(stopped) = &raft_status.stopped {
            log_if_changed(&membership, &mut last_reported, stopped.to_string());
            // The stopped engine is kept during the wait, so that `status` can report the reason.
            if matches!(stopped, EngineStopReason::Storage(failure) if failure.kind() == ErrorKind::StorageFull)
            {
                disk_space::wait_for_space(membership.dir.path()).await;
            }
        }
        if raft_status.stopped.is_some()
            || active_timers != membership.timers()
            || matches!(acceptance, Acceptance::Rejected(_))
        {
            membership.set_engine(None);
            engine.shutdown().await;
            continue;
        }
        engine.run_witness_election().await;
        if compacted_at.elapsed() > COMPACTION_INTERVAL {
            compacted_at = Instant::now();
            let nodes = data_nodes(&membership);
            engine.compact_witness_log(&nodes).await;
        }
    }
}

/// The members that are not witnesses.
fn data_nodes(membership: &ClusterMembership) -> Vec<NodeId> {
    let members = membership.member_directory.members();
    members.iter().filter(|member| !member.witness).map(|member| member.id).collect()
}

fn log_if_changed(membership: &ClusterMembership, last_reported: &mut String, problem: String) {
    if *last_reported != problem {
        tracing::error!(cluster = %membership.cluster_name, "the witness database is unusable: {problem}");
        *last_reported = problem;
    }
}

async fn start_engine(membership: &Arc<ClusterMembership>, timers: Timers) -> Result<Engine<Tokio>, String> {
    let (path, id) = (membership.dir.database(), membership.id());
    let opened = scheduling::spawn_blocking(move || open_file(&path, id, IfMissing::Refuse)).await;
    let mut store =
        opened.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?.for_witness();
    membership.dir.watch_database().map_err(|error| error.to_string())?;
    match AcknowledgedFile::open(&membership.acknowledged_path) {
        Ok(file) => store = store.with_position_note(Arc::new(file)),
        Err(error) => tracing::warn!(%error, "cannot record acknowledged log entries"),
    }
    let settings = EngineSettings::with_timers(timers.heartbeat, timers.election_min, timers.election_max);
    let (transport, hooks) = (
        Arc::new(NodeTransport(Arc::downgrade(membership))),
        Arc::new(VoterHooks(Arc::downgrade(membership))),
    );
    Engine::start_with_leases(
        settings,
        store,
        Arc::new(DedicatedThread),
        transport,
        Arc::new(DiscardNotices),
        hooks,
    )
    .await
    .map_err(|error| error.to_string())
}

/// The engine's transport to the nodes.
struct NodeTransport(Weak<ClusterMembership>);

impl Transport for NodeTransport {
    fn send(
        &self,
        to: NodeId,
        message: Vec<u8>,
        within: Duration,
    ) -> BoxFuture<Result<Vec<u8>, TransportError>> {
        let membership = self.0.upgrade();
        Box::pin(async move {
            let unreachable = |error: CallError| TransportError::Unreachable(error.to_string());
            let member = membership.as_ref().and_then(|membership| membership.member_directory.member(to));
            let (Some(membership), Some(member)) = (membership, member) else {
                return Err(unreachable(CallError::NoAddress));
            };
            let response = membership.links.call(&member, RAFT, &Bytes::from(message), within).await;
            response.map(Into::into).map_err(unreachable)
        })
    }
}

/// Discards notices. A witness applies no commands, so none are produced.
struct DiscardNotices;

impl NoticeSink for DiscardNotices {
    fn deliver(&self, _: Revision, _: Timestamp, _: Vec<Draft>) {}

    fn wait_until_durable(&self) -> BoxFuture<()> {
        Box::pin(std::future::ready(()))
    }
}

/// The voter's side of the lease protocol: records when the witness last responded in each term.
struct VoterHooks(Weak<ClusterMembership>);

impl LeaseHooks for VoterHooks {
    fn admit_leader_message(&self, term: u64) -> bool {
        self.0
            .upgrade()
            .is_some_and(|membership| membership.voter().record_leader_message(clock::moment(), term).is_ok())
    }

    fn older_leader_response_age(&self, term: u64) -> Option<Duration> {
        self.0.upgrade()?.voter().report_evidence(clock::moment(), term)
    }

    // A witness grants no leases, so it needs no evidence.
    fn record_voter_evidence(&self, _: u64, _: NodeId, _: Duration) {}
}
