//! The equipment of a machine on which takeovers depend, and its node's reports of it, as `node_runtime::running::gates`
//! makes them.
//!
//! Storage is shared in two ways: a disk of a storage network, which nodes know by its identity, and a file system of a
//! server, which any machine may mount.
//!
//! A node that is lost within the second in which new storage appears is judged without it (docs/design, "Leases and
//! gates"). That second is left out here: a daemon sees new storage at once, and programs that run already use it once the
//! database shows it. Programs that start later use it from their start.
//!
//! A disk that a machine has lost does not return to it, because the product does not cover that: meanwhile the disk counts as
//! another node's own, and a program there that nothing could stop may still write to it.

use crate::tests::cluster::clock::Dice;
use crate::tests::cluster::specification::id;
use crate::tests::cluster::watchdog::{GRANULARITY, TIMEOUT};
use crate::tests::cluster::world::{Kind, World};
use model::Moment;
use model::stored::{ClusterState, Command, GateKind, NodeMeans, StorageReach, WatchdogRecord};
use std::collections::BTreeSet;
use std::time::Duration;

/// Between two looks of a node at its storage, as in the daemon.
const LOOK: Duration = Duration::from_secs(1);

/// The same while the database does not have what the node reported.
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// Storage that several machines can write to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SharedStorage {
    Disk,
    Mount,
}

/// The hardware of a machine that protects its groups, and the shared storage that it reaches.
#[derive(Debug, Clone, Default)]
pub(crate) struct Equipment {
    /// The kernel has gates, of addresses and processes.
    pub(crate) has_gate: bool,
    pub(crate) has_watchdog: bool,
    /// What it reaches when nothing is broken.
    given: BTreeSet<SharedStorage>,
    /// What it reaches now.
    pub(crate) attached: BTreeSet<SharedStorage>,
    /// The storage that its daemon saw last; none: this life of the daemon has not looked yet.
    seen: Option<StorageReach>,
}

impl Equipment {
    /// The equipment of all machines of a world.
    pub(crate) fn of_machines(dice: &mut Dice, kind: &Kind) -> Vec<Self> {
        if !kind.default_gate {
            let same = Self { has_gate: true, has_watchdog: kind.watched, ..Self::default() };
            return vec![same; kind.nodes];
        }
        let shared = match dice.within(0, 4) {
            0 => vec![],
            1 => vec![SharedStorage::Disk],
            2 => vec![SharedStorage::Mount],
            _ => vec![SharedStorage::Disk, SharedStorage::Mount],
        };
        let mut machine = || {
            let given: BTreeSet<_> = shared.iter().copied().filter(|_| dice.per_mille(750)).collect();
            let (has_gate, has_watchdog) = (dice.per_mille(800), dice.per_mille(500));
            Self { has_gate, has_watchdog, attached: given.clone(), given, seen: None }
        };
        (0..kind.nodes).map(|_| machine()).collect()
    }

    /// The storage in reach, as a look at the machine shows it.
    fn reach(&self) -> StorageReach {
        let names = |name: &str, storage| {
            self.attached.contains(&storage).then(|| name.to_owned()).into_iter().collect()
        };
        StorageReach {
            // Hypervisors give the system disks of all guests the same identity.
            used: BTreeSet::from(["QEMU_QM00001".to_owned()]),
            unused: names("naa.60014", SharedStorage::Disk),
            shared: names("/srv (nfs4)", SharedStorage::Mount),
        }
    }
}

impl World {
    /// The means of a node, as its daemon knows them now.
    pub(crate) fn means(&self, node: usize) -> NodeMeans {
        let ms = |span: Duration| u64::try_from(span.as_millis()).unwrap();
        let watchdog = WatchdogRecord { timeout_ms: ms(TIMEOUT), granularity_ms: ms(GRANULARITY) };
        let Equipment { has_gate, has_watchdog, seen, .. } = &self.machines[node].equipment;
        let is_promised = *has_watchdog && (!self.default_gate || self.daemons[node].has_fed);
        NodeMeans {
            gate: has_gate.then_some(if self.timeouts { GateKind::Nftables } else { GateKind::Bpf }),
            cgroup_gate: *has_gate && !self.timeouts,
            watchdog: is_promised.then_some(watchdog),
            storage: seen.clone(),
            ..NodeMeans::default()
        }
    }

    /// A life of a daemon begins, and will look at its storage soon; late, where a disk does not answer.
    pub(crate) fn begin_reports(&mut self, node: usize) {
        if !self.default_gate {
            return;
        }
        let is_late = self.is_bad() && self.dice.per_mille(200);
        let first_us = self.dice.within(1_000, if is_late { 2_000_000 } else { 50_000 });
        self.machines[node].equipment.seen = None;
        self.daemons[node].looks_at_means = self.now(node).plus(Duration::from_micros(first_us));
    }

    /// The runner hears whether the database promises more of its node than there is.
    pub(crate) fn compare_means(&mut self, node: usize, state: &ClusterState) {
        let Some(member) = state.nodes.get(&id(node)).filter(|_| self.default_gate) else { return };
        let keeps_its_word = !member.means.overstates(&self.means(node));
        self.daemons[node].runner.set_protection_matches_record(keeps_its_word);
        if member.means.storage.as_ref() == Some(&self.machines[node].equipment.reach()) {
            self.oracle.puts_storage_to_use(self.now_us, node);
        }
    }

    /// A node looks at its storage when that is due, and reports its means until the database has them.
    pub(crate) fn report_means(&mut self, node: usize) {
        let now = self.now(node);
        if !self.default_gate || now < self.daemons[node].looks_at_means {
            return;
        }
        let equipment = &mut self.machines[node].equipment;
        equipment.seen = Some(equipment.reach());
        let (state, means) = (self.daemons[node].state.clone(), self.means(node));
        let Some(member) = state.nodes.get(&id(node)) else { return };
        let keeps_its_word = !member.means.overstates(&means);
        self.with(node, |runner| runner.set_protection_matches_record(keeps_its_word));
        let is_known = member.means == means;
        self.daemons[node].looks_at_means = now.plus(if is_known { LOOK } else { LOOK_AGAIN });
        if !is_known && !self.daemons[node].writes_its_means() {
            self.write_soon(node, Command::ReportMeans { node: id(node), means }, None);
        }
    }

    /// A machine loses shared storage, or has a file system mounted again.
    pub(crate) fn change_storage(&mut self, node: usize) {
        let given: Vec<SharedStorage> = self.machines[node].equipment.given.iter().copied().collect();
        if given.is_empty() {
            return;
        }
        let storage = given[self.dice.one_of(given.len())];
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
            self.daemons[node].looks_at_means = Moment::default();
            self.report_means(node);
        }
    }
}
