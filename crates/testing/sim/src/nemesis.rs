//! Injects random faults, one at a time.

use crate::network::NetworkConditions;
use crate::node::DISK_MICROS;
use crate::runtime::stall_all_machines;
use crate::scenario::Scenario;
use crate::simulation::{SimEngine, Simulation, now, sleep, spawn};
use crate::vote_storage;
use model::NodeId;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;
use store::engine::Role;

/// The timeout of a membership change.
const MEMBERSHIP_CHANGE_TIMEOUT: Duration = Duration::from_millis(1_500);

/// The maximum number of machines: the three initial members, and two more that join and leave.
const MACHINES_MAX: usize = 5;

/// Injects all faults of a scenario.
pub(crate) async fn inject_faults(simulation: &Simulation, scenario: &Scenario) {
    for _ in 0..scenario.steps {
        sleep(simulation.rng.millis(20, scenario.pause_ms)).await;
        simulation.reap_processes();
        simulation.record_leaders();
        simulation.check_no_reported_losses();
        let weights = [
            scenario.network,
            scenario.network_conditions,
            scenario.power,
            scenario.kills,
            scenario.disks,
            scenario.members,
            scenario.stalls,
            scenario.vote_storage,
            scenario.idle,
        ];
        match weighted_index(simulation, &weights) {
            0 => cut_network(simulation),
            1 => change_network_conditions(simulation),
            2 => with_random_disk(simulation, |machine, simulation| {
                machine.cut_power_after(simulation.rng.between(0, 24));
            }),
            3 => with_random_disk(simulation, |machine, _| machine.kill()),
            4 => break_disk(simulation),
            5 => change_members(simulation).await,
            6 => schedule_stall(simulation),
            7 => vote_storage::damage_record(simulation),
            _ => {}
        }
        // Every node that is down is eventually restarted.
        for node in down_nodes(simulation) {
            if simulation.rng.percent(35) {
                simulation.start(node).await;
            }
        }
    }
}

/// Returns a random index, with a probability proportional to its weight.
fn weighted_index(simulation: &Simulation, weights: &[u64]) -> usize {
    let mut remaining = simulation.rng.between(0, weights.iter().sum());
    for (index, weight) in weights.iter().enumerate() {
        if remaining < *weight {
            return index;
        }
        remaining -= weight;
    }
    weights.len()
}

fn nodes(simulation: &Simulation) -> Vec<NodeId> {
    simulation.lock().machines.keys().copied().collect()
}

pub(crate) fn down_nodes(simulation: &Simulation) -> Vec<NodeId> {
    nodes(simulation).into_iter().filter(|node| simulation.process(*node).is_none()).collect()
}

fn with_random_disk(simulation: &Simulation, fault: impl Fn(&crate::disk::SimDisk, &Simulation)) {
    let Some(node) = simulation.rng.pick(&nodes(simulation)).copied() else { return };
    let disk = simulation.lock().machines.get(&node).map(|machine| machine.disk.clone());
    if let Some(disk) = disk {
        fault(&disk, simulation);
    }
}

fn cut_network(simulation: &Simulation) {
    let mut all = nodes(simulation);
    all.extend(vote_storage::is_configured(simulation).then_some(vote_storage::STORAGE_ADDRESS));
    let Some(target) = simulation.rng.pick(&all).copied() else { return };
    let half: BTreeSet<NodeId> = all.iter().copied().filter(|_| simulation.rng.percent(50)).collect();
    let between = |a: &NodeId, b: &NodeId| half.contains(a) != half.contains(b);
    let pairs = || all.iter().flat_map(|a| all.iter().map(move |b| (*a, *b)));
    let cuts: BTreeSet<(NodeId, NodeId)> = match simulation.rng.between(0, 6) {
        0 => pairs().filter(|(a, b)| (*a == target) != (*b == target)).collect(),
        1 => pairs().filter(|(a, b)| between(a, b)).collect(),
        // Asymmetric partitions: the node cannot send, or cannot receive.
        2 => pairs().filter(|(a, b)| *a == target && *b != target).collect(),
        3 => pairs().filter(|(a, b)| *b == target && *a != target).collect(),
        4 => pairs().filter(|(a, b)| a != b && simulation.rng.percent(25)).collect(),
        _ => BTreeSet::new(),
    };
    simulation.log_event(format_args!("cuts {cuts:?}"));
    simulation.lock().network.cuts = cuts;
}

fn change_network_conditions(simulation: &Simulation) {
    let delay_micros = *simulation.rng.pick(&[500, 5_000, 40_000, 120_000]).unwrap_or(&500);
    let loss = *simulation.rng.pick(&[0, 0, 3, 15]).unwrap_or(&0);
    let duplicates = *simulation.rng.pick(&[0, 2, 10]).unwrap_or(&0);
    simulation.log_event(format_args!("delay {delay_micros} us, loss {loss} %, duplicates {duplicates} %"));
    let mut inner = simulation.lock();
    inner.network = NetworkConditions {
        cuts: inner.network.cuts.clone(),
        loss_percent: loss,
        duplicate_percent: duplicates,
        delay_micros,
    };
}

fn break_disk(simulation: &Simulation) {
    let Some(node) = simulation.rng.pick(&nodes(simulation)).copied() else { return };
    let fault = simulation.rng.between(0, 5);
    simulation.log_event(format_args!("disk of {node}: fault {fault}"));
    let inner = simulation.lock();
    let Some(machine) = inner.machines.get(&node) else { return };
    match fault {
        0 => machine.disk_micros.store(60_000, Ordering::Relaxed),
        1 => machine.disk_micros.store(DISK_MICROS, Ordering::Relaxed),
        2 => machine.disk.set_full(true),
        3 => machine.disk.set_full(false),
        _ => machine.disk.fail_next_sync(),
    }
}

/// Schedules a stall of all machines, late enough for the pending timers to fire first.
fn schedule_stall(simulation: &Simulation) {
    let from = Duration::from_nanos(now()) + MEMBERSHIP_CHANGE_TIMEOUT;
    let span = simulation.rng.millis(100, 1_500);
    simulation.log_event(format_args!("all machines stall for {span:?} from {from:?}"));
    simulation.count_event("machine stalls");
    stall_all_machines(from, from + span);
}

/// Returns the first node that considers itself the leader.
pub(crate) fn leader(simulation: &Simulation) -> Option<SimEngine> {
    let leads = |engine: &SimEngine| engine.raft_status().role == Role::Leader;
    simulation.processes().into_iter().map(|(_, process)| process.engine).find(leads)
}

async fn change_members(simulation: &Simulation) {
    let Some(leader) = leader(simulation) else { return };
    let status = leader.raft_status();
    let all: Vec<NodeId> = nodes(simulation);
    let voters: Vec<NodeId> = status.voters.iter().copied().collect();
    let learners: Vec<NodeId> = status.learners.iter().copied().collect();
    match simulation.rng.between(0, 6) {
        0 if all.len() < MACHINES_MAX => {
            let node = simulation.add_machine();
            simulation.start(node).await;
            simulation.log_event(format_args!("adding {node}"));
            let simulation = simulation.clone();
            spawn(async move {
                if leader.add_learner(node, MEMBERSHIP_CHANGE_TIMEOUT).await.is_ok() {
                    simulation.count_event("learners added");
                }
            });
        }
        1 | 2 if !learners.is_empty() => {
            let Some(node) = simulation.rng.pick(&learners).copied() else { return };
            let set: BTreeSet<NodeId> = voters.iter().copied().chain([node]).collect();
            spawn_voter_change(simulation, leader, set);
        }
        3 if voters.len() > 3 => {
            let Some(node) = simulation.rng.pick(&voters).copied() else { return };
            let set: BTreeSet<NodeId> = voters.iter().copied().filter(|voter| *voter != node).collect();
            spawn_voter_change(simulation, leader, set);
        }
        4 if all.len() > 3 => remove_random_member(simulation, leader),
        _ => {
            let Some(to) = simulation.rng.pick(&voters).copied() else { return };
            let result = leader.transfer_leadership(to).await;
            simulation.log_event(format_args!("leadership to {to}: {result:?}"));
            if result.is_ok() {
                simulation.count_event("leadership transfers");
            }
        }
    }
}

fn spawn_voter_change(simulation: &Simulation, leader: SimEngine, set: BTreeSet<NodeId>) {
    simulation.log_event(format_args!("voters {set:?}"));
    let simulation = simulation.clone();
    spawn(async move {
        if leader.change_voters(set, MEMBERSHIP_CHANGE_TIMEOUT).await.is_ok() {
            simulation.count_event("voters changed");
        }
    });
}

/// Removes a node. Once the removal is confirmed, powers the node off and discards its disk, as an eviction does.
fn remove_random_member(simulation: &Simulation, leader: SimEngine) {
    let Some(node) = simulation.rng.pick(&nodes(simulation)).copied() else { return };
    simulation.log_event(format_args!("removing {node}"));
    let simulation = simulation.clone();
    spawn(async move {
        let removed = leader.remove_member(node, MEMBERSHIP_CHANGE_TIMEOUT).await;
        simulation.log_event(format_args!("removal of {node}: {removed:?}"));
        if removed.is_ok() {
            simulation.log_event(format_args!("{node} has left"));
            simulation.count_event("members removed");
            simulation.remove_process(node);
            simulation.lock().machines.remove(&node);
        }
    });
}

/// Repairs all faults, and starts every node that is down.
pub(crate) async fn heal(simulation: &Simulation) {
    simulation.log_event(format_args!("all faults are repaired"));
    {
        let mut inner = simulation.lock();
        inner.network = NetworkConditions::healthy();
        for machine in inner.machines.values_mut() {
            machine.disk.heal();
            machine.disk_micros.store(DISK_MICROS, Ordering::Relaxed);
        }
    }
    simulation.reap_processes();
    for node in down_nodes(simulation) {
        simulation.start(node).await;
    }
}
