//! The machine capabilities on which takeovers depend, and the nodes' reports of them, modeled on
//! `node_runtime::running::gates`.
//!
//! There are two kinds of shared storage: a SAN disk, which nodes recognize by its identifier, and a network file
//! system, which any machine may mount.
//!
//! If a node is lost within a second after new storage appears, its takeover does not take that storage into account
//! (docs/design/leases-and-gates.md). That window is not simulated: a daemon sees new storage immediately, and running
//! programs begin to use it once the database records it. Programs that start later use it from the start.
//!
//! A detached disk is never reattached, because the product does not cover that case: in the meantime the disk counts
//! as local to another node, where a program that could not be stopped may still write to it.

use crate::tests::cluster::specification::id;
use crate::tests::cluster::watchdog::{GRANULARITY, TIMEOUT};
use crate::tests::cluster::world::{Parameters, World};
use model::Moment;
use model::stored::{ClusterState, Command, GateKind, NodeCapabilities, StorageReach, WatchdogRecord};
use std::collections::BTreeSet;
use std::time::Duration;
use test_support::Rng;

/// The interval at which a node scans its storage, as in the daemon.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);

/// The scan interval while the database does not yet contain the node's report.
const REPORT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Storage that several machines can write to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SharedStorage {
    Disk,
    Mount,
}

/// The hardware of a machine that protects its groups, and the shared storage that it reaches.
#[derive(Debug, Clone, Default)]
pub(crate) struct Equipment {
    /// Whether the kernel supports address gates and process gates.
    pub(crate) has_gate: bool,
    pub(crate) has_watchdog: bool,
    /// The storage that is attached in the absence of faults.
    configured: BTreeSet<SharedStorage>,
    /// The storage that is attached now.
    pub(crate) attached: BTreeSet<SharedStorage>,
    /// The result of the daemon's last storage scan. `None` if this incarnation has not scanned yet.
    last_scan: Option<StorageReach>,
    /// The systemd services that the last scan found behind a gate. `None` on a machine without systemd.
    units: Option<BTreeSet<String>>,
}

impl Equipment {
    /// Generates the equipment of all machines of a world.
    pub(crate) fn generate(rng: &mut Rng, kind: &Parameters) -> Vec<Self> {
        if !kind.default_gate {
            let same = Self { has_gate: true, has_watchdog: kind.has_watchdog, ..Self::default() };
            return vec![same; kind.nodes];
        }
        if kind.reserved_disk.is_some() {
            let attached = BTreeSet::from([SharedStorage::Disk]);
            let base = Self { attached, ..Self::default() };
            let mut machine =
                || Self { has_gate: rng.per_mille(900), has_watchdog: rng.per_mille(300), ..base.clone() };
            return (0..kind.nodes).map(|_| machine()).collect();
        }
        let shared = match rng.within(0, 4) {
            0 => vec![],
            1 => vec![SharedStorage::Disk],
            2 => vec![SharedStorage::Mount],
            _ => vec![SharedStorage::Disk, SharedStorage::Mount],
        };
        let mut machine = || {
            let configured: BTreeSet<_> = shared.iter().copied().filter(|_| rng.per_mille(750)).collect();
            let (has_gate, has_watchdog) = (rng.per_mille(800), rng.per_mille(500));
            Self { has_gate, has_watchdog, attached: configured.clone(), configured, ..Self::default() }
        };
        (0..kind.nodes).map(|_| machine()).collect()
    }

    /// Returns the equipment of a machine with gates and with storage that is always attached.
    pub(crate) fn with_storage(has_watchdog: bool, attached: BTreeSet<SharedStorage>) -> Self {
        Self { has_gate: true, has_watchdog, attached, ..Self::default() }
    }

    /// Returns what a storage scan of the machine would find.
    fn scan_storage(&self) -> StorageReach {
        let names = |name: &str, storage| {
            self.attached.contains(&storage).then(|| name.to_owned()).into_iter().collect()
        };
        StorageReach {
            // Hypervisors give the system disks of all guests the same identity.
            used: BTreeSet::from(["QEMU_QM00001".to_owned()]),
            unused: names(crate::tests::cluster::reservations::DISK_IDENTITY, SharedStorage::Disk),
            shared: names("/srv (nfs4)", SharedStorage::Mount),
        }
    }
}

impl World {
    /// Returns the fencing capabilities of a node, as its daemon currently knows them.
    pub(crate) fn capabilities(&self, node: usize) -> NodeCapabilities {
        let ms = |span: Duration| u64::try_from(span.as_millis()).unwrap();
        let watchdog = WatchdogRecord { timeout_ms: ms(TIMEOUT), granularity_ms: ms(GRANULARITY) };
        let Equipment { has_gate, has_watchdog, last_scan, units, .. } = &self.machines[node].equipment;
        let is_promised = *has_watchdog && (!self.default_gate || self.daemons[node].has_fed);
        NodeCapabilities {
            gate: has_gate.then_some(if self.nftables { GateKind::Nftables } else { GateKind::Bpf }),
            cgroup_gate: *has_gate && !self.nftables,
            watchdog: is_promised.then_some(watchdog),
            storage: last_scan.clone(),
            units: units.clone(),
            ..NodeCapabilities::default()
        }
    }

    /// Schedules the first storage scan of a new daemon incarnation. An unresponsive disk sometimes delays the scan.
    pub(crate) fn schedule_first_scan(&mut self, node: usize) {
        if !self.default_gate {
            return;
        }
        let is_late = self.is_fault_phase() && self.rng.per_mille(200);
        let first_us = self.rng.within(1_000, if is_late { 2_000_000 } else { 50_000 });
        self.machines[node].equipment.last_scan = None;
        self.machines[node].equipment.units = self.gated_units(node);
        self.daemons[node].next_scan = self.now(node).plus(Duration::from_micros(first_us));
    }

    /// Tells the runner whether the database overstates the capabilities of its node.
    pub(crate) fn compare_capabilities(&mut self, node: usize, state: &ClusterState) {
        let Some(member) = state.nodes.get(&id(node)).filter(|_| self.default_gate) else { return };
        let matches_record = !member.capabilities.overstates(&self.capabilities(node));
        self.daemons[node].runner.set_protection_matches_record(matches_record);
        if member.capabilities.storage.as_ref() == Some(&self.machines[node].equipment.scan_storage()) {
            self.oracle.record_storage_use(self.now_us, node);
        }
    }

    /// Scans the node's storage if that is due, and reports the capabilities until the database contains them.
    pub(crate) fn report_capabilities(&mut self, node: usize) {
        let now = self.now(node);
        if !self.default_gate || now < self.daemons[node].next_scan {
            return;
        }
        let units = self.gated_units(node);
        let equipment = &mut self.machines[node].equipment;
        equipment.units = units;
        equipment.last_scan = Some(equipment.scan_storage());
        let (state, capabilities) = (self.daemons[node].state.clone(), self.capabilities(node));
        let Some(member) = state.nodes.get(&id(node)) else { return };
        let matches_record = !member.capabilities.overstates(&capabilities);
        self.with_runner(node, |runner| runner.set_protection_matches_record(matches_record));
        let is_known = member.capabilities == capabilities;
        self.daemons[node].next_scan = now.plus(if is_known { SCAN_INTERVAL } else { REPORT_RETRY_DELAY });
        if !is_known && !self.daemons[node].is_reporting_capabilities() {
            self.queue_write(node, Command::ReportCapabilities { node: id(node), capabilities }, None);
        }
    }

    /// Detaches shared storage from a machine, or mounts a network file system again.
    pub(crate) fn change_storage(&mut self, node: usize) {
        let configured: Vec<SharedStorage> =
            self.machines[node].equipment.configured.iter().copied().collect();
        if configured.is_empty() {
            return;
        }
        let storage = configured[self.rng.index(configured.len())];
        let (machine, daemon) = (&mut self.machines[node], &mut self.daemons[node]);
        if machine.equipment.attached.remove(&storage) {
            self.oracle.storage_detached(node, storage);
            return;
        }
        let is_awake = daemon.up && machine.stalled_until_us.max(daemon.frozen_until_us) <= self.now_us;
        if storage == SharedStorage::Disk || (machine.up && !is_awake) {
            return;
        }
        machine.equipment.attached.insert(storage);
        self.oracle.storage_attached(node, storage);
        if is_awake {
            self.daemons[node].next_scan = Moment::default();
            self.report_capabilities(node);
        }
    }
}
