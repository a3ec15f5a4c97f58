//! Checks that each list in `one_at_a_time` names at least two groups, all of them defined in the file.

use super::links::GroupIndex;
use crate::findings::Findings;
use crate::read::{LocatedCluster, LocatedGroup};
use model::GroupName;
use std::collections::BTreeMap;

pub(super) fn check(cluster: &LocatedCluster, groups: &[LocatedGroup], findings: &mut Findings<'_>) {
    let names = GroupIndex::new(groups);
    let mut listed: BTreeMap<Vec<&GroupName>, usize> = BTreeMap::new();
    for list in &cluster.one_at_a_time {
        for at in list {
            names.find("`[cluster]`", "one_at_a_time", &at.value, &at.span, findings);
        }
        let Some(first) = list.first() else { continue };
        if list.len() == 1 {
            let message =
                format!("a `one_at_a_time` list needs at least two groups, not only `{}`", first.value);
            findings.error(&first.span, message);
        }
        let mut same: Vec<&GroupName> = list.iter().map(|at| &at.value).collect();
        same.sort();
        let line = findings.line(&first.span);
        if let Some(before) = listed.insert(same, line) {
            let message = format!("duplicate `one_at_a_time` list; first defined on line {before}");
            findings.warning(&first.span, message);
        }
    }
}
