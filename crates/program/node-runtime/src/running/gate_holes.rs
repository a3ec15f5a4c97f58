//! The services that have been observed to escape their gates on this node, as its capabilities report them.

use model::stored::{ClusterState, GateHole};
use resource_api::ResourceId;
use std::collections::BTreeMap;

/// The holes by `GROUP/RESOURCE`, with runtime names.
#[derive(Default)]
pub(super) struct GateHoles {
    holes: BTreeMap<String, GateHole>,
    /// Whether those that a previous daemon has recorded in the database have been added.
    is_restored: bool,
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
        match hole {
            Some(hole) => self.holes.insert(id.to_string(), hole),
            None => self.holes.remove(&id.to_string()),
        };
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
