//! Warns of configurations of replicated block devices, such as those of DRBD, that cannot fail over.

use crate::findings::Findings;
use crate::read::LocatedGroup;
use model::GroupName;
use model::catalogue::ReplicatedDevices;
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
    // Devices that no resource provides are not checked: DRBD may then promote itself when one is mounted.
    let mut first_providers = BTreeMap::new();
    for spec in &specs {
        for devices in spec.resources.iter().filter_map(|resource| resource.kind.facts().replicas.devices) {
            first_providers.entry(devices).or_insert(&spec.name);
        }
    }
    for (devices, provider) in first_providers {
        check_devices(groups, &specs, devices, provider, findings);
    }
}

fn check_devices(
    groups: &[LocatedGroup],
    specs: &[&GroupSpec],
    devices: ReplicatedDevices,
    provider: &GroupName,
    findings: &mut Findings<'_>,
) {
    let software = devices.software;
    let reaching = REQUIRED_KEYS.map(|(key, references)| (key, groups_reaching(specs, devices, references)));
    for (group, spec) in groups.iter().filter_map(|group| Some((group, group.spec.as_ref()?))) {
        if provides_devices(spec, devices) && spec.replicated_resource().is_none() {
            let message = format!(
                "the {software} replicas of {} are not tracked, so a stale one can be promoted; it must be a clone \
                 with `primaries = 1` and one {software} resource",
                group.label()
            );
            findings.warning(&group.span, message);
        }
        if !spec.resources.iter().any(|resource| mounts_device(resource, devices)) {
            continue;
        }
        for (key, names) in &reaching {
            if !names.contains(&spec.name) {
                let message = format!(
                    "{} mounts a {software} device, which fails unless its node is the primary; add \
                     \"{provider}:primary\" to `{key}`",
                    group.label()
                );
                findings.warning(&group.span, message);
            }
        }
    }
}

fn provides_devices(group: &GroupSpec, devices: ReplicatedDevices) -> bool {
    group.resources.iter().any(|resource| resource.kind.facts().replicas.devices == Some(devices))
}

fn mounts_device(resource: &ResourceSpec, devices: ReplicatedDevices) -> bool {
    matches!(resource.exclusive_claim(), Some((_, ExclusiveClaim::Disk(path))) if path.starts_with(devices.path_prefix))
}

/// The groups that provide `devices`, or refer to a group that does, directly or through other groups.
fn groups_reaching<'g>(
    all: &[&'g GroupSpec],
    devices: ReplicatedDevices,
    references: References,
) -> BTreeSet<&'g GroupName> {
    let mut referrers: BTreeMap<&GroupName, Vec<&GroupName>> = BTreeMap::new();
    for group in all {
        for target in references(group) {
            referrers.entry(&target.group).or_default().push(&group.name);
        }
    }
    let mut pending: Vec<_> =
        all.iter().filter(|group| provides_devices(group, devices)).map(|group| &group.name).collect();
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
