//! The services that have been observed to escape their gates on this node, as its capabilities report them.

use model::stored::{ClusterState, GateHole};
use resource_api::ResourceId;
use std::collections::{BTreeMap, BTreeSet};

/// The holes by `GROUP/RESOURCE`, with runtime names.
#[derive(Default)]
pub(super) struct GateHoles {
    holes: BTreeMap<String, GateHole>,
    /// Whether those that a previous daemon has recorded in the database have been added.
    is_restored: bool,
    /// The holes that only another node has observed.
    copied: BTreeSet<String>,
}

impl GateHoles {
    pub(super) fn to_record(&self) -> BTreeMap<String, GateHole> {
        self.holes.clone()
    }

    /// Adds the recorded holes, at the first call only.
    pub(super) fn restore_from(&mut self, recorded: &BTreeMap<String, GateHole>) {
        if !std::mem::replace(&mut self.is_restored, true) {
            self.holes.extend(recorded.clone());
        }
    }

    pub(super) fn find_hole(&self, id: &ResourceId) -> Option<GateHole> {
        self.holes.get(&id.to_string()).copied()
    }

    pub(super) fn set_hole(&mut self, id: &ResourceId, hole: Option<GateHole>) {
        self.copied.remove(&id.to_string());
        match hole {
            Some(hole) => self.holes.insert(id.to_string(), hole),
            None => self.holes.remove(&id.to_string()),
        };
    }

    /// Assumes that a service which has a packet socket on its owner will have one here too. Otherwise the gate would be
    /// trusted from each start on a new node until the first scan.
    pub(super) fn copy_from_owners(&mut self, state: &ClusterState, me: model::NodeId) {
        let find_owners = |path: &str| {
            let group = path.split_once('/').and_then(|(group, _)| state.groups.get(&group.parse().ok()?));
            Vec::from_iter(group.into_iter().flat_map(|record| record.ownerships.keys().copied()))
        };
        let find_owners = &find_owners;
        let recorded = state.nodes.iter().filter(|(id, _)| **id != me).flat_map(|(id, member)| {
            let holes = member.capabilities.gate_holes.iter();
            holes.filter(move |(path, hole)| **hole == GateHole::PacketSocket && find_owners(path) == [*id])
        });
        let current: BTreeSet<&String> = recorded.map(|(path, _)| path).collect();
        let is_disproved = |path: &String| {
            !current.contains(path) && matches!(find_owners(path)[..], [owner] if owner != me)
        };
        for path in self.copied.extract_if(.., is_disproved) {
            self.holes.remove(&path);
        }
        for path in current {
            if !self.holes.contains_key(path) {
                self.holes.insert(path.clone(), GateHole::PacketSocket);
                self.copied.insert(path.clone());
            }
        }
    }

    /// Forgets the holes of removed resources, and those of adopted services whose group has left the node. The other
    /// holes would return with the next start, and so stay until a scan has disproved them.
    pub(super) fn forget_ended(
        &mut self,
        state: &ClusterState,
        me: model::NodeId,
        may_run: impl Fn(&ResourceId) -> bool,
    ) {
        self.holes.retain(|path, hole| {
            let names =
                path.split_once('/').and_then(|(group, name)| group.parse().ok().zip(name.parse().ok()));
            let Some(id) = names.map(|(group, resource)| ResourceId { group, resource }) else {
                return false;
            };
            let resources = state.spec.group(&id.group).map(|group| &group.resources);
            let is_configured = resources.is_some_and(|all| all.iter().any(|it| it.name == id.resource));
            let is_owned =
                state.groups.get(&id.group).is_some_and(|record| record.ownerships.contains_key(&me));
            may_run(&id) || is_configured && (is_owned || *hole != GateHole::Adopted)
        });
    }
}
