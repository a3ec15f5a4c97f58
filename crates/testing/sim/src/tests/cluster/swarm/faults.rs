//! Chooses the next fault, administrator action or edit, and injects the faults.

use super::SwarmEvent;
use super::asset::Kind;
use super::features::Choices as _;
use super::statistics::counted_enum;
use crate::tests::cluster::world::{Event, Scope, World};

/// A daemon kills a monitor that has not responded for this long.
const MONITOR_HANG_TIMEOUT_US: u64 = 8_000_000;

counted_enum! {
    Fault {
        FreezeDaemon,
        KillDaemon,
        /// The monitor dies together with its daemon, so nothing enforces its deadlines.
        KillDaemonAndMonitor,
        StallMonitor,
        /// The monitor reads its messages late.
        LagMonitor,
        KillMonitor,
        StallMachine,
        PowerLoss,
        PowerLossEverywhere,
        /// The network is partitioned for a while.
        Partition,
        /// A link fails for a while in one direction, or for one protocol.
        BlockLink,
        SlowDisk,
        FailedSync,
        ClockJump,
        ResourceCrash,
        /// A service crashes, and permanently fails to start on its host.
        BreakService,
        /// One of the faults in `defects`.
        BreakDatabase,
    }
}

impl World {
    pub(super) fn lease_us(&self) -> u64 {
        u64::try_from(self.timers.lease.as_micros()).unwrap()
    }

    /// Records that a fault, or a slow operation, lasts until this time.
    pub(super) fn extend_disturbance(&mut self, until_us: u64) {
        self.swarm.disturbed_until_us = self.swarm.disturbed_until_us.max(until_us);
    }

    pub(super) fn schedule_disturbance(&mut self) {
        let pause_max_us = self.swarm.features.pause_leases * self.lease_us().clamp(700_000, 2_500_000);
        let at_us = self.now_us + self.rng.within(50_000, pause_max_us);
        if at_us < self.healed_us {
            self.push(at_us, 0, Scope::World, Event::Swarm(SwarmEvent::Disturbance));
        }
    }

    /// Sometimes schedules a further disturbance during a slow operation. A fault then hits the operation's node.
    pub(super) fn maybe_overlap(&mut self, node: usize, duration_us: u64) {
        let at_us = self.now_us + self.rng.within(0, duration_us / 2);
        if self.rng.per_mille(self.swarm.features.overlap_per_mille) && at_us < self.healed_us {
            self.push(at_us, node, Scope::World, Event::Swarm(SwarmEvent::Overlap));
        }
    }

    /// Injects a fault on `node`, or lets the administrator act.
    pub(super) fn disturb(&mut self, node: usize) {
        let [faults, actions, edits] = self.swarm.features.weights;
        let draw = self.rng.within(0, faults + actions + edits);
        if draw >= faults + actions {
            self.submit_random_edit();
        } else if draw >= faults {
            self.take_random_action();
        } else if let Some(fault) = self.rng.choose(&self.swarm.features.faults) {
            self.inject_and_count(node, fault);
        }
    }

    /// Disturbs a slow operation on `node`.
    pub(super) fn disturb_operation(&mut self, node: usize) {
        match self.rng.choose(&self.swarm.features.overlap_faults).filter(|_| self.rng.per_mille(400)) {
            Some(fault) => self.inject_and_count(node, fault),
            None => self.disturb(node),
        }
    }

    /// Breaks a service on the first node that runs one, unless one is broken already.
    pub(super) fn break_service(&mut self) {
        let nodes: Vec<usize> = self.current_nodes().collect();
        nodes.into_iter().for_each(|node| self.inject_and_count(node, Fault::BreakService));
    }

    fn inject_and_count(&mut self, node: usize, fault: Fault) {
        let duration_us = self.rng.within(10_000, self.lease_us() * 5 / 2);
        if self.machines[node].up && self.inject(node, fault, duration_us).is_some() {
            self.record(node, format!("FAULT {fault:?} (duration, if any: {} ms)", duration_us / 1_000));
            self.swarm.statistics.count(fault);
        }
    }

    /// Returns `None` if the fault has no target on this node.
    fn inject(&mut self, node: usize, fault: Fault, duration_us: u64) -> Option<()> {
        let until_us = self.now_us + duration_us;
        match fault {
            Fault::FreezeDaemon => self.freeze(node, duration_us),
            Fault::KillDaemon => self.daemons[node].up.then(|| self.kill_daemon(node))?,
            Fault::KillDaemonAndMonitor => {
                self.kill_monitor(node)?;
                self.kill_daemon(node);
            }
            Fault::StallMonitor | Fault::LagMonitor => self.delay_monitor(node, fault, duration_us)?,
            Fault::KillMonitor => self.kill_monitor(node)?,
            Fault::StallMachine => {
                let resumes_us = self.machines[node].stalled_until_us.max(self.daemons[node].frozen_until_us);
                self.stall_until(node, until_us.max(resumes_us));
            }
            Fault::PowerLoss => self.kill_machine(node),
            Fault::PowerLossEverywhere => (0..self.machines.len()).for_each(|node| self.kill_machine(node)),
            Fault::Partition | Fault::BlockLink => {
                if fault == Fault::Partition {
                    self.partition(node);
                } else {
                    self.block_link(node);
                }
                let heals_us = (until_us + duration_us).min(self.healed_us);
                self.push(heals_us, node, Scope::World, Event::Swarm(SwarmEvent::HealNetwork));
            }
            Fault::SlowDisk => {
                self.machines[node].disk_latency_us = (200, self.rng.one_of([10_000, 100_000, 1_500_000]));
            }
            Fault::FailedSync => self.machines[node].disk.fail_next_sync(),
            Fault::ClockJump => self.step_wall_clock(node),
            Fault::BreakDatabase => self.break_database(node)?,
            Fault::ResourceCrash | Fault::BreakService => {
                self.crash_resource(node, fault == Fault::BreakService)?;
            }
        }
        Some(())
    }

    fn delay_monitor(&mut self, node: usize, fault: Fault, duration_us: u64) -> Option<()> {
        let (number, now_us) = (self.swarm.nodes[node].supervisor.monitor?, self.now_us);
        let monitor = self.monitor(node, number);
        if fault == Fault::LagMonitor {
            (monitor.lag_us, monitor.lags_until_us) = (duration_us.min(3_000_000), now_us + duration_us);
            self.extend_disturbance(now_us + duration_us + duration_us.min(3_000_000));
            return Some(());
        }
        monitor.stalled_until_us = monitor.stalled_until_us.max(now_us + duration_us);
        self.wake_monitor(node, number, now_us + duration_us);
        self.push_daemon(now_us + MONITOR_HANG_TIMEOUT_US, node, Event::Swarm(SwarmEvent::CheckMonitor));
        self.extend_disturbance(now_us + duration_us);
        Some(())
    }

    /// Kills the monitor if it is still stalled.
    pub(super) fn kill_hung_monitor(&mut self, node: usize) {
        let Some(number) = self.swarm.nodes[node].supervisor.monitor else { return };
        if self.monitor(node, number).stalled_until_us > self.now_us {
            self.record(node, "the daemon kills its hung monitor".to_owned());
            self.kill_monitor(node);
        }
    }

    fn crash_resource(&mut self, node: usize, is_permanent: bool) -> Option<()> {
        let may_break = |kind| self.swarm.broken.is_none() && matches!(kind, Kind::Program | Kind::Unit);
        let present = self.swarm.nodes[node].kernel.activations.iter();
        let targets = present.filter(|it| !is_permanent || may_break(it.asset.kind));
        let (id, asset) =
            self.rng.choose(&targets.map(|it| (it.started_by.clone(), it.asset)).collect::<Vec<_>>())?;
        if is_permanent {
            self.swarm.broken = Some((self.swarm.nodes[node].host, asset));
        }
        self.deactivate(node, &id, asset).then_some(())
    }
}
