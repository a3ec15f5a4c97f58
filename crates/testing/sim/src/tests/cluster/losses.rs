//! Measures a group's downtime after the loss of its node, in a cluster without other faults.
//!
//! The cluster configuration sets no options. SPECIFICATION.md guarantees a takeover after one lease if the gate is
//! sufficient, and after the lease plus three watchdog timeouts if only a watchdog protects the group. Otherwise there
//! is no takeover until the node returns. The limits are computed from the actual machines, not from their reports.

use crate::tests::cluster::equipment::SharedStorage;
use crate::tests::cluster::mutations::Mutation;
use crate::tests::cluster::watchdog::{GRANULARITY, TIMEOUT};
use crate::tests::cluster::world::{Event, Parameters, RunResult, Scope, World, simulate};
use model::desired::Profile;
use std::collections::BTreeMap;
use std::time::Duration;

/// The lease of the default profile.
const LEASE: Duration = Duration::from_millis(1_400);

/// The time allowed for an election (if the leader was lost), the start of two resources, and message delays.
const ELECTION_AND_START: Duration = Duration::from_millis(2_500);

/// The duration of the loss. Longer than any takeover.
const LOSS_DURATION_US: u64 = 9_000_000;

/// A group that was not taken over must be online this long after its node returns.
const RECOVERY_TIMEOUT_US: u64 = 6_000_000;

/// A group counts as recovered once it has been online for this long.
const RECOVERY_STABLE_US: u64 = 1_000_000;

/// The time after which all groups are online and all capabilities are reported.
const STARTUP_US: u64 = 8_000_000;

const POLL_INTERVAL_US: u64 = 50_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Loss {
    Power,
    Freeze,
    Network,
}

/// The mechanism that allows another node to take a group over.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Protection {
    Gate,
    Watchdog,
    None,
}

impl Protection {
    /// Returns the maximum time from the loss of the owner until the group runs elsewhere.
    fn limit(self) -> Option<Duration> {
        match self {
            Self::Gate => Some(LEASE + ELECTION_AND_START),
            Self::Watchdog => Some(LEASE + 3 * (TIMEOUT + GRANULARITY) + ELECTION_AND_START),
            Self::None => None,
        }
    }
}

impl World {
    fn protection(&self, node: usize) -> Protection {
        let reaches = |node: usize, storage| self.machines[node].equipment.attached.contains(&storage);
        let others = || (0..self.machines.len()).filter(|other| *other != node);
        let is_shared = reaches(node, SharedStorage::Mount)
            || reaches(node, SharedStorage::Disk)
                && others().any(|other| reaches(other, SharedStorage::Disk));
        match &self.machines[node].equipment {
            equipment if equipment.has_gate && !is_shared => Protection::Gate,
            equipment if equipment.has_watchdog => Protection::Watchdog,
            _ => Protection::None,
        }
    }

    fn lose_node(&mut self, node: usize, loss: Loss) {
        let back_us = self.now_us + LOSS_DURATION_US;
        match loss {
            Loss::Power => {
                self.cut_power(node);
                self.push(back_us, node, Scope::World, Event::StartMachine);
            }
            Loss::Freeze => self.stall_until(node, back_us),
            Loss::Network => self.isolate(node, true, true),
        }
    }
}

/// Causes the loss of a group's owner. Returns the run's result, the owner's protection, and the group's downtime,
/// measured from the loss or, without a takeover, from the owner's return.
fn measure_owner_loss(seed: u64, loss: Loss) -> (RunResult, Protection, Duration) {
    let (result, protection, since) = simulate(seed, async {
        let kind =
            Parameters { profile: Profile::Default, quiet: true, ..Parameters::with_default_gate(seed) };
        let (world, mut wakeups) = World::begin(seed, kind, Mutation::None).await;
        let settled_us = world.lock().now_us + STARTUP_US;
        world.run_until(&mut wakeups, settled_us).await;
        let group = usize::from(seed % 2 == 1);
        let (owner, boot, protection) = {
            let mut world = world.lock();
            let owner = world.oracle.online_node(world.now_us, group).expect("a healthy cluster is online");
            let (boot, protection) = (world.machines[owner].boot, world.protection(owner));
            world.lose_node(owner, loss);
            (owner, boot, protection)
        };
        let mut since = None;
        for after_us in (1..=(LOSS_DURATION_US + 2 * RECOVERY_TIMEOUT_US) / POLL_INTERVAL_US)
            .map(|poll| poll * POLL_INTERVAL_US)
        {
            world.run_until(&mut wakeups, settled_us + after_us).await;
            let mut world = world.lock();
            if after_us == LOSS_DURATION_US {
                world.net.heal();
            }
            // An instance on the lost node counts only once that node is back, possibly after a watchdog reset.
            let is_back = after_us > LOSS_DURATION_US
                || world.machines[owner].boot > boot + u64::from(loss == Loss::Power);
            let mut nodes = (0..kind.nodes).filter(|node| *node != owner || is_back);
            let runs = nodes.any(|node| world.oracle.is_serving(world.now_us, group, node));
            since = since.filter(|_| runs).or(runs.then_some(after_us));
            if since.is_some_and(|since_us| after_us >= since_us + RECOVERY_STABLE_US) {
                break;
            }
        }
        (world.take_result(0), protection, since)
    });
    let Some(since_us) = since else { panic!("seed {seed}, {loss:?}: not online again: {result:?}") };
    let is_back = since_us > LOSS_DURATION_US;
    assert_eq!(
        is_back,
        protection == Protection::None,
        "seed {seed}, {loss:?}, {protection:?}: {since_us} us"
    );
    let downtime_us = if is_back { since_us - LOSS_DURATION_US } else { since_us };
    (result, protection, Duration::from_micros(downtime_us))
}

#[test]
#[ignore = "cargo xtask test"]
fn group_without_options_recovers_in_time_after_node_loss() {
    let mut slowest = BTreeMap::new();
    for seed in 0..36 {
        let loss = [Loss::Power, Loss::Freeze, Loss::Network][seed as usize % 3];
        let (result, protection, downtime) = measure_owner_loss(seed, loss);
        assert!(result.violations.is_empty(), "seed {seed}, {loss:?}: {:?}", result.violations);
        let limit = protection.limit().unwrap_or(Duration::from_micros(RECOVERY_TIMEOUT_US));
        assert!(downtime <= limit, "seed {seed}, {loss:?}, {protection:?}: {downtime:?} of {limit:?}");
        let known = slowest.entry((protection, loss)).or_insert(downtime);
        *known = downtime.max(*known);
    }
    eprintln!("slowest: {slowest:?}");
    for protection in [Protection::Gate, Protection::Watchdog, Protection::None] {
        assert!(slowest.keys().any(|(seen, _)| *seen == protection), "no loss with {protection:?}");
    }
}
