//! A node's database: the production engine, state machine and redb on a simulated disk, with the daemon's lease hooks.
//!
//! Its tasks belong to the daemon's process, and freeze and die with it. After a daemon is killed, its writes remain in
//! the disk cache. After a power loss, the synced data and a random part of the unsynced data remain.

use crate::disk::{Power, SimFile};
use crate::runtime::{FaultRuntime, Process};
use crate::tests::cluster::mutations::Mutation;
use crate::tests::cluster::net::Protocol;
use crate::tests::cluster::specification::{id, index};
use crate::tests::cluster::world::{Handle, World};
use futures::channel::oneshot;
use futures::future::{Either, pending, select};
use model::stored::{ClusterState, Command, Outcome, OwnershipStage, PROTOCOL, Proposal};
use model::{NodeId, RequestId, Revision, Timestamp};
use openraft::async_runtime::AsyncRuntime;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use store::engine::{
    BoxFuture, DiskExecutor, Engine, EngineSettings, LeaseHooks, NoticeSink, OpenError, Role, StartError,
    Transport, TransportError, WitnessLog, force_quorum, open_backend,
};

pub(crate) type SimEngine = Engine<FaultRuntime>;

/// The origin of each proposal whose outcome is pending, by request ID.
pub(crate) type PendingProposals = BTreeMap<RequestId, crate::tests::cluster::daemon::Proposer>;

/// The range of the delay before a daemon reopens its database after a disk error.
const REOPEN_DELAY_US: (u64, u64) = (100_000, 600_000);

/// The reason why a daemon no longer follows its engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EngineExit {
    Stopped,
    ProfileChanged,
}

/// Spawns a detached task, which belongs to the current process.
pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) {
    drop(FaultRuntime::spawn(task));
}

pub(crate) async fn sleep_us(us: u64) {
    FaultRuntime::sleep(Duration::from_micros(us)).await;
}

impl World {
    pub(crate) fn process(&self, node: usize) -> Process {
        Process { machine: node as u64, incarnation: self.daemons[node].incarnation }
    }

    /// Starts the task that opens and follows a daemon's database.
    pub(crate) fn start_database(&mut self, node: usize) {
        let (handle, process) = (self.handle(), self.process(node));
        process.start();
        process.enter(|| spawn(run(handle, node)));
    }

    fn engine(&self, node: usize) -> Option<&SimEngine> {
        self.daemons[node].engine.as_ref()
    }

    /// Returns the leader according to this node.
    pub(crate) fn leader(&self, node: usize) -> Option<usize> {
        self.engine(node)?.raft_status().leader.map(index)
    }

    /// Returns the voters according to this node.
    pub(crate) fn voters(&self, node: usize) -> BTreeSet<NodeId> {
        self.engine(node).map(|engine| engine.raft_status().voters).unwrap_or_default()
    }

    /// Returns the term that this node believes it leads.
    pub(crate) fn leading_term(&self, node: usize) -> Option<u64> {
        Some(self.engine(node)?.leading_term()?.term)
    }

    /// Returns whether this node is, or follows, a leader with a quorum.
    pub(crate) fn has_quorum(&self, node: usize) -> bool {
        let max_age = self.daemons[node].timers.election_max * 2;
        self.engine(node).is_some_and(|engine| engine.raft_status().has_quorum_within(max_age))
    }

    /// Returns the current reading of the clock that timestamps replication rounds.
    pub(crate) fn mark_now(&self, node: usize) -> u64 {
        self.engine(node).map_or(0, SimEngine::mark_now)
    }

    /// For the leader of `term`: returns the latest send time that a majority has acknowledged.
    pub(crate) fn quorum_mark(&self, node: usize, term: u64) -> Option<u64> {
        self.engine(node)?.quorum_mark(term)
    }

    /// Returns the locally applied state, and the term of its last entry.
    pub(crate) fn applied_state(&self, node: usize) -> (Arc<ClusterState>, u64) {
        let (state, term) = self.engine(node).map(SimEngine::applied_state_and_term).unwrap_or_default();
        (state, term.unwrap_or(0))
    }

    /// Returns the voter sets; there are two during a membership change.
    pub(crate) fn electorates(&self, node: usize) -> Vec<BTreeSet<NodeId>> {
        match self.mutation {
            Mutation::EvidenceOfOne => vec![BTreeSet::from([id(node)])],
            _ => self
                .engine(node)
                .and_then(|engine| Some(engine.leading_term()?.electorates))
                .unwrap_or_default(),
        }
    }

    /// Appends a proposal to the log, and later reports its outcome. Returns `false` if this node is not the leader.
    pub(crate) fn propose(&mut self, node: usize, proposal: Arc<Proposal>, timeout: Duration) -> bool {
        let Some(engine) = self.engine(node).cloned().filter(|engine| engine.leading_term().is_some()) else {
            return false;
        };
        let handle = self.handle();
        self.process(node).enter(|| {
            spawn(async move {
                let request = proposal.request;
                let outcome = engine.propose((*proposal).clone(), timeout).await.ok();
                let Some(handle) = handle.get() else { return };
                handle.lock().on_proposal_finished(node, request, outcome.as_ref());
                // Notify the followers of the commit immediately instead of with the next heartbeat.
                engine.send_heartbeat_now().await;
            });
        });
        true
    }

    /// Passes a node's published state to the oracle.
    fn observe_state(&mut self, node: usize, state: &ClusterState) {
        if !self.swarm.is_enabled {
            // These checks follow groups by name.
            self.oracle.check_state(state);
        }
        self.log(node, || {
            let describe_instance =
                |(owner, describe_instance): (&NodeId, &model::stored::OwnershipRecord)| {
                    let stage = if describe_instance.stage == OwnershipStage::Held { "" } else { "-" };
                    format!("{stage}{owner}:{}", describe_instance.generation)
                };
            let describe_group = |(group, record): (&model::GroupName, &model::stored::GroupRecord)| {
                let instances: Vec<String> = record.ownerships.iter().map(describe_instance).collect();
                format!("{group} {}", instances.join(" "))
            };
            let groups: Vec<String> = state.groups.iter().map(describe_group).collect();
            format!("applied revision {}: {}", state.revision, groups.join(", "))
        });
    }
}

/// Runs the database of one daemon incarnation, and reopens it after a disk error or a change of profile.
async fn run(handle: Handle, node: usize) {
    loop {
        let Some((engine, power)) = start(&handle, node).await else { return };
        if follow_engine(&handle, node, &engine).await == EngineExit::ProfileChanged {
            handle.get().inspect(|world| world.lock().daemons[node].engine = None);
            engine.shutdown().await;
            power.cut();
            handle.get().inspect(|world| world.lock().switch_timers(node));
            continue;
        }
        let Some(world) = handle.get() else { return };
        let wait_us = {
            let mut world = world.lock();
            world.daemons[node].engine = None;
            world.reopened += 1;
            world.log(node, || "database stopped".to_owned());
            world.rng.within(REOPEN_DELAY_US.0, REOPEN_DELAY_US.1)
        };
        power.cut();
        drop(world);
        engine.shutdown().await;
        drop(engine);
        sleep_us(wait_us).await;
    }
}

/// Opens the database, and retries for as long as the disk fails.
async fn start(handle: &Handle, node: usize) -> Option<(SimEngine, Power)> {
    loop {
        let (file, power, settings) = {
            let world = handle.get()?;
            let world = world.lock();
            let (file, power) = world.machines[node].disk.open();
            (file, power, world.engine_settings(node))
        };
        match open(handle, node, file, settings).await {
            Ok(engine) => {
                let world = handle.get()?;
                let mut world = world.lock();
                engine.enable_keepalives(*blake3::hash(&world.rng.next_u64().to_be_bytes()).as_bytes());
                world.daemons[node].engine = Some(engine.clone());
                world.on_database_opened(node);
                return Some((engine, power));
            }
            // The disk is full or failing.
            Err(None) => sleep_us(200_000).await,
            Err(Some(reason)) => {
                let world = handle.get()?;
                let mut world = world.lock();
                let at_us = world.now_us;
                world
                    .oracle
                    .violations
                    .push(format!("at {at_us} us: node {node} cannot open its database: {reason}"));
                return None;
            }
        }
    }
}

async fn open(
    handle: &Handle,
    node: usize,
    file: SimFile,
    settings: EngineSettings,
) -> Result<SimEngine, Option<String>> {
    let store = open_backend(file, id(node), "cluster.db").map_err(|error| match error {
        OpenError::Io { .. } => None,
        error => Some(error.to_string()),
    })?;
    let executor = Arc::new(SimDiskExecutor { handle: handle.clone(), node });
    let world = handle.get().ok_or(None)?;
    let (is_witness, rewrite) = {
        let world = world.lock();
        (world.machines[node].is_witness, world.pending_rewrite(node))
    };
    if let Some(rewrite) = rewrite {
        force_quorum(store, WitnessLog::default(), rewrite.first_change, executor).await.map_err(|_| None)?;
        world.lock().on_quorum_forced(node);
        // The caller opens the rewritten database.
        return Err(None);
    }
    drop(world);
    let store = if is_witness { store.for_witness() } else { store };
    let transport = Arc::new(SimTransport { handle: handle.clone(), node });
    let hooks = Arc::new(Hooks { handle: handle.clone(), node });
    let started =
        SimEngine::start_with_leases(settings, store, executor, transport, Arc::new(NullSink), hooks).await;
    started.map_err(|error| match error {
        StartError::Storage(_) => None,
        error => Some(error.to_string()),
    })
}

/// Forwards the engine's state and quorum changes to the daemon, until the engine stops or is due to restart with other
/// timers. As in the daemon, the leader grants leases until then.
async fn follow_engine(handle: &Handle, node: usize, engine: &SimEngine) -> EngineExit {
    let (mut changes, mut quorum_changes) = (engine.changes(), engine.watch_quorum());
    let heartbeat = {
        let Some(world) = handle.get() else { return EngineExit::Stopped };
        let mut world = world.lock();
        world.update_leadership(node);
        world.daemons[node].timers.heartbeat
    };
    let (mut restart_at, mut timeout) = (None, heartbeat);
    loop {
        let moved = {
            let (change, moved, late) = (changes.next(), quorum_changes.next(), FaultRuntime::sleep(timeout));
            let (change, moved, late) = (pin!(change), pin!(moved), pin!(late));
            match select(change, select(moved, late)).await {
                Either::Left((None, _)) | Either::Right((Either::Left((None, _)), _)) => {
                    return EngineExit::Stopped;
                }
                Either::Left((Some(state), _)) => Some(state),
                Either::Right(_) => None,
            }
        };
        if engine.raft_status().role == Role::Stopped {
            return EngineExit::Stopped;
        }
        let Some(world) = handle.get() else { return EngineExit::Stopped };
        let mut world = world.lock();
        world.update_leadership(node);
        if let Some(state) = moved {
            world.observe_state(node, &state);
            world.on_database_changed(node);
        }
        let (now, timers) = (world.now(node), world.daemons[node].timers);
        restart_at = restart_at.or_else(|| Some(now.plus(timers.switch_delay(&world.changed_timers(node)?))));
        if restart_at.is_some_and(|at| at <= now) {
            return EngineExit::ProfileChanged;
        }
        timeout = restart_at.map_or(heartbeat, |at| at.since(now).min(heartbeat));
    }
}

/// Runs the committer as a simulated task, and adds the disk's latency.
struct SimDiskExecutor {
    handle: Handle,
    node: usize,
}

impl DiskExecutor for SimDiskExecutor {
    fn run(&self, committer: BoxFuture<()>) -> io::Result<()> {
        spawn(committer);
        Ok(())
    }

    fn latency(&self) -> BoxFuture<()> {
        let Some(world) = self.handle.get() else { return Box::pin(pending()) };
        let mut world = world.lock();
        let (min_us, max_us) = world.machines[self.node].disk_latency_us;
        Box::pin(sleep_us(world.rng.within(min_us, max_us)))
    }
}

/// A sink that discards all events.
struct NullSink;

impl NoticeSink for NullSink {
    fn deliver(&self, _: Revision, _: Timestamp, _: Vec<events::Draft>) {}

    fn wait_until_durable(&self) -> BoxFuture<()> {
        Box::pin(std::future::ready(()))
    }
}

/// Connects the engine's messages to the daemon's lease voter and grantor.
struct Hooks {
    handle: Handle,
    node: usize,
}

impl LeaseHooks for Hooks {
    fn admit_leader_message(&self, term: u64) -> bool {
        let Some(world) = self.handle.get() else { return false };
        let mut world = world.lock();
        let now = world.now(self.node);
        // The mutated voter admits every message and records nothing.
        world.mutation == Mutation::VoterAnswersBoth
            || world.daemons[self.node].voter.record_leader_message(now, term).is_ok()
    }

    fn older_leader_response_age(&self, term: u64) -> Option<Duration> {
        let world = self.handle.get()?;
        let mut world = world.lock();
        let now = world.now(self.node);
        world.daemons[self.node].voter.report_evidence(now, term)
    }

    fn record_voter_evidence(&self, term: u64, voter: NodeId, age: Duration) {
        if let Some(world) = self.handle.get() {
            world.lock().record_evidence(self.node, term, voter, age);
        }
    }
}

/// The transport from one node's engine to the others.
struct SimTransport {
    handle: Handle,
    node: usize,
}

impl Transport for SimTransport {
    fn send(
        &self,
        to: NodeId,
        message: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<Result<Vec<u8>, TransportError>> {
        let (handle, from, to) = (self.handle.clone(), self.node, index(to));
        Box::pin(async move {
            FaultRuntime::timeout(timeout, exchange(handle, from, to, message))
                .await
                .unwrap_or_else(|_| Err(TransportError::Interrupted("request timed out".to_owned())))
        })
    }
}

async fn exchange(
    handle: Handle,
    from: usize,
    to: usize,
    message: Vec<u8>,
) -> Result<Vec<u8>, TransportError> {
    if handle.get().is_some_and(|world| world.lock().net.is_blocked(Protocol::Requests, from, to)) {
        return pending().await;
    }
    transmit(&handle, from, to).await;
    let response = {
        let Some(world) = handle.get() else { return pending().await };
        let mut world = world.lock();
        world.net.raft_senders.insert(from);
        if world.is_fault_phase() && world.rng.per_mille(10) {
            let later_us = world.rng.within(100, 1_000_000);
            spawn(deliver_duplicate(handle.clone(), (from, to), message.clone(), later_us));
        }
        world.deliver_to_engine(from, to, message)
    };
    let Some(response) = response else {
        return Err(TransportError::Unreachable("connection refused".to_owned()));
    };
    // The recipient died before it responded, so the sender waits until its timeout.
    let Ok(response) = response.await else { return pending().await };
    transmit(&handle, to, from).await;
    response.map_err(TransportError::Interrupted)
}

/// Delivers a request a second time after a delay, when it may be obsolete.
async fn deliver_duplicate(handle: Handle, (from, to): (usize, usize), message: Vec<u8>, later_us: u64) {
    sleep_us(later_us).await;
    if let Some(world) = handle.get() {
        // The response to a duplicate is discarded.
        drop(world.lock().deliver_to_engine(from, to, message));
    }
}

/// Simulates the one-way transit of a message. Never returns if the link is cut.
async fn transmit(handle: &Handle, from: usize, to: usize) {
    let delay_us = handle.get().and_then(|world| world.lock().delay_us(from, to));
    match delay_us {
        Some(delay_us) => sleep_us(delay_us).await,
        None => pending().await,
    }
}

impl World {
    /// Delivers a message to a daemon, which handles it once it is not frozen. Returns `None` if no engine is running.
    fn deliver_to_engine(
        &mut self,
        from: usize,
        to: usize,
        message: Vec<u8>,
    ) -> Option<oneshot::Receiver<Result<Vec<u8>, String>>> {
        let daemon = &self.daemons[to];
        let engine = daemon.engine.clone().filter(|_| daemon.up && self.accepts_peer(to, from))?;
        let (sender, receiver) = oneshot::channel();
        self.process(to).enter(|| {
            spawn(async move {
                let response = engine.handle(id(from), &message).await;
                // The sender may no longer be waiting.
                let _ = sender.send(response.map_err(|refused| refused.to_string()));
            });
        });
        Some(receiver)
    }

    fn engine_settings(&self, node: usize) -> EngineSettings {
        let timers = &self.daemons[node].timers;
        EngineSettings {
            // Frequent enough that every run takes snapshots.
            snapshot_every: 60,
            retained_log_entries: 15,
            ..EngineSettings::with_timers(timers.heartbeat, timers.election_min, timers.election_max)
        }
    }
}

/// Forms the cluster, joins all nodes and applies the cluster configuration, with the commands that an administrator
/// would use. Runs before anything else.
pub(crate) async fn form_cluster(handle: &Handle) {
    let engines = loop {
        let Some(world) = handle.get() else { return };
        let engines: Option<Vec<SimEngine>> =
            world.lock().daemons.iter().map(|daemon| daemon.engine.clone()).collect();
        if let Some(engines) = engines {
            break engines;
        }
        drop(world);
        sleep_us(1_000).await;
    };
    let first = &engines[0];
    first.initialize().await.expect("the first node forms a cluster");
    let commands = {
        let world = handle.get().expect("the world still exists");
        let mut world = world.lock();
        let spec = (*world.spec).clone();
        let capabilities: Vec<_> = (0..engines.len()).map(|node| world.capabilities(node)).collect();
        // Reservations, live migration and `without_quorum` need an upgraded cluster. Without them, the worlds with
        // nftables gates cover the first protocol.
        let needs_upgrade = world.san.is_some()
            || spec
                .groups
                .iter()
                .any(|group| group.migratable_resource().is_some() || group.runs_without_quorum());
        let protocol = if needs_upgrade || !world.nftables { PROTOCOL.newest() } else { PROTOCOL };
        let commands = crate::tests::cluster::specification::setup_commands(spec, &capabilities, protocol);
        let at = Timestamp::from_unix_ms(1_000);
        commands.into_iter().map(|command| world.proposal(0, command, at)).collect::<Vec<Arc<Proposal>>>()
    };
    for proposal in commands {
        loop {
            match first.propose((*proposal).clone(), Duration::from_secs(5)).await {
                Ok(Outcome::Done { .. }) => break,
                Ok(refused) => panic!("{proposal}: {refused:?}"),
                Err(_) => sleep_us(10_000).await,
            }
        }
    }
    let all: BTreeSet<NodeId> = (0..engines.len()).map(id).collect();
    for node in 1..engines.len() {
        first.add_learner(id(node), Duration::from_secs(5)).await.expect("a learner can be added");
    }
    first.change_voters(all, Duration::from_secs(5)).await.expect("all nodes become voters");
    let revision = first.state().revision;
    while engines.iter().any(|engine| engine.state().revision < revision || engine.raft_status().changing) {
        sleep_us(5_000).await;
    }
}

/// For the `RevocationSkipped` mutation: returns the revocations that the database requires before `command`.
pub(crate) fn required_revocations(state: &ClusterState, command: &Command) -> Vec<Command> {
    let Command::Own { group, node, .. } = command else { return Vec::new() };
    let Some(record) = state.groups.get(group) else { return Vec::new() };
    let others = record.ownerships.iter().filter(|(owner, _)| *owner != node);
    others
        .map(|(owner, instance)| Command::Revoke {
            node: *owner,
            ownerships: vec![(group.clone(), instance.generation)],
        })
        .collect()
}
