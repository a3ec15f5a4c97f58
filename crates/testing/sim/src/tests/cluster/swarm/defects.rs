//! The faults of replicated databases, and the administrator's response to their reports.
//!
//! Some faults are permanent, and the administrator repairs only what a report names. The oracle "available" requires that
//! every replica streams in the end, so each state must end by itself or in a report with a remedy that works.

use super::asset::{Asset, Kind};
use super::features::Choices as _;
use super::server::Phase;
use super::statistics::Situation;
use crate::tests::cluster::specification::id;
use crate::tests::cluster::world::World;
use model::stored::ReplicationReport;

/// The longest crash recovery.
const RECOVERY_MAX_US: u64 = 20_000_000;

/// The time after the last fault for which the administrator leaves a problem to the cluster.
const RESPONSE_DELAY_US: u64 = 8_000_000;

/// The same from the beginning of the recovery. Each failure of a broken database counts as another fault.
const RESPONSE_DELAY_MAX_US: u64 = 90_000_000;

/// The part of a message that names [`Defect::RefusedClients`].
const REFUSAL: &str = "accepts no connections";

/// A permanent defect of one host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Defect {
    /// One database accepts no connections, as without its locale.
    RefusedClients,
    /// The archive does not respond.
    BlockedArchive,
}

#[derive(Debug, Clone, Copy)]
enum DatabaseFault {
    /// The server refuses connections while it recovers.
    CrashSession,
    /// The same, but the recovery makes no progress.
    HangRecovery,
    ExitServer,
    /// A replica no longer starts.
    DamageData,
    /// All instances need a restart.
    ChangeSetting,
    /// The administrator replaces the data of an intact replica.
    RequestClone,
    Add(Defect),
}

const DATABASE_FAULTS: [DatabaseFault; 8] = [
    DatabaseFault::CrashSession,
    DatabaseFault::HangRecovery,
    DatabaseFault::ExitServer,
    DatabaseFault::DamageData,
    DatabaseFault::ChangeSetting,
    DatabaseFault::RequestClone,
    DatabaseFault::Add(Defect::RefusedClients),
    DatabaseFault::Add(Defect::BlockedArchive),
];

impl World {
    pub(super) fn has_defect(&self, node: usize, asset: Asset, defect: Defect) -> bool {
        self.swarm.data.defects.contains(&(self.swarm.nodes[node].host, asset, defect))
    }

    fn list_databases(&self, node: usize) -> Vec<Asset> {
        let present = self.swarm.nodes[node].kernel.activations.iter().map(|activation| activation.asset);
        present.filter(|asset| asset.kind == Kind::Replicated).collect()
    }

    /// Returns `None` if the node has no database that the chosen fault applies to.
    pub(super) fn break_database(&mut self, node: usize) -> Option<()> {
        let (asset, fault) = (self.rng.choose(&self.list_databases(node))?, self.rng.one_of(DATABASE_FAULTS));
        let until_us = self.now_us + self.rng.within(50_000, RECOVERY_MAX_US);
        (self.server(node, asset)?.phase == Phase::Accepting).then_some(())?;
        match fault {
            DatabaseFault::CrashSession => self.server_mut(node, asset).phase = Phase::Recovering(until_us),
            DatabaseFault::HangRecovery => self.server_mut(node, asset).phase = Phase::Hung,
            DatabaseFault::ExitServer => self.stop_server(node, asset),
            DatabaseFault::DamageData => {
                self.stream_source(node, asset)?;
                self.directory_mut(node, asset).is_damaged = true;
                self.stop_server(node, asset);
            }
            DatabaseFault::ChangeSetting => {
                let activations =
                    self.swarm.nodes.iter_mut().filter_map(|it| it.kernel.activation_mut(asset));
                activations.for_each(|it| it.server.needs_restart = it.server.phase != Phase::Stopped);
            }
            DatabaseFault::RequestClone => self.request_clone(node, asset),
            DatabaseFault::Add(defect) => {
                self.swarm.data.defects.insert((self.swarm.nodes[node].host, asset, defect));
            }
        }
        self.record(node, format!("{asset}: {fault:?}"));
        Some(())
    }

    fn request_clone(&mut self, node: usize, asset: Asset) {
        let resources = self.swarm.nodes[node].monitors.values_mut().flat_map(|it| it.resources.values_mut());
        resources.filter(|it| it.asset == asset).for_each(|it| it.supervision.is_clone_requested = true);
    }

    fn latest_report(&self, node: usize, asset: Asset) -> Option<&ReplicationReport> {
        let state = &self.swarm.nodes[node];
        let mut resources = state.monitors.get(&state.supervisor.monitor?)?.resources.values();
        resources.find(|resource| resource.asset == asset)?.supervision.report.as_ref()
    }

    /// Whether the leader's record of failures says that the database on `node` has refused clients.
    fn has_refused_clients(&self, leader: usize, node: usize) -> bool {
        let mut failures = self.daemons[leader].state.groups.values().flat_map(|group| &group.failures);
        failures.any(|failure| failure.node == id(node) && failure.reason.contains(REFUSAL))
    }

    /// Follows the remedies in the reports of the instances, and in their failures.
    pub(super) fn repair_databases(&mut self, leader: usize, recovery_began_us: u64) {
        let latest_us = recovery_began_us + RESPONSE_DELAY_MAX_US;
        if self.now_us < latest_us.min(self.swarm.disturbed_until_us + RESPONSE_DELAY_US) {
            return;
        }
        for node in self.current_nodes().collect::<Vec<_>>() {
            for asset in self.list_databases(node) {
                let problem = self.latest_report(node, asset).and_then(|report| report.problem.clone());
                let (host, problem) = (self.swarm.nodes[node].host, problem.unwrap_or_default());
                if problem.contains(REFUSAL) || self.has_refused_clients(leader, node) {
                    self.swarm.data.defects.remove(&(host, asset, Defect::RefusedClients));
                }
                if problem.contains("check the WAL archive") {
                    self.swarm.data.defects.remove(&(host, asset, Defect::BlockedArchive));
                } else if problem.contains("steadfast group reclone") {
                    self.request_clone(node, asset);
                    self.swarm.statistics.count(Situation::CloneRemedyFollowed);
                } else if problem.contains("move the directory away") && self.serving_node(asset).is_some() {
                    self.remove_directory(node, asset);
                }
            }
        }
    }

    /// Checks that each instance of a database is its primary or streams, and that none has work left.
    pub(super) fn check_replicas(&self) -> Result<(), String> {
        for node in self.current_nodes() {
            for asset in self.list_databases(node) {
                let is_settled = (self.is_serving(node, asset) || self.stream_source(node, asset).is_some())
                    && !self.has_defect(node, asset, Defect::RefusedClients)
                    && self.server(node, asset).is_some_and(|server| !server.needs_restart);
                if !is_settled {
                    let (name, report) = (self.node_name(node), self.latest_report(node, asset));
                    return Err(format!("{asset} is not replicated to {name}, which reports {report:?}"));
                }
            }
        }
        Ok(())
    }
}
