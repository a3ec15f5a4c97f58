//! Injects faults, and the actions that an administrator takes in the meantime.

use crate::runtime::Process;
use crate::tests::cluster::daemon::Daemon;
use crate::tests::cluster::machine::DISK_LATENCY_US;
use crate::tests::cluster::net::Protocol;
use crate::tests::cluster::specification::{STALL_MAX, configure_command};
use crate::tests::cluster::without_quorum::{Link, WEB};
use crate::tests::cluster::world::{Event, Scope, World};
use model::desired::ClusterSpec;
use model::stored::{Command, GroupChange, NodeIntent};
use std::time::Duration;

/// A fault or an administrator action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The daemon freezes for a while.
    Freeze,
    /// The whole machine stalls for a while.
    Stall,
    /// The network is partitioned.
    Cut,
    /// A link fails in one direction, or for one protocol.
    Block,
    /// A node is isolated, unless a link is already cut.
    Isolate,
    /// All network faults are repaired.
    Heal,
    KillDaemon,
    KillMachine,
    /// All machines lose power at once.
    KillAll,
    SlowDisk,
    /// The wall clock is stepped.
    ClockJump,
    /// A resource crashes.
    ResourceCrash,
    /// The resource monitor crashes.
    MonitorCrash,
    FailedSync,
    FullDisk,
    /// An administrator moves, stops or starts a group, or drains or reactivates a node.
    Administrator,
    /// An administrator applies a different cluster configuration.
    Edit,
    /// Shared storage is detached or reattached. Used only if nodes report their storage.
    Storage,
}

impl Fault {
    /// The distribution of faults: each occurs in proportion to its number of entries.
    pub(crate) const ALL: [Self; 59] = {
        use Fault::{
            Administrator, Cut, Freeze, Heal, KillDaemon, KillMachine, ResourceCrash, SlowDisk, Stall,
        };
        let mut all = [Administrator; 59];
        let weights = [
            (Freeze, 4),
            (Stall, 4),
            (Cut, 8),
            (Fault::Block, 4),
            (Heal, 6),
            (KillDaemon, 4),
            (KillMachine, 4),
            (Fault::KillAll, 1),
            (SlowDisk, 3),
            (Fault::ClockJump, 2),
            (ResourceCrash, 4),
            (Fault::MonitorCrash, 2),
            (Fault::FailedSync, 2),
            (Fault::FullDisk, 2),
            (Fault::Edit, 3),
        ];
        let (mut at, mut kind) = (0, 0);
        while kind < weights.len() {
            let mut left = weights[kind].1;
            while left > 0 {
                all[at] = weights[kind].0;
                at += 1;
                left -= 1;
            }
            kind += 1;
        }
        all
    };
}

impl World {
    fn random_node(&mut self) -> usize {
        self.rng.index(self.daemons.len())
    }

    pub(crate) fn inject_fault(&mut self) {
        if self.now_us >= self.healed_us {
            self.revert_commands();
            return;
        }
        let next = self.now_us + self.rng.within(50_000, self.pause_us);
        self.push(next, 0, Scope::World, Event::Fault);
        if self.guest.is_some() {
            self.move_guest();
        }
        if self.fence_devices.is_some() && self.rng.per_mille(600) {
            return self.lose_owner_of_disk();
        }
        if self.san.is_some() && self.rng.per_mille(500) {
            return self.stall_disk_holder();
        }
        if self.link == Some(Link::Faulty) && self.rng.per_mille(250) {
            self.edit_configuration();
        }
        let node = self.random_node();
        let faults = self.mutation.faults();
        let fault = faults[self.rng.index(faults.len())];
        let fault = if self.default_gate && self.rng.per_mille(100) { Fault::Storage } else { fault };
        self.log(node, || format!("{fault:?}"));
        match fault {
            Fault::Freeze => {
                let freeze = self.rng.within(10_000, 3_500_000);
                self.freeze(node, freeze);
            }
            Fault::Stall => self.stall(node),
            Fault::Cut => self.partition(node),
            Fault::Block => self.block_link(node),
            Fault::Isolate if self.net.cut.iter().flatten().flatten().any(|cut| *cut) => {}
            Fault::Isolate => self.isolate(node, true, true),
            Fault::Heal => self.net.heal(),
            Fault::KillDaemon => self.kill_daemon(node),
            Fault::KillMachine => self.kill_machine(node),
            Fault::KillAll => (0..self.daemons.len()).for_each(|node| self.kill_machine(node)),
            Fault::SlowDisk => {
                let max_us = [10_000, 100_000, 1_500_000][self.rng.index(3)];
                self.machines[node].disk_latency_us = (200, max_us);
            }
            Fault::ClockJump => self.step_wall_clock(node),
            Fault::ResourceCrash => {
                let resource = self.rng.index(self.machines[node].monitor.resources.len());
                let unit = self.machines[node].monitor.resources[resource];
                if self.machines[node].up && unit.runs && !unit.unkillable {
                    self.set_runs(node, resource, false);
                }
            }
            Fault::MonitorCrash if self.daemons[node].up => self.crash_monitor(node),
            Fault::MonitorCrash => {}
            Fault::FailedSync => self.machines[node].disk.fail_next_sync(),
            Fault::FullDisk => {
                let full = self.rng.per_mille(500);
                self.machines[node].disk.set_full(full);
            }
            Fault::Administrator => self.submit_random_command(),
            Fault::Edit => self.edit_configuration(),
            Fault::Storage => self.change_storage(node),
        }
    }

    /// Steps the wall clock, as an administrator or NTP would.
    pub(crate) fn step_wall_clock(&mut self, node: usize) {
        let by_ms = [-3_600_000, -2_000, -300, 300, 2_000, 20_000, 3_600_000][self.rng.index(7)];
        self.machines[node].clock.jump(by_ms);
    }

    /// Stalls the whole machine. Only the kernel's gates and the watchdog keep working.
    pub(crate) fn stall(&mut self, node: usize) {
        let max_us = u64::try_from(STALL_MAX.as_micros()).unwrap();
        let max_us = if self.assumes_stall_max { max_us * 8 / 10 } else { max_us * 4 };
        let machine = &mut self.machines[node];
        if self.now_us >= machine.stall_from_us {
            let until = self.now_us + self.rng.within(10_000, max_us);
            // Two stalls within one takeover wait would exceed the configured maximum stall.
            machine.stall_from_us = until + max_us * 4;
            self.stall_until(node, until);
        }
    }

    pub(crate) fn stall_until(&mut self, node: usize, until_us: u64) {
        self.machines[node].stalled_until_us = until_us;
        Process::freeze(node as u64, Duration::from_micros(until_us));
    }

    pub(crate) fn partition(&mut self, node: usize) {
        let nodes = self.daemons.len();
        let networks = self.net.cut.len();
        match self.rng.within(0, 6) {
            // The node can neither send nor receive.
            0 | 1 => self.isolate(node, true, true),
            2 => self.isolate(node, true, false),
            3 => self.isolate(node, false, true),
            4 => {
                for cut in self.net.cut.iter_mut().flatten().flatten() {
                    *cut = self.rng.per_mille(300);
                }
            }
            // Only one of the two networks.
            _ => {
                let network = self.rng.index(networks);
                for other in 0..nodes {
                    self.net.cut[network][node][other] = true;
                    self.net.cut[network][other][node] = true;
                }
            }
        }
        if self.rng.per_mille(300) {
            // A flapping link: all earlier network faults end, and this node is isolated instead.
            self.net.heal();
            self.isolate(node, true, true);
        }
    }

    pub(crate) fn block_link(&mut self, node: usize) {
        let protocol = [Protocol::Heartbeats, Protocol::Requests][self.rng.index(2)];
        let other = self.random_node();
        match self.rng.within(0, 3) {
            0 => self.net.block_inbound(protocol, node),
            1 => self.net.block(protocol, other, node),
            _ => self.net.drop_packets(other, node),
        }
    }

    pub(crate) fn isolate(&mut self, node: usize, outbound: bool, inbound: bool) {
        for cut in &mut self.net.cut {
            for other in (0..cut.len()).filter(|other| *other != node) {
                cut[node][other] |= outbound;
                cut[other][node] |= inbound;
            }
        }
    }

    pub(crate) fn kill_daemon(&mut self, node: usize) {
        let daemon = &mut self.daemons[node];
        if !daemon.up {
            return;
        }
        daemon.up = false;
        daemon.incarnation += 1;
        daemon.frozen_until_us = 0;
        daemon.engine = None;
        Process::kill(node as u64);
        self.close_watchdog(node);
        self.machines[node].disk.kill();
        self.machines[node].monitor.on_daemon_exit();
        self.orphan_monitor(node);
        if self.may_outlast_monitors(node) && self.rng.per_mille(300) {
            // The monitor dies too, so its resources keep running without a deadline.
            self.machines[node].monitor.forget_deadlines();
        }
        let restart_us = self.now_us + self.rng.within(5_000, self.restart_delay_max_us);
        self.push_daemon_start(restart_us, node);
    }

    fn push_daemon_start(&mut self, at_us: u64, node: usize) {
        let boot = self.machines[node].boot;
        self.push(at_us, node, Scope::Machine(boot), Event::StartDaemon);
    }

    pub(crate) fn kill_machine(&mut self, node: usize) {
        if self.machines[node].up {
            self.cut_power(node);
            let restart_us = self.now_us + self.rng.within(300_000, 4_000_000);
            self.push(restart_us, node, Scope::World, Event::StartMachine);
        }
    }

    /// Powers a machine off until it is explicitly started.
    pub(crate) fn cut_power(&mut self, node: usize) {
        self.daemons[node].up = false;
        self.daemons[node].incarnation += 1;
        self.daemons[node].frozen_until_us = 0;
        self.daemons[node].engine = None;
        Process::kill(node as u64);
        self.machines[node].lose_power();
        self.san.iter_mut().for_each(|san| san.lose_power(node));
        self.oracle.record_power_loss(node);
        self.clear_kernel(node);
    }

    pub(crate) fn start_machine(&mut self, node: usize) {
        if self.machines[node].up || self.machines[node].is_retired {
            // Its fence device has already powered it on, or it has left the cluster.
            return;
        }
        self.machines[node].up = true;
        self.machines[node].clock.reset(self.now_us);
        self.start_incarnation(node);
    }

    pub(crate) fn start_daemon(&mut self, node: usize) {
        self.start_incarnation(node);
    }

    fn start_incarnation(&mut self, node: usize) {
        let nodes = self.daemons.len();
        let fresh = Daemon::new(node, nodes, self.daemons[node].timers, self);
        let before = std::mem::replace(&mut self.daemons[node], fresh);
        self.daemons[node].incarnation = before.incarnation;
        self.start_database(node);
        self.init_daemon(node);
    }

    /// Submits a random administrator command on a random node.
    fn submit_random_command(&mut self) {
        let group = self.rng.index(self.spec.groups.len());
        let group = self.spec.groups[group].name.clone();
        let name: model::NodeName = format!("n{}", self.random_node() + 1).parse().unwrap();
        let command = match self.rng.within(0, 8) {
            0..4 => Command::SetGroup { group, change: GroupChange::Move(Some(name)) },
            4 => Command::SetGroup { group, change: GroupChange::Offline },
            5 => Command::SetGroup { group, change: GroupChange::Online },
            6 => Command::SetNodeIntent { node: name, intent: NodeIntent::Draining },
            _ => Command::SetNodeIntent { node: name, intent: NodeIntent::Active },
        };
        let node = self.random_node();
        self.submit_if_up(node, command);
    }

    /// Applies a cluster configuration that lacks one group or one resource, or is complete again.
    fn edit_configuration(&mut self) {
        let mut spec = ClusterSpec::clone(&self.spec);
        if self.link == Some(Link::Faulty) && self.rng.per_mille(600) {
            spec.groups[WEB].policy.without_quorum = model::desired::WithoutQuorum::Stop;
        }
        let group = self.rng.index(spec.groups.len());
        match self.rng.within(0, 3) {
            0 => drop(spec.groups.remove(group)),
            // No resource depends on the last one.
            1 if spec.groups[group].resources.len() > 1 => drop(spec.groups[group].resources.pop()),
            _ => {}
        }
        let node = self.random_node();
        self.submit_if_up(node, configure_command(spec));
    }

    fn submit_if_up(&mut self, node: usize, command: Command) {
        if self.daemons[node].up {
            self.submit_admin_command(node, command);
        }
    }

    /// Repairs all faults and reverts the administrator's commands. Nodes that are down restart as scheduled.
    pub(crate) fn heal(&mut self) {
        self.repair_hardware();
        self.revert_commands();
        // Revert the commands again once all nodes that are down now have restarted.
        self.push(self.healed_us + 4_500_000, 0, Scope::World, Event::Fault);
    }

    /// Repairs the network and the disks, and lets all processes be killed again.
    pub(crate) fn repair_hardware(&mut self) {
        self.net.heal();
        for node in 0..self.daemons.len() {
            self.machines[node].disk_latency_us = DISK_LATENCY_US;
            self.machines[node].disk.heal();
            self.machines[node].monitor.resources.iter_mut().for_each(|unit| unit.unkillable = false);
            // A frozen or stalled node resumes as scheduled. It first executes the effects that it had already decided,
            // and then handles the messages that arrived in the meantime.
        }
    }

    fn revert_commands(&mut self) {
        let names: Vec<_> = self.spec.groups.iter().map(|group| group.name.clone()).collect();
        // Abandon pending administrator commands, which could otherwise be committed after their reversal.
        for daemon in &mut self.daemons {
            daemon.abandon_admin_commands();
        }
        let node = (0..self.daemons.len()).find(|node| self.daemons[*node].up).unwrap_or(0);
        let all = ClusterSpec::clone(&self.spec);
        self.submit_admin_command(node, configure_command(all));
        for group in names {
            let online = Command::SetGroup { group: group.clone(), change: GroupChange::Online };
            self.submit_admin_command(node, online);
            self.submit_admin_command(node, Command::ClearFailures { group, resource: None, node: None });
        }
        for other in 0..self.daemons.len() {
            let name = format!("n{}", other + 1).parse().unwrap();
            self.submit_admin_command(
                node,
                Command::SetNodeIntent { node: name, intent: NodeIntent::Active },
            );
        }
    }
}
