//! Selects the groups that keep running without quorum, for a source that needed none.

use model::GroupName;
use model::desired::{ClusterSpec, GroupSpec, OnLinkAddress, QuorumNeed, WithoutQuorum};

/// The independent groups for which `without_quorum = "run"` is valid. If there are too many, the first ones get it.
pub(crate) fn select_groups(spec: &ClusterSpec) -> impl Iterator<Item = &GroupName> {
    let is_eligible = |group: &&GroupSpec| {
        let is_independent = group.policy.prerequisites().next().is_none();
        is_independent && QuorumNeed::of_group(group).is_none() && !OnLinkAddress::is_missing_in(group)
    };
    spec.groups.iter().filter(is_eligible).take(WithoutQuorum::GROUPS_MAX).map(|group| &group.name)
}
