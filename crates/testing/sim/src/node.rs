//! Starts and stops the process of a simulated node, and records the states that it publishes.

use crate::disk::{Power, SimDisk, SimFile, SyncMode};
use crate::fence::{self, Fence};
use crate::history::{LoggedChange, ObservedState};
use crate::leases::LeaseDriver;
use crate::network::SimTransport;
use crate::scenario::Mutation;
use crate::simulation::{Machine, Process, SimEngine, SimPositionNote, Simulation, sleep, spawn};
use crate::vote_storage::VoteStorageClient;
use events::Draft;
use model::stored::ClusterState;
use model::{NodeId, RequestId, Revision, Timestamp};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use store::engine::{
    BoxFuture, DiskExecutor, EngineStopReason, NoticeSink, OpenError, OpenStore, Role, StartError,
    VotePlaces, create_backend, open_backend,
};

/// The maximum latency of a transaction on a healthy disk, in microseconds.
pub const DISK_MICROS: u64 = 2_000;

impl Simulation {
    /// Adds a machine with an empty database and a new node ID.
    pub(crate) fn add_machine(&self) -> NodeId {
        let sync = match self.mutation {
            Some(Mutation::SyncSkipped) => SyncMode::SkipsEveryOther,
            Some(Mutation::AcknowledgeBeforeFlush) => SyncMode::Delayed,
            Some(Mutation::WriteBackSkipped) => SyncMode::SkipsUnchangedWrites,
            _ => SyncMode::Correct,
        };
        let disk = SimDisk::new(self.rng.clone(), sync);
        let mut inner = self.lock();
        let node = NodeId(inner.next_node);
        inner.next_node += 1;
        let (file, power) = disk.open();
        create_backend(file, node, "new").expect("a database can be created on an empty disk");
        power.cut();
        let disk_micros = Arc::new(AtomicU64::new(DISK_MICROS));
        let note = SimPositionNote::default();
        let machine = Machine {
            disk,
            disk_micros,
            incarnations: 0,
            is_witness: false,
            process: None,
            note,
            old_vote: None,
        };
        inner.machines.insert(node, machine);
        node
    }

    /// Starts the process of a node, and returns whether that succeeded. It fails if the disk is full, for example.
    pub(crate) async fn start(&self, node: NodeId) -> bool {
        let (file, power, disk_micros, incarnation, note, is_witness) = {
            let mut inner = self.lock();
            let Some(machine) = inner.machines.get_mut(&node) else { return false };
            if self.mutation == Some(Mutation::VoteForgotten) {
                crate::scenario::forget_vote(&machine.disk, &mut machine.old_vote);
            }
            if self.mutation.is_some() {
                // The oracles must detect a mutation without the help of the position note.
                machine.note.clear();
            }
            machine.incarnations += 1;
            let (file, power) = machine.disk.open();
            let disk_micros = Arc::clone(&machine.disk_micros);
            (file, power, disk_micros, machine.incarnations, machine.note.clone(), machine.is_witness)
        };
        let fence = Fence::new(self, node);
        let places = self.vote_places(node, &power, &fence);
        let Some(store) = self.open_store(node, file, note, (is_witness, places)) else { return false };
        let executor = SimDiskExecutor { simulation: self.clone(), disk_micros };
        let transport = SimTransport { simulation: self.clone(), from: node, power: power.clone() };
        let log = EventLog { simulation: self.clone(), node, incarnation, power: power.clone() };
        let settings = self.lock().settings;
        let lease_driver = LeaseDriver::new(self, node, power.clone());
        let hooks: Arc<LeaseDriver> = Arc::clone(&lease_driver);
        let (executor, transport, log) = (Arc::new(executor), Arc::new(transport), Arc::new(log));
        let started = SimEngine::start_with_leases(settings, store, executor, transport, log, hooks).await;
        let engine = match started {
            Ok(engine) => engine,
            // The power was cut during startup.
            Err(StartError::Storage(_)) if !power.is_on() => return false,
            Err(error) => {
                self.log_event(format_args!("{node} could not start: {error}"));
                return false;
            }
        };
        let process = Process { engine, power, incarnation, fence };
        self.watch_states(node, &process);
        spawn(lease_driver.run(process.engine.clone()));
        if self.lock().has_fences {
            spawn(fence::drive_fence_vote(self.clone(), node, process.clone()));
        }
        self.log_event(format_args!("{node} started, incarnation {incarnation}"));
        self.count_event(if incarnation > 1 { "restarts" } else { "starts" });
        if let Some(machine) = self.lock().machines.get_mut(&node) {
            machine.process = Some(process);
        }
        true
    }

    /// Returns a node's access to the tiebreaker.
    fn vote_places(&self, node: NodeId, power: &Power, fence: &Arc<Fence>) -> Arc<dyn VotePlaces> {
        if self.lock().has_fences {
            return fence.clone();
        }
        let (simulation, power) = (self.clone(), power.clone());
        Arc::new(VoteStorageClient { simulation, from: node, power, known_version: Arc::default() })
    }

    /// Opens the database of a node. Returns `None` on failure; any error other than an I/O error raises an alarm.
    fn open_store(
        &self,
        node: NodeId,
        file: SimFile,
        note: SimPositionNote,
        (is_witness, places): (bool, Arc<dyn VotePlaces>),
    ) -> Option<OpenStore> {
        match open_backend(file, node, "cluster.db") {
            Ok(store) if is_witness => Some(store.with_position_note(Arc::new(note)).for_witness()),
            Ok(store) => Some(store.with_position_note(Arc::new(note)).with_vote_places(places)),
            Err(OpenError::Io { .. }) => None,
            Err(error) => {
                self.raise_alarm(format!("{node:?} could not open its database: {error}"));
                None
            }
        }
    }

    /// Removes the process from its machine. Its tasks shut down in the background.
    pub(crate) fn remove_process(&self, node: NodeId) {
        let process = self.lock().machines.get_mut(&node).and_then(|machine| machine.process.take());
        let Some(process) = process else { return };
        self.log_event(format_args!("{node} is down, incarnation {}", process.incarnation));
        if process.power.is_on() {
            process.power.cut();
        }
        spawn(async move { process.engine.shutdown().await });
    }

    /// Removes the processes that have lost power or were killed, and those whose engine has stopped.
    pub(crate) fn reap_processes(&self) {
        let machines: Vec<(NodeId, Process)> = {
            let inner = self.lock();
            inner
                .machines
                .iter()
                .filter_map(|(node, machine)| Some((*node, machine.process.clone()?)))
                .collect()
        };
        for (node, process) in machines {
            let status = process.engine.raft_status();
            if let Some(reason @ (EngineStopReason::Internal(_) | EngineStopReason::Diverged)) =
                &status.stopped
            {
                self.raise_alarm(format!("{node:?} stopped: {reason}"));
            }
            if !process.power.is_on() {
                self.count_event("power lost or processes killed");
                self.remove_process(node);
            } else if status.stopped.is_some() {
                self.count_event("engines stopped by disk errors");
                self.remove_process(node);
            }
        }
    }

    /// Records every state that a process publishes, until the process ends.
    fn watch_states(&self, node: NodeId, process: &Process) {
        let (simulation, process) = (self.clone(), process.clone());
        spawn(async move {
            let mut changes = process.engine.changes();
            drop(process.engine);
            while let Some(state) = changes.next().await {
                if !process.power.is_on() {
                    break;
                }
                simulation.record_state(node, process.incarnation, &state);
            }
        });
    }

    fn record_state(&self, node: NodeId, incarnation: u32, state: &ClusterState) {
        let Some((last, _)) = state.recent.back() else { return };
        let (last, hash) = (operation_number(*last), hash(state));
        self.log_event(format_args!("{node} published revision {} after operation {last}", state.revision));
        self.lock().history.observed_states.push(ObservedState {
            node,
            incarnation,
            revision: state.revision,
            last_operation: last,
            hash,
        });
    }

    /// Records the nodes that consider themselves the leader.
    pub(crate) fn record_leaders(&self) {
        for (node, process) in self.processes() {
            let status = process.engine.raft_status();
            if status.role == Role::Leader {
                self.lock().history.leaders.push((status.term, node));
            }
        }
    }

    /// Raises an alarm if a node reports lost writes. Without a mutation, disks never lose acknowledged writes.
    pub(crate) fn check_no_reported_losses(&self) {
        for (node, process) in self.processes() {
            let status = process.engine.raft_status();
            let is_lost = status.lost.is_some() || status.peers.values().any(|peer| peer.lost.is_some());
            if is_lost && self.mutation.is_none() {
                self.raise_alarm(format!("{node:?} reports that acknowledged writes were lost"));
            }
        }
    }
}

/// Returns the hash of the serialized state.
pub(crate) fn hash(state: &ClusterState) -> [u8; 32] {
    *blake3::hash(&serde_json::to_vec(state).expect("a state serializes to JSON")).as_bytes()
}

pub(crate) fn request_id(operation: u64) -> RequestId {
    let mut id = [0; 16];
    id[..8].copy_from_slice(&operation.to_be_bytes());
    RequestId(id)
}

pub(crate) fn operation_number(request: RequestId) -> u64 {
    let mut number = [0; 8];
    number.copy_from_slice(&request.0[..8]);
    u64::from_be_bytes(number)
}

/// Runs the committer as a simulated task, and adds the disk's latency.
struct SimDiskExecutor {
    simulation: Simulation,
    disk_micros: Arc<AtomicU64>,
}

impl DiskExecutor for SimDiskExecutor {
    fn run(&self, committer: BoxFuture<()>) -> io::Result<()> {
        spawn(committer);
        Ok(())
    }

    fn latency(&self) -> BoxFuture<()> {
        let time = self.simulation.rng.micros(50, self.disk_micros.load(Ordering::Relaxed));
        Box::pin(sleep(time))
    }
}

/// A node's event log, which records each change in the history.
struct EventLog {
    simulation: Simulation,
    node: NodeId,
    incarnation: u32,
    power: Power,
}

impl NoticeSink for EventLog {
    fn deliver(&self, revision: Revision, _at: Timestamp, notices: Vec<Draft>) {
        if !self.power.is_on() {
            return;
        }
        for notice in notices {
            // Each operation is proposed by its own credential, such as `o17`, which the notice names in `by`.
            let by = notice.fields.get("by").and_then(|by| by.as_str()).unwrap_or_default();
            // Notices about a join name no credential. They get numbers that no operation uses.
            let fallback = u64::MAX / 8 + revision.0;
            let operation = by.rsplit('o').next().and_then(|number| number.parse().ok()).unwrap_or(fallback);
            let change = LoggedChange { node: self.node, incarnation: self.incarnation, revision, operation };
            self.simulation.lock().history.logged_changes.push(change);
        }
    }

    fn wait_until_durable(&self) -> BoxFuture<()> {
        Box::pin(sleep(self.simulation.rng.micros(10, 1_000)))
    }
}
