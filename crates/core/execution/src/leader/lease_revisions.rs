//! The revision that each node must have applied to use a grant, in the profile `dedicated`.
//!
//! A grant normally names the last revision that changed any ownership. A follower receives an entry only after it has
//! written the previous one, so a slow fsync during the move of another node's group would delay its renewal. The other
//! profiles' leases outlast that. In `dedicated`, a grant names the last revision that may have concerned its node.
//!
//! This is safe because the node holds the same ownerships, with the same group records, at every revision from that
//! one to the leader's. Whenever that cannot be shown, the revision of the last ownership change applies to all nodes.

use model::desired::Profile;
use model::stored::ClusterState;
use model::{NodeId, Revision};
use std::collections::BTreeMap;

/// The required revisions during one term.
#[derive(Debug, Default)]
pub(super) struct LeaseRevisions {
    /// The last state that was tracked; `None` in the other profiles.
    previous: Option<ClusterState>,
    required: BTreeMap<NodeId, Revision>,
}

impl LeaseRevisions {
    /// Records a newly applied state.
    pub(super) fn track(&mut self, state: &ClusterState) {
        if state.spec.profile != Profile::Dedicated {
            *self = Self::default();
            return;
        }
        let previous = self.previous.replace(state.clone());
        match previous {
            Some(previous) if previous.owned_as_of == state.owned_as_of => {}
            Some(previous) if is_single_change_of_groups(&previous, state) => {
                for (one, other) in [(&previous, state), (state, &previous)] {
                    let changed =
                        one.groups.iter().filter(|(name, record)| other.groups.get(*name) != Some(*record));
                    let owners = changed.flat_map(|(_, record)| record.ownerships.keys());
                    self.required.extend(owners.map(|node| (*node, state.owned_as_of)));
                }
            }
            _ => self.required = state.nodes.keys().map(|node| (*node, state.owned_as_of)).collect(),
        }
    }

    /// The revision for a grant to `node`; `None` for the revision of the last ownership change.
    pub(super) fn required_by(&self, node: NodeId) -> Option<Revision> {
        self.required.get(&node).copied()
    }
}

/// Whether `state` directly follows `previous`, and differs in nothing that a takeover depends on except group records.
/// A skipped revision could hide an ownership that was assigned and released again.
fn is_single_change_of_groups(previous: &ClusterState, state: &ClusterState) -> bool {
    previous.revision.next() == state.revision
        && previous.nodes == state.nodes
        && previous.spec == state.spec
        && previous.fencing == state.fencing
        && previous.replicas == state.replicas
        && previous.reservations == state.reservations
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::stored::OwnershipStage;
    use std::sync::Arc;

    const BYSTANDER: NodeId = NodeId(2);
    const OWNER: NodeId = NodeId(1);

    fn held(profile: Profile) -> ClusterState {
        let mut state = crate::executor::tests::state(OwnershipStage::Held);
        let record = state.nodes.values().next().unwrap().clone();
        state.nodes = [(OWNER, record.clone()), (BYSTANDER, record)].into();
        Arc::make_mut(&mut state.spec).profile = profile;
        ClusterState { revision: Revision(10), owned_as_of: Revision(10), ..state }
    }

    /// The required revisions of the bystander and the owner after `change` is applied at `revision`.
    fn required_after(profile: Profile, revision: u64, change: fn(&mut ClusterState)) -> [Option<u64>; 2] {
        let (mut revisions, mut state) = (LeaseRevisions::default(), held(profile));
        revisions.track(&state);
        change(&mut state);
        (state.revision, state.owned_as_of) = (Revision(revision), Revision(revision));
        revisions.track(&state);
        [BYSTANDER, OWNER].map(|node| revisions.required_by(node).map(|revision| revision.0))
    }

    fn revoke(state: &mut ClusterState) {
        let ownerships = state.groups.values_mut().flat_map(|record| record.ownerships.values_mut());
        ownerships.for_each(|copy| copy.stage = OwnershipStage::Revoked);
    }

    #[test]
    fn revocation_release_and_removal_concern_only_the_owner() {
        let release: fn(&mut ClusterState) =
            |state| state.groups.values_mut().for_each(|record| record.ownerships.clear());
        let remove: fn(&mut ClusterState) = |state| state.groups.clear();
        for change in [release, remove, revoke] {
            assert_eq!(required_after(Profile::Dedicated, 11, change), [Some(10), Some(11)]);
        }
    }

    #[test]
    fn skipped_revision_and_changed_node_record_concern_all_nodes() {
        assert_eq!(required_after(Profile::Dedicated, 12, |_| {}), [Some(12), Some(12)]);
        let unconfirm: fn(&mut ClusterState) =
            |state| state.nodes.values_mut().for_each(|node| node.confirmed = !node.confirmed);
        assert_eq!(required_after(Profile::Dedicated, 11, unconfirm), [Some(11), Some(11)]);
    }

    #[test]
    fn other_profiles_use_the_last_ownership_change() {
        assert_eq!(required_after(Profile::Fast, 11, revoke), [None, None]);
    }
}
