//! Supervises the database engine: runs it whenever that is permitted, and reports the reason when it is not.
//!
//! One task owns the engine's lifecycle. It starts the engine once this node is a member, stops it on an obstacle
//! (eviction, duplicate identity, incompatible protocol), and restarts it with new timers when the profile changes.
//! After a disk failure it reopens the same file, waiting for free space first if the disk is full. No failure here
//! terminates the daemon: each is reported and retried.

use crate::engine_transport::PeerTransport;
use crate::hello::Hellos;
use crate::leader_state::LeaderState;
use crate::leases::Leases;
use crate::member::obstacle::MembershipObstacle;
use crate::member::phase::rejoin_advice;
use crate::member::{LocalMember, NodeEngine, divergence};
use crate::running::LocalResources;
use crate::shutdown_progress::ShutdownProgress;
use crate::tiebreaker::clones;
use events::Draft;
use membership::force::could_be_replaced;
use membership::timers::Timers;
use model::stored::{Identity, Outcome, Proposal};
use model::{NodeId, Revision, Timestamp};
use node_data::{AcknowledgedFile, clock, disk_space};
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use store::engine::{
    BoxFuture, DedicatedThread, DiskExecutor, Engine, EngineSettings, EngineStopReason, IfMissing,
    NoticeSink, OpenError, OpenStore, ProposeError, StartError, open_file,
};

/// The interval at which the engine's state is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The delay before another attempt to open a database that could not be opened.
const OPEN_RETRY_DELAY: Duration = Duration::from_secs(3);

/// The longest wait for the first Raft status of an engine. The node serves no request for the database meanwhile.
const RAFT_STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts and stops the database engine, and passes on its changes.
pub struct EngineSupervisor {
    node: Arc<LocalMember>,
    leading: Arc<LeaderState>,
    shutdown: Arc<ShutdownProgress>,
    hellos: Arc<Hellos>,
    running: Arc<LocalResources>,
    leases: Arc<Leases>,
}

impl EngineSupervisor {
    pub(crate) fn new(
        node: &Arc<LocalMember>,
        leading: &Arc<LeaderState>,
        shutdown: &Arc<ShutdownProgress>,
        hellos: &Arc<Hellos>,
        running: &Arc<LocalResources>,
        leases: &Arc<Leases>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: node.clone(),
            leading: leading.clone(),
            shutdown: shutdown.clone(),
            hellos: hellos.clone(),
            running: running.clone(),
            leases: leases.clone(),
        })
    }
}

/// Forwards the events of applied database entries to the event log.
struct EventLogSink(node_data::EventLog);

impl NoticeSink for EventLogSink {
    fn deliver(&self, revision: Revision, at: Timestamp, notices: Vec<Draft>) {
        self.0.raise_applied(revision, at, notices);
    }

    fn wait_until_durable(&self) -> BoxFuture<()> {
        let log = self.0.clone();
        Box::pin(async move {
            log.flush().await;
        })
    }
}

/// Commits database writes on a real-time thread, because heartbeats and failovers wait for them.
struct RealTimeCommitter;

impl DiskExecutor for RealTimeCommitter {
    fn run(&self, committer: BoxFuture<()>) -> std::io::Result<()> {
        DedicatedThread.run(Box::pin(async {
            // The daemon has already logged a refusal by the kernel.
            let _ = scheduling::make_real_time();
            committer.await;
        }))
    }

    fn latency(&self) -> BoxFuture<()> {
        DedicatedThread.latency()
    }

    fn run_bulk_work(&self, work: &mut dyn FnMut()) {
        scheduling::run_in_place_at_low_real_time(work);
    }
}

/// An error in opening the database or starting the engine.
#[derive(Debug, thiserror::Error)]
enum EngineStartError {
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Start(#[from] StartError),
    #[error("{}", EngineStopReason::Diverged)]
    Diverged,
}

/// Supervises the engine. Never returns.
pub async fn run(supervisor: Arc<EngineSupervisor>) {
    let node = &supervisor.node;
    let (mut last_error, mut reported_losses) = (String::new(), BTreeSet::new());
    while !supervisor.shutdown.is_exiting.load(Ordering::Relaxed) {
        let identity = node.identity.borrow().clone();
        let obstacle = node.obstacle.borrow().clone();
        // An unusable database is retried; all other obstacles that block the engine keep it stopped.
        let is_blocked = obstacle.blocks_engine() && !matches!(obstacle, MembershipObstacle::Unusable { .. });
        match (identity, node.engine()) {
            (None, _) => stop_and_forget(node).await,
            (Some(_), _) if is_blocked => stop_and_forget(node).await,
            (Some(identity), None) => match start(&supervisor, &identity).await {
                Ok(engine) => {
                    last_error.clear();
                    if let Some(timers) = changed_timers(node, &engine) {
                        // The profile is known only once the database is open.
                        engine.shutdown().await;
                        switch_timers(&supervisor, timers, false);
                        continue;
                    }
                    on_started(&supervisor, &engine, &identity).await;
                }
                Err(EngineStartError::Diverged) => divergence::report(node),
                Err(problem) => {
                    stop(node).await;
                    let text = problem.to_string();
                    if last_error != text {
                        report_start_error(node, &problem);
                        last_error = text;
                    }
                    tokio::select! { () = tokio::time::sleep(OPEN_RETRY_DELAY) => {}, () = node.engine_wakeup.notified() => {} }
                    continue;
                }
            },
            (Some(_), Some(engine)) => {
                report_lost_entries(node, &engine, &mut reported_losses);
                check_engine(&supervisor, &engine).await;
            }
        }
        tokio::select! { () = node.idle.next_poll(POLL_INTERVAL) => {}, () = node.engine_wakeup.notified() => {} }
    }
    // `keep_running` would report a task that returns as failed, and restart it.
    std::future::pending::<()>().await;
}

/// Stops the engine if it is running. The database file is closed when this returns.
pub async fn stop(node: &LocalMember) {
    if let Some(engine) = node.set_engine(None) {
        engine.shutdown().await;
    }
}

pub(crate) async fn stop_and_forget(node: &LocalMember) {
    stop(node).await;
    node.forget_state();
}

async fn open_store(node: &LocalMember, identity: &Identity) -> Result<OpenStore, EngineStartError> {
    let (path, id) = (node.dir.database(), identity.node);
    let io_error = |source| OpenError::Io { file: path.display().to_string(), source };
    if divergence::load(node).map_err(io_error)? {
        return Err(EngineStartError::Diverged);
    }
    // Reading and verifying the database is blocking I/O.
    let opened = scheduling::spawn_blocking(move || open_file(&path, id, IfMissing::Refuse)).await;
    let mut store = opened.unwrap_or_else(|error| {
        let (file, what) = (node.dir.database().display().to_string(), error.to_string());
        Err(OpenError::Damaged { file, what })
    })?;
    if let Err(error) = node.dir.watch_database() {
        let file = node.dir.database().display().to_string();
        return Err(OpenError::Io { file, source: error }.into());
    }
    // The file name contains the node ID: a node that joins again has a new ID, and no acknowledgements under it.
    let ack_path = node.run_dir().join(format!("acknowledged-{}-{id}", identity.cluster));
    match AcknowledgedFile::open(&ack_path) {
        Ok(file) => store = store.with_position_note(Arc::new(file)),
        Err(error) => {
            tracing::warn!(file = %ack_path.display(), %error, "cannot record acknowledged entries");
        }
    }
    Ok(store.with_vote_places(node.vote.locations.clone()))
}

async fn start(
    supervisor: &Arc<EngineSupervisor>,
    identity: &Identity,
) -> Result<NodeEngine, EngineStartError> {
    let _rewrite_guard = supervisor.node.confirmation.rewriting.lock().await;
    let mut store = open_store(&supervisor.node, identity).await?;
    let hold = ElectionHold::select_hold(&supervisor.node, identity, store.is_sole_voter());
    if hold != ElectionHold::None {
        store = store.with_elections_disabled();
    }
    if hold == ElectionHold::UntilConfirmed {
        supervisor.node.confirmation.is_awaited.store(true, Ordering::Relaxed);
    }
    let timers = supervisor.node.timers();
    let settings = EngineSettings::with_timers(timers.heartbeat, timers.election_min, timers.election_max);
    let transport = Arc::new(PeerTransport::new(&supervisor.node));
    let sink = Arc::new(EventLogSink(supervisor.node.log.clone()));
    let hooks = supervisor.leases.clone();
    let executor = Arc::new(RealTimeCommitter);
    let engine = Engine::start_with_leases(settings, store, executor, transport, sink, hooks).await?;
    engine.enable_keepalives(clock::random());
    engine.add_wrapping_key(store::engine::WrappingKey::derive(&identity.key));
    // Requests would otherwise be refused for lack of quorum.
    engine.wait_for_raft_status(RAFT_STATUS_TIMEOUT).await;
    if hold == ElectionHold::UntilUnopposed {
        vote_once_unopposed(supervisor, &engine);
    }
    Ok(engine)
}

/// The condition that a node waits for before it stands for election.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ElectionHold {
    None,
    /// A sole voter may have been replaced while its machine was down; see [`vote_once_confirmed`].
    UntilConfirmed,
    /// Any other node may be a clone; see [`vote_once_unopposed`].
    UntilUnopposed,
}

impl ElectionHold {
    fn select_hold(node: &LocalMember, identity: &Identity, is_sole_voter: bool) -> Self {
        if !is_sole_voter {
            return Self::UntilUnopposed;
        }
        let is_confirmed = node.confirmation.is_given.load(Ordering::Relaxed);
        if is_confirmed || quorum_marker_path(node, identity).exists() {
            Self::None
        } else {
            Self::UntilConfirmed
        }
    }
}

/// Enables elections at once if only members can vote, and otherwise when they have had the chance to reject this daemon.
fn vote_once_unopposed(supervisor: &EngineSupervisor, engine: &NodeEngine) {
    if !clones::votes_for_clones(engine) {
        return engine.enable_elections();
    }
    // The hellos need the members, and the directory may be empty.
    supervisor.node.members.update_from_state(&engine.state());
    let (hellos, engine) = (supervisor.hellos.clone(), engine.clone());
    scheduling::spawn(async move {
        clones::wait_until_unopposed(&hellos, &engine).await;
        engine.enable_elections();
    });
}

async fn on_started(supervisor: &Arc<EngineSupervisor>, engine: &NodeEngine, identity: &Identity) {
    let node = &supervisor.node;
    let was_stopped = matches!(*node.obstacle.borrow(), MembershipObstacle::Stopped { .. });
    node.obstacle.send_if_modified(|obstacle| {
        let is_resolved =
            matches!(obstacle, MembershipObstacle::Stopped { .. } | MembershipObstacle::Unusable { .. });
        if is_resolved {
            *obstacle = MembershipObstacle::None;
        }
        is_resolved
    });
    if was_stopped {
        node.log.raise(events::DatabaseResumed { path: node.dir.database().display().to_string() });
    }
    node.members.update_from_state(&engine.state());
    node.set_engine(Some(engine.clone()));
    if let Some(id) = node.id() {
        crate::leases::renewal::on_database_applied(&supervisor.leases, id, &engine.state());
    }
    node.sync_peer_table();
    // The member directory may have been empty until now, as on the node that forms the cluster.
    supervisor.hellos.wakeup.notify_one();
    scheduling::spawn(follow_changes(supervisor.clone(), engine.clone()));
    scheduling::spawn(vote_once_confirmed(node.clone(), engine.clone(), identity.clone()));
    propose_formation(engine, identity).await;
}

/// Lets a sole voter stand for election once another member has confirmed that it was not replaced (see `force.rs`).
/// Then writes the marker that records, until the next reboot, that this node has had quorum.
async fn vote_once_confirmed(node: Arc<LocalMember>, engine: NodeEngine, identity: Identity) {
    let mut is_reported = false;
    while !engine.has_stopped() && !node.quorum().has {
        let awaits = node.confirmation.is_awaited.load(Ordering::Relaxed);
        let state = engine.state();
        if awaits && (node.confirmation.is_given.load(Ordering::Relaxed) || !could_be_replaced(&state)) {
            node.confirmation.is_awaited.store(false, Ordering::Relaxed);
            engine.enable_elections();
        } else if awaits && !std::mem::replace(&mut is_reported, true) {
            let others = node.other_members().into_iter().map(|other| other.name.to_string());
            let others = others.collect::<Vec<_>>().join(" or ");
            node.log.raise(events::ConfirmationAwaited { node: node.name().clone(), others });
        }
        clock::next_tick(POLL_INTERVAL).await;
    }
    if node.quorum().has
        && let Err(error) = std::fs::write(quorum_marker_path(&node, &identity), "")
    {
        tracing::warn!(%error, "could not write the quorum marker file");
    }
}

/// Commits the proposal that forms the cluster. If the daemon is killed before that, the next start resumes here.
async fn propose_formation(engine: &NodeEngine, identity: &Identity) {
    let Some(founding) = &identity.founding else { return };
    if engine.state().cluster.is_some() {
        return;
    }
    if let Err(error) = engine.initialize().await {
        tracing::error!(%error, "could not initialize the cluster database");
        return;
    }
    let proposal: Proposal = match serde_json::from_slice(founding.expose_secret().as_bytes()) {
        Ok(proposal) => proposal,
        Err(error) => {
            tracing::error!(%error, "identity.json contains no valid proposal to form the cluster");
            return;
        }
    };
    loop {
        match engine.propose(proposal.clone(), Duration::from_secs(5)).await {
            Ok(Outcome::Done { .. }) | Err(ProposeError::Stopped(_)) => return,
            Ok(other) => {
                tracing::error!(%other, "the proposal to form the cluster was rejected");
                return;
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
}

/// Propagates each database change to the member directory, the runner and the leader loop, until the engine stops.
async fn follow_changes(supervisor: Arc<EngineSupervisor>, engine: NodeEngine) {
    let node = &supervisor.node;
    let mut changes = engine.changes();
    while let Some(state) = changes.next().await {
        node.idle.set_idle(false);
        node.members.update_from_state(&state);
        node.sync_peer_table();
        if let Some(id) = node.id() {
            crate::leases::renewal::on_database_applied(&supervisor.leases, id, &state);
        }
        supervisor.leading.wake();
        if changed_timers(node, &engine).is_some() {
            node.engine_wakeup.notify_one();
        }
    }
}

/// Logs an event for each database that has lost acknowledged entries: this node's and, on a leader, its followers'.
fn report_lost_entries(node: &LocalMember, engine: &NodeEngine, reported: &mut BTreeSet<(NodeId, u64)>) {
    let raft_status = engine.raft_status();
    let own = raft_status.lost.map(|lost| (raft_status.node, lost));
    let followers = raft_status.peers.iter().filter_map(|(peer, status)| Some((*peer, status.lost?)));
    for (id, lost) in own.into_iter().chain(followers) {
        let name = if id == raft_status.node {
            Some(node.name().clone())
        } else {
            node.members.member(id).map(|member| member.name)
        };
        if let Some(node_name) = name.filter(|_| reported.insert((id, lost.acknowledged))) {
            node.log.raise(events::AcknowledgedChangesLost { node: node_name });
        }
    }
}

async fn check_engine(supervisor: &Arc<EngineSupervisor>, engine: &NodeEngine) {
    let node = &supervisor.node;
    let raft_status = engine.raft_status();
    let superseded =
        crate::tiebreaker::is_superseded(node, engine, &raft_status).then_some(EngineStopReason::Diverged);
    if let Some(stopped) = superseded.or(raft_status.stopped) {
        on_failure(node, &stopped).await;
        return;
    }
    if let Some(timers) = changed_timers(node, engine) {
        tracing::info!(profile = %engine.state().spec.profile, "the profile changed; restarting the database engine");
        tokio::time::sleep(node.timers().switch_delay(&timers)).await;
        node.begin_engine_restart();
        engine.shutdown().await;
        // Existing grants remain valid.
        switch_timers(supervisor, timers, true);
        node.engine_wakeup.notify_one();
    }
}

/// The timers of the cluster's profile, if this node uses others.
fn changed_timers(node: &LocalMember, engine: &NodeEngine) -> Option<Timers> {
    membership::profile::changed_timers(&engine.state(), &node.timers())
}

fn switch_timers(supervisor: &Arc<EngineSupervisor>, timers: Timers, is_transition: bool) {
    supervisor.node.set_timers(timers, is_transition);
    crate::running::set_settings(&supervisor.running);
}

/// Reports and shuts down an engine that has stopped itself. If the disk is full, waits for free space.
async fn on_failure(node: &Arc<LocalMember>, stopped: &EngineStopReason) {
    if matches!(stopped, EngineStopReason::Diverged) {
        stop(node).await;
        if let Err(error) = divergence::mark(node).await {
            tracing::error!(%error, "could not record the divergence; do not restart this daemon");
        }
        return divergence::report(node);
    }
    let path = node.dir.database().display().to_string();
    let problem = stopped.to_string();
    node.obstacle.send_replace(MembershipObstacle::Stopped { problem: problem.clone() });
    node.log.raise(events::DatabaseStopped { path, problem });
    stop(node).await;
    if let EngineStopReason::Storage(failure) = stopped
        && failure.kind() == ErrorKind::StorageFull
    {
        disk_space::wait_for_space(node.dir.path()).await;
    }
}

fn report_start_error(node: &LocalMember, problem: &EngineStartError) {
    let path = node.dir.database().display().to_string();
    let next = rejoin_advice(node);
    match problem {
        // The file is intact, so the node must not be advised to join again.
        EngineStartError::Open(OpenError::Io { source, .. })
            if matches!(
                source.kind(),
                ErrorKind::ReadOnlyFilesystem | ErrorKind::PermissionDenied | ErrorKind::StorageFull
            ) =>
        {
            let problem = problem.to_string();
            let previous =
                node.obstacle.send_replace(MembershipObstacle::Stopped { problem: problem.clone() });
            if !matches!(previous, MembershipObstacle::Stopped { .. }) {
                node.log.raise(events::DatabaseStopped { path, problem });
            }
            return;
        }
        EngineStartError::Open(OpenError::TooNew { found, supported, .. }) => {
            node.log.raise(events::DatabaseTooNew { path, found: *found, supported: *supported });
        }
        EngineStartError::Open(OpenError::Foreign { .. } | OpenError::OtherNode { .. }) => {
            node.log.raise(events::DatabaseForeign { path, problem: problem.to_string() });
        }
        _ => node.log.raise(events::DatabaseUnreadable { path, problem: problem.to_string() }),
    }
    let cause = problem.to_string();
    node.log.raise(events::NeitherJoinNorForm { cause: cause.clone(), next: next.clone() });
    node.obstacle.send_replace(MembershipObstacle::Unusable { problem: cause, next });
}

/// The path of a file that exists if this node has had quorum since the machine booted.
pub(crate) fn quorum_marker_path(node: &LocalMember, identity: &Identity) -> PathBuf {
    node.run_dir().join(format!("quorum-{}-{}", identity.cluster, identity.node))
}
