//! A node: starting its process on its disk, and watching what it shows.

use crate::disk::{Power, SimDisk, SimFile, Sync};
use crate::fence::{self, Fence};
use crate::history::{LoggedChange, Seen};
use crate::leases::Keeper;
use crate::network::Wire;
use crate::place::Path;
use crate::scenario::Mutation;
use crate::simulation::{Machine, Note, Process, SimEngine, Simulation, sleep, spawn};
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

/// How long a transaction takes on a healthy disk, in microseconds at most.
pub const DISK_MICROS: u64 = 2_000;

impl Simulation {
    /// A new machine with an empty database, of a node number never used before.
    pub(crate) fn add_machine(&self) -> NodeId {
        let sync = match self.mutation {
            Some(Mutation::SyncLies) => Sync::Lies,
            Some(Mutation::AcknowledgeBeforeFlush) => Sync::Late,
            Some(Mutation::WriteBackSkipped) => Sync::OfChanges,
            _ => Sync::Honest,
        };
        let disk = SimDisk::new(self.dice.clone(), sync);
        let mut inner = self.lock();
        let node = NodeId(inner.next_node);
        inner.next_node += 1;
        let (file, power) = disk.open();
        create_backend(file, node, "new").expect("an empty disk takes a database");
        power.cut();
        let disk_micros = Arc::new(AtomicU64::new(DISK_MICROS));
        let note = Note::default();
        let machine =
            Machine { disk, disk_micros, lives: 0, is_witness: false, process: None, note, old_vote: None };
        inner.machines.insert(node, machine);
        node
    }

    /// Starts the process of a node. Whether it runs then: a disk may be full.
    pub(crate) async fn start(&self, node: NodeId) -> bool {
        let (file, power, disk_micros, life, note, is_witness) = {
            let mut inner = self.lock();
            let Some(machine) = inner.machines.get_mut(&node) else { return false };
            if self.mutation == Some(Mutation::VoteForgotten) {
                crate::scenario::forget_vote(&machine.disk, &mut machine.old_vote);
            }
            if self.mutation.is_some() {
                // Defects are to be noticed without it.
                machine.note.forget();
            }
            machine.lives += 1;
            let (file, power) = machine.disk.open();
            let disk_micros = Arc::clone(&machine.disk_micros);
            (file, power, disk_micros, machine.lives, machine.note.clone(), machine.is_witness)
        };
        let fence = Fence::new(self, node);
        let places = self.vote_places(node, &power, &fence);
        let Some(store) = self.open(node, file, note, (is_witness, places)) else { return false };
        let executor = Spindle { simulation: self.clone(), disk_micros };
        let wire = Wire { simulation: self.clone(), from: node, power: power.clone() };
        let log = EventLog { simulation: self.clone(), node, life, power: power.clone() };
        let settings = self.lock().settings;
        let keeper = Keeper::new(self, node, power.clone());
        let hooks: Arc<Keeper> = Arc::clone(&keeper);
        let (executor, wire, log) = (Arc::new(executor), Arc::new(wire), Arc::new(log));
        let started = SimEngine::start_with_leases(settings, store, executor, wire, log, hooks).await;
        let engine = match started {
            Ok(engine) => engine,
            // The disk failed meanwhile, or the power.
            Err(StartError::Storage(_)) if !power.is_on() => return false,
            Err(error) => {
                self.note(format_args!("{node} does not start: {error}"));
                return false;
            }
        };
        let process = Process { engine, power, life, fence };
        self.watch(node, &process);
        spawn(keeper.keep(process.engine.clone()));
        if self.lock().has_fences {
            spawn(fence::keep(self.clone(), node, process.clone()));
        }
        self.note(format_args!("{node} runs, life {life}"));
        self.count(if life > 1 { "restarts" } else { "starts" });
        if let Some(machine) = self.lock().machines.get_mut(&node) {
            machine.process = Some(process);
        }
        true
    }

    /// A node's way to the third vote.
    fn vote_places(&self, node: NodeId, power: &Power, fence: &Arc<Fence>) -> Arc<dyn VotePlaces> {
        if self.lock().has_fences {
            return fence.clone();
        }
        let (simulation, power) = (self.clone(), power.clone());
        Arc::new(Path { simulation, from: node, power, known: Arc::default() })
    }

    /// Opens the database of a node; nothing if its disk does not permit that now.
    fn open(
        &self,
        node: NodeId,
        file: SimFile,
        note: Note,
        (is_witness, places): (bool, Arc<dyn VotePlaces>),
    ) -> Option<OpenStore> {
        match open_backend(file, node, "cluster.db") {
            Ok(store) if is_witness => Some(store.with_position_note(Arc::new(note)).for_witness()),
            Ok(store) => Some(store.with_position_note(Arc::new(note)).with_vote_places(places)),
            Err(OpenError::Io { .. }) => None,
            Err(error) => {
                self.alarm(format!("{node:?} does not open: {error}"));
                None
            }
        }
    }

    /// Takes a process off its machine. Its tasks end in the background.
    pub(crate) fn bury(&self, node: NodeId) {
        let process = self.lock().machines.get_mut(&node).and_then(|machine| machine.process.take());
        let Some(process) = process else { return };
        self.note(format_args!("{node} is down, life {}", process.life));
        if process.power.is_on() {
            process.power.cut();
        }
        spawn(async move { process.engine.shutdown().await });
    }

    /// Buries whoever has lost power, and whoever has stopped by itself.
    pub(crate) fn bury_the_dead(&self) {
        let machines: Vec<(NodeId, Process)> = {
            let inner = self.lock();
            inner
                .machines
                .iter()
                .filter_map(|(node, machine)| Some((*node, machine.process.clone()?)))
                .collect()
        };
        for (node, process) in machines {
            let standing = process.engine.raft_status();
            if let Some(what @ (EngineStopReason::Internal(_) | EngineStopReason::Diverged)) =
                &standing.stopped
            {
                self.alarm(format!("{node:?} stopped: {what}"));
            }
            if !process.power.is_on() {
                self.count("power lost or processes killed");
                self.bury(node);
            } else if standing.stopped.is_some() {
                self.count("engines stopped by their disk");
                self.bury(node);
            }
        }
    }

    /// Notes every state that a process shows, as long as it lives.
    fn watch(&self, node: NodeId, process: &Process) {
        let (simulation, process) = (self.clone(), process.clone());
        spawn(async move {
            let mut changes = process.engine.changes();
            drop(process.engine);
            while let Some(state) = changes.next().await {
                if !process.power.is_on() {
                    break;
                }
                simulation.see(node, process.life, &state);
            }
        });
    }

    fn see(&self, node: NodeId, life: u32, state: &ClusterState) {
        let Some((last, _)) = state.recent.back() else { return };
        let (last, hash) = (number_of(*last), hash(state));
        self.note(format_args!("{node} shows {} after {last}", state.revision));
        self.lock().history.seen.push(Seen { node, life, revision: state.revision, last, hash });
    }

    /// Notes who says that it leads.
    pub(crate) fn note_leaders(&self) {
        for (node, process) in self.processes() {
            let standing = process.engine.raft_status();
            if standing.role == Role::Leader {
                self.lock().history.leaders.push((standing.term, node));
            }
        }
    }

    /// Honest disks lose nothing that was acknowledged, so nobody may say so.
    pub(crate) fn expect_no_losses(&self) {
        for (node, process) in self.processes() {
            let standing = process.engine.raft_status();
            let is_lost = standing.lost.is_some() || standing.peers.values().any(|peer| peer.lost.is_some());
            if is_lost && self.mutation.is_none() {
                self.alarm(format!("{node:?} says that something was lost which had been acknowledged"));
            }
        }
    }
}

/// Hash of a state's bytes.
pub(crate) fn hash(state: &ClusterState) -> [u8; 32] {
    *blake3::hash(&serde_json::to_vec(state).expect("a state is JSON")).as_bytes()
}

pub(crate) fn request_of(operation: u64) -> RequestId {
    let mut id = [0; 16];
    id[..8].copy_from_slice(&operation.to_be_bytes());
    RequestId(id)
}

pub(crate) fn number_of(request: RequestId) -> u64 {
    let mut number = [0; 8];
    number.copy_from_slice(&request.0[..8]);
    u64::from_be_bytes(number)
}

/// The disk's time.
struct Spindle {
    simulation: Simulation,
    disk_micros: Arc<AtomicU64>,
}

impl DiskExecutor for Spindle {
    fn run(&self, committer: BoxFuture<()>) -> io::Result<()> {
        spawn(committer);
        Ok(())
    }

    fn latency(&self) -> BoxFuture<()> {
        let time = self.simulation.dice.micros(50, self.disk_micros.load(Ordering::Relaxed));
        Box::pin(sleep(time))
    }
}

/// A node's event log: notes what it is told.
struct EventLog {
    simulation: Simulation,
    node: NodeId,
    life: u32,
    power: Power,
}

impl NoticeSink for EventLog {
    fn deliver(&self, revision: Revision, _at: Timestamp, notices: Vec<Draft>) {
        if !self.power.is_on() {
            return;
        }
        for notice in notices {
            // Every operation is proposed by a credential of its own, `o17`, and every notice says by whom.
            let by = notice.fields.get("by").and_then(|by| by.as_str()).unwrap_or_default();
            // Those of a join name nobody, and get numbers that no operation has.
            let of_forming = u64::MAX / 2 + revision.0;
            let operation =
                by.rsplit('o').next().and_then(|number| number.parse().ok()).unwrap_or(of_forming);
            let told = LoggedChange { node: self.node, life: self.life, revision, operation };
            self.simulation.lock().history.told.push(told);
        }
    }

    fn wait_until_durable(&self) -> BoxFuture<()> {
        Box::pin(sleep(self.simulation.dice.micros(10, 1_000)))
    }
}
