//! The ground truth: which assets are present on each machine, and which gates are open.
//!
//! The oracle "exclusive" requires that each asset is active at most once in the cluster.

use super::asset::{Asset, Kind};
use super::server::{Phase, Server};
use super::statistics::Situation;
use crate::tests::cluster::world::World;
use execution::Target;
use model::Moment;
use resource_api::ResourceId;
use std::collections::{BTreeMap, BTreeSet};

/// An asset that is present on a machine, from the beginning of its start until the end of its stop.
#[derive(Debug)]
pub(super) struct Activation {
    pub(super) asset: Asset,
    /// The resource that started it, which determines its cgroup.
    pub(super) started_by: ResourceId,
    /// The time from which it serves clients; `None` if its start has failed or hangs.
    pub(super) ready_us: Option<u64>,
    pub(super) is_unkillable: bool,
    pub(super) is_primary: bool,
    pub(super) server: Server,
}

/// The state of a machine that a reboot clears.
#[derive(Debug, Default)]
pub(super) struct Kernel {
    pub(super) activations: Vec<Activation>,
    /// The deadline of each installed gate. Without a gate, nothing is blocked.
    gates: BTreeMap<Target, Moment>,
}

impl Activation {
    /// Returns whether the monitor of resource `id`, which is configured for `asset`, sees this activation.
    fn is_found_by(&self, id: &ResourceId, asset: Asset) -> bool {
        match asset.kind.is_found_by_cgroup() {
            true => self.asset.kind.is_found_by_cgroup() && self.started_by == *id,
            false => self.asset == asset,
        }
    }

    fn gate(&self) -> Option<Target> {
        match self.asset.kind {
            Kind::Address => Some(Target::Address(self.asset.address())),
            Kind::Volume => None,
            Kind::Unit => Some(Target::Unit(self.started_by.clone())),
            _ => Some(Target::Processes(self.started_by.clone())),
        }
    }
}

impl Kernel {
    pub(super) fn find(&mut self, id: &ResourceId, asset: Asset) -> Option<&mut Activation> {
        self.activations.iter_mut().find(|activation| activation.is_found_by(id, asset))
    }

    pub(super) fn activation(&self, asset: Asset) -> Option<&Activation> {
        self.activations.iter().find(|activation| activation.asset == asset)
    }

    pub(super) fn activation_mut(&mut self, asset: Asset) -> Option<&mut Activation> {
        self.activations.iter_mut().find(|activation| activation.asset == asset)
    }
}

impl World {
    pub(super) fn kernel(&mut self, node: usize) -> &mut Kernel {
        &mut self.swarm.nodes[node].kernel
    }

    pub(super) fn activate(&mut self, node: usize, id: &ResourceId, asset: Asset, ready_us: Option<u64>) {
        self.record(node, format!("{asset} starts as {id}"));
        let (started_by, server) = (id.clone(), Server::default());
        let activation =
            Activation { asset, started_by, ready_us, is_unkillable: false, is_primary: false, server };
        self.kernel(node).activations.push(activation);
        let host = self.swarm.nodes[node].host;
        if !asset.kind.is_clone()
            && self.swarm.last_hosts.insert(asset, host).is_some_and(|last| last != host)
        {
            self.swarm.statistics.count(Situation::AssetMoved);
        }
        self.on_assets_changed();
    }

    /// Ends the activation that resource `id` sees, unless it is unkillable. Returns whether none remains.
    pub(super) fn deactivate(&mut self, node: usize, id: &ResourceId, asset: Asset) -> bool {
        let activations = &mut self.kernel(node).activations;
        let Some(index) = activations.iter().position(|it| it.is_found_by(id, asset)) else { return true };
        if activations[index].is_unkillable {
            return false;
        }
        let asset = activations.remove(index).asset;
        self.record(node, format!("{asset} has stopped"));
        self.swarm.interrupted.insert(asset);
        self.on_assets_changed();
        true
    }

    pub(super) fn set_primary(&mut self, node: usize, asset: Asset, is_primary: bool) {
        let Some(activation) = self.kernel(node).activation_mut(asset) else { return };
        if std::mem::replace(&mut activation.is_primary, is_primary) == is_primary {
            return;
        }
        if !is_primary {
            self.stop_server(node, asset);
        }
        self.record(node, format!("{asset} is {}", if is_primary { "promoted" } else { "demoted" }));
        match is_primary {
            true => self.swarm.statistics.count(Situation::Promotion),
            false => drop(self.swarm.interrupted.insert(asset)),
        }
        self.on_assets_changed();
    }

    /// Writes the deadline of gates, or removes them with `None`.
    pub(super) fn write_gates(&mut self, node: usize, targets: &[Target], until: Option<Moment>) {
        let now = self.now(node);
        for target in targets {
            let gates = &mut self.kernel(node).gates;
            let before = match until {
                Some(until) => gates.insert(target.clone(), until),
                None => gates.remove(target),
            };
            if before.is_some_and(|before| before <= now) {
                self.check_exclusivity();
            }
        }
    }

    /// Handles a power loss.
    pub(crate) fn clear_kernel(&mut self, node: usize) {
        if self.swarm.is_enabled {
            self.record(node, "loses power".to_owned());
            self.swarm.nodes[node] = super::Node::new(self.swarm.nodes[node].host);
            self.on_assets_changed();
        }
    }

    pub(super) fn is_reachable(&self, node: usize, activation: &Activation) -> bool {
        let deadline = activation.gate().and_then(|gate| self.swarm.nodes[node].kernel.gates.get(&gate));
        deadline.is_none_or(|until| *until > self.now(node))
    }

    /// Returns whether an asset runs on a node and clients can reach it.
    pub(super) fn is_running(&self, node: usize, asset: Asset) -> bool {
        let is_ready = |it: &Activation| it.asset == asset && it.ready_us.is_some_and(|at| at <= self.now_us);
        self.swarm.nodes[node].kernel.activations.iter().any(|it| is_ready(it) && self.is_reachable(node, it))
    }

    /// Returns the node on which an asset serves clients; for a clone, the primary.
    pub(super) fn serving_node(&self, asset: Asset) -> Option<usize> {
        (0..self.swarm.nodes.len()).find(|node| self.is_serving(*node, asset))
    }

    pub(super) fn is_serving(&self, node: usize, asset: Asset) -> bool {
        let is_accepting =
            |it: &Activation| asset.kind != Kind::Replicated || it.server.phase == Phase::Accepting;
        let is_primary = || {
            self.swarm.nodes[node]
                .kernel
                .activation(asset)
                .is_some_and(|it| it.is_primary && is_accepting(it))
        };
        self.is_running(node, asset) && (!asset.kind.is_clone() || is_primary())
    }

    /// Returns whether an activation has effects that must not occur twice.
    fn is_active(&self, node: usize, activation: &Activation) -> bool {
        match activation.asset.kind {
            Kind::Promotable | Kind::Replicated if !activation.is_primary => false,
            // A gate does not stop writes to the shared disks.
            Kind::Unit | Kind::Program | Kind::Promotable
                if self.swarm.features.kinds.contains(&Kind::Volume) =>
            {
                true
            }
            _ => self.is_reachable(node, activation),
        }
    }

    fn on_assets_changed(&mut self) {
        self.swarm.changed_us = self.now_us;
        self.check_exclusivity();
    }

    fn check_exclusivity(&mut self) {
        let mut seen = BTreeMap::new();
        let nodes = self.swarm.nodes.iter().enumerate();
        let conflict = nodes
            .flat_map(|(node, state)| state.kernel.activations.iter().map(move |it| (node, it)))
            .filter(|(node, it)| self.is_active(*node, it))
            .find_map(|(node, it)| Some((it.asset, seen.insert(it.asset, node)?, node)));
        if let Some((asset, first, second)) = conflict {
            let (first, second) = (self.node_name(first), self.node_name(second));
            self.fail("exclusive", &format!("{asset} is active on both {first} and {second}"));
        }
    }

    /// Returns the running systemd services that are in the slice of their resource, as the daemon reports them.
    pub(crate) fn gated_units(&self, node: usize) -> Option<BTreeSet<String>> {
        let activations = &self.swarm.nodes.get(node)?.kernel.activations;
        let is_in_slice = |id: &ResourceId| {
            activations.iter().any(|it| it.asset.kind == Kind::Unit && it.started_by == *id)
        };
        let services = self.daemons[node].runner.services_online().into_iter();
        Some(services.filter(|(id, _)| is_in_slice(id)).map(|(id, _)| id.to_string()).collect())
    }
}
