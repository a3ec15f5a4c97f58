//! Supervises the Raft engine of one cluster membership.

use crate::seat::{Seat, Welcome};
use events::Draft;
use membership::timers::Timers;
use model::{NodeId, Revision, Timestamp};
use node_data::{AcknowledgedFile, clock, disk_space};
use peer_network::links::CallError;
use peer_network::paths::RAFT;
use std::io::ErrorKind;
use std::sync::{Arc, Weak};
use std::time::Duration;
use store::engine::{
    BoxFuture, DedicatedThread, Engine, EngineSettings, IfMissing, LeaseHooks, NoticeSink, Stopped, Tokio,
    Transport, TransportError, open_file,
};
use tokio::time::Instant;

/// The interval at which the engine's state is checked.
const LOOK: Duration = Duration::from_millis(100);

/// The delay between attempts to open an unusable database.
const AGAIN: Duration = Duration::from_secs(3);

/// The interval at which the Raft log is checked for compaction.
const SHORTEN: Duration = Duration::from_secs(10);

/// Starts the engine once the witness is accepted. Restarts it after a failure or a change of timers, and stops it if
/// the witness is rejected. Never returns.
pub(crate) async fn keep(membership: Arc<Seat>) {
    let mut last_reported = String::new();
    let mut active_timers = membership.timers();
    let mut compacted_at = Instant::now();
    loop {
        clock::beat(LOOK).await;
        let acceptance = membership.welcome();
        let Some(engine) = membership.engine() else {
            if acceptance == Welcome::Given {
                active_timers = membership.timers();
                match start(&membership, active_timers).await {
                    Ok(engine) => drop(membership.set_engine(Some(engine))),
                    Err(error) => {
                        report(&membership, &mut last_reported, error);
                        tokio::time::sleep(AGAIN).await;
                    }
                }
            }
            continue;
        };
        let standing = engine.standing();
        if let Some(stopped) = &standing.stopped {
            report(&membership, &mut last_reported, stopped.to_string());
            // The stopped engine is kept during the wait, so that `status` can report the reason.
            if matches!(stopped, Stopped::Storage(failure) if failure.kind() == ErrorKind::StorageFull) {
                disk_space::wait_for_space(membership.dir.path()).await;
            }
        }
        if standing.stopped.is_some() || active_timers != membership.timers() || matches!(acceptance, Welcome::Refused(_))
        {
            membership.set_engine(None);
            engine.shutdown().await;
            continue;
        }
        engine.elect_a_node().await;
        if compacted_at.elapsed() > SHORTEN {
            compacted_at = Instant::now();
            let nodes: Vec<NodeId> =
                membership.book.members().iter().filter(|member| !member.witness).map(|member| member.id).collect();
            engine.shorten_log(&nodes).await;
        }
    }
}

fn report(membership: &Seat, last_reported: &mut String, problem: String) {
    if *last_reported != problem {
        tracing::error!(cluster = %membership.identity.cluster_name, "the witness database is unusable: {problem}");
        *last_reported = problem;
    }
}

async fn start(membership: &Arc<Seat>, timers: Timers) -> Result<Engine<Tokio>, String> {
    let (path, id) = (membership.dir.database(), membership.id());
    let opened = tokio::task::spawn_blocking(move || open_file(&path, id, IfMissing::Refuse)).await;
    let mut store =
        opened.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?.of_witness();
    match AcknowledgedFile::open(&membership.acknowledged) {
        Ok(file) => store = store.noted_in(Arc::new(file)),
        Err(error) => tracing::warn!(%error, "cannot record acknowledged log entries"),
    }
    let settings = EngineSettings::with_timers(timers.heartbeat, timers.election_min, timers.election_max);
    store::engine::engine_follows(timers.heartbeat);
    let (transport, hooks) = (Arc::new(ToNodes(Arc::downgrade(membership))), Arc::new(Hooks(Arc::downgrade(membership))));
    Engine::start_with_leases(settings, store, Arc::new(DedicatedThread), transport, Arc::new(Unread), hooks)
        .await
        .map_err(|error| error.to_string())
}

/// The engine's transport to the nodes.
struct ToNodes(Weak<Seat>);

impl Transport for ToNodes {
    fn send(
        &self,
        to: NodeId,
        message: Vec<u8>,
        within: Duration,
    ) -> BoxFuture<Result<Vec<u8>, TransportError>> {
        let membership = self.0.upgrade();
        Box::pin(async move {
            let unreachable = |error: CallError| TransportError::Unreachable(error.to_string());
            let member = membership.as_ref().and_then(|membership| membership.book.member(to));
            let (Some(membership), Some(member)) = (membership, member) else {
                return Err(unreachable(CallError::NoAddress));
            };
            let response = membership.links.call(&member, |_| true, RAFT, message.into(), within).await;
            response.map(Into::into).map_err(unreachable)
        })
    }
}

/// Discards notices. A witness applies no commands, so none are produced.
struct Unread;

impl NoticeSink for Unread {
    fn deliver(&self, _: Revision, _: Timestamp, _: Vec<Draft>) {}

    fn settled(&self) -> BoxFuture<()> {
        Box::pin(std::future::ready(()))
    }
}

/// The voter's side of the lease protocol: records when the witness last responded in each term.
struct Hooks(Weak<Seat>);

impl LeaseHooks for Hooks {
    fn hears(&self, term: u64) -> bool {
        self.0.upgrade().is_some_and(|membership| membership.voter().hears(clock::moment(), term).is_ok())
    }

    fn answered_older(&self, term: u64) -> Option<Duration> {
        self.0.upgrade()?.voter().evidence(clock::moment(), term)
    }

    // A witness grants no leases, so it needs no evidence.
    fn evidence(&self, _: u64, _: NodeId, _: Duration) {}
}
