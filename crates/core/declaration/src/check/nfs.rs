//! Warns of configurations of file servers that fail over, but lose data or return errors to the clients.

use crate::findings::Findings;
use crate::read::LocatedGroup;
use model::catalogue::NfsRole;
use model::desired::{GroupSpec, ResourceSpec, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

pub(super) fn check(group: &LocatedGroup, findings: &mut Findings<'_>) {
    // The instances of a clone do not move.
    let Some(spec) = group.spec.as_ref().filter(|spec| spec.policy.clones.is_none()) else { return };
    for located in &group.resources {
        let Some(resource) = &located.spec else { continue };
        let label = located.label();
        let reclaim_parameters = match resource.kind.facts().nfs {
            Some(NfsRole::Server { reclaim_parameters }) => reclaim_parameters,
            _ => &[],
        };
        for &(parameter, value) in reclaim_parameters {
            if !resource.parameters.contains_key(parameter) {
                let message = format!(
                    "NFS clients lose their locks in a failover, because {label} has no `{parameter}`; set it to {value}"
                );
                findings.warning(&located.span, message);
            }
        }
        if let Some(parameter) = local_directory(spec, resource) {
            let message = format!(
                "`{parameter}` of {label} is not on a disk that the group mounts first; unless all nodes mount the same \
                 storage there, clients find other files after a failover"
            );
            findings.warning(&located.span, message);
        }
        if let Some(export) = export_after_address(spec, resource) {
            let message = format!(
                "NFS clients get \"Stale file handle\" in a failover, because {label} can be online without the export \
                 `{0}`; add \"{0}\" to `depends_on` of {label}",
                export.name
            );
            findings.warning(&located.span, message);
        }
    }
}

/// Returns the parameter of a writable share that names a directory outside the group's disks. A group that is placed
/// with another one may use that one's disk.
fn local_directory(group: &GroupSpec, resource: &ResourceSpec) -> Option<&'static str> {
    if !group.policy.runs_with.is_empty() || resource.parameters.get("read_only") == Some(&Value::Flag(true))
    {
        return None;
    }
    let is_local = |key: &&str| matches!(resource.parameters.get(*key), Some(Value::Text(path)) if !group.mounts_before(resource, Path::new(path)));
    resource.kind.facts().shared_directories.iter().copied().find(is_local)
}

/// If `address` is a virtual IP, returns an export of the group that precedes none of the group's addresses. With
/// several addresses, each may serve its own exports.
fn export_after_address<'g>(group: &'g GroupSpec, address: &ResourceSpec) -> Option<&'g ResourceSpec> {
    let mut exports = group
        .resources
        .iter()
        .filter(|resource| resource.kind.facts().nfs == Some(NfsRole::Export))
        .peekable();
    if !address.is_address() || exports.peek().is_none() {
        return None;
    }
    let mut pending: Vec<&ResourceSpec> =
        group.resources.iter().filter(|resource| resource.is_address()).collect();
    // One warning for the group is enough.
    if pending.first()?.name != address.name {
        return None;
    }
    let by_name: BTreeMap<_, _> = group.resources.iter().map(|resource| (&resource.name, resource)).collect();
    let mut earlier = BTreeSet::new();
    while let Some(current) = pending.pop() {
        for name in current.depends_on.iter().flat_map(|any| any.names()).filter(|name| earlier.insert(*name))
        {
            pending.extend(by_name.get(name).copied());
        }
    }
    exports.find(|export| !earlier.contains(&export.name))
}

#[cfg(test)]
mod tests {
    const EXAMPLE: &str = include_str!("../../../../../examples/nfs/kernel/cluster.toml");

    fn warnings(text: &str) -> String {
        crate::render(&crate::parse(text).unwrap().warnings, "cluster.toml")
    }

    #[test]
    fn examples_cause_no_warning() {
        assert_eq!(warnings(EXAMPLE), "");
        assert_eq!(warnings(include_str!("../../../../../examples/nfs/file-share/cluster.toml")), "");
    }

    #[test]
    fn directory_outside_the_disk_causes_a_warning() {
        let share = include_str!("../../../../../examples/nfs/file-share/cluster.toml");
        for (text, parameter) in [
            (share.replace("/srv/data/projects", "/srv/projects"), "`path`"),
            (format!("{share}state_directory = \"/var/lib/state\"\n"), "`state_directory`"),
            (
                EXAMPLE.replace("nfs_shared_infodir = \"", "nfs_shared_infodir = \"/var"),
                "`nfs_shared_infodir`",
            ),
        ] {
            let found = warnings(&text);
            assert!(
                found.contains(&format!("{parameter} of resource")) && found.contains("not on a disk"),
                "{found}"
            );
        }
    }

    #[test]
    fn each_missing_setting_causes_one_warning() {
        for (line, advice) in [
            ("nfs_shared_infodir =", "has no `nfs_shared_infodir`"),
            ("nfs_server_scope =", "has no `nfs_server_scope`"),
            ("depends_on = [\"export\"]", "add \"export\" to `depends_on` of resource `ip`"),
        ] {
            let found = warnings(&EXAMPLE.replace(line, "#"));
            assert!(found.contains(advice) && found.matches("warning:").count() == 1, "{found}");
        }
    }
}
