//! The state of a simulated cluster, and its event queue ordered by true time.

use crate::runtime;
use crate::runtime::{FaultRuntime, SimInstant};
use crate::tests::cluster::daemon::Daemon;
use crate::tests::cluster::database::{form_cluster, sleep_us};
use crate::tests::cluster::equipment::Equipment;
use crate::tests::cluster::fencing::{self, FenceDevices, FenceEvent};
use crate::tests::cluster::machine::Machine;
use crate::tests::cluster::migration::{self, Guest, Hypervisors};
use crate::tests::cluster::monitor::MonitorEvent;
use crate::tests::cluster::mutations::Mutation;
use crate::tests::cluster::net::{Message, Network};
use crate::tests::cluster::nftables::GateWrite;
use crate::tests::cluster::oracle::Oracle;
use crate::tests::cluster::reservations::{self, DiskEvent, DiskResource, San};
use crate::tests::cluster::specification;
use crate::tests::cluster::swarm::{Swarm, SwarmEvent};
use crate::tests::cluster::without_quorum::{Link, LinkEvent, WEB};
use execution::Effect;
use futures::StreamExt as _;
use futures::channel::mpsc::{UnboundedReceiver, UnboundedSender, unbounded};
use futures::future::select;
use membership::timers::Timers;
use model::Moment;
use model::desired::{ClusterSpec, Profile};
use nonpoison::Mutex;
use openraft::async_runtime::Instant as _;
use resource_api::{Outcome, ResourceId};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, MutexGuard, Weak};
use test_support::Rng;

/// The duration of the fault phase. No faults are injected after it.
const FAULT_PHASE_US: u64 = 20_000_000;

/// The time after the fault phase within which all groups must be online (L1). It allows for the longest delays that
/// may just have begun: a hanging start (2.5 s) and the subsequent stop (1.5 s, then a kill), the 10 s recheck of a
/// resource that could not be stopped, 1.4 s of silence plus the bound of a group that only the stall assumption
/// protects (3.5 s), one or two elections (1 s), a lost write (5 s) and a lost order (3 s). Their sum is slightly
/// higher, but all of them together are too rare to occur in any practical number of seeds.
pub(crate) const RECOVERY_TIMEOUT_US: u64 = 25_000_000;

/// The time for which all groups must stay online at the end of a run.
const RECOVERY_STABLE_US: u64 = 1_000_000;

const POLL_INTERVAL_US: u64 = 250_000;

#[derive(Debug, Clone)]
pub(crate) enum Event {
    /// The daemon's heartbeat.
    Tick,
    /// The leader's loop is polled.
    PollLeader,
    Receive {
        from: usize,
        incarnation: u64,
        to_incarnation: Option<u64>,
        message: Message,
    },
    /// Effects that were decided before a freeze.
    ExecuteEffects(Moment, Vec<Effect>),
    /// A write to an nftables gate that was prepared before a freeze.
    WriteGate(GateWrite),
    /// The monitor has finished a call.
    CallFinished(u64, Outcome),
    /// The monitor reports the state of a resource.
    ResourceChanged(ResourceId, Outcome),
    /// An event inside the monitor.
    Monitor(MonitorEvent),
    /// The watchdog thread checks its deadline.
    CheckWatchdog,
    /// The watchdog thread feeds the watchdog.
    FeedWatchdog,
    /// The timeout that started with this feeding has elapsed.
    WatchdogTimeout {
        boot: u64,
        fed: u64,
    },
    StartDaemon,
    StartMachine,
    Fault,
    Fence(FenceEvent),
    Disk(DiskEvent),
    Swarm(SwarmEvent),
    Link(LinkEvent),
}

/// The component that must be running for an event to be delivered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The daemon with this incarnation number.
    Daemon(u64),
    /// The machine with this boot number.
    Machine(u64),
    /// None; the event is always delivered.
    World,
}

pub(crate) struct World {
    pub(crate) mutation: Mutation,
    pub(crate) rng: Rng,
    pub(crate) now_us: u64,
    /// The timers with which the daemons first start.
    pub(crate) timers: Timers,
    pub(crate) spec: Arc<ClusterSpec>,
    pub(crate) machines: Vec<Machine>,
    pub(crate) daemons: Vec<Daemon>,
    pub(crate) net: Network,
    pub(crate) oracle: Oracle,
    /// Whether a group relies on the stall assumption alone. If so, no machine stalls for longer than assumed.
    pub(crate) assumes_stall_max: bool,
    /// Whether the configuration sets no options, and nodes report differing gates, watchdogs and storage.
    pub(crate) default_gate: bool,
    /// The number of machine resets by watchdogs.
    pub(crate) watchdog_resets: usize,
    /// The number of alarms that leaders raised about an unreachable node or a broken link.
    pub(crate) link_alarms: usize,
    pub(crate) fence_devices: Option<FenceDevices>,
    /// The number of times that a leader released the groups of a node that it had fenced.
    pub(crate) fences: usize,
    pub(crate) san: Option<San>,
    pub(crate) guest: Option<Guest>,
    pub(crate) hypervisors: Hypervisors,
    pub(crate) swarm: Swarm,
    pub(crate) link: Option<Link>,
    /// The maximum time until a killed daemon is restarted.
    pub(crate) restart_delay_max_us: u64,
    /// Whether the gates use nftables.
    pub(crate) nftables: bool,
    /// Whether the run has no fault phase.
    pub(crate) quiet: bool,
    /// The maximum time between two faults. With a short interval, few resources run long enough to be affected; with a
    /// long one, few faults occur.
    pub(crate) pause_us: u64,
    /// Whether the cluster is formed and all nodes have the initial database.
    pub(crate) is_formed: bool,
    /// The end of the fault phase.
    pub(crate) healed_us: u64,
    /// The number of times that a disk error stopped a database.
    pub(crate) reopened: u64,
    /// Whether events are printed. Set by the environment variable `TELL`.
    verbose: bool,
    events: BTreeMap<(u64, u64), (usize, Scope, Event)>,
    last_event: u64,
    pub(crate) trace: u64,
    handle: Handle,
    /// Wakes the event loop when an event is scheduled before the one that it is waiting for.
    wakeups: UnboundedSender<()>,
}

/// A weak reference to a world, held by the tasks that run inside it.
#[derive(Clone)]
pub(crate) struct Handle(Weak<Mutex<World>>);

impl Handle {
    /// Returns the world, or `None` if the run has ended.
    pub(crate) fn get(&self) -> Option<Shared> {
        self.0.upgrade().map(Shared)
    }
}

/// A strong reference to a world. The mutex only satisfies trait bounds: there is one thread, and it is never held
/// across an await.
pub(crate) struct Shared(Arc<Mutex<World>>);

impl Shared {
    pub(crate) fn lock(&self) -> MutexGuard<'_, World> {
        let mut world = self.0.lock();
        world.now_us = true_us();
        world
    }
}

/// Returns the true time, in microseconds since the start of the simulation.
fn true_us() -> u64 {
    u64::try_from(SimInstant::now().elapsed_since_start().as_micros()).unwrap()
}

/// The result of a run.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct RunResult {
    pub(crate) violations: Vec<String>,
    pub(crate) moves: usize,
    /// The number of times that a disk error stopped a database.
    pub(crate) reopened: u64,
    pub(crate) watchdog_resets: usize,
    pub(crate) fences: usize,
    pub(crate) preemptions: usize,
    pub(crate) migrations: usize,
    /// The time from the end of the fault phase until all groups were online.
    pub(crate) online_after_us: u64,
    /// A hash of all delivered events.
    pub(crate) trace: u64,
    pub(crate) events: u64,
}

/// The parameters of a run, derived from its seed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Parameters {
    pub(crate) nodes: usize,
    pub(crate) profile: Profile,
    pub(crate) assumes_stall_max: bool,
    /// Whether every machine has a watchdog, and one group relies on it.
    pub(crate) has_watchdog: bool,
    pub(crate) nftables: bool,
    pub(crate) default_gate: bool,
    pub(crate) fence_devices: Option<FenceDevices>,
    pub(crate) guest: Option<Guest>,
    pub(crate) reserved_disk: Option<DiskResource>,
    /// The link of the group `web`, if that runs without quorum.
    pub(crate) link: Option<Link>,
    pub(crate) quiet: bool,
}

impl Parameters {
    /// Derives the parameters from the seed, and adjusts them so that the mutation can have an effect.
    pub(crate) fn new(seed: u64, mutation: Mutation) -> Self {
        if mutation.needs_default_gate() || (mutation == Mutation::None && seed % 8 == 6) {
            Self::with_default_gate(seed)
        } else if mutation.needs_watchdog() {
            Self { assumes_stall_max: false, has_watchdog: true, nftables: false, ..Self::from_seed(seed) }
        } else {
            Self::from_seed(seed)
        }
    }

    pub(crate) fn with_default_gate(seed: u64) -> Self {
        let kind = Self::from_seed(seed);
        Self { assumes_stall_max: false, has_watchdog: false, nftables: false, default_gate: true, ..kind }
    }

    /// Returns the cluster configuration.
    fn spec(&self) -> ClusterSpec {
        let mut spec = if self.fence_devices.is_some() {
            fencing::spec(self)
        } else if self.reserved_disk.is_some() {
            reservations::spec(self.profile)
        } else if self.default_gate {
            specification::spec_without_options(self.profile)
        } else {
            specification::spec(self.profile, self.assumes_stall_max || self.has_watchdog, self.nftables)
        };
        spec.groups.extend(self.guest.map(|_| migration::guest_group()));
        if self.link.is_some() {
            spec.groups[WEB].policy.without_quorum = model::desired::WithoutQuorum::Run;
        }
        spec
    }

    fn from_seed(seed: u64) -> Self {
        let nodes = if seed % 8 == 7 { 5 } else { 3 };
        let profile = match seed % 16 {
            // Its many heartbeats make `dedicated` slow to simulate. `dedicated.rs` runs more seeds with it.
            9 if seed % 64 == 9 => Profile::Dedicated,
            3 | 9 => Profile::Fast,
            _ => Profile::Default,
        };
        let (assumes_stall_max, has_watchdog, nftables) =
            (seed.is_multiple_of(2), seed % 4 == 1, seed % 4 == 3);
        Self {
            nodes,
            profile,
            assumes_stall_max,
            has_watchdog,
            nftables,
            default_gate: false,
            fence_devices: None,
            guest: None,
            reserved_disk: None,
            link: None,
            quiet: false,
        }
    }
}

/// Assigns the equipment to the machines, and returns an oracle that is initialized with it.
fn equip(machines: &mut [Machine], equipment: Vec<Equipment>, spec: &ClusterSpec) -> Oracle {
    let mut oracle =
        Oracle::new(spec, equipment.iter().map(|machine_equipment| machine_equipment.has_gate).collect());
    for (node, (machine, equipment)) in machines.iter_mut().zip(equipment).enumerate() {
        equipment.attached.iter().for_each(|storage| oracle.storage_attached(node, *storage));
        machine.equipment = equipment;
    }
    oracle
}

pub(crate) fn run(seed: u64, mutation: Mutation) -> RunResult {
    run_with(seed, Parameters::new(seed, mutation), mutation)
}

/// Runs a seed with the given parameters.
pub(crate) fn run_with(seed: u64, kind: Parameters, mutation: Mutation) -> RunResult {
    simulate(seed, async move {
        let (world, mut wakeups) = World::begin(seed, kind, mutation).await;
        let healed_us = world.lock().healed_us;
        world.run_until(&mut wakeups, healed_us).await;
        if mutation.violates_safety() {
            // A safety mutation needs only the fault phase; recovery is not checked.
            return world.take_result(0);
        }
        world.lock().heal();
        let limit = healed_us + RECOVERY_TIMEOUT_US;
        let mut online_us = None;
        while world.lock().has_no_violations() {
            let poll_us = world.lock().now_us + POLL_INTERVAL_US;
            world.run_until(&mut wakeups, poll_us).await;
            let mut inner = world.lock();
            match online_us {
                _ if !inner.all_online() => online_us = None,
                None => online_us = Some(inner.now_us),
                Some(since) if inner.now_us >= since + RECOVERY_STABLE_US => break,
                Some(_) => {}
            }
            if inner.now_us >= limit {
                let missing = inner.describe_offline_groups();
                inner.oracle.violations.push(format!("L1: groups are not online: {missing}"));
                break;
            }
        }
        world.take_result(online_us.unwrap_or(limit).saturating_sub(healed_us))
    })
}

/// Runs a seed without faults. Once all groups are online, no resource may be started or stopped for `for_us`.
pub(crate) fn run_without_faults(seed: u64, for_us: u64) -> RunResult {
    simulate(seed, async move {
        let kind = Parameters { quiet: true, ..Parameters::new(seed, Mutation::None) };
        let (world, mut wakeups) = World::begin(seed, kind, Mutation::None).await;
        let online_us = world.lock().now_us + 15_000_000;
        world.run_until(&mut wakeups, online_us).await;
        if !world.lock().all_online() {
            world.lock().oracle.violations.push("L1: a healthy cluster is not online".to_owned());
        }
        let operations = world.lock().oracle.operations;
        world.run_until(&mut wakeups, online_us + for_us).await;
        let unnecessary = world.lock().oracle.operations - operations;
        if unnecessary > 0 {
            world.lock().oracle.violations.push(format!("L2: {unnecessary} unnecessary starts or stops"));
        }
        if world.lock().link_alarms > 0 {
            world.lock().oracle.violations.push("false link alarm".to_owned());
        }
        world.take_result(0)
    })
}

pub(crate) fn simulate<T: Send>(seed: u64, future: impl Future<Output = T>) -> T {
    use openraft::async_runtime::AsyncRuntime as _;
    runtime::reset();
    let mut simulation = FaultRuntime::with_seed(seed);
    simulation.block_on(future)
}

impl Shared {
    /// Processes events until `end_us` or the first violation.
    pub(crate) async fn run_until(&self, wakeups: &mut UnboundedReceiver<()>, end_us: u64) {
        loop {
            let wait_us = {
                let mut world = self.lock();
                world.process_due_events();
                if !world.has_no_violations() || world.now_us >= end_us {
                    return;
                }
                let next = world.events.keys().next().map_or(end_us, |(at_us, _)| *at_us);
                next.min(end_us) - world.now_us
            };
            select(pin!(sleep_us(wait_us)), wakeups.next()).await;
        }
    }

    pub(crate) fn take_result(&self, online_after_us: u64) -> RunResult {
        let mut world = self.lock();
        RunResult {
            violations: std::mem::take(&mut world.oracle.violations),
            moves: world.oracle.moves,
            watchdog_resets: world.watchdog_resets,
            fences: world.fences,
            migrations: world.hypervisors.arrivals,
            preemptions: world.san.as_ref().map_or(0, |san| san.preemptions),
            reopened: world.reopened,
            online_after_us,
            trace: world.trace,
            events: world.last_event,
        }
    }
}

impl World {
    /// Forms a cluster, starts its daemons, and schedules the first fault.
    pub(crate) async fn begin(
        seed: u64,
        kind: Parameters,
        mutation: Mutation,
    ) -> (Shared, UnboundedReceiver<()>) {
        let (shared, receiver) = Self::create(seed, kind, mutation);
        for node in 0..kind.nodes {
            shared.lock().start_database(node);
        }
        let handle = shared.lock().handle();
        form_cluster(&handle).await;
        let mut world = shared.lock();
        world.is_formed = true;
        for node in 0..kind.nodes {
            world.init_daemon(node);
        }
        if !kind.quiet {
            world.healed_us = world.now_us + FAULT_PHASE_US;
            let first_us = world.now_us + 1_500_000;
            world.push(first_us, 0, Scope::World, Event::Fault);
        }
        drop(world);
        (shared, receiver)
    }

    /// Creates a world in which nothing runs yet.
    pub(crate) fn create(seed: u64, kind: Parameters, mutation: Mutation) -> (Shared, UnboundedReceiver<()>) {
        let (wakeups, receiver) = unbounded();
        let world =
            Arc::new_cyclic(|me| Mutex::new(Self::new(seed, kind, mutation, Handle(me.clone()), wakeups)));
        (Shared(world), receiver)
    }

    fn new(
        seed: u64,
        kind: Parameters,
        mutation: Mutation,
        handle: Handle,
        wakeups: UnboundedSender<()>,
    ) -> Self {
        let Parameters { nodes, assumes_stall_max, nftables, default_gate, quiet, .. } = kind;
        let spec = Arc::new(kind.spec());
        let timers = Timers::for_profile(kind.profile);
        let mut rng = Rng(seed);
        let disk_rng = crate::rng::SharedRng::new(seed);
        let mut machines: Vec<Machine> =
            (0..nodes).map(|node| Machine::new(&mut rng, &disk_rng, node, &spec)).collect();
        let mut oracle = equip(&mut machines, Equipment::generate(&mut rng, &kind), &spec);
        oracle.has_faulty_link = kind.link == Some(Link::Faulty);
        let mut world = Self {
            mutation,
            rng,
            now_us: 0,
            timers,
            machines,
            daemons: Vec::new(),
            net: Network::new(nodes),
            oracle,
            spec,
            assumes_stall_max,
            default_gate,
            watchdog_resets: 0,
            fence_devices: kind.fence_devices,
            fences: 0,
            guest: kind.guest,
            hypervisors: Hypervisors::default(),
            san: kind.reserved_disk.map(|behavior| San::new(behavior, nodes)),
            swarm: Swarm::default(),
            link: kind.link,
            restart_delay_max_us: 2_500_000,
            link_alarms: 0,
            nftables,
            quiet,
            pause_us: [900_000, 1_800_000, 3_600_000][seed as usize / 2 % 3],
            is_formed: false,
            healed_us: 0,
            reopened: 0,
            verbose: std::env::var_os("TELL").is_some(),
            events: BTreeMap::new(),
            last_event: 0,
            trace: 0xcbf2_9ce4_8422_2325,
            handle,
            wakeups,
        };
        for node in 0..nodes {
            let daemon = Daemon::new(node, nodes, timers, &world);
            world.daemons.push(daemon);
        }
        world
    }

    pub(crate) fn handle(&self) -> Handle {
        self.handle.clone()
    }

    pub(crate) fn is_fault_phase(&self) -> bool {
        self.now_us < self.healed_us && !self.quiet
    }

    pub(crate) fn push(&mut self, at_us: u64, node: usize, scope: Scope, event: Event) {
        self.last_event += 1;
        if self.events.keys().next().is_none_or(|(next_us, _)| at_us < *next_us) {
            // The receiver is gone once the run has ended.
            let _ = self.wakeups.unbounded_send(());
        }
        self.events.insert((at_us, self.last_event), (node, scope, event));
    }

    /// Schedules an event for the current incarnation of a daemon.
    pub(crate) fn push_daemon(&mut self, at_us: u64, node: usize, event: Event) {
        self.push(at_us, node, Scope::Daemon(self.daemons[node].incarnation), event);
    }

    /// Schedules an event for the current boot of a machine.
    pub(crate) fn push_machine(&mut self, at_us: u64, node: usize, event: Event) {
        self.push(at_us, node, Scope::Machine(self.machines[node].boot), event);
    }

    pub(crate) fn has_no_violations(&self) -> bool {
        self.oracle.violations.is_empty()
    }

    /// Processes all events that are due.
    fn process_due_events(&mut self) {
        while self.has_no_violations() {
            let Some(entry) = self.events.first_entry() else { break };
            if entry.key().0 > self.now_us {
                break;
            }
            let (node, scope, event) = entry.remove();
            self.deliver_event(node, scope, event);
        }
    }

    fn deliver_event(&mut self, node: usize, scope: Scope, event: Event) {
        let machine = &self.machines[node];
        let (is_running, resumes_us) = match scope {
            Scope::World => (true, 0),
            Scope::Machine(boot) => (machine.up && machine.boot == boot, machine.stalled_until_us),
            Scope::Daemon(incarnation) => {
                let daemon = &self.daemons[node];
                // A message reaches any running incarnation, which checks for itself whether it is the addressee.
                let is_current = daemon.incarnation == incarnation || matches!(event, Event::Receive { .. });
                (daemon.up && is_current, machine.stalled_until_us.max(daemon.frozen_until_us))
            }
        };
        if !is_running {
            return;
        }
        if resumes_us > self.now_us {
            self.push(resumes_us, node, scope, event);
            return;
        }
        self.add_to_trace(node as u64 ^ self.now_us << 4 ^ event_code(&event) << 56);
        self.handle_event(node, event);
    }

    fn handle_event(&mut self, node: usize, event: Event) {
        match event {
            Event::Tick => self.tick(node),
            Event::PollLeader => self.poll_leader(node),
            Event::Receive { from, incarnation, to_incarnation, message } => {
                self.receive(node, from, incarnation, to_incarnation, message);
            }
            Event::ExecuteEffects(decided, effects) => self.execute_effects(node, decided, effects),
            Event::WriteGate(write) => self.write_after_freeze(node, write),
            Event::CallFinished(call, outcome) => self.on_call_finished(node, call, &outcome),
            Event::ResourceChanged(id, outcome) => self.on_monitor_event(node, &id, &outcome),
            Event::Monitor(monitor_event) => self.handle_monitor_event(node, monitor_event),
            Event::CheckWatchdog => self.check_feeding_deadline(node),
            Event::FeedWatchdog => self.feed_watchdog(node),
            Event::WatchdogTimeout { boot, fed } => self.on_watchdog_timeout(node, boot, fed),
            Event::StartDaemon => self.start_daemon(node),
            Event::StartMachine => self.start_machine(node),
            Event::Fault => self.inject_fault(),
            Event::Fence(event) => self.fence_event(node, event),
            Event::Disk(event) => self.disk_event(node, event),
            Event::Swarm(event) => self.swarm_event(node, event),
            Event::Link(event) => self.link_event(node, event),
        }
    }

    /// Adds a value to the trace hash.
    pub(crate) fn add_to_trace(&mut self, value: u64) {
        self.trace = (self.trace ^ value).wrapping_mul(0x0000_0100_0000_01b3);
    }

    /// Prints an event if `TELL` is set.
    pub(crate) fn log(&self, node: usize, message: impl FnOnce() -> String) {
        if self.verbose {
            eprintln!("{:>9} us n{} {}", self.now_us, node + 1, message());
        }
    }

    pub(crate) fn all_online(&self) -> bool {
        (0..self.oracle.group_count()).all(|group| self.oracle.online_node(self.now_us, group).is_some())
    }

    fn describe_offline_groups(&self) -> String {
        let missing = (0..self.oracle.group_count())
            .filter(|group| self.oracle.online_node(self.now_us, *group).is_none());
        let names: Vec<&str> = missing.map(|group| self.spec.groups[group].name.as_str()).collect();
        format!("{names:?} at {} us", self.now_us)
    }
}

fn event_code(event: &Event) -> u64 {
    match event {
        Event::Tick => 1,
        Event::PollLeader => 2,
        Event::Receive { .. } => 3,
        Event::ExecuteEffects(..) => 4,
        Event::CallFinished(..) => 5,
        Event::ResourceChanged(..) => 6,
        Event::Monitor(_) => 7,
        Event::StartDaemon => 8,
        Event::StartMachine => 9,
        Event::Fault => 10,
        Event::CheckWatchdog => 11,
        Event::FeedWatchdog => 12,
        Event::WatchdogTimeout { .. } => 13,
        Event::WriteGate(_) => 14,
        Event::Fence(_) => 15,
        Event::Disk(_) => 20,
        Event::Swarm(_) => 21,
        Event::Link(_) => 22,
    }
}
