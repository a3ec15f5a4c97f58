//! Tests of the fencing state machine: fixed scenarios, and random ones generated from seeds.

use super::*;
use std::collections::BTreeSet;
use test_support::Rng;

const ME: NodeId = NodeId(1);
const A: NodeId = NodeId(2);
const B: NodeId = NodeId(3);
const FIRST: Incarnation = Incarnation([1; 8]);

fn device(number: u8) -> AbsolutePath {
    format!("/fence-{number}").parse().unwrap()
}

fn lost() -> Cause {
    Cause::Lost { groups: BTreeSet::new() }
}

fn stop_failed() -> Cause {
    Cause::StopFailed { resources: Vec::new() }
}

/// Three healthy nodes with two devices each.
struct Rig {
    fencer: Fencer,
    now_ms: u64,
    targets: BTreeMap<NodeId, Target>,
}

impl Rig {
    fn new() -> Self {
        let devices = vec![device(1), device(2)];
        let target =
            Target { devices, recorded: Some(FIRST), heard: Some(FIRST), was_seen: true, cause: None };
        Self {
            fencer: Fencer::default(),
            now_ms: 0,
            targets: [ME, A, B].map(|id| (id, target.clone())).into(),
        }
    }

    fn target(&mut self, node: NodeId) -> &mut Target {
        self.targets.get_mut(&node).unwrap()
    }

    fn lose(&mut self, node: NodeId) {
        (self.target(node).heard, self.target(node).cause) = (None, Some(lost()));
    }

    fn poll(&mut self) -> Vec<(NodeId, Effect)> {
        self.fencer.poll(Moment::from_ms(self.now_ms), ME, &self.targets)
    }

    /// Polls until there are effects, for at most two hours. Returns the elapsed milliseconds and the effects.
    fn wait(&mut self) -> Option<(u64, Vec<Effect>)> {
        let start_ms = self.now_ms;
        while self.now_ms < start_ms + 7_200_000 {
            let effects: Vec<Effect> = self.poll().into_iter().map(|(_, effect)| effect).collect();
            if !effects.is_empty() {
                return Some((self.now_ms - start_ms, effects));
            }
            self.now_ms += 200;
        }
        None
    }

    fn wait_ms(&mut self) -> Option<u64> {
        self.wait().map(|(ms, _)| ms)
    }

    fn finish(&mut self, node: NodeId, outcome: Outcome) -> Vec<Effect> {
        self.fencer.finish(node, outcome);
        self.poll().into_iter().filter(|(id, _)| *id == node).map(|(_, effect)| effect).collect()
    }
}

fn fence(number: u8) -> Effect {
    Effect::Run(Operation::Fence(device(number)))
}

fn power_on(number: u8) -> Effect {
    Effect::Run(Operation::PowerOn(device(number)))
}

#[test]
fn hanging_device_delays_no_other_node() {
    let mut rig = Rig::new();
    rig.lose(A);
    assert_eq!(rig.wait(), Some((1_000, vec![Effect::Run(Operation::CheckPurpose(lost()))])));
    assert_eq!(rig.finish(A, Outcome::Succeeded), [fence(1)]);
    rig.lose(B);
    assert_eq!(rig.wait_ms(), Some(1_000));
    assert_eq!(rig.finish(B, Outcome::Succeeded), [fence(1)]);
    let confirm = Effect::Run(Operation::ConfirmDown(Some(FIRST)));
    assert_eq!(rig.finish(B, Outcome::Succeeded), [Effect::Fenced(lost()), confirm]);
    assert_eq!(rig.finish(B, Outcome::Succeeded), [power_on(1)]);
}

#[test]
fn fence_is_deferred_until_it_has_purpose() {
    let mut rig = Rig::new();
    rig.lose(A);
    rig.wait();
    assert_eq!(rig.finish(A, Outcome::Failed), [Effect::Deferred(lost())]);
    assert_eq!(rig.wait_ms(), Some(2_000));
    assert_eq!(rig.finish(A, Outcome::Failed), [], "the deferral is logged once");
    assert_eq!(rig.fencer.obstacles(), [(A, FencingObstacle::NoPurpose)].into());
    rig.wait();
    assert_eq!(rig.finish(A, Outcome::Succeeded), [fence(1)]);
    assert!(rig.fencer.obstacles().is_empty());
}

#[test]
fn devices_are_tried_in_order_and_again_later_while_the_node_is_lost() {
    let mut rig = Rig::new();
    rig.lose(A);
    rig.wait();
    rig.finish(A, Outcome::Succeeded);
    assert_eq!(rig.finish(A, Outcome::Failed), [Effect::Run(Operation::CheckPurpose(lost()))]);
    assert_eq!(rig.finish(A, Outcome::Succeeded), [fence(2)]);
    assert_eq!(rig.finish(A, Outcome::Failed), []);
    assert_eq!(rig.fencer.obstacles(), [(A, FencingObstacle::DevicesFailed)].into());
    assert_eq!(rig.wait_ms(), Some(30_000));
    assert_eq!(rig.finish(A, Outcome::Succeeded), [fence(1)]);
    rig.target(A).cause = None;
    assert_eq!(rig.finish(A, Outcome::Failed), [], "the node is back");
    assert!(rig.fencer.obstacles().is_empty());
}

#[test]
fn device_is_distrusted_and_power_restored_if_node_keeps_running() {
    let mut rig = Rig::new();
    rig.target(A).cause = Some(stop_failed());
    assert_eq!(rig.wait_ms(), Some(20_000));
    rig.finish(A, Outcome::Succeeded);
    assert_eq!(rig.finish(A, Outcome::Succeeded), []);
    assert_eq!(rig.wait(), Some((15_200, vec![Effect::StillRunning(device(1)), power_on(1)])));
    rig.finish(A, Outcome::Succeeded);
    assert_eq!(rig.finish(A, Outcome::Succeeded), [fence(2)]);
}

#[test]
fn reset_node_is_not_confirmed_down_or_fenced_again_for_one_hour() {
    let mut rig = Rig::new();
    rig.target(A).cause = Some(stop_failed());
    rig.wait();
    rig.finish(A, Outcome::Succeeded);
    rig.target(A).heard = Some(Incarnation([2; 8]));
    rig.finish(A, Outcome::Succeeded);
    assert_eq!(rig.wait().unwrap().1, [Effect::Fenced(stop_failed()), power_on(1)]);
    rig.finish(A, Outcome::Succeeded);
    assert_eq!(rig.wait_ms(), Some(3_600_000));
}

#[test]
fn leader_hands_over_instead_of_fencing_itself() {
    let mut rig = Rig::new();
    rig.target(ME).cause = Some(stop_failed());
    rig.wait();
    assert_eq!(rig.finish(ME, Outcome::Succeeded), [Effect::HandOver(stop_failed())]);
}

#[test]
fn grace_period_restarts_after_stall_and_is_longer_after_cold_start() {
    let mut rig = Rig::new();
    rig.lose(A);
    rig.poll();
    rig.now_ms += 5_000;
    assert_eq!(rig.wait_ms(), Some(1_000));
    let mut rig = Rig::new();
    rig.lose(A);
    rig.target(A).was_seen = false;
    rig.poll();
    assert_eq!(rig.fencer.obstacles(), [(A, FencingObstacle::ColdStart)].into());
    assert_eq!(rig.wait_ms(), Some(301_200));
    assert!(rig.fencer.obstacles().is_empty());
}

#[test]
fn restart_of_the_daemon_is_no_cold_start() {
    for (was_seen, expected_ms) in [(true, 1_000), (false, 201_200)] {
        let mut rig = Rig::new();
        rig.target(A).was_seen = was_seen;
        rig.poll();
        (rig.fencer, rig.now_ms) = (Fencer::resume(rig.fencer.cold_start().clone()), 100_000);
        rig.lose(A);
        rig.target(A).was_seen = false;
        assert_eq!(rig.wait_ms(), Some(expected_ms));
    }
}

#[test]
fn running_fence_is_cancelled_when_its_cause_ends_and_releases_nothing() {
    let endings: [fn(&mut Target); 4] = [
        |target| (target.heard, target.cause) = (Some(FIRST), None),
        |target| (target.heard, target.cause) = (Some(FIRST), Some(stop_failed())),
        // This node has lost the leadership.
        |target| target.cause = None,
        |target| target.devices = vec![device(2)],
    ];
    for end in endings {
        let mut rig = Rig::new();
        rig.lose(A);
        rig.wait();
        assert_eq!(rig.finish(A, Outcome::Succeeded), [fence(1)]);
        end(rig.target(A));
        assert_eq!(rig.poll(), [(A, Effect::Cancel)]);
        rig.lose(A);
        assert_eq!(rig.finish(A, Outcome::Succeeded), [], "the agent finished before it was killed");
        assert_eq!(rig.wait().unwrap().1, [Effect::Run(Operation::CheckPurpose(lost()))]);
    }
}

#[test]
fn fence_for_failed_stop_is_not_cancelled_by_its_own_effect() {
    let mut rig = Rig::new();
    rig.target(A).cause = Some(stop_failed());
    rig.wait();
    rig.finish(A, Outcome::Succeeded);
    rig.lose(A);
    assert_eq!(rig.poll(), []);
    assert_eq!(rig.finish(A, Outcome::Succeeded)[0], Effect::Fenced(stop_failed()));
}

/// Independent bookkeeping of one node in a random run.
#[derive(Default)]
struct Ledger {
    /// The operation in progress, and when it ends.
    running: Option<(Operation, u64)>,
    has_purpose: bool,
    recorded_before_fence: Option<Incarnation>,
    /// The device that has powered the node off, until it is asked to restore power.
    off_by: Option<AbsolutePath>,
    is_cancelled: bool,
    confirmations: u32,
}

impl Ledger {
    fn start(&mut self, operation: Operation, target: &Target, end_ms: u64) {
        match &operation {
            Operation::CheckPurpose(_) => assert!(target.cause.is_some() && self.off_by.is_none()),
            Operation::Fence(_) => {
                assert!(self.has_purpose && target.cause.is_some() && self.off_by.is_none());
                self.recorded_before_fence = target.recorded;
            }
            Operation::ConfirmDown(incarnation) => {
                assert!(self.off_by.is_some() && target.heard.is_none());
                assert_eq!(*incarnation, self.recorded_before_fence);
                self.confirmations += 1;
            }
            Operation::PowerOn(device) => assert_eq!(self.off_by.take().as_ref(), Some(device)),
        }
        assert_eq!(self.running.replace((operation, end_ms)), None, "two operations at once");
    }

    fn finish(&mut self, now_ms: u64, random: &mut Rng) -> Option<Outcome> {
        let (operation, _) = self.running.take_if(|(_, end_ms)| *end_ms <= now_ms)?;
        let succeeded = random.below(3) > 0;
        match operation {
            Operation::CheckPurpose(_) => self.has_purpose = succeeded,
            Operation::Fence(device) => {
                self.off_by = (!std::mem::take(&mut self.is_cancelled) && succeeded).then_some(device);
            }
            Operation::ConfirmDown(_) | Operation::PowerOn(_) => {}
        }
        Some(if succeeded { Outcome::Succeeded } else { Outcome::Failed })
    }
}

fn disturb(target: &mut Target, random: &mut Rng) {
    match random.below(600) {
        0 | 1 => (target.heard, target.cause) = (None, Some(lost())),
        2 => (target.heard, target.cause) = (target.recorded, Some(stop_failed())),
        3 => (target.heard, target.cause) = (target.recorded, None),
        4 => target.heard = Some(Incarnation(random.below(u64::MAX).to_be_bytes())),
        5 => target.recorded = target.heard.or(target.recorded),
        // This node has lost the leadership.
        6 => target.cause = None,
        _ => {}
    }
}

#[test]
fn groups_are_released_only_after_a_confirmed_fence_and_the_power_always_returns() {
    let mut confirmations = 0;
    for seed in 0..50 {
        let (mut rig, mut random) = (Rig::new(), Rng(seed));
        let mut ledgers = BTreeMap::from([A, B].map(|id| (id, Ledger::default())));
        for round in 0..4_000 {
            rig.now_ms += if random.below(500) == 0 { 3_000 } else { 200 };
            for (id, ledger) in &mut ledgers {
                if round < 2_500 {
                    disturb(rig.target(*id), &mut random);
                } else {
                    rig.target(*id).cause = None;
                }
                if let Some(outcome) = ledger.finish(rig.now_ms, &mut random) {
                    rig.fencer.finish(*id, outcome);
                }
            }
            for (id, effect) in rig.poll() {
                if effect == Effect::Cancel {
                    ledgers.get_mut(&id).unwrap().is_cancelled = true;
                }
                let Effect::Run(operation) = effect else { continue };
                let duration_ms = if random.below(10) == 0 { 60_000 } else { random.below(3_000) };
                ledgers.get_mut(&id).unwrap().start(operation, &rig.targets[&id], rig.now_ms + duration_ms);
            }
        }
        for ledger in ledgers.values() {
            assert!(ledger.running.is_none() && ledger.off_by.is_none(), "seed {seed}");
            confirmations += ledger.confirmations;
        }
    }
    assert!(confirmations > 100, "{confirmations}");
}
