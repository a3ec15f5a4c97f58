//! Runs with a live-migrated guest, and the hypervisors that transfer it.
//!
//! A transfer outlives the agent that began it: it continues after a timeout, a cancellation or the exit of the daemon,
//! and crosses every partition of the cluster networks. It ends without effect only if the guest has stopped on the
//! source, or the target has rebooted. In addition to S1, the oracle checks that a guest arrives only on an owner.

use crate::tests::cluster::fencing::FenceDevices;
use crate::tests::cluster::monitor::{CallResult, MonitorEvent};
use crate::tests::cluster::mutations::Mutation;
use crate::tests::cluster::specification::{self, group_name, id};
use crate::tests::cluster::world::{Event, Parameters, RunResult, World, run_with, simulate};
use crate::tests::seed_range::seeds;
use model::desired::{Exclusive, GroupSpec};
use model::stored::{Command, GroupChange, MigrationStage};
use resource_api::{Failure, Outcome, ResourceId};
use std::collections::BTreeMap;

const GROUP: &str = "vm";

/// The behavior of the nodes in a run with a guest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Guest {
    Correct,
    /// The target of an aborted migration releases its ownership without waiting for the source.
    TargetReleasesEarly,
}

/// The state of all hypervisors.
#[derive(Debug, Default)]
pub(crate) struct Hypervisors {
    /// The target that each source was last told to send to.
    targets: BTreeMap<usize, usize>,
    /// Whether every transfer fails cleanly.
    is_refusing: bool,
    /// The number of times that the guest was started.
    pub(crate) boots: usize,
    /// The number of times that the guest arrived on a target.
    pub(crate) arrivals: usize,
}

impl Hypervisors {
    /// Each start and each arrival creates a new process, to which earlier transfers do not apply.
    fn current_process(&self) -> usize {
        self.boots + self.arrivals
    }
}

pub(crate) fn guest_group() -> GroupSpec {
    let mut guest = specification::resource("guest", "ocf:heartbeat:VirtualDomain", Exclusive::Process, None);
    guest.policy.live_migration = true;
    specification::group(GROUP, vec![guest])
}

fn guest_id() -> ResourceId {
    ResourceId { group: group_name(GROUP), resource: "guest".parse().unwrap() }
}

pub(crate) fn is_guest(id: &ResourceId) -> bool {
    id.group.as_str() == GROUP
}

fn move_command(node: usize) -> Command {
    let change = GroupChange::Move(Some(format!("n{}", node + 1).parse().unwrap()));
    Command::SetGroup { group: group_name(GROUP), change }
}

impl World {
    /// Records the target that the arguments of a call name, if any.
    pub(crate) fn record_migration_target(&mut self, node: usize, arguments: &BTreeMap<String, String>) {
        if let Some(name) = arguments.get(execution::runner::MIGRATION_TARGET_ARGUMENT) {
            self.hypervisors.targets.insert(node, name[1..].parse::<usize>().unwrap() - 1);
        }
    }

    /// Runs `migrate_to`, and returns its result and duration.
    pub(crate) fn begin_transfer(&mut self, source: usize) -> (CallResult, u64) {
        let target = self.hypervisors.targets[&source];
        let failed = CallResult { runs: true, outcome: Outcome::failed(Failure::Generic, "no transfer") };
        let draw = if self.is_fault_phase() { self.rng.within(0, 100) } else { 100 };
        // A reboot takes longer than the source's lease, so a target that has rebooted since it agreed is not reached.
        let has_rebooted = !self.machines[target].start_notes.contains_key(&guest_id());
        if self.hypervisors.is_refusing || has_rebooted || draw < 15 {
            return (failed, self.rng.within(5_000, 400_000));
        }
        let takes_us = self.rng.within(20_000, if draw < 45 { 6_000_000 } else { 1_200_000 });
        let arrival = MonitorEvent::TransferFinished {
            target,
            boot: self.machines[target].boot,
            process: self.hypervisors.current_process(),
        };
        self.push_machine(self.now_us + takes_us, source, Event::Monitor(arrival));
        // Some agents report an error although the guest has moved.
        let result = if draw % 10 == 0 && draw < 100 {
            failed
        } else {
            CallResult { runs: true, outcome: Outcome::done() }
        };
        (result, takes_us + 1_000)
    }

    pub(crate) fn finish_transfer(&mut self, source: usize, process: usize, target: usize, boot: u64) {
        let guest = self.resource_index(&guest_id());
        let is_reachable = self.machines[target].up && self.machines[target].boot == boot;
        let runs = self.machines[source].monitor.resources[guest].runs
            && process == self.hypervisors.current_process();
        if !(is_reachable && runs) {
            return;
        }
        self.hypervisors.arrivals += 1;
        self.set_runs(source, guest, false);
        self.set_runs(target, guest, true);
        self.oracle.check_arrival(self.now_us, &group_name(GROUP), id(target));
    }

    /// Requests a move of the guest to a random node. The other faults seldom coincide with a migration otherwise.
    pub(crate) fn move_guest(&mut self) {
        let (via, to) = (self.rng.index(self.daemons.len()), self.rng.index(self.daemons.len()));
        if self.daemons[via].up {
            self.submit_admin_command(via, move_command(to));
        }
    }

    /// Injects [`Guest::TargetReleasesEarly`].
    pub(crate) fn release_target_early(&mut self, node: usize) {
        let state = self.daemons[node].state.clone();
        let migration = state.groups.get(&group_name(GROUP)).and_then(|record| record.migration.as_ref());
        if let Some(migration) = migration.filter(|_| self.guest == Some(Guest::TargetReleasesEarly))
            && (migration.stage, migration.target) == (MigrationStage::Aborted, id(node))
        {
            let ownerships = vec![(group_name(GROUP), migration.generation)];
            self.queue_write(node, Command::Release { node: id(node), ownerships }, None);
        }
    }

    fn guest_node(&self) -> Option<usize> {
        self.oracle.online_node(self.now_us, self.oracle.group_count() - 1)
    }
}

/// The guest is protected by a watchdog, by fence devices or by the stall assumption, depending on the seed.
fn parameters(seed: u64, guest: Guest) -> Parameters {
    Parameters {
        has_watchdog: seed % 4 < 2,
        fence_devices: (seed % 4 == 2).then_some(FenceDevices::Correct),
        assumes_stall_max: seed % 4 == 3,
        nftables: false,
        default_gate: false,
        guest: Some(guest),
        ..Parameters::new(seed, Mutation::None)
    }
}

fn run(seed: u64, guest: Guest) -> RunResult {
    run_with(seed, parameters(seed, guest), Mutation::None)
}

#[test]
#[ignore = "cargo xtask test"]
fn migrated_guest_stays_exclusive_and_recovers_in_all_seeds() {
    let (mut migrations, mut count) = (0, 0);
    for seed in seeds(400) {
        let result = run(seed, Guest::Correct);
        let command =
            format!("STEADFAST_SEEDS={seed}..{} cargo xtask test -p sim cluster::migration", seed + 1);
        assert!(
            result.violations.is_empty(),
            "seed {seed}: {:?}\nto reproduce: {command}",
            result.violations
        );
        (migrations, count) = (migrations + result.migrations, count + 1);
    }
    eprintln!("{migrations} migrations in {count} seeds");
    assert!(migrations >= count / 2, "{migrations} migrations in {count} seeds are too few");
}

#[test]
#[ignore = "cargo xtask test"]
fn early_release_by_migration_target_is_detected() {
    let is_detected =
        |seed| run(seed, Guest::TargetReleasesEarly).violations.iter().any(|found| found.starts_with("S1"));
    // The seed that detected it most recently is tried first.
    let seed = std::iter::once(26).chain(0..400).find(|seed| is_detected(*seed));
    println!("detected in seed {}", seed.expect("a seed detects the early release"));
}

#[test]
fn guest_is_not_restarted_by_migrations_or_their_clean_failures() {
    simulate(0, async {
        let kind = Parameters { quiet: true, ..parameters(0, Guest::Correct) };
        let (world, mut wakeups) = World::begin(0, kind, Mutation::None).await;
        let mut end_us = world.lock().now_us + 8_000_000;
        world.run_until(&mut wakeups, end_us).await;
        for is_refusing in [false, true, false, false] {
            let source = world.lock().guest_node().expect("the guest is online");
            let target = (source + 1) % kind.nodes;
            world.lock().hypervisors.is_refusing = is_refusing;
            world.lock().submit_admin_command(source, move_command(target));
            end_us += 4_000_000;
            world.run_until(&mut wakeups, end_us).await;
            let world = world.lock();
            let record = &world.daemons[source].state.groups[&group_name(GROUP)];
            assert_eq!(world.guest_node(), Some(if is_refusing { source } else { target }), "{record:?}");
            assert_eq!(
                (record.ownerships.len(), record.failed_migration.is_some()),
                (1, is_refusing),
                "{record:?}"
            );
            assert_eq!((world.hypervisors.boots, record.failures.len()), (1, 0));
        }
        assert_eq!(world.take_result(0).violations, [""; 0]);
    });
}
