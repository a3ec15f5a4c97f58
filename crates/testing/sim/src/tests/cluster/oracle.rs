//! The oracle: tracks in true time where each resource is effective, and checks the ownerships in the database.
//!
//! It shares only type definitions with the product. Its inputs are machine events (a process starts or exits, or a
//! gate gets a deadline, already converted to true time) and every published database state. It never sees the internal
//! state of a daemon.
//!
//! * S1: an exclusive group is never effective on two nodes at once, and never writes to the same shared storage from
//!   two nodes (`writers`).
//! * No database state has two holders of a group outside a live migration, generations strictly increase, and all
//!   nodes have the same ownerships at the same revision.
//! * A node executes orders only for the generation that it holds.
//! * For L1 and L2, it reports which groups are online and how often resources were started or stopped.

use crate::tests::cluster::equipment::SharedStorage;
use crate::tests::cluster::writers::Writers;
use model::desired::{ClusterSpec, Exclusive, ResourceSpec};
use model::stored::{ClusterState, OwnershipStage};
use model::{Generation, GroupName, NodeId};
use std::collections::BTreeMap;

/// Packets sent just before a gate's deadline can have an effect for this long.
pub(crate) const IN_FLIGHT_US: u64 = 50_000;

/// The state of a resource on one node.
#[derive(Debug, Clone, Copy, Default)]
struct InstanceState {
    runs: bool,
    /// The deadline of its gate, in true time.
    gate_us: Option<u64>,
    /// The time until which it is effective, unless something changes before then.
    until_us: u64,
}

#[derive(Debug)]
struct TrackedResource {
    group: usize,
    exclusive: Exclusive,
    /// Whether the resource may write to any storage of its node.
    is_program: bool,
    /// The state on each node.
    nodes: Vec<InstanceState>,
}

/// Returns the mechanism that ends a resource's effects on the network. Unless the configuration says otherwise, the
/// gate of a program is sufficient for that; its effects on storage are checked separately.
fn exclusive_on_network(entry: &ResourceSpec) -> Exclusive {
    match entry.policy.default_exclusive {
        _ if is_reserved_disk(entry) => Exclusive::None,
        true => Exclusive::Gate,
        false => entry.exclusive,
    }
}

/// Returns whether the resource is the disk of `reservations`, which checks the writes of the whole group itself.
fn is_reserved_disk(entry: &ResourceSpec) -> bool {
    entry.policy.default_exclusive && entry.kind.as_str() == "physical-disk"
}

#[derive(Debug)]
pub(crate) struct Oracle {
    resources: Vec<TrackedResource>,
    /// Whether each node's kernel has gates. Without a gate, a resource is effective for as long as it runs.
    has_gate: Vec<bool>,
    writers: Writers,
    /// Whether the link of `web` can be partitioned.
    pub(crate) has_faulty_link: bool,
    /// Whether `web` has `without_quorum` in the newest database state, or its removal is not in effect yet.
    is_web_arbitrated: bool,
    pub(crate) violations: Vec<String>,
    /// The number of times that a group became effective on a different node.
    pub(crate) moves: usize,
    /// The number of starts and stops of resources.
    pub(crate) operations: u64,
    last_nodes: Vec<Option<usize>>,
    /// A hash of the ownerships at each revision.
    ownership_hashes: BTreeMap<u64, u64>,
    generations: BTreeMap<GroupName, Generation>,
    owners: BTreeMap<(GroupName, Generation), NodeId>,
    /// The nodes that have an ownership of each group in the newest database state.
    current_owners: BTreeMap<GroupName, Vec<NodeId>>,
}

impl Oracle {
    pub(crate) fn new(spec: &ClusterSpec, has_gate: Vec<bool>) -> Self {
        let nodes = has_gate.len();
        let all = spec.groups.iter().enumerate().flat_map(|(group, group_spec)| {
            group_spec.resources.iter().map(move |entry| TrackedResource {
                group,
                exclusive: exclusive_on_network(entry),
                is_program: entry.exclusive == Exclusive::Process
                    && !group_spec.resources.iter().any(is_reserved_disk),
                nodes: vec![InstanceState::default(); nodes],
            })
        });
        Self {
            resources: all.collect(),
            has_gate,
            writers: Writers::default(),
            has_faulty_link: false,
            is_web_arbitrated: false,
            violations: Vec::new(),
            moves: 0,
            operations: 0,
            last_nodes: vec![None; spec.groups.len()],
            ownership_hashes: BTreeMap::new(),
            generations: BTreeMap::new(),
            owners: BTreeMap::new(),
            current_owners: BTreeMap::new(),
        }
    }

    /// Records that the processes of a resource have started, or that the last one has exited.
    pub(crate) fn record_running(&mut self, at_us: u64, node: usize, resource: usize, runs: bool) {
        if std::mem::replace(&mut self.resources[resource].nodes[node].runs, runs) != runs {
            self.check_exclusivity(at_us, node, resource, !runs);
            let TrackedResource { group, is_program, .. } = self.resources[resource];
            if !runs {
                self.writers.record_exit(node, resource);
            } else if is_program {
                let violation = self.writers.record_start(node, group, resource);
                self.record_writer_violation(at_us, violation);
            }
        }
    }

    fn record_writer_violation(&mut self, at_us: u64, violation: Option<String>) {
        self.violations.extend(violation.map(|violation| format!("S1: at {at_us} us {violation}")));
    }

    pub(crate) fn storage_attached(&mut self, node: usize, storage: SharedStorage) {
        self.writers.attach(node, storage);
    }

    pub(crate) fn storage_detached(&mut self, node: usize, storage: SharedStorage) {
        self.writers.detach(node, storage);
    }

    /// Records that the running programs of a node begin to use storage that was attached after they started.
    pub(crate) fn record_storage_use(&mut self, at_us: u64, node: usize) {
        let violation = self.writers.record_storage_use(node);
        self.record_writer_violation(at_us, violation);
    }

    /// Records a gate's new deadline, or with `None` that the gate was closed.
    pub(crate) fn record_gate(&mut self, at_us: u64, node: usize, resource: usize, closes_us: Option<u64>) {
        self.resources[resource].nodes[node].gate_us = closes_us;
        self.check_exclusivity(at_us, node, resource, closes_us.is_none());
    }

    /// Records the power loss of a machine. No in-flight time applies.
    pub(crate) fn record_power_loss(&mut self, node: usize) {
        for entry in &mut self.resources {
            entry.nodes[node] = InstanceState::default();
        }
        self.writers.record_power_loss(node);
    }

    fn check_exclusivity(&mut self, at_us: u64, node: usize, resource: usize, ended: bool) {
        let TrackedResource { group, exclusive, nodes: ref mut state, .. } = self.resources[resource];
        let state = &mut state[node];
        let open_us = match exclusive {
            Exclusive::Process | Exclusive::None => state.runs.then_some(u64::MAX),
            Exclusive::Gate if !self.has_gate[node] => state.runs.then_some(u64::MAX),
            Exclusive::Gate => state.gate_us.filter(|closes| state.runs && *closes > at_us),
        };
        match open_us {
            Some(closes_us) => state.until_us = closes_us.saturating_add(IN_FLIGHT_US),
            // By design, a resource that its node has closed or stopped explicitly may be taken over immediately.
            None if ended => state.until_us = state.until_us.min(at_us),
            // The gate had already expired, so its in-flight time still applies.
            None => {}
        }
        if open_us.is_none() || exclusive == Exclusive::None {
            return;
        }
        let is_exclusive_in_group =
            |entry: &&TrackedResource| entry.group == group && entry.exclusive != Exclusive::None;
        let others = self
            .resources
            .iter()
            .filter(is_exclusive_in_group)
            .flat_map(|entry| entry.nodes.iter().enumerate());
        if let Some((other, _)) =
            others.into_iter().find(|(other, state)| *other != node && state.until_us > at_us)
            && !(group == super::without_quorum::WEB && self.has_faulty_link && self.is_web_arbitrated)
        {
            self.violations.push(format!("S1: at {at_us} us: group {group} is on nodes {node} and {other}"));
        }
        if self.last_nodes[group].replace(node).is_some_and(|last| last != node) {
            self.moves += 1;
        }
    }

    /// Returns the node that serves a group, provided that no part of the group runs on another node.
    pub(crate) fn online_node(&self, at_us: u64, group: usize) -> Option<usize> {
        let nodes = self.has_gate.len();
        let runs = |node: usize| self.group_resources(group).any(|entry| entry.nodes[node].runs);
        let found = (0..nodes).find(|node| self.is_serving(at_us, group, *node))?;
        (0..nodes).all(|node| node == found || !runs(node)).then_some(found)
    }

    /// Returns whether all resources of a group run on a node and their gates are open, regardless of other nodes.
    pub(crate) fn is_serving(&self, at_us: u64, group: usize, node: usize) -> bool {
        self.serves_first_resources(at_us, group, node, usize::MAX)
    }

    /// Like [`Self::is_serving`], for a group of which an edit has left the first `count` resources.
    pub(crate) fn serves_first_resources(&self, at_us: u64, group: usize, node: usize, count: usize) -> bool {
        self.group_resources(group).take(count).all(|entry| {
            let open = entry.nodes[node].gate_us.is_some_and(|closes| closes > at_us);
            entry.nodes[node].runs && (entry.exclusive != Exclusive::Gate || !self.has_gate[node] || open)
        })
    }

    fn group_resources(&self, group: usize) -> impl Iterator<Item = &TrackedResource> {
        self.resources.iter().filter(move |entry| entry.group == group)
    }

    pub(crate) fn group_count(&self) -> usize {
        self.last_nodes.len()
    }

    /// Checks a database state that a node has published.
    pub(crate) fn check_state(&mut self, state: &ClusterState) {
        let revision = state.revision.0;
        let is_newest = self.ownership_hashes.keys().next_back().is_none_or(|newest| *newest < revision);
        if is_newest {
            self.is_web_arbitrated =
                !state.withdrawals.is_empty() || state.spec.groups_without_quorum().next().is_some();
        }
        let mut hash = 0xcbf2_9ce4_8422_2325;
        for (group, record) in &state.groups {
            let mut held = 0;
            for (node, instance) in &record.ownerships {
                held += usize::from(instance.stage == OwnershipStage::Held);
                for part in [node.0, instance.generation.0, u64::from(instance.stage == OwnershipStage::Held)]
                {
                    hash = (hash ^ part).wrapping_mul(0x0000_0100_0000_01b3);
                }
                self.check_ownership(group, *node, instance.generation, is_newest);
            }
            if is_newest {
                self.current_owners.insert(group.clone(), record.ownerships.keys().copied().collect());
            }
            if held > 1 + usize::from(record.migration.is_some()) {
                self.violations.push(format!("revision {revision}: {group} is held by {held} nodes"));
            }
        }
        if *self.ownership_hashes.entry(revision).or_insert(hash) != hash {
            self.violations.push(format!("revision {revision}: nodes have different ownerships"));
        }
    }

    /// Checks that a live-migrated guest arrives on a node that owns its group.
    pub(crate) fn check_arrival(&mut self, at_us: u64, group: &GroupName, node: NodeId) {
        if !self.current_owners.get(group).is_some_and(|owners| owners.contains(&node)) {
            self.violations
                .push(format!("S1: at {at_us} us: {group} arrived on node {node}, which does not own it"));
        }
    }

    /// Checks one ownership in the database. A new ownership must have a higher generation than all earlier ones.
    fn check_ownership(&mut self, group: &GroupName, node: NodeId, generation: Generation, is_newest: bool) {
        let key = (group.clone(), generation);
        let latest = self.generations.entry(group.clone()).or_default();
        match self.owners.get(&key) {
            Some(owner) if *owner != node => {
                let violation =
                    format!("{group}: generation {generation} is owned by both {owner} and {node}");
                self.violations.push(violation);
            }
            Some(_) => {}
            None if is_newest && generation <= *latest => {
                self.violations.push(format!("{group}: generation {generation} after {latest}"));
            }
            None => {
                self.owners.insert(key, node);
            }
        }
        *latest = generation.max(*latest);
    }

    /// Checks an order that a node has executed. `held` is the generation that the node holds in its own database.
    pub(crate) fn check_order(
        &mut self,
        at_us: u64,
        ordered: Generation,
        held: Option<Generation>,
        stops: bool,
    ) {
        if held != Some(ordered) && !(stops && held.is_none()) {
            self.violations.push(format!(
                "at {at_us} us: a node that holds {held:?} executed an order for generation {ordered}"
            ));
        }
    }
}
