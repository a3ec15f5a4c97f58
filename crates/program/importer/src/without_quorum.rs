//! Selects the groups that keep running without quorum, for a source that needed none.

use model::GroupName;
use model::desired::{ClusterSpec, GroupSpec, OnLinkAddress, QuorumNeed, WithoutQuorum};
use std::collections::BTreeSet;

/// The groups for which `without_quorum = "run"` is valid. If there are too many, the first ones get it.
pub(crate) fn select_groups(spec: &ClusterSpec) -> BTreeSet<&GroupName> {
    let is_eligible =
        |group: &&GroupSpec| QuorumNeed::of_group(group).is_none() && !OnLinkAddress::is_missing_in(group);
    let mut selected: Vec<&GroupSpec> =
        spec.groups.iter().filter(is_eligible).take(WithoutQuorum::GROUPS_MAX).collect();
    loop {
        let names: BTreeSet<&GroupName> = selected.iter().map(|group| &group.name).collect();
        // An address must not leave a service behind that stops without quorum, or attract its clients in a partition.
        let has_ordinary_follower = |group: &GroupSpec| {
            let mut ordinary = spec.groups.iter().filter(|other| !names.contains(&other.name));
            ordinary.any(|other| other.policy.runs_with.iter().any(|target| target.group == group.name))
        };
        // A clone is selected only for the sake of an address.
        let needed: BTreeSet<&GroupName> =
            selected.iter().flat_map(|group| group.policy.prerequisites()).collect();
        selected.retain(|group| {
            let is_useful = match group.policy.clones {
                Some(_) => needed.contains(&group.name),
                None => !has_ordinary_follower(group),
            };
            is_useful && group.policy.prerequisites().all(|name| names.contains(name))
        });
        if selected.len() == names.len() {
            return names;
        }
    }
}
