//! Injects random faults, one at a time.

use crate::network::Weather;
use crate::node::DISK_MICROS;
use crate::place;
use crate::runtime::stand_still;
use crate::scenario::Scenario;
use crate::simulation::{SimEngine, Simulation, now, sleep, spawn};
use model::NodeId;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;
use store::engine::Role;

/// The timeout of a membership change.
const CHANGE_PATIENCE: Duration = Duration::from_millis(1_500);

/// The maximum number of machines: the three initial members, and two more that join and leave.
const MACHINES_MAX: usize = 5;

/// Injects all faults of a scenario.
pub(crate) async fn rage(simulation: &Simulation, scenario: &Scenario) {
    for _ in 0..scenario.steps {
        sleep(simulation.dice.millis(20, scenario.pause_ms)).await;
        simulation.bury_the_dead();
        simulation.note_leaders();
        simulation.expect_no_losses();
        let weights = [
            scenario.network,
            scenario.weather,
            scenario.power,
            scenario.kills,
            scenario.disks,
            scenario.members,
            scenario.stalls,
            scenario.places,
            scenario.calm,
        ];
        match draw(simulation, &weights) {
            0 => cut_network(simulation),
            1 => change_weather(simulation),
            2 => with_somebody(simulation, |machine, simulation| {
                machine.cut_power_after(simulation.dice.between(0, 24));
            }),
            3 => with_somebody(simulation, |machine, _| machine.kill()),
            4 => break_disk(simulation),
            5 => change_members(simulation).await,
            6 => stall(simulation),
            7 => place::break_place(simulation),
            _ => {}
        }
        // Every node that is down is eventually restarted.
        for node in down(simulation) {
            if simulation.dice.percent(35) {
                simulation.start(node).await;
            }
        }
    }
}

/// Returns a random index, with a probability proportional to its weight.
fn draw(simulation: &Simulation, weights: &[u64]) -> usize {
    let mut remaining = simulation.dice.between(0, weights.iter().sum());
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

pub(crate) fn down(simulation: &Simulation) -> Vec<NodeId> {
    nodes(simulation).into_iter().filter(|node| simulation.process(*node).is_none()).collect()
}

fn with_somebody(simulation: &Simulation, fault: impl Fn(&crate::disk::SimDisk, &Simulation)) {
    let Some(node) = simulation.dice.pick(&nodes(simulation)).copied() else { return };
    let disk = simulation.lock().machines.get(&node).map(|machine| machine.disk.clone());
    if let Some(disk) = disk {
        fault(&disk, simulation);
    }
}

fn cut_network(simulation: &Simulation) {
    let mut all = nodes(simulation);
    all.extend(place::is_there(simulation).then_some(place::SHORE));
    let Some(target) = simulation.dice.pick(&all).copied() else { return };
    let half: BTreeSet<NodeId> = all.iter().copied().filter(|_| simulation.dice.percent(50)).collect();
    let between = |a: &NodeId, b: &NodeId| half.contains(a) != half.contains(b);
    let pairs = || all.iter().flat_map(|a| all.iter().map(move |b| (*a, *b)));
    let cuts: BTreeSet<(NodeId, NodeId)> = match simulation.dice.between(0, 6) {
        0 => pairs().filter(|(a, b)| (*a == target) != (*b == target)).collect(),
        1 => pairs().filter(|(a, b)| between(a, b)).collect(),
        // Asymmetric partitions: the node cannot send, or cannot receive.
        2 => pairs().filter(|(a, b)| *a == target && *b != target).collect(),
        3 => pairs().filter(|(a, b)| *b == target && *a != target).collect(),
        4 => pairs().filter(|(a, b)| a != b && simulation.dice.percent(25)).collect(),
        _ => BTreeSet::new(),
    };
    simulation.note(format_args!("cuts {cuts:?}"));
    simulation.lock().weather.cuts = cuts;
}

fn change_weather(simulation: &Simulation) {
    let delay_micros = *simulation.dice.pick(&[500, 5_000, 40_000, 120_000]).unwrap_or(&500);
    let loss = *simulation.dice.pick(&[0, 0, 3, 15]).unwrap_or(&0);
    let duplicates = *simulation.dice.pick(&[0, 2, 10]).unwrap_or(&0);
    simulation.note(format_args!("delay {delay_micros} us, loss {loss} %, duplicates {duplicates} %"));
    let mut inner = simulation.lock();
    inner.weather = Weather { cuts: inner.weather.cuts.clone(), loss, repeats: duplicates, delay_micros };
}

fn break_disk(simulation: &Simulation) {
    let Some(node) = simulation.dice.pick(&nodes(simulation)).copied() else { return };
    let fault = simulation.dice.between(0, 5);
    simulation.note(format_args!("disk of {node}: fault {fault}"));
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
fn stall(simulation: &Simulation) {
    let from = Duration::from_nanos(now()) + CHANGE_PATIENCE;
    let span = simulation.dice.millis(100, 1_500);
    simulation.note(format_args!("all machines stall for {span:?} from {from:?}"));
    simulation.count("machine stalls");
    stand_still(from, from + span);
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
    match simulation.dice.between(0, 6) {
        0 if all.len() < MACHINES_MAX => {
            let node = simulation.add_machine();
            simulation.start(node).await;
            simulation.note(format_args!("adding {node}"));
            let simulation = simulation.clone();
            spawn(async move {
                if leader.add_learner(node, CHANGE_PATIENCE).await.is_ok() {
                    simulation.count("learners added");
                }
            });
        }
        1 | 2 if !learners.is_empty() => {
            let Some(node) = simulation.dice.pick(&learners).copied() else { return };
            let set: BTreeSet<NodeId> = voters.iter().copied().chain([node]).collect();
            vote(simulation, leader, set);
        }
        3 if voters.len() > 3 => {
            let Some(node) = simulation.dice.pick(&voters).copied() else { return };
            let set: BTreeSet<NodeId> = voters.iter().copied().filter(|voter| *voter != node).collect();
            vote(simulation, leader, set);
        }
        4 if all.len() > 3 => remove(simulation, leader),
        _ => {
            let Some(to) = simulation.dice.pick(&voters).copied() else { return };
            let result = leader.transfer_leadership(to).await;
            simulation.note(format_args!("leadership to {to}: {result:?}"));
            if result.is_ok() {
                simulation.count("leadership transfers");
            }
        }
    }
}

fn vote(simulation: &Simulation, leader: SimEngine, set: BTreeSet<NodeId>) {
    simulation.note(format_args!("voters {set:?}"));
    let simulation = simulation.clone();
    spawn(async move {
        if leader.change_voters(set, CHANGE_PATIENCE).await.is_ok() {
            simulation.count("voters changed");
        }
    });
}

/// Removes a node. Once the removal is confirmed, powers the node off and discards its disk, as an eviction does.
fn remove(simulation: &Simulation, leader: SimEngine) {
    let Some(node) = simulation.dice.pick(&nodes(simulation)).copied() else { return };
    simulation.note(format_args!("removing {node}"));
    let simulation = simulation.clone();
    spawn(async move {
        let removed = leader.remove_member(node, CHANGE_PATIENCE).await;
        simulation.note(format_args!("removal of {node}: {removed:?}"));
        if removed.is_ok() {
            simulation.note(format_args!("{node} has left"));
            simulation.count("members removed");
            simulation.bury(node);
            simulation.lock().machines.remove(&node);
        }
    });
}

/// Repairs all faults, and starts every node that is down.
pub(crate) async fn heal(simulation: &Simulation) {
    simulation.note(format_args!("all faults are repaired"));
    {
        let mut inner = simulation.lock();
        inner.weather = Weather::fair();
        for machine in inner.machines.values_mut() {
            machine.disk.heal();
            machine.disk_micros.store(DISK_MICROS, Ordering::Relaxed);
        }
    }
    simulation.bury_the_dead();
    for node in down(simulation) {
        simulation.start(node).await;
    }
}
