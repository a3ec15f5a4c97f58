//! The lease gate of this node, if the machine supports one.
//!
//! Without a gate, all gate operations are no-ops, and the groups fall back to the takeover bound of their processes.
//! The database records this ([`Gates::capabilities`]), and a successor derives its takeover delay from that record.

use super::LocalResources;
use super::gate_deadlines::GateDeadlines;
use super::keeper::KeeperState;
use super::lifetimes::Lifetimes;
use super::storage::{StorageScanner, with_lost_disks};
use super::units::Units;
use crate::config::Config;
use crate::tickle::TickleQueue;
use execution::Target;
use execution::runner::{Enforcement, Enforcer};
use lease_gate::{BackendChoice, BackendKind, Gate, GateError, InterfaceScan, InterfaceScanner};
use model::stored::{
    Actor, ClusterState, Command, GateKind, ImageRecord, NodeCapabilities, StartedImage, StorageReach,
};
use model::{Moment, NodeId};
use node_data::clock;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The lease gate, or the reasons why there is none.
pub struct Gates {
    node: String,
    /// Whether the node may install a gate and destroy sockets.
    owns_machine: bool,
    gate: Option<Gate>,
    deadlines: GateDeadlines,
    /// The reason why there is no gate, or the interfaces that it does not cover.
    uncovered: Vec<String>,
    /// The process that holds the gate while there is no daemon.
    keeper: KeeperState,
    /// The directory of the resources' cgroups.
    cgroups: Option<PathBuf>,
    /// The directory of the cgroups that have resource limits. It is set together with `cgroups`.
    limited_cgroups: Option<PathBuf>,
    /// The systemd services, if they can be gated.
    units: Option<Units>,
    pub(super) holes: super::gate_holes::GateHoles,
    /// This machine is a virtual machine.
    guest: bool,
    lifetimes: Lifetimes,
    tickles: TickleQueue,
    /// The storage that programs on this node can write to, as of the latest scan.
    storage: Option<StorageReach>,
    /// The container images on this node, which are reported with the capabilities. `None` until the first lookup.
    images: Option<BTreeMap<String, ImageRecord>>,
    started_images: BTreeMap<String, StartedImage>,
    /// The interface of each cluster address, which is reported in the same way.
    interfaces: Option<BTreeMap<IpAddr, String>>,
    /// This node's own addresses. They are never gated, and get no lifetime.
    exempt: BTreeSet<IpAddr>,
}

impl Gates {
    /// Creates the state for a node. The gate is not installed yet.
    pub fn new(config: &Config, tickles: TickleQueue) -> Self {
        let owns_machine = config.platform.owns_machine();
        Self {
            node: config.node.to_string(),
            owns_machine,
            gate: None,
            deadlines: GateDeadlines::default(),
            uncovered: Vec::new(),
            keeper: KeeperState::next_to(&config.socket),
            cgroups: None,
            limited_cgroups: None,
            units: None,
            holes: Default::default(),
            guest: owns_machine && lease_gate::is_guest(),
            lifetimes: Lifetimes::default(),
            tickles,
            storage: (!owns_machine).then(StorageReach::default),
            images: None,
            started_images: BTreeMap::new(),
            interfaces: None,
            exempt: BTreeSet::new(),
        }
    }

    pub(super) fn set_images(
        &mut self,
        images: BTreeMap<String, ImageRecord>,
        started: BTreeMap<String, StartedImage>,
    ) {
        (self.images, self.started_images) = (Some(images), started);
    }

    pub(super) fn set_interfaces(&mut self, interfaces: BTreeMap<IpAddr, String>) {
        self.interfaces = Some(interfaces);
    }

    /// Sets the addresses that are never gated, and removes their gates. Returns those that were not exempt before.
    pub(super) fn set_exempt(&mut self, addresses: BTreeSet<IpAddr>) -> Vec<IpAddr> {
        let added: Vec<IpAddr> = addresses.difference(&self.exempt).copied().collect();
        self.exempt = addresses;
        self.remove(&added.iter().copied().map(Target::Address).collect::<Vec<_>>());
        added
    }

    /// The kernel lifetimes of the virtual IPs.
    pub fn lifetimes(&self) -> &Lifetimes {
        &self.lifetimes
    }

    /// Sets the directory of the resources' cgroups, if cgroups are available.
    pub fn set_cgroup_dir(&mut self, dir: Option<PathBuf>, run_dir: &Path) {
        self.units = dir.as_deref().and_then(|cgroup| Units::find(cgroup, run_dir));
        self.limited_cgroups = dir.as_deref().map(process::Cgroup::limited_dir);
        self.cgroups = dir;
    }

    /// Installs the gate, or adopts the one that a previous daemon left.
    pub fn install(&mut self) {
        if !self.owns_machine {
            return;
        }
        let held = self.keeper.adopt_existing();
        match Gate::open_or_adopt(&self.node, BackendChoice::Best, held) {
            Ok((gate, coverage)) => {
                let uncovered = coverage.uncovered.into_iter();
                self.uncovered = uncovered.map(|gap| format!("{}: {}", gap.interface, gap.reason)).collect();
                self.keeper.set_gate(&gate);
                self.gate = Some(gate);
            }
            Err(error) => {
                tracing::warn!(%error, "the lease gate is not available on this node");
                self.uncovered = vec![error.to_string()];
            }
        }
    }

    /// The reasons why other nodes must not rely on the gate.
    fn problems(&self) -> Vec<String> {
        self.uncovered.iter().cloned().chain(self.keeper.problem()).collect()
    }

    /// A handle that finds interfaces without the gate, if there is a gate.
    fn scanner(&self) -> Option<InterfaceScanner> {
        let scanner = self.gate.as_ref()?.interface_scanner();
        scanner.inspect_err(|error| tracing::warn!(%error, "cannot scan for ungated interfaces")).ok()
    }

    /// Attaches the gate where a scan found it missing. Returns the remaining problems.
    fn apply_scan(&mut self, scan: Result<InterfaceScan, GateError>) -> Vec<String> {
        let Some(gate) = &mut self.gate else { return self.problems() };
        self.uncovered = match scan.and_then(|scan| gate.apply_scan(scan)) {
            Ok(coverage) => {
                if coverage.cgroups_repaired > 0 {
                    tracing::warn!(
                        cgroups = coverage.cgroups_repaired,
                        "restored gates that another program had detached"
                    );
                }
                coverage
                    .uncovered
                    .into_iter()
                    .map(|gap| format!("{}: {}", gap.interface, gap.reason))
                    .collect()
            }
            Err(error) => vec![error.to_string()],
        };
        self.problems()
    }

    /// The gate and the state of its keeper process.
    pub(super) fn gate_and_keeper(&mut self) -> (Option<&Gate>, &mut KeeperState) {
        (self.gate.as_ref(), &mut self.keeper)
    }

    /// The gates on which a successor may rely.
    pub fn capabilities(&self) -> NodeCapabilities {
        let covered = self.gate.as_ref().filter(|_| self.problems().is_empty());
        let kind = covered.map(Gate::kind);
        let units = self.units.as_ref().filter(|_| kind == Some(BackendKind::Bpf));
        NodeCapabilities {
            sbd: false,
            gate: kind.map(|kind| match kind {
                BackendKind::Bpf => GateKind::Bpf,
                BackendKind::Nftables => GateKind::Nftables,
            }),
            guest: self.guest,
            cgroup_gate: kind == Some(BackendKind::Bpf) && self.cgroups.is_some(),
            watchdog: None, // filled in by the caller from the `watchdog` module
            storage: self.storage.clone(),
            images: self.images.clone().unwrap_or_default(),
            started_images: self.started_images.clone(),
            interfaces: self.interfaces.clone().unwrap_or_default(),
            gate_holes: self.holes.to_record(),
            units: units.map(|units| units.covered.clone()),
            socket_units: units.map(|units| units.socket_activated.clone()).unwrap_or_default(),
        }
    }

    /// Opens the gates of `targets` until the deadline, after resetting the connections of earlier generations. If the
    /// group was `found` running, addresses whose gates are still open keep their connections.
    pub fn open_targets(&mut self, targets: &[Target], until: Moment, found: bool) -> Result<(), GateError> {
        let still_open = if found { self.open_addresses() } else { Vec::new() };
        for target in targets {
            if let Target::Address(address) = target
                && !still_open.contains(address)
            {
                self.close_and_reset(target, *address)?;
            }
        }
        for target in targets {
            if !found {
                // A daemon that crashed has left its gate, and with it the sockets of an earlier generation.
                self.remove_cgroup_gate(target);
            }
            if let (Target::Unit(id), Some(units)) = (target, &mut self.units) {
                // A previous daemon may have gated an adopted cgroup, and that gate is about to close.
                if let Err(error) = units.read_note(id) {
                    tracing::warn!(%id, %error, "could not determine the cgroup of a service");
                }
            }
            self.set_deadline(target, to_boot_ns(until))?;
            self.deadlines.set(target, until);
        }
        Ok(())
    }

    /// Closes the gate of an address, and destroys its sockets. Their clients are reset after the gate has opened.
    /// The node's own addresses keep their connections, such as an administrator's SSH session.
    fn close_and_reset(&mut self, target: &Target, address: IpAddr) -> Result<(), GateError> {
        self.set_deadline(target, 0)?;
        if !self.owns_machine || self.exempt.contains(&address) {
            return Ok(());
        }
        match lease_gate::destroy_sockets(address) {
            Ok(destroyed) => self.tickles.add_destroyed(address, destroyed.waiting_clients),
            Err(error) => {
                tracing::warn!(%error, %address, "could not close the connections of a previous owner");
            }
        }
        Ok(())
    }

    /// The addresses whose gates are open now.
    fn open_addresses(&mut self) -> Vec<IpAddr> {
        let now = lease_gate::boot_now_ns();
        let entries = self.gate.as_mut().and_then(|gate| gate.entries().ok()).unwrap_or_default();
        let open = entries.into_iter().filter(|entry| entry.deadline_boot_ns > now);
        open.map(|entry| entry.address).collect()
    }

    /// Extends the gate deadlines, and the kernel lifetimes of the addresses in `up`, to `until`. Returns the
    /// interruption if one of the gates had closed.
    pub fn renew(&mut self, targets: &[Target], up: &[IpAddr], until: Moment) -> Option<Enforcement> {
        let mut closed = Vec::new();
        for target in targets {
            let written = self.renew_one(target, until).map_err(|error| error.to_string());
            if let Err(error) = &written {
                tracing::warn!(%error, ?target, "could not renew a gate");
            }
            if self.is_enforced(target) {
                closed.extend(self.deadlines.record_renewal(target, until, clock::moment(), written));
            }
        }
        let up: Vec<IpAddr> = up.iter().copied().filter(|address| !self.exempt.contains(address)).collect();
        self.lifetimes.extend(&up, until);
        // A gate that is still closed takes precedence over one that is open again.
        closed.into_iter().min_by_key(|enforcement| (enforcement.by == Enforcer::LateGate, enforcement.at))
    }

    /// Whether the kernel blocks a target after its deadline.
    fn is_enforced(&self, target: &Target) -> bool {
        self.gate.as_ref().is_some_and(|gate| match target {
            Target::Address(address) => !self.exempt.contains(address),
            Target::Port(..) => gate.kind() == BackendKind::Nftables || self.cgroups.is_some(),
            Target::Processes(_) | Target::LimitedProcesses(_) => {
                gate.kind() == BackendKind::Bpf && self.cgroups.is_some()
            }
            Target::Unit(_) => gate.kind() == BackendKind::Bpf && self.units.is_some(),
        })
    }

    fn renew_one(&mut self, target: &Target, until: Moment) -> Result<(), GateError> {
        match self.set_deadline(target, to_boot_ns(until)) {
            // The gate expired just before (its timeout is rounded down). The lease is still valid, so no other node
            // has had the address. With an expired lease, the deadline is in the past and opens nothing.
            Err(GateError::Expired { address }) => {
                self.deadlines.record_closed(target, clock::moment());
                self.close_and_reset(target, address)?;
                self.set_deadline(target, to_boot_ns(until))
            }
            other => other,
        }
    }

    /// Closes gates immediately.
    pub fn close(&mut self, targets: &[Target]) {
        for target in targets {
            if let Err(error) = self.set_deadline(target, 0) {
                tracing::warn!(%error, ?target, "could not close a gate; it closes at its deadline");
            }
        }
    }

    /// Removes gates whose addresses or processes no longer exist on this node. Data that is still buffered in their
    /// sockets is discarded, because it would arrive after that of the next owner.
    pub fn remove(&mut self, targets: &[Target]) {
        for target in targets {
            self.deadlines.forget(target);
            if let (Target::Unit(id), Some(units), Some(gate)) = (target, &mut self.units, &mut self.gate)
                && let Some(adopted) = units.forget(id)
                && gate.kind() == BackendKind::Bpf
                && let Err(error) = gate.remove_cgroup(&adopted.cgroup)
            {
                tracing::warn!(%error, ?target, "cannot remove the gate of an adopted service");
            }
            self.remove_cgroup_gate(target);
            let removed = match target {
                Target::Address(address) => self.remove_address_gate(*address),
                Target::Port(_, port) => self.gate.as_mut().map_or(Ok(()), |gate| gate.remove_port(*port)),
                Target::Processes(_) | Target::LimitedProcesses(_) | Target::Unit(_) => Ok(()),
            };
            if let Err(error) = removed {
                tracing::warn!(%error, ?target, "could not remove a gate");
            }
        }
    }

    fn remove_address_gate(&mut self, address: IpAddr) -> Result<(), GateError> {
        self.lifetimes.forget(address);
        // IPv6 and transparent sockets keep sending from an address that the node no longer has.
        self.close_and_reset(&Target::Address(address), address)?;
        self.gate.as_mut().map_or(Ok(()), |gate| gate.remove(address))
    }

    fn remove_cgroup_gate(&mut self, target: &Target) {
        if let Some(path) = self.cgroup_path(target)
            && let Some(gate) = self.gate.as_mut().filter(|gate| gate.kind() == BackendKind::Bpf)
            && let Err(error) = gate.remove_cgroup(&path)
        {
            tracing::warn!(%error, ?target, "could not remove a gate");
        }
    }

    /// Whether a gate that a previous daemon left for one of these targets has closed.
    pub(super) fn has_closed_gate(&mut self, targets: &[Target]) -> bool {
        let paths: Vec<PathBuf> = targets.iter().filter_map(|target| self.cgroup_path(target)).collect();
        let Some(gate) = &mut self.gate else { return false };
        let entries = gate.entries().unwrap_or_default().into_iter();
        let of_addresses = entries.filter(|entry| targets.contains(&Target::Address(entry.address)));
        let of_cgroups = paths.iter().filter_map(|path| gate.cgroup_deadline(path).ok().flatten());
        let now = lease_gate::boot_now_ns();
        of_addresses.map(|entry| entry.deadline_boot_ns).chain(of_cgroups).any(|deadline| deadline <= now)
    }

    /// The cgroups in which the processes of a service may be.
    pub(super) fn find_service_cgroups(
        &self,
        id: &resource_api::ResourceId,
        unit: Option<&str>,
    ) -> Vec<PathBuf> {
        match unit {
            Some(unit) => self.units.iter().flat_map(|units| units.find_cgroups(id, unit)).collect(),
            None => [Target::Processes, Target::LimitedProcesses]
                .iter()
                .filter_map(|it| self.cgroup_path(&it(id.clone())))
                .collect(),
        }
    }

    fn cgroup_path(&self, target: &Target) -> Option<PathBuf> {
        match target {
            Target::Address(_) => None,
            Target::Processes(id) | Target::Port(id, _) => Some(self.cgroups.as_ref()?.join(id.file_name())),
            Target::LimitedProcesses(id) => Some(self.limited_cgroups.as_ref()?.join(id.file_name())),
            Target::Unit(id) => Some(self.units.as_ref()?.slice(id)),
        }
    }

    fn set_deadline(&mut self, target: &Target, deadline_ns: u64) -> Result<(), GateError> {
        let path = self.cgroup_path(target);
        let Some(gate) = &mut self.gate else { return Ok(()) };
        if let (Target::Unit(id), Some(units)) = (target, &mut self.units)
            && let Some(adopted) = units.adopted(id)
        {
            // If this fails, the service keeps running, and the database shows that it is not covered.
            adopted.is_gated = gate.set_cgroup_deadline(&adopted.cgroup, deadline_ns).is_ok();
        }
        // The nftables gate covers only addresses and ports.
        match (target, path.filter(|_| gate.kind() == BackendKind::Bpf)) {
            (Target::Address(address), _) if self.exempt.contains(address) => Ok(()),
            (Target::Address(address), _) => gate.set_deadline(*address, deadline_ns),
            (Target::Port(_, port), None) => gate.set_port_deadline(*port, deadline_ns),
            (
                Target::Processes(_) | Target::LimitedProcesses(_) | Target::Unit(_) | Target::Port(..),
                Some(path),
            ) => {
                match gate.set_cgroup_deadline(&path, deadline_ns) {
                    // The cgroup must exist and be gated before processes are started in it.
                    Err(GateError::NoCgroup { .. }) if std::fs::create_dir_all(&path).is_ok() => {
                        gate.set_cgroup_deadline(&path, deadline_ns)
                    }
                    written => written,
                }
            }
            (Target::Processes(_) | Target::LimitedProcesses(_) | Target::Unit(_), None) => Ok(()),
        }
    }
}

/// The interval at which the gate's coverage is checked.
const POLL_INTERVAL: Duration = resource_api::unit_note::UnitNote::SCAN_INTERVAL;

/// The interval while the database has outdated capabilities for this node, which can keep groups from starting.
const REPORT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Attaches the gate to new interfaces, compares the runner's view with the actual state, and keeps this node's
/// capabilities current in the database. Never returns.
pub async fn maintain_gates(running: Arc<LocalResources>) {
    let node = &running.node;
    let mut reported = Vec::new();
    let mut scanner = None;
    let mut storage = StorageWatch::default();
    let lifetimes = running.lifetimes();
    if running.capabilities().guest {
        let limit = node.timers().in_flight;
        let limit_ms = u64::try_from(limit.as_millis()).unwrap_or(u64::MAX);
        let limit_ms =
            node.state().ok().and_then(|state| state.spec.assume_pause_below_ms).unwrap_or(limit_ms);
        node.log.raise(events::GuestPausesNotCovered { limit_ms });
    }
    loop {
        super::keeper::ensure_running(&running).await;
        let problems = cover_interfaces(&running, &mut scanner).await;
        if problems != reported {
            for problem in &problems {
                tracing::warn!(problem, "the lease gate's coverage is incomplete");
            }
            reported = problems;
        }
        if node.config.platform.owns_machine() {
            storage.rescan(&running).await;
        }
        let offset_ms = node.leader().map_or(0, |leader| node.peers(|peers| peers.clock_offset_ms(leader)));
        let services = super::with_runner(&running, |runner| {
            runner.set_leader_clock_offset(offset_ms);
            super::enforcement::compare_with_actual_state(&running.monitors, runner, &lifetimes);
            runner.services_online()
        });
        let state = node.last_known_runtime_state();
        if let Some(units) = &mut running.lock().gates.units {
            let groups = state.as_ref().map_or(&[][..], |state| &state.spec.groups);
            units.scan(groups, services.unwrap_or_default());
        }
        let interval = if report_capabilities(&running).await { POLL_INTERVAL } else { REPORT_RETRY_DELAY };
        tokio::select! {
            () = clock::next_tick(interval) => {}
            () = super::keeper::wait_for_exit(&running) => {}
        }
    }
}

/// Attaches the gate to the interfaces that lack it. Returns the remaining problems.
async fn cover_interfaces(running: &LocalResources, cached: &mut Option<InterfaceScanner>) -> Vec<String> {
    let scanner = cached.take().or_else(|| running.lock().gates.scanner());
    if let Some(mut scanner) = scanner
        // The scan blocks on a kernel lock.
        && let Ok((scan, scanner)) = scheduling::spawn_blocking(move || (scanner.scan(), scanner)).await
    {
        *cached = Some(scanner);
        return running.lock().gates.apply_scan(scan);
    }
    running.lock().gates.problems()
}

/// The storage of this node, as last scanned and reported.
#[derive(Default)]
struct StorageWatch {
    storage: StorageScanner,
    tiebreaker: super::reservations::TiebreakerDisk,
    /// The disks that this daemon has seen.
    disks: BTreeSet<String>,
    /// The shared storage that was last reported in an event.
    reported: Option<String>,
}

impl StorageWatch {
    /// Rescans the storage, and logs an event if storage shared with other machines is newly detected.
    async fn rescan(&mut self, running: &LocalResources) {
        let mut storage = std::mem::take(&mut self.storage);
        let (mut tiebreaker, state) = (std::mem::take(&mut self.tiebreaker), running.node.state());
        let scan = scheduling::run_at_normal_priority(move || {
            storage.scan();
            if let Ok(state) = state {
                tiebreaker.update(&state);
            }
            (storage, tiebreaker)
        });
        let Ok((storage, tiebreaker)) = scan.await else { return };
        let state = running.node.last_known_state().ok();
        let others =
            state.iter().flat_map(|state| &state.nodes).filter(|(id, _)| Some(**id) != running.node.id());
        let others: Vec<&StorageReach> =
            others.filter_map(|(_, other)| other.capabilities.storage.as_ref()).collect();
        let is_elsewhere =
            |disk: &str| others.iter().any(|other| other.used.contains(disk) || other.unused.contains(disk));
        let reach = storage.reach().cloned();
        let mut reach = reach.map(|reach| with_lost_disks(reach, &mut self.disks, is_elsewhere));
        if let Some(reach) = &mut reach {
            reach.unused.retain(|disk| !tiebreaker.identities().contains(disk));
        }
        self.tiebreaker = tiebreaker;
        running.lock().gates.storage = reach;
        self.storage = storage;
        let (Some(state), reported) = (state, running.capabilities().storage) else { return };
        let member = running.node.id().and_then(|id| Some((id, state.nodes.get(&id)?)));
        let Some((id, _)) = member.filter(|(_, member)| member.capabilities.storage == reported) else {
            return;
        };
        let has_all = state.nodes.values().all(|member| member.capabilities.storage.is_some());
        let shared = state.shared_storage(id).filter(|_| has_all);
        if let Some(storage) = shared.clone().filter(|_| shared != self.reported) {
            running.node.log.raise(events::StorageShared { storage });
        }
        self.reported = shared;
    }
}

/// Stops the keeper during a graceful shutdown, unless gates remain that must be held for the next daemon.
pub fn stop_keeper_if_unused(running: &LocalResources) {
    let gates = &mut running.lock().gates;
    let is_unused = gates
        .gate
        .as_mut()
        .is_none_or(|gate| !gate.has_gated_ports() && gate.entries().is_ok_and(|all| all.is_empty()));
    if is_unused {
        gates.keeper.stop_permanently();
    }
}

/// Writes this node's capabilities to the database if they differ. Returns whether the database already matched.
pub(super) async fn report_capabilities(running: &Arc<LocalResources>) -> bool {
    let node = &running.node;
    let (Some(id), Ok(state)) = (node.id(), node.state()) else { return false };
    let Some(member) = state.nodes.get(&id) else { return false };
    running.lock().gates.holes.restore_from(&member.capabilities.gate_holes);
    let mut capabilities = running.capabilities();
    if !state.supports_protocol(2) {
        (capabilities.storage, capabilities.units) = (None, None);
    }
    if !state.supports_protocol(3) {
        capabilities.socket_units.clear();
    }
    if running.lock().gates.images.is_none() {
        capabilities.images.clone_from(&member.capabilities.images);
        capabilities.started_images.clone_from(&member.capabilities.started_images);
    }
    if !state.supports_protocol(4) {
        capabilities.started_images.clear();
    }
    if running.lock().gates.interfaces.is_none() || !state.supports_protocol(3) {
        capabilities.interfaces.clone_from(&member.capabilities.interfaces);
    }
    super::with_runner(running, |runner| {
        runner.set_protection_matches_record(!member.capabilities.overstates(&capabilities));
    });
    if member.capabilities == capabilities {
        return true;
    }
    let actor = Actor::Node(node.name().clone());
    // A failed write, for example without quorum, is retried at the next poll.
    let _ = node.write(actor, Command::ReportCapabilities { node: id, capabilities }).await;
    false
}

/// Whether this node has at least the protection that the database records for it.
pub(super) fn protection_matches_record(running: &LocalResources, id: NodeId, state: &ClusterState) -> bool {
    let capabilities = running.capabilities();
    state.nodes.get(&id).is_none_or(|member| !member.capabilities.overstates(&capabilities))
}

fn to_boot_ns(until: Moment) -> u64 {
    u64::try_from(until.0.as_nanos()).unwrap_or(u64::MAX)
}
