//! Injects faults, and the actions that an administrator takes in the meantime.

use crate::runtime::Process;
use crate::tests::cluster::machine::DISK_US;
use crate::tests::cluster::net::Protocol;
use crate::tests::cluster::shell::Daemon;
use crate::tests::cluster::specification::{STALL, applied_file};
use crate::tests::cluster::world::{Event, Of, World};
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
    Clock,
    /// A resource crashes.
    Service,
    /// The resource monitor crashes.
    Monitor,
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
        use Fault::{Administrator, Cut, Freeze, Heal, KillDaemon, KillMachine, Service, SlowDisk, Stall};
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
            (Fault::Clock, 2),
            (Service, 4),
            (Fault::Monitor, 2),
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
    fn any(&mut self) -> usize {
        self.dice.one_of(self.daemons.len())
    }

    pub(crate) fn fault(&mut self) {
        if self.now_us >= self.healed_us {
            self.take_back();
            return;
        }
        let next = self.now_us + self.dice.within(50_000, self.pause_us);
        self.push(next, 0, Of::World, Event::Fault);
        if self.fence_devices.is_some() && self.dice.per_mille(600) {
            return self.lose_owner_of_disk();
        }
        let node = self.any();
        let faults = self.broken.faults();
        let fault = faults[self.dice.one_of(faults.len())];
        let fault = if self.default_gate && self.dice.per_mille(100) { Fault::Storage } else { fault };
        self.tell_people(node, || format!("{fault:?}"));
        match fault {
            Fault::Freeze => {
                let freeze = self.dice.within(10_000, 3_500_000);
                self.freeze(node, freeze);
            }
            Fault::Stall => self.stall(node),
            Fault::Cut => self.cut(node),
            Fault::Block => self.block(node),
            Fault::Isolate if self.net.cut.iter().flatten().flatten().any(|cut| *cut) => {}
            Fault::Isolate => self.isolate(node, true, true),
            Fault::Heal => self.net.heal(),
            Fault::KillDaemon => self.kill_daemon(node),
            Fault::KillMachine => self.kill_machine(node),
            Fault::KillAll => (0..self.daemons.len()).for_each(|node| self.kill_machine(node)),
            Fault::SlowDisk => {
                let max_us = [10_000, 100_000, 1_500_000][self.dice.one_of(3)];
                self.machines[node].disk_us = (200, max_us);
            }
            Fault::Clock => self.set_clock(node),
            Fault::Service => {
                let resource = self.dice.one_of(self.machines[node].monitor.units.len());
                let unit = self.machines[node].monitor.units[resource];
                if self.machines[node].up && unit.runs && !unit.stubborn {
                    self.set_runs(node, resource, false);
                }
            }
            Fault::Monitor if self.daemons[node].up => self.monitor_ends(node),
            Fault::Monitor => {}
            Fault::FailedSync => self.machines[node].disk.fail_next_sync(),
            Fault::FullDisk => {
                let full = self.dice.per_mille(500);
                self.machines[node].disk.set_full(full);
            }
            Fault::Administrator => self.administer(),
            Fault::Edit => self.edit(),
            Fault::Storage => self.change_storage(node),
        }
    }

    /// Steps the wall clock, as an administrator or NTP would.
    pub(crate) fn set_clock(&mut self, node: usize) {
        let by_ms = [-3_600_000, -2_000, -300, 300, 2_000, 20_000, 3_600_000][self.dice.one_of(7)];
        self.machines[node].clock.jump(by_ms);
    }

    /// Stalls the whole machine. Only the kernel's gates and the watchdog keep working.
    pub(crate) fn stall(&mut self, node: usize) {
        let max_us = u64::try_from(STALL.as_micros()).unwrap();
        let max_us = if self.assumed { max_us * 8 / 10 } else { max_us * 4 };
        let machine = &mut self.machines[node];
        if self.now_us >= machine.stall_from_us {
            let until = self.now_us + self.dice.within(10_000, max_us);
            // Two stalls within one takeover wait would exceed the configured maximum stall.
            machine.stall_from_us = until + max_us * 4;
            self.stall_until(node, until);
        }
    }

    pub(crate) fn stall_until(&mut self, node: usize, until_us: u64) {
        self.machines[node].stalled_until_us = until_us;
        Process::freeze(node as u64, Duration::from_micros(until_us));
    }

    fn cut(&mut self, node: usize) {
        let nodes = self.daemons.len();
        let networks = self.net.cut.len();
        match self.dice.within(0, 6) {
            // The node can neither send nor receive.
            0 | 1 => self.isolate(node, true, true),
            2 => self.isolate(node, true, false),
            3 => self.isolate(node, false, true),
            4 => {
                for cut in self.net.cut.iter_mut().flatten().flatten() {
                    *cut = self.dice.per_mille(300);
                }
            }
            // Only one of the two networks.
            _ => {
                let network = self.dice.one_of(networks);
                for other in 0..nodes {
                    self.net.cut[network][node][other] = true;
                    self.net.cut[network][other][node] = true;
                }
            }
        }
        if self.dice.per_mille(300) {
            // A flapping link: all earlier network faults end, and this node is isolated instead.
            self.net.heal();
            self.isolate(node, true, true);
        }
    }

    fn block(&mut self, node: usize) {
        let protocol = [Protocol::Heartbeats, Protocol::Requests][self.dice.one_of(2)];
        let other = self.any();
        match self.dice.within(0, 3) {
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
        daemon.life += 1;
        daemon.frozen_until_us = 0;
        daemon.engine = None;
        Process::end(node as u64);
        self.close_device(node);
        self.machines[node].disk.kill();
        self.machines[node].monitor.orphan();
        if self.may_outlast_monitors(node) && self.dice.per_mille(300) {
            // The monitor dies too, so its resources keep running without a deadline.
            self.machines[node].monitor.forget_deadlines();
        }
        let restart_us = self.now_us + self.dice.within(5_000, 2_500_000);
        self.push_daemon_start(restart_us, node);
    }

    fn push_daemon_start(&mut self, at_us: u64, node: usize) {
        let boot = self.machines[node].boot;
        self.push(at_us, node, Of::Machine(boot), Event::StartDaemon);
    }

    pub(crate) fn kill_machine(&mut self, node: usize) {
        if self.machines[node].up {
            self.cut_power(node);
            let restart_us = self.now_us + self.dice.within(300_000, 4_000_000);
            self.push(restart_us, node, Of::World, Event::StartMachine);
        }
    }

    /// Powers a machine off until it is explicitly started.
    pub(crate) fn cut_power(&mut self, node: usize) {
        self.daemons[node].up = false;
        self.daemons[node].life += 1;
        self.daemons[node].frozen_until_us = 0;
        self.daemons[node].engine = None;
        Process::end(node as u64);
        self.machines[node].lose_power();
        self.oracle.gone(node);
    }

    pub(crate) fn start_machine(&mut self, node: usize) {
        if self.machines[node].up {
            // Its fence device has already powered it on.
            return;
        }
        self.machines[node].up = true;
        self.machines[node].clock.reset(self.now_us);
        self.start(node);
    }

    pub(crate) fn start_daemon(&mut self, node: usize) {
        self.start(node);
    }

    fn start(&mut self, node: usize) {
        let nodes = self.daemons.len();
        let fresh = Daemon::new(node, nodes, self);
        let before = std::mem::replace(&mut self.daemons[node], fresh);
        self.daemons[node].life = before.life;
        self.start_database(node);
        self.begin_life(node);
    }

    /// Submits a random administrator command on a random node.
    fn administer(&mut self) {
        let group = self.dice.one_of(self.spec.groups.len());
        let group = self.spec.groups[group].name.clone();
        let name: model::NodeName = format!("n{}", self.any() + 1).parse().unwrap();
        let command = match self.dice.within(0, 8) {
            0..4 => Command::SetGroup { group, change: GroupChange::Move(Some(name)) },
            4 => Command::SetGroup { group, change: GroupChange::Offline },
            5 => Command::SetGroup { group, change: GroupChange::Online },
            6 => Command::SetNodeIntent { node: name, intent: NodeIntent::Draining },
            _ => Command::SetNodeIntent { node: name, intent: NodeIntent::Active },
        };
        let node = self.any();
        self.ask_for(node, command);
    }

    /// Applies a cluster configuration that lacks one group or one resource, or is complete again.
    fn edit(&mut self) {
        let mut spec = ClusterSpec::clone(&self.spec);
        let group = self.dice.one_of(spec.groups.len());
        match self.dice.within(0, 3) {
            0 => drop(spec.groups.remove(group)),
            // No resource depends on the last one.
            1 if spec.groups[group].resources.len() > 1 => drop(spec.groups[group].resources.pop()),
            _ => {}
        }
        let node = self.any();
        self.ask_for(node, applied_file(spec));
    }

    fn ask_for(&mut self, node: usize, command: Command) {
        if self.daemons[node].up {
            self.write_of_somebody(node, command);
        }
    }

    /// Repairs all faults and reverts the administrator's commands. Nodes that are down restart as scheduled.
    pub(crate) fn heal(&mut self) {
        self.net.heal();
        for node in 0..self.daemons.len() {
            self.machines[node].disk_us = DISK_US;
            self.machines[node].disk.heal();
            self.machines[node].monitor.units.iter_mut().for_each(|unit| unit.stubborn = false);
            // A frozen or stalled node resumes as scheduled. It first executes the effects that it had already decided,
            // and then handles the messages that arrived in the meantime.
        }
        self.take_back();
        // Revert the commands again once all nodes that are down now have restarted.
        self.push(self.healed_us + 4_500_000, 0, Of::World, Event::Fault);
    }

    fn take_back(&mut self) {
        let names: Vec<_> = self.spec.groups.iter().map(|group| group.name.clone()).collect();
        // Abandon pending administrator commands, which could otherwise be committed after their reversal.
        for daemon in &mut self.daemons {
            daemon.gives_up();
        }
        let node = (0..self.daemons.len()).find(|node| self.daemons[*node].up).unwrap_or(0);
        let all = ClusterSpec::clone(&self.spec);
        self.write_of_somebody(node, applied_file(all));
        for group in names {
            let online = Command::SetGroup { group: group.clone(), change: GroupChange::Online };
            self.write_of_somebody(node, online);
            self.write_of_somebody(node, Command::ClearFailures { group, resource: None, node: None });
        }
        for other in 0..self.daemons.len() {
            let name = format!("n{}", other + 1).parse().unwrap();
            self.write_of_somebody(node, Command::SetNodeIntent { node: name, intent: NodeIntent::Active });
        }
    }
}
