//! Finds the groups that follow a primary outside the cluster, and those that wait for their promotion.

use super::ClusterState;
use crate::GroupName;
use crate::desired::{GroupSpec, Target};
use std::collections::BTreeSet;

impl ClusterState {
    /// Whether the group follows an outside primary, because it has had no primary of its own yet.
    pub fn follows_source(&self, group: &GroupSpec) -> bool {
        group.has_outside_source() && self.replicas.get(&group.name).is_none_or(|it| it.identity.is_none())
    }

    /// The groups that cannot start until an administrator promotes a group that follows an outside primary.
    pub fn groups_awaiting_promotion(&self) -> BTreeSet<&GroupName> {
        let groups = &self.spec.groups;
        let standbys: BTreeSet<&GroupName> =
            groups.iter().filter(|group| self.follows_source(group)).map(|group| &group.name).collect();
        let mut waiting = BTreeSet::new();
        while !standbys.is_empty() {
            let is_missing = |target: &Target| {
                waiting.contains(&target.group) || (target.primary && standbys.contains(&target.group))
            };
            let must_wait = |group: &&GroupSpec| {
                group.policy.runs_with.iter().any(is_missing)
                    || group.policy.start_after.iter().any(|any| any.names().iter().all(is_missing))
            };
            let found: BTreeSet<&GroupName> = groups.iter().filter(must_wait).map(|it| &it.name).collect();
            if found == waiting {
                break;
            }
            waiting = found;
        }
        waiting
    }
}
