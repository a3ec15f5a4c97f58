//! Keeps the engine of a seat running.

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

/// Between two looks.
const LOOK: Duration = Duration::from_millis(100);

/// Between two attempts to open a database that cannot be used.
const AGAIN: Duration = Duration::from_secs(3);

/// Between two looks at the length of the log.
const SHORTEN: Duration = Duration::from_secs(10);

/// Keeps the engine, for ever.
pub(crate) async fn keep(seat: Arc<Seat>) {
    let mut told = String::new();
    let mut runs_with = seat.timers();
    let mut shortened = Instant::now();
    loop {
        clock::beat(LOOK).await;
        let welcome = seat.welcome();
        let Some(engine) = seat.engine() else {
            if welcome == Welcome::Given {
                runs_with = seat.timers();
                match start(&seat, runs_with).await {
                    Ok(engine) => drop(seat.set_engine(Some(engine))),
                    Err(error) => {
                        report(&seat, &mut told, error);
                        tokio::time::sleep(AGAIN).await;
                    }
                }
            }
            continue;
        };
        let standing = engine.standing();
        if let Some(stopped) = &standing.stopped {
            report(&seat, &mut told, stopped.to_string());
            // Meanwhile the stopped engine gives `status` its reason.
            if matches!(stopped, Stopped::Storage(failure) if failure.kind() == ErrorKind::StorageFull) {
                disk_space::wait_for_space(seat.dir.path()).await;
            }
        }
        if standing.stopped.is_some() || runs_with != seat.timers() || matches!(welcome, Welcome::Refused(_))
        {
            seat.set_engine(None);
            engine.shutdown().await;
            continue;
        }
        engine.elect_a_node().await;
        if shortened.elapsed() > SHORTEN {
            shortened = Instant::now();
            let nodes: Vec<NodeId> =
                seat.book.members().iter().filter(|it| !it.witness).map(|it| it.id).collect();
            engine.shorten_log(&nodes).await;
        }
    }
}

fn report(seat: &Seat, told: &mut String, problem: String) {
    if *told != problem {
        tracing::error!(cluster = %seat.identity.cluster_name, "the witness's database cannot be used: {problem}");
        *told = problem;
    }
}

async fn start(seat: &Arc<Seat>, timers: Timers) -> Result<Engine<Tokio>, String> {
    let (path, id) = (seat.dir.database(), seat.id());
    let opened = tokio::task::spawn_blocking(move || open_file(&path, id, IfMissing::Refuse)).await;
    let mut store =
        opened.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?.of_witness();
    match AcknowledgedFile::open(&seat.acknowledged) {
        Ok(file) => store = store.noted_in(Arc::new(file)),
        Err(error) => tracing::warn!(%error, "what is acknowledged is not noted"),
    }
    let settings = EngineSettings::with_timers(timers.heartbeat, timers.election_min, timers.election_max);
    store::engine::engine_follows(timers.heartbeat);
    let (transport, hooks) = (Arc::new(ToNodes(Arc::downgrade(seat))), Arc::new(Hooks(Arc::downgrade(seat))));
    Engine::start_with_leases(settings, store, Arc::new(DedicatedThread), transport, Arc::new(Unread), hooks)
        .await
        .map_err(|error| error.to_string())
}

/// The engine's way to the nodes.
struct ToNodes(Weak<Seat>);

impl Transport for ToNodes {
    fn send(
        &self,
        to: NodeId,
        message: Vec<u8>,
        within: Duration,
    ) -> BoxFuture<Result<Vec<u8>, TransportError>> {
        let seat = self.0.upgrade();
        Box::pin(async move {
            let unreachable = |error: CallError| TransportError::Unreachable(error.to_string());
            let member = seat.as_ref().and_then(|seat| seat.book.member(to));
            let (Some(seat), Some(member)) = (seat, member) else {
                return Err(unreachable(CallError::NoAddress));
            };
            let answer = seat.links.call(&member, |_| true, RAFT, message.into(), within).await;
            answer.map(Into::into).map_err(unreachable)
        })
    }
}

/// Nothing is applied here, so there are no notices.
struct Unread;

impl NoticeSink for Unread {
    fn deliver(&self, _: Revision, _: Timestamp, _: Vec<Draft>) {}

    fn settled(&self) -> BoxFuture<()> {
        Box::pin(std::future::ready(()))
    }
}

/// The voter's side of leases: it remembers whom it answered when.
struct Hooks(Weak<Seat>);

impl LeaseHooks for Hooks {
    fn hears(&self, term: u64) -> bool {
        self.0.upgrade().is_some_and(|seat| seat.voter().hears(clock::moment(), term).is_ok())
    }

    fn answered_older(&self, term: u64) -> Option<Duration> {
        self.0.upgrade()?.voter().evidence(clock::moment(), term)
    }

    // It grants nothing.
    fn evidence(&self, _: u64, _: NodeId, _: Duration) {}
}
