//! Two nodes with fence devices as the tiebreaker, with the daemon's timeouts and agents that run for minutes.
//!
//! The runs drive `membership::fence_vote` and `execution::fencing::power_watch` as the daemon does. The link between
//! the nodes fails, with or without the network of the devices. An agent waits for an unreachable device, and a device
//! executes a command up to a minute after receiving it, even if the agent has been killed. A daemon may restart. The
//! database is reduced to two flags per node; `crate::fence` runs the real one with fast devices.
//!
//! The oracles use only the state of the simulated machines:
//!
//! * The two nodes are never off or booting together, and both are on at the end.
//! * A node gets the vote only from an agent that was not cancelled, and whose device has cut the peer's power.
//! * A command takes effect only while its sender reports the target as endangered.
//!
//! Not simulated: two devices that each accept a command during the other's delay. No node can undo that.

use super::seed_range::seeds;
use execution::fencing::power_watch::{OffId, Outlets, PowerWatch, Undo, WatchEffect, WatchedNode};
use membership::fence_vote::{Attempt, FenceDelays, FenceVote, FenceVoteAction, FenceVoteView};
use model::{Moment, NodeId};
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;
use test_support::Rng;

const TICK_MS: u64 = 200;
const OFF_TIMEOUT_MS: u64 = 120_000;
const QUERY_TIMEOUT_MS: u64 = 30_000;
const BOOT_MS: u64 = 40_000;
const SILENCE_MS: u64 = 1_000;
const RUN_MS: u64 = 1_200_000;

/// The only node that a daemon fences.
const PEER: NodeId = NodeId(0);

/// A rule that the driver omits, to show that the oracles can fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Omission {
    Nothing,
    Cancellation,
    Probe,
    Watch,
}

/// The faults of a run, in milliseconds.
struct Faults {
    link_down: Range<u64>,
    devices_unreachable: Range<u64>,
    /// The follower's device responds to queries, but the leader's agent hangs in `off`.
    off_hangs: Range<u64>,
    /// The time at which the daemon of a node restarts.
    restart: Option<(usize, u64)>,
}

impl Faults {
    fn new(rng: &mut Rng) -> Self {
        let link_down = 10_000..rng.within(12_000, 400_000);
        let mut faults = Self { devices_unreachable: 0..0, off_hangs: 0..0, restart: None, link_down };
        let end_ms = faults.link_down.end;
        match rng.below(4) {
            0 => faults.devices_unreachable = rng.within(10_000, 14_000)..end_ms - rng.below(8_000),
            1 => faults.devices_unreachable = 10_000..end_ms + rng.below(8_000),
            2 => faults.off_hangs = 10_000..end_ms + rng.within(600, 3_000),
            _ => faults.link_down.end = rng.within(12_000, 60_000),
        }
        faults.restart = rng.one_in(3).then(|| (rng.index(2), rng.within(50, 300) * TICK_MS));
        faults
    }
}

enum Agent {
    Probe { attempt: Attempt, since_ms: u64 },
    Off { attempt: Attempt, id: OffId, since_ms: u64, lands_ms: Option<u64> },
}

#[derive(Default)]
struct Node {
    /// The time from which the daemon runs. `None` while the machine is off.
    runs_from_ms: Option<u64>,
    last_contact_ms: u64,
    is_leader: bool,
    votes_alone: bool,
    is_incarnation_known: bool,
    vote: FenceVote,
    watch: PowerWatch,
    agent: Option<Agent>,
    confirmed: Option<OffId>,
    /// When the peer's device executes the commands that this node has sent. They outlast the node.
    commands_ms: Vec<u64>,
}

struct World {
    rng: Rng,
    faults: Faults,
    omission: Omission,
    now_ms: u64,
    nodes: [Node; 2],
    /// The situations that have occurred.
    events: BTreeSet<&'static str>,
    violations: BTreeSet<&'static str>,
}

impl World {
    fn now(&self) -> Moment {
        Moment::from_ms(self.now_ms)
    }

    fn is_running(&self, me: usize) -> bool {
        self.nodes[me].runs_from_ms.is_some_and(|from_ms| from_ms <= self.now_ms)
    }

    fn reaches_device(&self) -> bool {
        !self.faults.devices_unreachable.contains(&self.now_ms)
    }

    fn view(&self, me: usize) -> FenceVoteView {
        let node = &self.nodes[me];
        FenceVoteView {
            now: self.now(),
            peer_is_up: self.now_ms < node.last_contact_ms + SILENCE_MS,
            votes_alone: node.votes_alone,
            is_voter: true,
            turn: u32::from(!node.is_leader),
            is_incarnation_known: node.is_incarnation_known,
        }
    }

    fn tick(&mut self) {
        self.now_ms += TICK_MS;
        (0..2).for_each(|me| self.execute_commands(me));
        if !self.is_running(0) && !self.is_running(1) {
            self.violations.insert("both nodes are down");
        }
        if self.is_running(0) && self.is_running(1) && !self.faults.link_down.contains(&self.now_ms) {
            let leader = usize::from(self.nodes[1].is_leader);
            for (index, node) in self.nodes.iter_mut().enumerate() {
                (node.last_contact_ms, node.is_leader) = (self.now_ms, index == leader);
                (node.votes_alone, node.is_incarnation_known) = (false, true);
            }
        }
        for me in 0..2 {
            if !self.is_running(me) {
                continue;
            }
            if self.faults.restart == Some((me, self.now_ms)) {
                self.restart_daemon(me);
            }
            match self.nodes[me].agent.take() {
                Some(agent) => self.continue_agent(me, agent),
                None => self.step_vote(me),
            }
            if self.omission != Omission::Watch {
                self.poll_watch(me);
            }
        }
    }

    fn execute_commands(&mut self, me: usize) {
        let now_ms = self.now_ms;
        if self.nodes[me].commands_ms.extract_if(.., |at_ms| *at_ms <= now_ms).count() == 0 {
            return;
        }
        if self.is_running(me) && self.nodes[me].watch.endangered(self.now()).is_empty() {
            self.violations.insert("a node lost power without warning");
        }
        if self.nodes[me].agent.is_none() {
            self.events.insert("a command landed after its agent had ended");
        }
        let commands_ms = std::mem::take(&mut self.nodes[1 - me].commands_ms);
        self.nodes[1 - me] = Node { commands_ms, ..Node::default() };
    }

    fn restart_daemon(&mut self, me: usize) {
        let (now, node) = (self.now(), &mut self.nodes[me]);
        let pending = std::mem::take(&mut node.watch).pending();
        if !pending.is_empty() {
            self.events.insert("a daemon restarted during a fence");
        }
        node.watch.resume(now, pending);
        (node.vote, node.agent, node.confirmed) = (FenceVote::default(), None, None);
        node.is_incarnation_known = node.votes_alone;
    }

    fn power_on(&mut self, target: usize) {
        self.nodes[target].runs_from_ms.get_or_insert(self.now_ms + BOOT_MS);
    }

    fn step_vote(&mut self, me: usize) {
        let (view, since_ms, reaches_device) = (self.view(me), self.now_ms, self.reaches_device());
        let (node, timeout) = (&mut self.nodes[me], Duration::from_millis(OFF_TIMEOUT_MS + QUERY_TIMEOUT_MS));
        node.vote.set_delays(FenceDelays::for_devices(timeout));
        match node.vote.step(&view) {
            FenceVoteAction::Wait if node.vote.record().is_some() => {
                (node.votes_alone, node.is_leader) = (true, true);
            }
            FenceVoteAction::Wait => {}
            FenceVoteAction::Probe(attempt) => node.agent = Some(Agent::Probe { attempt, since_ms }),
            FenceVoteAction::PowerOff(attempt) => {
                let id =
                    node.watch.begin(PEER, "/fence".parse().unwrap(), view.now.plus(timeout), Undo::PowerOn);
                node.agent = Some(Agent::Off { attempt, id, since_ms, lands_ms: None });
            }
            FenceVoteAction::PowerOn => node.vote.end(),
        }
        match node.confirmed.take_if(|_| node.vote.record().is_none()) {
            Some(id) if reaches_device => {
                node.watch.settle(id);
                self.power_on(1 - me);
            }
            Some(id) => node.watch.abandon(view.now, id),
            None => {}
        }
        if self.nodes.iter().all(|node| matches!(node.agent, Some(Agent::Off { .. }))) {
            self.events.insert("both nodes ran `off` at once");
        }
    }

    fn continue_agent(&mut self, me: usize, agent: Agent) {
        let (view, now_ms, reaches_device) = (self.view(me), self.now_ms, self.reaches_device());
        let (Agent::Probe { attempt, .. } | Agent::Off { attempt, .. }) = agent;
        let is_peer_off = self.nodes[1 - me].runs_from_ms.is_none();
        let node = &mut self.nodes[me];
        let is_cancelled = self.omission != Omission::Cancellation && !node.vote.recheck(attempt, &view);
        match agent {
            Agent::Probe { since_ms, .. } => {
                let has_responded = reaches_device || self.omission == Omission::Probe;
                match has_responded || is_cancelled || now_ms >= since_ms + QUERY_TIMEOUT_MS {
                    true => node.vote.finish_probe(view.now, attempt, has_responded),
                    false => node.agent = Some(agent),
                }
            }
            Agent::Off { id, since_ms, .. } if is_cancelled || now_ms >= since_ms + OFF_TIMEOUT_MS => {
                // A cancelled agent may have been about to report success.
                node.vote.finish_attempt(view.now, attempt, is_cancelled.then(Vec::new));
                node.watch.abandon(view.now, id);
                self.events.insert(if is_cancelled {
                    "an agent was cancelled"
                } else {
                    "an agent timed out"
                });
                self.violations.extend(node.vote.record().map(|_| "an incomplete fence gave the vote"));
            }
            Agent::Off { id, lands_ms: Some(_), .. } if is_peer_off && reaches_device => {
                node.vote.finish_attempt(view.now, attempt, Some(Vec::new()));
                node.confirmed = Some(id);
                self.events.insert("a fence was confirmed");
            }
            Agent::Off { id, since_ms, mut lands_ms, .. } => {
                let hangs = me == 0 && self.faults.off_hangs.contains(&now_ms);
                if lands_ms.is_none() && reaches_device && !hangs {
                    let longest_ms = self.rng.one_of([2_000, 60_000]);
                    lands_ms =
                        Some((now_ms + self.rng.within(TICK_MS, longest_ms)).min(since_ms + OFF_TIMEOUT_MS));
                    node.commands_ms.extend(lands_ms);
                }
                node.agent = Some(Agent::Off { attempt, id, since_ms, lands_ms });
            }
        }
    }

    fn poll_watch(&mut self, me: usize) {
        let (view, is_wanted_off) = (self.view(me), self.nodes[me].vote.record().is_some());
        let peer = WatchedNode { is_up: view.peer_is_up, is_wanted_off, may_be_forced_out: false };
        for (id, _, effect) in self.nodes[me].watch.poll(view.now, |_| Some(peer)) {
            let outlets = match effect {
                _ if !self.reaches_device() => Outlets::Unknown,
                WatchEffect::Query if self.nodes[1 - me].runs_from_ms.is_some() => Outlets::AllOn,
                WatchEffect::Query => Outlets::SomeOff,
                WatchEffect::PowerOn => {
                    self.power_on(1 - me);
                    self.events.insert("the watch restored power");
                    Outlets::Unknown
                }
                WatchEffect::GiveUp => Outlets::Unknown,
            };
            self.nodes[me].watch.finish(view.now, id, outlets);
        }
    }
}

fn run(seed: u64, omission: Omission) -> World {
    let mut rng = Rng(seed);
    let node = |is_leader| Node { runs_from_ms: Some(0), is_leader, ..Node::default() };
    let (faults, nodes) = (Faults::new(&mut rng), [node(true), node(false)]);
    let (events, violations) = Default::default();
    let mut world = World { rng, faults, omission, now_ms: 0, nodes, events, violations };
    while world.now_ms < RUN_MS {
        world.tick();
    }
    if !world.is_running(0) || !world.is_running(1) {
        world.violations.insert("a node stays off");
    }
    world
}

#[test]
fn nodes_never_stay_off_and_cancelled_agents_give_no_vote_in_all_seeds() {
    let (mut events, range) = (BTreeSet::new(), seeds(2_400));
    for seed in range.clone() {
        let world = run(seed, Omission::Nothing);
        let command = format!("STEADFAST_SEEDS={seed}..{} cargo xtask test -p sim fence_agents", seed + 1);
        assert!(world.violations.is_empty(), "seed {seed}: {:?}\nto reproduce: {command}", world.violations);
        events.extend(world.events);
    }
    assert!(range.count() < 300 || events.len() == 7, "only these situations occurred: {events:?}");
}

#[test]
fn omission_of_each_rule_is_detected() {
    for (omission, expected) in [
        (Omission::Cancellation, "both nodes are down"),
        (Omission::Probe, "both nodes are down"),
        (Omission::Watch, "a node stays off"),
    ] {
        assert!((0..1_000).any(|seed| run(seed, omission).violations.contains(expected)), "{omission:?}");
    }
}
