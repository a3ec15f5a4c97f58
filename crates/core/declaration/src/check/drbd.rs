//! Warns of DRBD configurations that cannot fail over.

use crate::findings::Findings;
use crate::read::LocatedGroup;
use model::GroupName;
use model::catalogue::Feature;
use model::desired::{ExclusiveClaim, GroupSpec, ResourceSpec, Target};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the groups that a group refers to with one key.
type References = fn(&GroupSpec) -> Vec<&Target>;

const REQUIRED_KEYS: [(&str, References); 2] = [
    ("runs_with", |group| group.policy.runs_with.iter().collect()),
    ("start_after", |group| group.policy.start_after.iter().flat_map(|any| any.names()).collect()),
];

pub(super) fn check(groups: &[LocatedGroup], findings: &mut Findings<'_>) {
    let specs: Vec<&GroupSpec> = groups.iter().filter_map(|group| group.spec.as_ref()).collect();
    // Without a DRBD resource, DRBD may promote itself when the device is mounted.
    let drbd_group = specs.iter().find(|spec| has_drbd(spec));
    let reaching = REQUIRED_KEYS.map(|(key, references)| (key, groups_reaching_drbd(&specs, references)));
    for (group, spec) in groups.iter().filter_map(|group| Some((group, group.spec.as_ref()?))) {
        if has_drbd(spec) && spec.replicated_resource().is_none() {
            let message = format!(
                "the DRBD replicas of {} are not tracked, so a stale one can be promoted; it must be a clone with \
                 `primaries = 1` and one DRBD resource",
                group.label()
            );
            findings.warning(&group.span, message);
        }
        let Some(drbd_group) = drbd_group.filter(|_| spec.resources.iter().any(mounts_drbd_device)) else {
            continue;
        };
        for (key, names) in &reaching {
            if !names.contains(&spec.name) {
                let message = format!(
                    "{} mounts a DRBD device, which fails unless its node is the primary; add \"{}:primary\" to `{key}`",
                    group.label(),
                    drbd_group.name
                );
                findings.warning(&group.span, message);
            }
        }
    }
}

fn has_drbd(group: &GroupSpec) -> bool {
    group.resources.iter().any(|resource| resource.kind.has(Feature::Drbd))
}

fn mounts_drbd_device(resource: &ResourceSpec) -> bool {
    matches!(resource.exclusive_claim(), Some((_, ExclusiveClaim::Disk(path))) if path.starts_with("/dev/drbd"))
}

/// The groups that have a DRBD resource, or refer to a group with one, directly or through other groups.
fn groups_reaching_drbd<'g>(all: &[&'g GroupSpec], references: References) -> BTreeSet<&'g GroupName> {
    let mut referrers: BTreeMap<&GroupName, Vec<&GroupName>> = BTreeMap::new();
    for group in all {
        for target in references(group) {
            referrers.entry(&target.group).or_default().push(&group.name);
        }
    }
    let mut pending: Vec<_> = all.iter().filter(|group| has_drbd(group)).map(|group| &group.name).collect();
    let mut reaching = BTreeSet::new();
    while let Some(name) = pending.pop() {
        reaching.insert(name);
        pending.extend(referrers.remove(name).unwrap_or_default());
    }
    reaching
}

#[cfg(test)]
mod tests {
    const EXAMPLE: &str = include_str!("../../../../../examples/drbd/cluster.toml");

    fn warnings(text: &str) -> String {
        crate::render(&crate::parse(text).unwrap().warnings, "cluster.toml")
    }

    #[test]
    fn each_mistake_in_the_example_causes_a_warning() {
        assert_eq!(warnings(EXAMPLE), "");
        for (old, new, advice) in [
            ("runs_with =", "#", "add \"data:primary\" to `runs_with`"),
            ("start_after =", "#", "add \"data:primary\" to `start_after`"),
            ("primaries = 1", "primaries = 2", "a stale one can be promoted"),
        ] {
            let found = warnings(&EXAMPLE.replace(old, new));
            assert!(found.contains(advice), "{found}");
        }
    }

    #[test]
    fn dependency_through_another_group_is_sufficient() {
        let second = "[[group]]\nname = 'logs'\nruns_with = ['data-address']\nstart_after = ['data-address']\n\
                      [[group.resource]]\nname = 'disk'\ntype = 'physical-disk'\ndevice = '/dev/drbd1'\n\
                      mount_point = '/srv/logs'\n";
        assert_eq!(warnings(&format!("{EXAMPLE}\n{second}")), "");
    }
}
