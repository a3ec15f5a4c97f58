//! The state of a simulated cluster, and its event queue ordered by true time.

use crate::runtime;
use crate::tests::cluster::broken::Broken;
use crate::tests::cluster::clock::Dice;
use crate::tests::cluster::database::{found, sleep_us};
use crate::tests::cluster::equipment::Equipment;
use crate::tests::cluster::fencing::{self, FenceDevices, FenceEvent};
use crate::tests::cluster::machine::Machine;
use crate::tests::cluster::monitor::Work;
use crate::tests::cluster::net::{Message, Network};
use crate::tests::cluster::oracle::Oracle;
use crate::tests::cluster::shell::Daemon;
use crate::tests::cluster::specification;
use crate::tests::cluster::timeouts::Write;
use execution::Effect;
use futures::StreamExt as _;
use futures::channel::mpsc::{UnboundedReceiver, UnboundedSender, unbounded};
use futures::future::select;
use lease::Settings;
use membership::timers::Timers;
use model::Moment;
use model::desired::{ClusterSpec, Profile};
use openraft::async_runtime::Instant as _;
use openraft_rt_sim::{SimInstant, SimRuntime};
use resource_api::{Outcome, ResourceId};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

/// The duration of the fault phase. No faults are injected after it.
const BAD_US: u64 = 20_000_000;

/// The time after the fault phase within which all groups must be online (L1). It allows for the longest delays that
/// may just have begun: a hanging start (2.5 s) and the subsequent stop (1.5 s, then a kill), the 10 s recheck of a
/// resource that could not be stopped, 1.4 s of silence plus the bound of a group that only the stall assumption
/// protects (3.5 s), one or two elections (1 s), a lost write (5 s) and a lost order (3 s). Their sum is slightly
/// higher, but all of them together are too rare to occur in any practical number of seeds.
pub(crate) const ONLINE_WITHIN_US: u64 = 25_000_000;

/// The time for which all groups must stay online at the end of a run.
const SETTLED_US: u64 = 1_000_000;

const LOOK_US: u64 = 250_000;

#[derive(Debug, Clone)]
pub(crate) enum Event {
    /// The daemon's heartbeat.
    Tick,
    /// The leader's loop is polled.
    Look,
    Receive {
        from: usize,
        life: u64,
        to_life: Option<u64>,
        message: Message,
    },
    /// Effects that were decided before a freeze.
    CarryOut(Moment, Vec<Effect>),
    /// A write to an nftables gate that was prepared before a freeze.
    Written(Write),
    /// The monitor has finished a call.
    Answer(u64, Outcome),
    /// The monitor reports the state of a resource.
    Noticed(ResourceId, Outcome),
    /// An event inside the monitor.
    Work(Work),
    /// The watchdog thread checks its deadline.
    Feed,
    /// The watchdog thread feeds the watchdog.
    Fed,
    /// The timeout that started with this feeding has elapsed.
    Bite {
        boot: u64,
        fed: u64,
    },
    StartDaemon,
    StartMachine,
    Fault,
    Fence(FenceEvent),
}

/// The component that must be running for an event to be delivered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Of {
    /// The daemon with this incarnation number.
    Daemon(u64),
    /// The machine with this boot number.
    Machine(u64),
    /// None; the event is always delivered.
    World,
}

pub(crate) struct World {
    pub(crate) broken: Broken,
    pub(crate) dice: Dice,
    pub(crate) now_us: u64,
    pub(crate) timers: Timers,
    pub(crate) settings: Settings,
    pub(crate) spec: Arc<ClusterSpec>,
    pub(crate) machines: Vec<Machine>,
    pub(crate) daemons: Vec<Daemon>,
    pub(crate) net: Network,
    pub(crate) oracle: Oracle,
    /// Whether a group relies on the stall assumption alone. If so, no machine stalls for longer than assumed.
    pub(crate) assumed: bool,
    /// Whether the configuration sets no options, and nodes report differing gates, watchdogs and storage.
    pub(crate) default_gate: bool,
    /// The number of machine resets by watchdogs.
    pub(crate) bites: usize,
    /// The number of alarms that leaders raised about an unreachable node or a broken link.
    pub(crate) link_alarms: usize,
    pub(crate) fence_devices: Option<FenceDevices>,
    /// The number of times that a leader released the groups of a node that it had fenced.
    pub(crate) fences: usize,
    /// Whether the gates use nftables.
    pub(crate) timeouts: bool,
    /// Whether the run has no fault phase.
    pub(crate) quiet: bool,
    /// The maximum time between two faults. With a short interval, few resources run long enough to be affected; with a
    /// long one, few faults occur.
    pub(crate) pause_us: u64,
    /// Whether the cluster is formed and all nodes have the initial database.
    pub(crate) founded: bool,
    /// The end of the fault phase.
    pub(crate) healed_us: u64,
    /// The number of times that a disk error stopped a database.
    pub(crate) reopened: u64,
    /// Whether events are printed. Set by the environment variable `TELL`.
    loud: bool,
    events: BTreeMap<(u64, u64), (usize, Of, Event)>,
    last_event: u64,
    pub(crate) trace: u64,
    handle: Handle,
    /// Wakes the event loop when an event is scheduled before the one that it is waiting for.
    sooner: UnboundedSender<()>,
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
        let mut world = self.0.lock().unwrap_or_else(PoisonError::into_inner);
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
pub(crate) struct Shown {
    pub(crate) violations: Vec<String>,
    pub(crate) moves: usize,
    /// The number of times that a disk error stopped a database.
    pub(crate) reopened: u64,
    pub(crate) bites: usize,
    pub(crate) fences: usize,
    /// The time from the end of the fault phase until all groups were online.
    pub(crate) online_after_us: u64,
    /// A hash of all delivered events.
    pub(crate) trace: u64,
    pub(crate) events: u64,
}

/// The parameters of a run, derived from its seed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Kind {
    pub(crate) nodes: usize,
    pub(crate) profile: Profile,
    pub(crate) assumed: bool,
    /// Whether every machine has a watchdog, and one group relies on it.
    pub(crate) watched: bool,
    pub(crate) timeouts: bool,
    pub(crate) default_gate: bool,
    pub(crate) fence_devices: Option<FenceDevices>,
    pub(crate) quiet: bool,
}

impl Kind {
    /// Derives the parameters from the seed, and adjusts them so that the mutation can have an effect.
    pub(crate) fn new(seed: u64, mutation: Broken) -> Self {
        if mutation.is_of_default_gate() || (mutation == Broken::Nothing && seed % 8 == 6) {
            Self::with_default_gate(seed)
        } else if mutation.is_of_watchdogs() {
            Self { assumed: false, watched: true, timeouts: false, ..Self::from_seed(seed) }
        } else {
            Self::from_seed(seed)
        }
    }

    pub(crate) fn with_default_gate(seed: u64) -> Self {
        let kind = Self::from_seed(seed);
        Self { assumed: false, watched: false, timeouts: false, default_gate: true, ..kind }
    }

    /// Returns the cluster configuration.
    fn spec(&self) -> ClusterSpec {
        if self.fence_devices.is_some() {
            fencing::spec(self)
        } else if self.default_gate {
            specification::spec_without_options(self.profile)
        } else {
            specification::spec(self.profile, self.assumed || self.watched, self.timeouts)
        }
    }

    fn from_seed(seed: u64) -> Self {
        let nodes = if seed % 8 == 7 { 5 } else { 3 };
        let profile = if matches!(seed % 16, 3 | 9) { Profile::Fast } else { Profile::Default };
        let (assumes_stall_max, has_watchdog, nftables) =
            (seed.is_multiple_of(2), seed % 4 == 1, seed % 4 == 3);
        Self {
            nodes,
            profile,
            assumed: assumes_stall_max,
            watched: has_watchdog,
            timeouts: nftables,
            default_gate: false,
            fence_devices: None,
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

/// Runs a seed.
pub(crate) fn run(seed: u64, mutation: Broken) -> Shown {
    run_as(seed, Kind::new(seed, mutation), mutation)
}

/// Runs a seed with the given parameters.
pub(crate) fn run_as(seed: u64, kind: Kind, mutation: Broken) -> Shown {
    simulate(seed, async move {
        let (world, mut wakeups) = World::begin(seed, kind, mutation).await;
        let healed_us = world.lock().healed_us;
        world.until(&mut wakeups, healed_us).await;
        if mutation.is_about_safety() {
            // A safety mutation needs only the fault phase; recovery is not checked.
            return world.shown(0);
        }
        world.lock().heal();
        let limit = healed_us + ONLINE_WITHIN_US;
        let mut online_us = None;
        while world.lock().goes_on() {
            let poll_us = world.lock().now_us + LOOK_US;
            world.until(&mut wakeups, poll_us).await;
            let mut inner = world.lock();
            match online_us {
                _ if !inner.all_online() => online_us = None,
                None => online_us = Some(inner.now_us),
                Some(since) if inner.now_us >= since + SETTLED_US => break,
                Some(_) => {}
            }
            if inner.now_us >= limit {
                let missing = inner.what_is_missing();
                inner.oracle.violations.push(format!("L1: groups are not online: {missing}"));
                break;
            }
        }
        world.shown(online_us.unwrap_or(limit).saturating_sub(healed_us))
    })
}

/// Runs a seed without faults. Once all groups are online, no resource may be started or stopped for `for_us`.
pub(crate) fn run_quietly(seed: u64, for_us: u64) -> Shown {
    simulate(seed, async move {
        let kind = Kind { quiet: true, ..Kind::new(seed, Broken::Nothing) };
        let (world, mut wakeups) = World::begin(seed, kind, Broken::Nothing).await;
        let online_us = world.lock().now_us + 15_000_000;
        world.until(&mut wakeups, online_us).await;
        if !world.lock().all_online() {
            world.lock().oracle.violations.push("L1: a healthy cluster is not online".to_owned());
        }
        let operations = world.lock().oracle.touched;
        world.until(&mut wakeups, online_us + for_us).await;
        let unnecessary = world.lock().oracle.touched - operations;
        if unnecessary > 0 {
            world.lock().oracle.violations.push(format!("L2: {unnecessary} unnecessary starts or stops"));
        }
        if world.lock().link_alarms > 0 {
            world.lock().oracle.violations.push("false link alarm".to_owned());
        }
        world.shown(0)
    })
}

pub(crate) fn simulate<T: Send>(seed: u64, future: impl Future<Output = T>) -> T {
    use openraft::async_runtime::AsyncRuntime as _;
    runtime::forget();
    let mut simulation = SimRuntime::with_seed(seed);
    simulation.block_on(future)
}

impl Shared {
    /// Processes events until `end_us` or the first violation.
    pub(crate) async fn until(&self, wakeups: &mut UnboundedReceiver<()>, end_us: u64) {
        loop {
            let wait_us = {
                let mut world = self.lock();
                world.take_turns();
                if !world.goes_on() || world.now_us >= end_us {
                    return;
                }
                let next = world.events.keys().next().map_or(end_us, |(at_us, _)| *at_us);
                next.min(end_us) - world.now_us
            };
            select(pin!(sleep_us(wait_us)), wakeups.next()).await;
        }
    }

    pub(crate) fn shown(&self, online_after_us: u64) -> Shown {
        let mut world = self.lock();
        Shown {
            violations: std::mem::take(&mut world.oracle.violations),
            moves: world.oracle.moves,
            bites: world.bites,
            fences: world.fences,
            reopened: world.reopened,
            online_after_us,
            trace: world.trace,
            events: world.last_event,
        }
    }
}

impl World {
    /// Forms a cluster, starts its daemons, and schedules the first fault.
    pub(crate) async fn begin(seed: u64, kind: Kind, mutation: Broken) -> (Shared, UnboundedReceiver<()>) {
        let (wakeups, receiver) = unbounded();
        let world =
            Arc::new_cyclic(|me| Mutex::new(Self::new(seed, kind, mutation, Handle(me.clone()), wakeups)));
        let shared = Shared(world);
        for node in 0..kind.nodes {
            shared.lock().start_database(node);
        }
        let handle = shared.lock().handle();
        found(&handle).await;
        let mut world = shared.lock();
        world.founded = true;
        for node in 0..kind.nodes {
            world.begin_life(node);
        }
        if !kind.quiet {
            world.healed_us = world.now_us + BAD_US;
            let first_us = world.now_us + 1_500_000;
            world.push(first_us, 0, Of::World, Event::Fault);
        }
        drop(world);
        (shared, receiver)
    }

    fn new(seed: u64, kind: Kind, mutation: Broken, handle: Handle, wakeups: UnboundedSender<()>) -> Self {
        let Kind { nodes, assumed: assumes_stall_max, timeouts: nftables, default_gate, quiet, .. } = kind;
        let spec = Arc::new(kind.spec());
        let timers = Timers::for_profile(kind.profile);
        let config = execution::protection::lease_config(
            timers.heartbeat,
            timers.election_max,
            timers.lease,
            timers.in_flight,
            spec.stall_policy,
            None,
        );
        let mut rng = Dice(seed);
        let disk_rng = crate::dice::Dice::new(seed);
        let mut machines: Vec<Machine> =
            (0..nodes).map(|node| Machine::new(&mut rng, &disk_rng, node, &spec)).collect();
        let oracle = equip(&mut machines, Equipment::of_machines(&mut rng, &kind), &spec);
        let mut world = Self {
            broken: mutation,
            dice: rng,
            now_us: 0,
            timers,
            settings: Settings::new(config).unwrap(),
            machines,
            daemons: Vec::new(),
            net: Network::new(nodes),
            oracle,
            spec,
            assumed: assumes_stall_max,
            default_gate,
            bites: 0,
            fence_devices: kind.fence_devices,
            fences: 0,
            link_alarms: 0,
            timeouts: nftables,
            quiet,
            pause_us: [900_000, 1_800_000, 3_600_000][seed as usize / 2 % 3],
            founded: false,
            healed_us: 0,
            reopened: 0,
            loud: std::env::var_os("TELL").is_some(),
            events: BTreeMap::new(),
            last_event: 0,
            trace: 0xcbf2_9ce4_8422_2325,
            handle,
            sooner: wakeups,
        };
        for node in 0..nodes {
            let daemon = Daemon::new(node, nodes, &world);
            world.daemons.push(daemon);
        }
        world
    }

    pub(crate) fn handle(&self) -> Handle {
        self.handle.clone()
    }

    pub(crate) fn is_bad(&self) -> bool {
        self.now_us < self.healed_us && !self.quiet
    }

    pub(crate) fn push(&mut self, at_us: u64, node: usize, scope: Of, event: Event) {
        self.last_event += 1;
        if self.events.keys().next().is_none_or(|(next_us, _)| at_us < *next_us) {
            // The receiver is gone once the run has ended.
            let _ = self.sooner.unbounded_send(());
        }
        self.events.insert((at_us, self.last_event), (node, scope, event));
    }

    /// Schedules an event for the current incarnation of a daemon.
    pub(crate) fn push_daemon(&mut self, at_us: u64, node: usize, event: Event) {
        self.push(at_us, node, Of::Daemon(self.daemons[node].life), event);
    }

    /// Schedules an event for the current boot of a machine.
    pub(crate) fn push_machine(&mut self, at_us: u64, node: usize, event: Event) {
        self.push(at_us, node, Of::Machine(self.machines[node].boot), event);
    }

    fn goes_on(&self) -> bool {
        self.oracle.violations.is_empty()
    }

    /// Processes all events that are due.
    fn take_turns(&mut self) {
        while self.goes_on() {
            let Some(entry) = self.events.first_entry() else { break };
            if entry.key().0 > self.now_us {
                break;
            }
            let (node, scope, event) = entry.remove();
            self.turn(node, scope, event);
        }
    }

    fn turn(&mut self, node: usize, scope: Of, event: Event) {
        let machine = &self.machines[node];
        let (is_running, resumes_us) = match scope {
            Of::World => (true, 0),
            Of::Machine(boot) => (machine.up && machine.boot == boot, machine.stalled_until_us),
            Of::Daemon(incarnation) => {
                let daemon = &self.daemons[node];
                // A message reaches any running incarnation, which checks for itself whether it is the addressee.
                let is_current = daemon.life == incarnation || matches!(event, Event::Receive { .. });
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
        self.note(node as u64 ^ self.now_us << 4 ^ kind(&event) << 56);
        self.happens(node, event);
    }

    fn happens(&mut self, node: usize, event: Event) {
        match event {
            Event::Tick => self.tick(node),
            Event::Look => self.look(node),
            Event::Receive { from, life: incarnation, to_life: to_incarnation, message } => {
                self.receive(node, from, incarnation, to_incarnation, message);
            }
            Event::CarryOut(decided, effects) => self.carry_out(node, decided, effects),
            Event::Written(write) => self.written_late(node, write),
            Event::Answer(call, outcome) => self.answered_call(node, call, &outcome),
            Event::Noticed(id, outcome) => self.heard_of(node, &id, &outcome),
            Event::Work(monitor_event) => self.work(node, monitor_event),
            Event::Feed => self.feed(node),
            Event::Fed => self.fed(node),
            Event::Bite { boot, fed } => self.bite(node, boot, fed),
            Event::StartDaemon => self.start_daemon(node),
            Event::StartMachine => self.start_machine(node),
            Event::Fault => self.fault(),
            Event::Fence(event) => self.fence_event(node, event),
        }
    }

    /// Adds a value to the trace hash.
    pub(crate) fn note(&mut self, value: u64) {
        self.trace = (self.trace ^ value).wrapping_mul(0x0000_0100_0000_01b3);
    }

    /// Prints an event if `TELL` is set.
    pub(crate) fn tell_people(&self, node: usize, message: impl FnOnce() -> String) {
        if self.loud {
            eprintln!("{:>9} us n{} {}", self.now_us, node + 1, message());
        }
    }

    fn all_online(&self) -> bool {
        (0..self.oracle.groups()).all(|group| self.oracle.online(self.now_us, group).is_some())
    }

    fn what_is_missing(&self) -> String {
        let missing =
            (0..self.oracle.groups()).filter(|group| self.oracle.online(self.now_us, *group).is_none());
        let names: Vec<&str> = missing.map(|group| self.spec.groups[group].name.as_str()).collect();
        format!("{names:?} at {} us", self.now_us)
    }
}

fn kind(event: &Event) -> u64 {
    match event {
        Event::Tick => 1,
        Event::Look => 2,
        Event::Receive { .. } => 3,
        Event::CarryOut(..) => 4,
        Event::Answer(..) => 5,
        Event::Noticed(..) => 6,
        Event::Work(_) => 7,
        Event::StartDaemon => 8,
        Event::StartMachine => 9,
        Event::Fault => 10,
        Event::Feed => 11,
        Event::Fed => 12,
        Event::Bite { .. } => 13,
        Event::Written(_) => 14,
        Event::Fence(_) => 15,
    }
}
