//! Keeps the engine running whenever it may run, and says why when it may not.
//!
//! One task owns the engine's life. It starts it when this node is a member, stops it when
//! something bars it (evicted, a duplicate, an incompatible cluster), starts it anew with other
//! timers when the profile changes, and after a failure of the disk waits for the disk and opens
//! the same file again. Nothing here ends the daemon: what cannot run is said, and tried again.

use crate::engine_transport::PeerTransport;
use crate::force;
use crate::node::obstacle::Obstacle;
use crate::node::{Node, TheEngine};
use events::Draft;
use membership::timers::Timers;
use model::stored::{Identity, Outcome, Proposal};
use model::{NodeId, Revision, Timestamp};
use node_data::disk_space;
use node_data::{AcknowledgedFile, clock};
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use store::engine::{
    BoxFuture, DedicatedThread, DiskExecutor, Engine, EngineSettings, IfMissing, NoticeSink, OpenError,
    ProposeError, StartError, Stopped, open_file,
};

/// Between two looks at an engine that runs, or two attempts to start one.
const LOOK: Duration = Duration::from_millis(200);

/// Between two attempts to open a database that was refused.
const AGAIN: Duration = Duration::from_secs(3);

/// Hands the notices of the database to the event log.
struct Notices(node_data::EventLog);

impl NoticeSink for Notices {
    fn deliver(&self, revision: Revision, at: Timestamp, notices: Vec<Draft>) {
        self.0.raise_applied(revision, at, notices);
    }

    fn settled(&self) -> BoxFuture<()> {
        let log = self.0.clone();
        Box::pin(async move {
            log.flush().await;
        })
    }
}

/// Writes the database on a real-time thread: what waits for it is a heartbeat, or a takeover.
struct RealTimeCommitter;

impl DiskExecutor for RealTimeCommitter {
    fn run(&self, committer: BoxFuture<()>) -> std::io::Result<()> {
        DedicatedThread.run(Box::pin(async {
            // The daemon has told what the kernel refuses.
            let _ = scheduling::make_real_time();
            committer.await;
        }))
    }

    fn latency(&self) -> BoxFuture<()> {
        DedicatedThread.latency()
    }
}

/// Why there is no engine.
#[derive(Debug, thiserror::Error)]
enum NoEngine {
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Start(#[from] StartError),
}

/// Keeps the engine, for ever.
pub async fn run(node: Arc<Node>) {
    let (mut told, mut told_lost) = (String::new(), BTreeSet::new());
    while !node.ends.load(Ordering::Relaxed) {
        let identity = node.identity.borrow().clone();
        let own = node.obstacle.borrow().clone();
        // An unusable database may be usable at the next attempt; other obstacles stay.
        let barred = own.bars_engine() && !matches!(own, Obstacle::Unusable { .. });
        match (identity, node.engine()) {
            (None, Some(_)) => stop(&node).await,
            (Some(_), Some(_)) if barred => stop(&node).await,
            (Some(identity), None) if !barred => match start(&node, &identity).await {
                Ok(engine) => {
                    told.clear();
                    started(&node, &engine, &identity).await;
                }
                Err(problem) => {
                    let text = problem.to_string();
                    if told != text {
                        refuse(&node, &problem);
                        told = text;
                    }
                    tokio::select! { () = tokio::time::sleep(AGAIN) => {}, () = node.engine_wanted.notified() => {} }
                    continue;
                }
            },
            (Some(_), Some(engine)) => {
                tell_lost(&node, &engine, &mut told_lost);
                look(&node, &engine).await;
            }
            (None, None) | (Some(_), None) => {}
        }
        tokio::select! { () = clock::beat(LOOK) => {}, () = node.engine_wanted.notified() => {} }
    }
    // A part of the daemon does not end by itself.
    std::future::pending::<()>().await;
}

/// Stops the engine, if it runs; its file is closed when this returns.
pub async fn stop(node: &Node) {
    if let Some(engine) = node.set_engine(None) {
        engine.shutdown().await;
    }
}

async fn start(node: &Arc<Node>, identity: &Identity) -> Result<TheEngine, NoEngine> {
    let _not_while_it_is_rewritten = node.confirmation.rewriting.lock().await;
    let (path, id) = (node.dir.database(), identity.node);
    // Reading and checking a database blocks; a thread of its own may.
    let opened = tokio::task::spawn_blocking(move || open_file(&path, id, IfMissing::Refuse)).await;
    let mut store = opened.unwrap_or_else(|error| {
        let (file, what) = (node.dir.database().display().to_string(), error.to_string());
        Err(OpenError::Damaged { file, what })
    })?;
    // A node that joins anew gets another number, and has acknowledged nothing under that.
    let noted = node.monitors.run_dir().join(format!("acknowledged-{}-{id}", identity.cluster));
    match AcknowledgedFile::open(&noted) {
        Ok(file) => store = store.noted_in(Arc::new(file)),
        Err(error) => tracing::warn!(file = %noted.display(), %error, "what is acknowledged is not noted"),
    }
    store = store.with_vote_places(node.third_vote.places.clone());
    let holds = store.votes_alone() && !force::quorum_mark(node, identity).exists();
    if holds && !node.confirmation.is_given.load(Ordering::Relaxed) {
        store = store.holding_elections();
        node.confirmation.is_awaited.store(true, Ordering::Relaxed);
    }
    let timers = node.timers();
    let settings = EngineSettings::with_timers(timers.heartbeat, timers.election_min, timers.election_max);
    store::engine::engine_follows(timers.heartbeat);
    let transport = Arc::new(PeerTransport(Arc::downgrade(node)));
    let sink = Arc::new(Notices(node.log.clone()));
    let hooks = node.leading.leases.clone();
    let executor = Arc::new(RealTimeCommitter);
    Ok(Engine::start_with_leases(settings, store, executor, transport, sink, hooks).await?)
}

async fn started(node: &Arc<Node>, engine: &TheEngine, identity: &Identity) {
    let was_stopped = matches!(*node.obstacle.borrow(), Obstacle::Stopped { .. });
    node.obstacle.send_if_modified(|own| {
        let mended = matches!(own, Obstacle::Stopped { .. } | Obstacle::Unusable { .. });
        if mended {
            *own = Obstacle::None;
        }
        mended
    });
    if was_stopped {
        node.log.raise(events::DatabaseResumed { path: node.dir.database().display().to_string() });
    }
    node.book.follow(&engine.state());
    node.set_engine(Some(engine.clone()));
    if let Some(id) = node.id() {
        crate::running::applied(node, id, &engine.state());
    }
    node.follow_members();
    // A founder has known of nobody until now.
    node.greeting_wanted.notify_one();
    tokio::spawn(follow(node.clone(), engine.clone()));
    tokio::spawn(vote_once_confirmed(node.clone(), engine.clone(), identity.clone()));
    found(engine, identity).await;
}

/// Lets a node with the only vote use it once another member has confirmed it (`force.rs`), and remembers until the
/// machine is booted again that there was a quorum.
async fn vote_once_confirmed(node: Arc<Node>, engine: TheEngine, identity: Identity) {
    let mut is_told = false;
    while !engine.has_stopped() && !node.quorum().has {
        let awaits = node.confirmation.is_awaited.load(Ordering::Relaxed);
        let state = engine.state();
        if awaits && (node.confirmation.is_given.load(Ordering::Relaxed) || !force::could_be_replaced(&state))
        {
            node.confirmation.is_awaited.store(false, Ordering::Relaxed);
            engine.stand_for_election();
        } else if awaits && !std::mem::replace(&mut is_told, true) {
            let others = node.other_members().into_iter().map(|other| other.name.to_string());
            let others = others.collect::<Vec<_>>().join(" or ");
            node.log.raise(events::ConfirmationAwaited { node: node.name().clone(), others });
        }
        clock::beat(LOOK).await;
    }
    if node.quorum().has
        && let Err(error) = std::fs::write(force::quorum_mark(&node, &identity), "")
    {
        tracing::warn!(%error, "that there was a quorum is not noted");
    }
}

/// A founder's first proposal. Killed in the middle, it goes on here at the next start.
async fn found(engine: &TheEngine, identity: &Identity) {
    let Some(founding) = &identity.founding else { return };
    if engine.state().cluster.is_some() {
        return;
    }
    if let Err(error) = engine.initialize().await {
        tracing::error!(%error, "the engine could not be initialised");
        return;
    }
    let proposal: Proposal = match serde_json::from_slice(founding.expose_secret().as_bytes()) {
        Ok(proposal) => proposal,
        Err(error) => {
            tracing::error!(%error, "identity.json holds no founding proposal");
            return;
        }
    };
    loop {
        match engine.propose(proposal.clone(), Duration::from_secs(5)).await {
            Ok(Outcome::Done { .. }) | Err(ProposeError::Stopped(_)) => return,
            Ok(other) => {
                tracing::error!(%other, "the founding proposal was refused");
                return;
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
}

/// The book follows the state, for as long as the engine lives.
async fn follow(node: Arc<Node>, engine: TheEngine) {
    let mut changes = engine.changes();
    while let Some(state) = changes.next().await {
        node.book.follow(&state);
        node.follow_members();
        if let Some(id) = node.id() {
            crate::running::applied(&node, id, &state);
        }
        node.leading.wake();
    }
}

/// Tells of databases that lack what was acknowledged: this node's own, and those of a leader's followers.
fn tell_lost(node: &Node, engine: &TheEngine, told: &mut BTreeSet<(NodeId, u64)>) {
    let standing = engine.standing();
    let own = standing.lost.map(|lost| (standing.node, lost));
    let followers = standing.peers.iter().filter_map(|(peer, it)| Some((*peer, it.lost?)));
    for (id, lost) in own.into_iter().chain(followers) {
        let name = if id == standing.node {
            Some(node.name().clone())
        } else {
            node.book.member(id).map(|member| member.name)
        };
        if let Some(node_name) = name.filter(|_| told.insert((id, lost.acknowledged))) {
            node.log.raise(events::AcknowledgedChangesLost { node: node_name });
        }
    }
}

async fn look(node: &Arc<Node>, engine: &TheEngine) {
    if let Some(stopped) = engine.standing().stopped {
        failed(node, &stopped).await;
        return;
    }
    let wanted = Timers::for_profile(engine.state().spec.profile);
    if engine.state().cluster.is_some() && wanted != node.timers() {
        // The leases go by the new timers at once; what is granted stays granted.
        tracing::info!(profile = %engine.state().spec.profile, "the profile has changed; the engine is started anew");
        stop(node).await;
        node.set_timers(wanted);
        crate::running::set_settings(node);
    }
}

/// The engine has stopped by itself. Waits until its disk can be written again.
async fn failed(node: &Arc<Node>, stopped: &Stopped) {
    let path = node.dir.database().display().to_string();
    let problem = stopped.to_string();
    if matches!(stopped, Stopped::Diverged) {
        node.obstacle.send_replace(Obstacle::Diverged { next: join_again(node) });
        node.log.raise(events::DatabaseUnreadable { path, problem });
        return stop(node).await;
    }
    node.obstacle.send_replace(Obstacle::Stopped { problem: problem.clone() });
    node.log.raise(events::DatabaseStopped { path, problem });
    stop(node).await;
    if let Stopped::Storage(failure) = stopped
        && failure.kind() == ErrorKind::StorageFull
    {
        disk_space::wait_for_space(node.dir.path()).await;
    }
}

/// The commands for a node whose database is of no use any more.
fn join_again(node: &Node) -> String {
    let name = node.name();
    format!(
        "on a healthy member: `steadfast node evict {name}` and `steadfast token create --node {name}`; \
         then here: `steadfast join ADDRESS --token -` (the old files are kept)"
    )
}

fn refuse(node: &Node, problem: &NoEngine) {
    let path = node.dir.database().display().to_string();
    let next = join_again(node);
    match problem {
        NoEngine::Open(OpenError::TooNew { found, supported, .. }) => {
            node.log.raise(events::DatabaseTooNew { path, found: *found, supported: *supported });
        }
        NoEngine::Open(OpenError::Foreign { .. } | OpenError::OtherNode { .. }) => {
            node.log.raise(events::DatabaseForeign { path, problem: problem.to_string() });
        }
        _ => node.log.raise(events::DatabaseUnreadable { path, problem: problem.to_string() }),
    }
    let cause = problem.to_string();
    node.log.raise(events::NeitherJoinNorForm { cause: cause.clone(), next: next.clone() });
    node.obstacle.send_replace(Obstacle::Unusable { problem: cause, next });
}
