//! The event queue, ordered by real time, with the simulated network and fault injection.

use crate::simulation::clock::Clock;
use crate::simulation::raft::Command;
use crate::simulation::referee::Referee;
use crate::simulation::shell::{Effect, Shell};
use lease::{Bound, Enforcement, LeaseConfig, ProtectionNeed, Settings, Wait};
use model::Moment;
use model::desired::{Exclusive, StallPolicy};
use model::stored::{LeaseGrant, LeaseRequest};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;
use test_support::Rng;

pub(crate) const NODES: usize = 3;
pub(crate) const GROUPS: usize = 3;

/// The clock drift in parts per million. Far higher than that of real clocks, to make its effect visible.
pub(crate) const DRIFT_PPM: u64 = 50_000;
pub(crate) const HEARTBEAT_US: u64 = 100_000;

/// No faults are injected after this time. All groups must be running by `END_US`.
pub(crate) const HEALED_US: u64 = 12_000_000;
/// Leaves time for clock confirmation, which can add several seconds to a wait if a clock jumped just before the wait
/// started and clocks drift as much as they do here.
const END_US: u64 = 24_000_000;

/// A mutation: a broken rule or an omitted term. The variants without a comment are described in `model::world`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mutation {
    None,
    NoDrift,
    NoInFlight,
    NoPause,
    FromReceipt,
    ArrivalDatedEarly,
    NoQuorum,
    RoundBefore,
    RenewedAfterRevocation,
    StartBeforeCommit,
    NewLeaderDoesNotWait,
    EvidenceOfOne,
    RestartedVoterForgets,
    VoterAnswersBoth,
    RelativeGate,
    /// A restarted daemon reuses its previous incarnation in requests.
    SameIncarnation,
    /// A restarted daemon extends adopted gates without a grant.
    ExtendsAdoptedGate,
    /// A node releases an ownership before it has closed the gate.
    ReleasedBeforeClosed,
    /// A write to a gate may be reordered after the closing of that gate.
    WritesOutOfOrder,
    /// Leases use a clock that stops while the machine is suspended.
    MonotonicClock,
    /// The leader does not confirm its waits with the clocks of peers.
    NoPeerClock,
}

#[derive(Debug, Clone)]
pub(crate) enum Message {
    Vote {
        term: u64,
        newest: (u64, usize),
    },
    Voted {
        term: u64,
    },
    Append {
        term: u64,
        log: Vec<(u64, Command)>,
        commit: usize,
        mark: u64,
    },
    Appended {
        term: u64,
        length: usize,
        mark: u64,
        evidence: Option<Duration>,
    },
    Replaced {
        term: u64,
    },
    /// A heartbeat with the sender's incarnation and clock.
    Beat {
        incarnation: u64,
        clock: Moment,
    },
    Request(LeaseRequest),
    Grant(LeaseGrant),
    Propose(Command),
    /// Starts a group before its ownership is committed. Sent only by the `StartBeforeCommit` mutation.
    Start(usize),
}

#[derive(Debug, Clone)]
pub(crate) enum Event {
    Tick,
    Poll,
    Receive(usize, Message),
    Effect(Effect),
    Restart { machine: bool },
    Fault,
}

pub(crate) struct World {
    pub(crate) mutation: Mutation,
    pub(crate) rng: Rng,
    pub(crate) now_us: u64,
    pub(crate) clocks: Vec<Clock>,
    pub(crate) referee: Referee,
    pub(crate) shells: Vec<Shell>,
    /// The generation for which each gate was last opened, as stored in the gate's map.
    pub(crate) gate_generations: [[model::Generation; GROUPS]; NODES],
    /// Pending events, ordered by real time and then by sequence number.
    events: BTreeMap<(u64, u64), (usize, u64, Event)>,
    last_event: u64,
    frozen_until_us: [u64; NODES],
    /// `cut[from][to]` is set if messages in that direction are dropped.
    cut: [[bool; NODES]; NODES],
    paused_us: u64,
    guests: bool,
    /// The only node whose clock can jump.
    faulty_clock_node: usize,
    pub(crate) wait: Wait,
    pub(crate) settings: Settings,
}

/// The result of a run.
pub(crate) struct Outcome {
    pub(crate) violations: Vec<String>,
    pub(crate) moves: usize,
    pub(crate) all_run: bool,
}

/// Runs the simulation for one seed.
pub(crate) fn run(seed: u64, mutation: Mutation) -> Outcome {
    let mut world = World::new(seed, mutation);
    while let Some(((at_us, _), (node, incarnation, event))) = world.events.pop_first() {
        if at_us > END_US || !world.referee.violations.is_empty() {
            break;
        }
        world.now_us = at_us;
        if matches!(event, Event::Fault) {
            world.inject_fault();
        } else if world.frozen_until_us[node] > at_us {
            let resumes_at = world.frozen_until_us[node];
            world.push(resumes_at, node, incarnation, event);
        } else if incarnation == world.shells[node].incarnation || matches!(event, Event::Receive(..)) {
            world.handle_event(node, event);
        }
    }
    let all_run = (0..GROUPS).all(|group| world.referee.owner(END_US, group, &world.clocks).is_some());
    Outcome { violations: world.referee.violations, moves: world.referee.moves, all_run }
}

impl World {
    fn new(seed: u64, mutation: Mutation) -> Self {
        let mut rng = Rng(seed);
        let clocks: Vec<_> = (0..NODES)
            .map(|_| {
                // Each clock is exact, or has the maximum drift in either direction.
                let rate = 1_000 - DRIFT_PPM / 1_000 * rng.within(0, 3) + DRIFT_PPM / 1_000;
                Clock::new(0, rng.within(1, 100) * 1_000_000_000, rate)
            })
            .collect();
        // In every fourth run, the nodes are virtual machines.
        let guests = seed.is_multiple_of(4);
        let settings = settings(u32::try_from(DRIFT_PPM).unwrap(), guests);
        let mut world = Self {
            mutation,
            now_us: 0,
            referee: Referee::default(),
            shells: Vec::new(),
            gate_generations: Default::default(),
            events: BTreeMap::new(),
            last_event: 0,
            frozen_until_us: [0; NODES],
            cut: [[false; NODES]; NODES],
            paused_us: 0,
            wait: wait(mutation, guests),
            guests,
            faulty_clock_node: usize::try_from(seed / 4 % NODES as u64).unwrap(),
            settings,
            rng,
            clocks,
        };
        for node in 0..NODES {
            world.shells.push(Shell::new(node, world.clocks[node].now(0), settings));
            let first = world.rng.within(0, HEARTBEAT_US);
            world.push(first, node, 1, Event::Tick);
        }
        world.push(1_500_000, 0, 0, Event::Fault);
        world
    }

    pub(crate) fn push(&mut self, at_us: u64, node: usize, incarnation: u64, event: Event) {
        self.last_event += 1;
        self.events.insert((at_us, self.last_event), (node, incarnation, event));
    }

    /// Sends a message over the faulty network. A message from a node to itself always arrives promptly.
    pub(crate) fn send(&mut self, from: usize, to: usize, message: Message) {
        let is_faulty = self.now_us < HEALED_US;
        if from != to && is_faulty && (self.cut[from][to] || self.rng.percent(3)) {
            return;
        }
        let delay = match self.rng.within(0, 100) {
            0..3 if is_faulty && from != to => self.rng.within(1_000, 2_500_000),
            3..20 if from != to => self.rng.within(500, 40_000),
            _ => self.rng.within(20, 1_000),
        };
        if from != to && is_faulty && self.rng.percent(2) {
            let duplicate_delay = self.rng.within(100, 1_000_000);
            self.push(self.now_us + duplicate_delay, to, 0, Event::Receive(from, message.clone()));
        }
        self.push(self.now_us + delay, to, 0, Event::Receive(from, message));
    }

    fn handle_event(&mut self, node: usize, event: Event) {
        if let Event::Restart { machine } = event {
            self.restart(node, machine);
            return;
        }
        // A daemon that is down receives nothing.
        if !self.shells[node].up {
            return;
        }
        // The daemon may stall between reading its clock and acting on the reading.
        if self.now_us < HEALED_US && self.rng.percent(1) && self.rng.percent(20) {
            let freeze = self.rng.within(1_000, 3_000_000);
            self.freeze(node, freeze);
        }
        self.dispatch(node, event);
    }

    fn inject_fault(&mut self) {
        if self.now_us >= HEALED_US {
            self.cut = [[false; NODES]; NODES];
            return;
        }
        let next = self.now_us + self.rng.within(50_000, 900_000);
        self.push(next, 0, 0, Event::Fault);
        let node = usize::try_from(self.rng.within(0, NODES as u64)).unwrap();
        match self.rng.within(0, 11) {
            // Clock confirmation sometimes lengthens a wait after a jump, which would mask the other mutations.
            10 if matches!(self.mutation, Mutation::None | Mutation::NoPeerClock) => self.jump_clock(),
            0 | 1 => {
                let freeze = self.rng.within(10_000, 3_500_000);
                self.freeze(node, freeze);
            }
            2 => {
                for other in 0..NODES {
                    self.cut[node][other] = true;
                    self.cut[other][node] = self.rng.percent(70);
                }
            }
            3 => self.cut = std::array::from_fn(|_| std::array::from_fn(|_| self.rng.percent(30))),
            4 => self.cut = [[false; NODES]; NODES],
            5 | 6 => self.kill(node, false),
            7 => self.kill(node, true),
            _ => self.pause_node(node),
        }
    }

    fn freeze(&mut self, node: usize, for_us: u64) {
        let until = &mut self.frozen_until_us[node];
        *until = (self.now_us + for_us).max(*until);
    }

    fn kill(&mut self, node: usize, machine: bool) {
        if !self.shells[node].up {
            return;
        }
        self.shells[node].up = false;
        self.shells[node].incarnation += 1;
        self.frozen_until_us[node] = 0;
        if machine {
            self.referee.record_crash(self.now_us, node, &self.clocks);
        }
        let back = self.now_us
            + if machine { self.rng.within(300_000, 3_000_000) } else { self.rng.within(5_000, 900_000) };
        self.push(back, node, self.shells[node].incarnation, Event::Restart { machine });
    }

    /// Stops a node's clock: for a suspend under the `MonotonicClock` mutation, or once per run for a hypervisor pause.
    fn pause_node(&mut self, node: usize) {
        self.referee.close_expired(self.now_us, &self.clocks);
        if self.mutation == Mutation::MonotonicClock {
            let suspended = self.rng.within(100_000, 2_500_000);
            self.freeze(node, suspended);
            self.clocks[node].pause(self.now_us, suspended);
        } else if self.guests && self.paused_us == 0 {
            self.paused_us = self.rng.within(PAUSE_US / 2, PAUSE_US);
            self.freeze(node, self.paused_us);
            self.clocks[node].pause(self.now_us, self.paused_us);
        }
    }

    /// Advances a faulty clock by up to 3 s at once, possibly several times per run. Only one node per run is affected,
    /// because a jump of all clocks by the same amount is undetectable.
    fn jump_clock(&mut self) {
        let node = self.faulty_clock_node;
        self.referee.close_expired(self.now_us, &self.clocks);
        let ahead_us = self.rng.within(20_000, 3_000_000);
        self.clocks[node].jump(self.now_us, ahead_us * 1_000);
    }

    fn restart(&mut self, node: usize, machine: bool) {
        if machine {
            self.clocks[node].reset(self.now_us);
        }
        self.start_incarnation(node);
        self.push(self.now_us + 1_000, node, self.shells[node].incarnation, Event::Tick);
    }
}

/// The maximum duration of a hypervisor pause.
const PAUSE_US: u64 = 400_000;

fn settings(drift_ppm: u32, guests: bool) -> Settings {
    Settings::new(LeaseConfig {
        heartbeat: Duration::from_micros(HEARTBEAT_US),
        election_max: Duration::from_millis(300),
        lease: Duration::from_millis(1_400),
        in_flight: Duration::from_millis(50),
        drift_ppm,
        stall_policy: StallPolicy::Strict,
        assume_pause_below: guests.then_some(Duration::from_micros(PAUSE_US)),
    })
    .unwrap()
}

fn wait(mutation: Mutation, guests: bool) -> Wait {
    let drift = if mutation == Mutation::NoDrift { 0 } else { u32::try_from(DRIFT_PPM).unwrap() };
    let capabilities =
        lease::FencingCapabilities { watchdog: None, guest: guests && mutation != Mutation::NoPause };
    let need = ProtectionNeed {
        resource: "ip".parse().unwrap(),
        exclusive: Exclusive::Gate,
        enforcement: Enforcement::Gate,
    };
    match Bound::new(&settings(drift, guests), capabilities, &[need]).takeover_wait() {
        Wait::For(wait) if mutation == Mutation::NoInFlight => {
            Wait::For(wait - Duration::from_micros(52_500))
        }
        wait => wait,
    }
}

/// Sorts marks in descending order, to find the lowest mark of a majority.
pub(crate) fn descending(mut marks: Vec<u64>) -> Vec<u64> {
    marks.sort_unstable_by_key(|mark| Reverse(*mark));
    marks
}
