//! Runs with fence devices: drives `execution::fencing` as the daemon does, with a group that can be taken over only
//! after fencing.
//!
//! Devices are slow, fail, lose their responses and hang. Several leaders may fence at once, and a leader may freeze or
//! die during a fence operation. A cancelled agent still cuts the power and reports success, which must release no group.
//! Not simulated: storage fencing, and the records that mark a device as untrusted.

use crate::tests::cluster::daemon::incarnation_id;
use crate::tests::cluster::mutations::Mutation;
use crate::tests::cluster::specification::{self, id, index};
use crate::tests::cluster::world::{Event, Parameters, RunResult, Scope, World, run_with};
use crate::tests::seed_range::seeds;
use execution::fencing::{Effect, Operation, Outcome, Target, has_purpose, lost_cause, stop_failed_cause};
use execution::leader::view::Inputs;
use model::NodeId;
use model::desired::{ClusterSpec, NodeSpec, StallPolicy};
use model::stored::{Command, NodeRecord};
use std::collections::BTreeMap;

/// The timeout of a device.
const DEVICE_TIMEOUT_US: u64 = 8_000_000;

/// An administrator powers a node on after this time, if the leader that fenced it has not.
const ADMINISTRATOR_DELAY_US: u64 = 6_000_000;

/// The behavior of all fence devices in a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FenceDevices {
    /// They confirm a fence only if they have cut the power.
    Correct,
    /// They control the wrong outlet. The oracle must detect the resulting split brain.
    WrongOutlet,
}

#[derive(Debug, Clone)]
pub(crate) enum FenceEvent {
    /// The device cuts the power of the event's node.
    PowerOff,
    /// An operation of the event's daemon on this node has ended.
    Finished(NodeId, Outcome),
    /// The event's daemon checks whether its `ConfirmDown` for this node is decided.
    AwaitWrite(NodeId),
}

/// Returns a configuration with two devices per node, and a group with a disk that is protected by neither a watchdog
/// nor a stall assumption.
pub(crate) fn spec(kind: &Parameters) -> ClusterSpec {
    let node = |node: usize| NodeSpec {
        name: format!("n{}", node + 1).parse().unwrap(),
        failure_domain: None,
        attributes: BTreeMap::new(),
        capacity: BTreeMap::new(),
        fence: ["/first", "/second"].map(|path| path.parse().unwrap()).into(),
    };
    let spec = specification::spec(kind.profile, true, kind.nftables);
    ClusterSpec { nodes: (0..kind.nodes).map(node).collect(), stall_policy: StallPolicy::default(), ..spec }
}

impl World {
    /// Polls the state machine of a daemon, and starts its operations.
    pub(crate) fn drive_fencing(&mut self, node: usize) {
        if self.fence_devices.is_none() {
            return;
        }
        self.record_incarnation(node);
        let (now, targets) =
            (self.now(node), self.with_inputs(node, |inputs| self.fence_targets(node, inputs)));
        for (target, effect) in self.daemons[node].leading.fencer.poll(now, id(node), &targets) {
            self.log(node, || format!("fencing {target}: {effect:?}"));
            let cancelled = &mut self.daemons[node].leading.cancelled_fences;
            match effect {
                Effect::Cancel => _ = cancelled.insert(target),
                Effect::Run(Operation::Fence(_)) => _ = cancelled.remove(&target),
                Effect::Fenced(_) | Effect::Run(Operation::ConfirmDown(_)) => {
                    assert!(!cancelled.contains(&target), "a cancelled fence of {target} counts");
                }
                _ => {}
            }
            if let Effect::Run(operation) = effect {
                self.start_operation(node, target, operation);
            }
        }
    }

    /// Stalls the disk's owner for a long time, or cuts its links. The other faults seldom outlast a fence operation.
    pub(crate) fn lose_owner_of_disk(&mut self) {
        let owner = self.oracle.online_node(self.now_us, self.oracle.group_count() - 1);
        let Some(owner) = owner.filter(|owner| self.machines[*owner].stalled_until_us <= self.now_us) else {
            return self.net.heal();
        };
        let until_us = (self.now_us + self.rng.within(2_000_000, 8_000_000)).min(self.healed_us + 3_000_000);
        match self.rng.within(0, 5) {
            0 => self.isolate(owner, true, true),
            1 => self.isolate(owner, false, true),
            _ => self.stall_until(owner, until_us),
        }
    }

    /// Keeps the node's incarnation up to date in the database, with a delay like the daemon's (up to half a second).
    fn record_incarnation(&mut self, node: usize) {
        let (daemon, has_quorum) = (&self.daemons[node], self.has_quorum(node));
        let (state, incarnation) = (daemon.state.clone(), incarnation_id(daemon.incarnation));
        let Some(NodeRecord { endpoints, protocol, software, incarnation: recorded, .. }) =
            state.nodes.get(&id(node)).cloned()
        else {
            return;
        };
        let is_writing = daemon.is_writing(|command| matches!(command, Command::UpdateNode { .. }));
        if recorded != Some(incarnation) && has_quorum && !is_writing && self.rng.per_mille(300) {
            let command = Command::UpdateNode { node: id(node), endpoints, protocol, software, incarnation };
            self.queue_write(node, command, None);
        }
    }

    fn fence_targets(&self, node: usize, inputs: &Inputs<'_>) -> BTreeMap<NodeId, Target> {
        let (daemon, is_leader) = (&self.daemons[node], self.is_established_leader(node));
        let cause = |target: NodeId| match inputs.observed.is_available(target) {
            true => stop_failed_cause(inputs.reports.latest(target)?),
            false => {
                let wall_ms = self.clock(node).wall.unix_ms();
                lost_cause(inputs.state, target, wall_ms, |group| inputs.earliest_takeover(group, target))
            }
        };
        let target = |target: NodeId, record: &NodeRecord| {
            let is_self = target == id(node);
            let last = if is_self {
                Some(incarnation_id(daemon.incarnation))
            } else {
                daemon.last_heard(index(target))
            };
            Target {
                devices: inputs.state.spec.fence_devices(&record.name).to_vec(),
                recorded: record.incarnation,
                heard: last.filter(|_| is_self || daemon.peers.is_up(target)),
                was_seen: last.is_some(),
                cause: is_leader.then(|| cause(target)).flatten(),
            }
        };
        inputs.state.nodes.iter().map(|(id, record)| (*id, target(*id, record))).collect()
    }

    fn start_operation(&mut self, node: usize, target: NodeId, operation: Operation) {
        match operation {
            Operation::CheckPurpose(cause) => {
                let has_purpose = self.with_inputs(node, |inputs| {
                    has_purpose(inputs.state, target, &cause, |state| {
                        Inputs { state, ..*inputs }.build_view()
                    })
                });
                self.finish_after(1_000, node, target, has_purpose);
            }
            Operation::Fence(_) => self.use_device(node, target),
            Operation::ConfirmDown(incarnation) => {
                self.fences += 1;
                let name = self.daemons[node].state.nodes[&target].name.clone();
                self.queue_write(node, Command::ConfirmDown { node: name, incarnation }, None);
                self.fence_event(node, FenceEvent::AwaitWrite(target));
            }
            Operation::PowerOn(_) => {
                let (delay_us, works) = (self.rng.within(10_000, 1_000_000), self.rng.per_mille(850));
                if works {
                    self.push(self.now_us + delay_us, index(target), Scope::World, Event::StartMachine);
                }
                self.finish_after(delay_us, node, target, works);
            }
        }
    }

    fn use_device(&mut self, node: usize, target: NodeId) {
        let longest_us = if self.rng.per_mille(200) { 4_000_000 } else { 300_000 };
        let off_us = self.rng.within(5_000, longest_us);
        let response_us = off_us + self.rng.within(1_000, longest_us);
        let (cuts_power, response_us, confirms) = match self.rng.within(0, 10) {
            // After the faults have ended, all nodes must stay up.
            _ if self.now_us + off_us >= self.healed_us => (false, response_us, false),
            0 => (false, response_us, false),
            // The response is lost.
            1 => (true, response_us, false),
            2 => (self.rng.per_mille(500), DEVICE_TIMEOUT_US, false),
            _ => (true, response_us, true),
        };
        if cuts_power && self.fence_devices == Some(FenceDevices::Correct) {
            self.push(self.now_us + off_us, index(target), Scope::World, Event::Fence(FenceEvent::PowerOff));
        }
        self.finish_after(response_us, node, target, confirms);
    }

    fn finish_after(&mut self, delay_us: u64, node: usize, target: NodeId, succeeded: bool) {
        let outcome = if succeeded { Outcome::Succeeded } else { Outcome::Failed };
        self.push_daemon(self.now_us + delay_us, node, Event::Fence(FenceEvent::Finished(target, outcome)));
    }

    pub(crate) fn fence_event(&mut self, node: usize, event: FenceEvent) {
        match event {
            FenceEvent::PowerOff if self.machines[node].up => {
                self.log(node, || "powered off by its fence device".to_owned());
                self.cut_power(node);
                let back_us = (self.now_us + ADMINISTRATOR_DELAY_US).min(self.healed_us + 3_000_000);
                self.push(back_us, node, Scope::World, Event::StartMachine);
            }
            FenceEvent::PowerOff => {}
            FenceEvent::Finished(target, outcome) => {
                self.daemons[node].leading.fencer.finish(target, outcome);
                self.drive_fencing(node);
            }
            FenceEvent::AwaitWrite(target) => {
                let name = format!("n{target}");
                let is_confirmation = |command: &Command| matches!(command, Command::ConfirmDown { node, .. } if node.as_str() == name);
                match self.daemons[node].is_writing(is_confirmation) {
                    true => self.push_daemon(self.now_us + 20_000, node, Event::Fence(event)),
                    false => self.finish_after(0, node, target, true),
                }
            }
        }
    }
}

fn run(seed: u64, devices: FenceDevices) -> RunResult {
    let base = Parameters::new(seed, Mutation::None);
    let kind = Parameters {
        assumes_stall_max: false,
        has_watchdog: false,
        default_gate: false,
        fence_devices: Some(devices),
        ..base
    };
    run_with(seed, kind, Mutation::None)
}

#[test]
#[ignore = "cargo xtask test"]
fn groups_stay_exclusive_with_fence_devices_in_all_seeds() {
    let (mut fences, mut count) = (0, 0);
    for seed in seeds(60) {
        let result = run(seed, FenceDevices::Correct);
        let command =
            format!("STEADFAST_SEEDS={seed}..{} cargo xtask test -p sim cluster::fencing", seed + 1);
        assert!(
            result.violations.is_empty(),
            "seed {seed}: {:?}\nto reproduce: {command}",
            result.violations
        );
        (fences, count) = (fences + result.fences, count + 1);
    }
    eprintln!("{fences} fences in {count} seeds");
    assert!(fences >= count / 4, "{fences} fences in {count} seeds are too few to exercise fencing");
}

#[test]
fn device_with_wrong_outlet_is_detected() {
    let has_two_owners = |seed| {
        run(seed, FenceDevices::WrongOutlet).violations.iter().any(|violation| violation.starts_with("S1"))
    };
    assert!((0..30).any(has_two_owners));
}
