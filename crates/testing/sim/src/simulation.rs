//! The state that all parts of a simulation share.

use crate::disk::{Power, SimDisk};
use crate::fence::Fence;
use crate::history::{History, Nanos};
use crate::network::NetworkConditions;
use crate::rng::SharedRng;
use crate::runtime::{self, FaultRuntime, SimInstant};
use crate::scenario::{Mutation, settings};
use crate::vote_storage::VoteStorage;
use blake3::Hasher;
use model::NodeId;
use nonpoison::Mutex;
use openraft::async_runtime::{AsyncRuntime, Instant};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use store::engine::{Engine, EngineSettings, PositionNote};

pub(crate) type SimEngine = Engine<FaultRuntime>;

/// A handle to a simulation. Clones share the same state.
#[derive(Clone)]
pub(crate) struct Simulation {
    pub(crate) rng: SharedRng,
    /// A separate generator for observers, whose draws must not affect the rest of the run.
    pub(crate) observer_rng: SharedRng,
    pub(crate) mutation: Option<Mutation>,
    inner: Arc<Mutex<Inner>>,
}

/// The mutable state. The mutex only satisfies trait bounds: there is one thread, and it is never held across an await.
pub(crate) struct Inner {
    pub(crate) machines: BTreeMap<NodeId, Machine>,
    pub(crate) network: NetworkConditions,
    /// The vote storage, if the tiebreaker has a vote record.
    pub(crate) vote_storage: Option<VoteStorage>,
    /// Whether the fence devices are the tiebreaker instead of the vote storage.
    pub(crate) has_fences: bool,
    /// The settings for newly started engines.
    pub(crate) settings: EngineSettings,
    pub(crate) history: History,
    pub(crate) next_operation: u64,
    pub(crate) next_node: u64,
    /// Clients stop writing when this is set.
    pub(crate) clients_stop: bool,
    /// The number of occurrences of each kind of event.
    pub(crate) counts: BTreeMap<&'static str, u64>,
    trace: Hasher,
    /// The event log. Kept only on request.
    log: Option<Vec<String>>,
}

/// A node's hardware, and its process if one is running.
pub(crate) struct Machine {
    pub(crate) disk: SimDisk,
    /// The maximum latency of a transaction, in microseconds.
    pub(crate) disk_micros: Arc<AtomicU64>,
    pub(crate) incarnations: u32,
    pub(crate) is_witness: bool,
    pub(crate) process: Option<Process>,
    /// The node's record of its last acknowledged position. It survives a restart of the process.
    pub(crate) note: SimPositionNote,
    /// An earlier vote, for the `VoteForgotten` mutation.
    pub(crate) old_vote: Option<Vec<u8>>,
}

/// A position note, which is stored separately from the disk.
#[derive(Clone, Default)]
pub(crate) struct SimPositionNote(Arc<Mutex<Option<Vec<u8>>>>);

impl SimPositionNote {
    /// Clears the note, as a reboot does.
    pub(crate) fn clear(&self) {
        self.0.lock().take();
    }
}

impl PositionNote for SimPositionNote {
    fn read(&self) -> Option<Vec<u8>> {
        self.0.lock().clone()
    }

    fn write(&self, record: &[u8]) {
        self.0.lock().replace(record.to_vec());
    }
}

/// A running process.
#[derive(Clone)]
pub(crate) struct Process {
    pub(crate) engine: SimEngine,
    pub(crate) power: Power,
    pub(crate) incarnation: u32,
    pub(crate) fence: Arc<Fence>,
}

impl Simulation {
    pub(crate) fn new(seed: u64, mutation: Option<Mutation>, keep_log: bool) -> Self {
        runtime::reset();
        let inner = Inner {
            machines: BTreeMap::new(),
            network: NetworkConditions::healthy(),
            vote_storage: None,
            has_fences: false,
            settings: settings(),
            history: History::default(),
            next_operation: 0,
            next_node: 1,
            clients_stop: false,
            counts: BTreeMap::new(),
            trace: Hasher::new(),
            log: keep_log.then(Vec::new),
        };
        let (rng, observer_rng) = (SharedRng::new(seed), SharedRng::new(!seed));
        Self { rng, observer_rng, mutation, inner: Arc::new(Mutex::new(inner)) }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }

    /// Adds an event to the trace hash, by which runs are compared, and to the event log if one is kept.
    pub(crate) fn log_event(&self, event: fmt::Arguments) {
        let at = now();
        let mut inner = self.lock();
        inner.trace.update(&at.to_be_bytes()).update(event.to_string().as_bytes());
        if let Some(log) = &mut inner.log {
            log.push(format!("{:>9.3} ms  {event}", at as f64 / 1e6));
        }
    }

    /// Counts an event for the check of [`crate::Scenario::required_events`].
    pub(crate) fn count_event(&self, event: &'static str) {
        *self.lock().counts.entry(event).or_default() += 1;
    }

    pub(crate) fn raise_alarm(&self, message: String) {
        self.log_event(format_args!("ALARM {message}"));
        self.lock().history.alarms.push(message);
    }

    /// Returns the process of a node, if it is running.
    pub(crate) fn process(&self, node: NodeId) -> Option<Process> {
        let inner = self.lock();
        inner.machines.get(&node)?.process.clone().filter(|process| process.power.is_on())
    }

    /// Returns all running processes.
    pub(crate) fn processes(&self) -> Vec<(NodeId, Process)> {
        let nodes: Vec<NodeId> = self.lock().machines.keys().copied().collect();
        nodes.into_iter().filter_map(|node| Some((node, self.process(node)?))).collect()
    }

    pub(crate) fn take_results(&self) -> Results {
        let mut inner = self.lock();
        Results {
            history: std::mem::take(&mut inner.history),
            counts: std::mem::take(&mut inner.counts),
            trace: inner.trace.finalize().to_hex()[..16].to_owned(),
            log: inner.log.take().unwrap_or_default(),
        }
    }
}

/// The data that remains after a simulation has ended.
pub(crate) struct Results {
    pub(crate) history: History,
    pub(crate) counts: BTreeMap<&'static str, u64>,
    pub(crate) trace: String,
    pub(crate) log: Vec<String>,
}

/// Returns the nanoseconds since the start of the simulation.
pub(crate) fn now() -> Nanos {
    SimInstant::now().elapsed_since_start().as_nanos() as Nanos
}

pub(crate) async fn sleep(time: Duration) {
    FaultRuntime::sleep(time).await;
}

/// Spawns a detached task.
pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) {
    drop(FaultRuntime::spawn(task));
}
