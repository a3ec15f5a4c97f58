//! A machine: its clocks, its kernel's gates, and its running resources. These survive a restart of the daemon, but not
//! a power loss.

use crate::disk::{SimDisk, SyncMode};
use crate::tests::cluster::clock::Clock;
use crate::tests::cluster::equipment::Equipment;
use crate::tests::cluster::monitor::Monitor;
use crate::tests::cluster::world::World;
use execution::Target;
use execution::runner::StartNote;
use model::desired::ClusterSpec;
use model::{GroupName, Moment, ResourceName};
use resource_api::ResourceId;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use store::engine::create_backend;
use test_support::Rng;

/// The maximum clock drift in parts per million, which is NTP's maximum slew rate.
const DRIFT_PPM: u64 = 500;

pub(crate) struct Machine {
    pub(crate) up: bool,
    /// Whether the machine runs a witness instead of a daemon.
    pub(crate) is_witness: bool,
    /// Whether the member's identity was wiped. It never starts again.
    pub(crate) is_retired: bool,
    /// The boot counter.
    pub(crate) boot: u64,
    pub(crate) clock: Clock,
    /// Until this time, only the kernel's gates and the watchdog work.
    pub(crate) stalled_until_us: u64,
    /// The earliest time of the next stall, so that two stalls do not merge.
    pub(crate) stall_from_us: u64,
    pub(crate) equipment: Equipment,
    pub(crate) monitor: Monitor,
    /// The start notes that daemons have saved since boot, with the parameters of each resource.
    pub(crate) start_notes: BTreeMap<ResourceId, StartNote>,
    /// The established resources of each group, as daemons have saved them since boot.
    pub(crate) established: BTreeMap<GroupName, BTreeSet<ResourceName>>,
    /// The number of times that the watchdog was fed.
    pub(crate) feed_count: u64,
    /// The gate deadline of each resource.
    gates: Vec<Option<Moment>>,
    pub(crate) disk: SimDisk,
    /// The range of the write latency in microseconds; the upper bound is exclusive.
    pub(crate) disk_latency_us: (u64, u64),
}

pub(crate) const DISK_LATENCY_US: (u64, u64) = (200, 4_000);

impl Machine {
    pub(crate) fn new(
        rng: &mut Rng,
        disk_rng: &crate::rng::SharedRng,
        node: usize,
        spec: &ClusterSpec,
    ) -> Self {
        // The clock is exact, or has the maximum drift in either direction.
        let rate = 1_000_000 + DRIFT_PPM - DRIFT_PPM * rng.within(0, 3);
        let offset_ms = i64::try_from(rng.within(0, 3_000)).unwrap();
        let resources = spec.groups.iter().map(|group| group.resources.len()).sum();
        let disk = SimDisk::new(disk_rng.clone(), SyncMode::Correct);
        let (file, power) = disk.open();
        create_backend(file, crate::tests::cluster::specification::id(node), "new").unwrap();
        power.cut();
        Self {
            up: true,
            is_witness: false,
            is_retired: false,
            boot: 1,
            clock: Clock::new(rng.within(1, 100) * 1_000_000_000, rate, offset_ms),
            stalled_until_us: 0,
            stall_from_us: 0,
            equipment: Equipment::default(),
            monitor: Monitor::new(resources),
            start_notes: BTreeMap::new(),
            established: BTreeMap::new(),
            feed_count: 0,
            gates: vec![None; resources],
            disk,
            disk_latency_us: DISK_LATENCY_US,
        }
    }

    /// Cuts the power. Only the contents of the disk survive.
    pub(crate) fn lose_power(&mut self) {
        self.up = false;
        self.boot += 1;
        self.stalled_until_us = 0;
        self.disk.cut_power();
        self.monitor = Monitor::new(self.gates.len());
        self.start_notes.clear();
        self.established.clear();
        self.gates.fill(None);
    }
}

impl World {
    pub(crate) fn now(&self, node: usize) -> Moment {
        self.machines[node].clock.now(self.now_us)
    }

    pub(crate) fn clock(&self, node: usize) -> execution::Clock {
        self.machines[node].clock.read(self.now_us)
    }

    /// Returns the index of a resource, in configuration order.
    pub(crate) fn resource_index(&self, id: &ResourceId) -> usize {
        let all = self
            .spec
            .groups
            .iter()
            .flat_map(|group| group.resources.iter().map(move |resource| (group, resource)));
        all.into_iter()
            .position(|(group, resource)| group.name == id.group && resource.name == id.resource)
            .unwrap()
    }

    fn gate_index(&self, target: &Target) -> usize {
        match target {
            Target::Processes(id) | Target::LimitedProcesses(id) | Target::Unit(id) | Target::Port(id, _) => {
                self.resource_index(id)
            }
            Target::Address(address) => {
                assert_eq!(*address, "10.0.0.9".parse::<IpAddr>().unwrap());
                0
            }
        }
    }

    /// Writes a deadline to a gate. A deadline in the past closes the gate.
    pub(crate) fn open_gate(&mut self, node: usize, target: &Target, until: Moment) {
        let gate = self.gate_index(target);
        let now = self.now(node);
        if !self.machines[node].equipment.has_gate {
            return;
        }
        if until <= now {
            self.close_gate(node, target);
            return;
        }
        self.machines[node].gates[gate] = Some(until);
        let closes_us = self.machines[node].clock.true_time_of(until);
        self.oracle.record_gate(self.now_us, node, gate, Some(closes_us));
    }

    pub(crate) fn close_gate(&mut self, node: usize, target: &Target) {
        let gate = self.gate_index(target);
        // A gate that has already expired is not reported as closed explicitly.
        if self.machines[node].gates[gate].take().is_some_and(|until| until > self.now(node)) {
            self.oracle.record_gate(self.now_us, node, gate, None);
        }
    }

    /// Returns the deadline of a gate, which may be in the past.
    pub(crate) fn gate_deadline(&self, node: usize, target: &Target) -> Option<Moment> {
        self.machines[node].gates[self.gate_index(target)]
    }

    pub(crate) fn is_gate_open(&self, node: usize, target: &Target) -> bool {
        self.machines[node].gates[self.gate_index(target)].is_some_and(|until| until > self.now(node))
    }
}
