//! The lease gate of this node, if the machine permits one.
//!
//! Where it does not, everything here does nothing: the groups fall back to the bound of their processes, and
//! the database says so ([`Gates::means`]), which is what a successor goes by.

use super::keeper::Kept;
use super::lifetimes::Lifetimes;
use super::storage::{Storage, with_lost_disks};
use super::units::Units;
use crate::node::Node;
use execution::Target;
use lease_gate::{Choice, Gate, GateError, Kind, Look, Looker};
use model::stored::{Actor, ClusterState, Command, GateKind, NodeMeans, StorageReach};
use model::{Moment, NodeId};
use node_data::clock;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The gate, or why there is none.
pub struct Gates {
    node: String,
    gate: Option<Gate>,
    /// Why there is none, or what it does not cover.
    uncovered: Vec<String>,
    /// The process that holds the gate while there is no daemon.
    kept: Kept,
    /// Where the processes of a resource are.
    cgroups: Option<PathBuf>,
    /// The services of systemd, if they can be gated.
    units: Option<Units>,
    /// This machine is a virtual one.
    guest: bool,
    lifetimes: Lifetimes,
    /// The storage that programs here can write to, as far as it was looked at.
    storage: Option<StorageReach>,
}

impl Gates {
    /// The gates of a node with this local socket.
    pub fn new(node: &str, socket: &Path) -> Self {
        Self {
            node: node.to_owned(),
            gate: None,
            uncovered: Vec::new(),
            kept: Kept::beside(socket),
            cgroups: None,
            units: None,
            guest: lease_gate::is_guest(),
            lifetimes: Lifetimes::default(),
            storage: None,
        }
    }

    /// The lifetimes of addresses, beneath the gate.
    pub fn lifetimes(&self) -> &Lifetimes {
        &self.lifetimes
    }

    /// Where the cgroups of resources are, if there are any.
    pub fn put_cgroups(&mut self, folder: Option<PathBuf>, run_dir: &Path) {
        self.units = folder.as_deref().and_then(|cgroup| Units::find(cgroup, run_dir));
        self.cgroups = folder;
    }

    /// Opens the gate, or takes over the one that stands.
    pub fn open(&mut self) {
        let held = self.kept.find();
        match Gate::open_or_adopt(&self.node, Choice::Best, held) {
            Ok((gate, coverage)) => {
                let uncovered = coverage.uncovered.into_iter();
                self.uncovered = uncovered.map(|one| format!("{}: {}", one.interface, one.why)).collect();
                self.kept.is_for(&gate);
                self.gate = Some(gate);
            }
            Err(error) => {
                tracing::warn!(%error, "there is no lease gate on this node");
                self.uncovered = vec![error.to_string()];
            }
        }
    }

    /// The problems for which other nodes must not rely on the gate, in sentences.
    fn problems(&self) -> Vec<String> {
        self.uncovered.iter().cloned().chain(self.kept.problem()).collect()
    }

    /// A handle that finds interfaces without the gate, if there is a gate.
    fn looker(&self) -> Option<Looker> {
        let looker = self.gate.as_ref()?.looker();
        looker.inspect_err(|error| tracing::warn!(%error, "it cannot be seen where the gate is missing")).ok()
    }

    /// The gate is put where a look has found that it is missing; what cannot be covered.
    fn covered(&mut self, look: Result<Look, GateError>) -> Vec<String> {
        let Some(gate) = &mut self.gate else { return self.problems() };
        self.uncovered = match look.and_then(|look| gate.covered(look)) {
            Ok(coverage) => {
                coverage.uncovered.into_iter().map(|one| format!("{}: {}", one.interface, one.why)).collect()
            }
            Err(error) => vec![error.to_string()],
        };
        self.problems()
    }

    /// The gate, and who keeps it.
    pub(super) fn keeping(&mut self) -> (Option<&Gate>, &mut Kept) {
        (self.gate.as_ref(), &mut self.kept)
    }

    /// The gates on which a successor may rely.
    pub fn means(&self) -> NodeMeans {
        let covered = self.gate.as_ref().filter(|_| self.problems().is_empty());
        let kind = covered.map(Gate::kind);
        let units = self.units.as_ref().filter(|_| kind == Some(Kind::Bpf));
        NodeMeans {
            sbd: false,
            gate: kind.map(|kind| match kind {
                Kind::Bpf => GateKind::Bpf,
                Kind::Nftables => GateKind::Nftables,
            }),
            guest: self.guest,
            cgroup_gate: kind == Some(Kind::Bpf) && self.cgroups.is_some(),
            watchdog: None, // is no gate, and told by `watchdog`
            storage: self.storage.clone(),
            units: units.map(|units| units.covered.clone()),
            socket_units: units.map(|units| units.socket_activated.clone()).unwrap_or_default(),
        }
    }

    /// Opens gates: sessions of an earlier generation are ended first. What was `found` running goes on as it
    /// was, where its gate has not closed since.
    pub fn open_for(&mut self, targets: &[Target], until: Moment, found: bool) -> Result<(), String> {
        let stands = if found { self.open_addresses() } else { Vec::new() };
        for target in targets {
            if let Target::Address(address) = target
                && !stands.contains(address)
            {
                self.shut(target, *address).map_err(|error| error.to_string())?;
            }
        }
        for target in targets {
            if let (Target::Unit(id), Some(units)) = (target, &mut self.units) {
                // A previous daemon may have gated an adopted cgroup, and that gate is about to close.
                units.read_note(id);
            }
            self.set(target, deadline(until)).map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Closes the gate of an address, and ends its sessions.
    fn shut(&mut self, target: &Target, address: IpAddr) -> Result<(), GateError> {
        self.set(target, 0)?;
        if let Err(error) = lease_gate::destroy_sockets(address) {
            tracing::warn!(%error, %address, "sessions of an earlier owner may be left");
        }
        Ok(())
    }

    /// The addresses whose gates are open now.
    fn open_addresses(&mut self) -> Vec<IpAddr> {
        let now = lease_gate::boot_now_ns();
        let standing = self.gate.as_mut().and_then(|gate| gate.standing().ok()).unwrap_or_default();
        let open = standing.into_iter().filter(|one| one.deadline_boot_ns > now);
        open.map(|one| one.address).collect()
    }

    /// Moves deadlines on; the kernel itself takes away what is `up` at the same time.
    pub fn renew(&mut self, targets: &[Target], up: &[IpAddr], until: Moment) {
        for target in targets {
            if let Err(error) = self.renew_one(target, until) {
                // It closes by itself, and the group is stopped and started anew.
                tracing::warn!(%error, ?target, "a gate cannot be renewed");
            }
        }
        self.lifetimes.extend(up, until);
    }

    fn renew_one(&mut self, target: &Target, until: Moment) -> Result<(), GateError> {
        match self.set(target, deadline(until)) {
            // It had timed out just before (its time is rounded down). The lease goes on, so nobody else has
            // had the address; one that has ended opens nothing.
            Err(GateError::Expired { address }) => {
                self.shut(target, address)?;
                self.set(target, deadline(until))
            }
            other => other,
        }
    }

    /// Closes gates at once.
    pub fn close(&mut self, targets: &[Target]) {
        for target in targets {
            if let Err(error) = self.set(target, 0) {
                tracing::warn!(%error, ?target, "a gate cannot be closed; it closes at its deadline");
            }
        }
    }

    /// Takes gates away: nothing that they were in front of is here any more.
    pub fn remove(&mut self, targets: &[Target]) {
        for target in targets {
            let path = self.path(target);
            let Some(gate) = &mut self.gate else { return };
            if let (Target::Unit(id), Some(units)) = (target, &mut self.units)
                && let Some(adopted) = units.forget(id).filter(|adopted| adopted.is_gated)
                && let Err(error) = gate.remove_cgroup(&adopted.cgroup)
            {
                tracing::warn!(%error, ?target, "cannot remove the gate of an adopted service");
            }
            let removed = match (target, path.filter(|_| gate.kind() == Kind::Bpf)) {
                (Target::Address(address), _) => gate.remove(*address),
                (Target::Processes(_) | Target::Unit(_), Some(path)) => gate.remove_cgroup(&path),
                (Target::Processes(_) | Target::Unit(_), None) => Ok(()),
            };
            if let Err(error) = removed {
                tracing::warn!(%error, ?target, "a gate cannot be taken away");
            }
        }
    }

    fn path(&self, target: &Target) -> Option<PathBuf> {
        match target {
            Target::Address(_) => None,
            Target::Processes(id) => Some(self.cgroups.as_ref()?.join(id.file_name())),
            Target::Unit(id) => Some(self.units.as_ref()?.slice(id)),
        }
    }

    fn set(&mut self, target: &Target, deadline_ns: u64) -> Result<(), GateError> {
        let path = self.path(target);
        let Some(gate) = &mut self.gate else { return Ok(()) };
        if let (Target::Unit(id), Some(units)) = (target, &mut self.units)
            && let Some(adopted) = units.adopted(id)
        {
            // Without this gate the service runs on, and the database shows that it is not covered.
            adopted.is_gated = gate.set_cgroup(&adopted.cgroup, deadline_ns).is_ok();
        }
        // The gate of nftables is in front of addresses alone.
        match (target, path.filter(|_| gate.kind() == Kind::Bpf)) {
            (Target::Address(address), _) => gate.set(*address, deadline_ns),
            (Target::Processes(_) | Target::Unit(_), Some(path)) => {
                // Its processes are started in it, so it has to be there before them.
                let _ = std::fs::create_dir_all(&path);
                gate.set_cgroup(&path, deadline_ns)
            }
            (Target::Processes(_) | Target::Unit(_), None) => Ok(()),
        }
    }
}

/// Between two looks at whether all interfaces are covered.
const LOOK: Duration = Duration::from_secs(1);

/// And while the database does not say yet what guards this node, which keeps groups from it.
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// Covers new interfaces, and keeps the database told of what guards this node, for ever.
pub async fn maintain(node: Arc<Node>) {
    let mut told = Vec::new();
    let mut looker = None;
    let mut storage = StorageWatch::default();
    if node.running.means().guest {
        let limit = node.timers().in_flight;
        let limit_ms = u64::try_from(limit.as_millis()).unwrap_or(u64::MAX);
        let limit_ms = node.state().spec.assume_pause_below_ms.unwrap_or(limit_ms);
        node.log.raise(events::GuestPausesNotCovered { limit_ms });
    }
    loop {
        super::keeper::see_to_it(&node).await;
        let problems = cover(&node, &mut looker).await;
        if problems != told {
            for problem in &problems {
                tracing::warn!(problem, "the lease gate does not cover everything");
            }
            told = problems;
        }
        storage.look(&node).await;
        let services = super::with(&node, |runner| runner.services_online());
        if let Some(units) = &mut node.running.lock().gates.units {
            units.scan(services.unwrap_or_default());
        }
        let pause = if report(&node).await { LOOK } else { LOOK_AGAIN };
        tokio::select! {
            () = clock::beat(pause) => {}
            () = super::keeper::ended(&node) => {}
        }
    }
}

/// Covers what is not covered; what cannot be.
async fn cover(node: &Node, kept: &mut Option<Looker>) -> Vec<String> {
    let looker = kept.take().or_else(|| node.running.lock().gates.looker());
    if let Some(mut looker) = looker
        // It waits for a lock of the kernel.
        && let Ok((look, looker)) = tokio::task::spawn_blocking(move || (looker.look(), looker)).await
    {
        *kept = Some(looker);
        return node.running.lock().gates.covered(look);
    }
    node.running.lock().gates.problems()
}

/// The storage of this node, as it was seen and told last.
#[derive(Default)]
struct StorageWatch {
    storage: Storage,
    /// The disks that this daemon has seen.
    disks: BTreeSet<String>,
    /// The shared storage that was told of.
    told: Option<String>,
}

impl StorageWatch {
    /// Looks for changes, and tells of storage that other machines have too, if that is new.
    async fn look(&mut self, node: &Node) {
        let mut storage = std::mem::take(&mut self.storage);
        let look = scheduling::run_ordinary(move || {
            storage.look();
            storage
        });
        let Ok(storage) = look.await else { return };
        let state = node.state();
        let others = state.nodes.iter().filter(|(id, _)| Some(**id) != node.id());
        let others: Vec<&StorageReach> =
            others.filter_map(|(_, other)| other.means.storage.as_ref()).collect();
        let is_elsewhere =
            |disk: &str| others.iter().any(|it| it.used.contains(disk) || it.unused.contains(disk));
        let reach = storage.reach().cloned();
        let reach = reach.map(|reach| with_lost_disks(reach, &mut self.disks, is_elsewhere));
        node.running.lock().gates.storage = reach;
        self.storage = storage;
        let reported = node.running.means().storage;
        let member = node.id().and_then(|id| Some((id, state.nodes.get(&id)?)));
        let Some((id, _)) = member.filter(|(_, member)| member.means.storage == reported) else { return };
        let has_all = state.nodes.values().all(|member| member.means.storage.is_some());
        let shared = state.shared_storage(id).filter(|_| has_all);
        if let Some(storage) = shared.clone().filter(|_| shared != self.told) {
            node.log.raise(events::StorageShared { storage });
        }
        self.told = shared;
    }
}

/// The daemon stops in order. If nothing is gated any more, nothing has to be kept for the next one.
pub fn dismiss_keeper(node: &Node) {
    let gates = &mut node.running.lock().gates;
    let nothing = gates.gate.as_mut().is_none_or(|gate| gate.standing().is_ok_and(|all| all.is_empty()));
    if nothing {
        gates.kept.dismiss_for_good();
    }
}

/// Sees to it that the database says what guards this node; whether it does.
pub(super) async fn report(node: &Arc<Node>) -> bool {
    let (Some(id), state, mut means) = (node.id(), node.state(), node.running.means()) else { return false };
    if !state.speaks(2) {
        (means.storage, means.units) = (None, None);
    }
    if !state.speaks(3) {
        means.socket_units.clear();
    }
    let Some(member) = state.nodes.get(&id) else { return false };
    super::with(node, |runner| runner.keeps_its_word(!member.means.promise_more_than(&means)));
    if member.means == means {
        return true;
    }
    let actor = Actor::Node(node.name().clone());
    // Without a majority it is tried again at the next look.
    let _ = node.write(actor, Command::ReportMeans { node: id, means }).await;
    false
}

/// Whether this node has what the database says that it has.
pub(super) fn keeps_its_word(node: &Node, id: NodeId, state: &ClusterState) -> bool {
    let means = node.running.means();
    state.nodes.get(&id).is_none_or(|member| !member.means.promise_more_than(&means))
}

fn deadline(until: Moment) -> u64 {
    u64::try_from(until.0.as_nanos()).unwrap_or(u64::MAX)
}
