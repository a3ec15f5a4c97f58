//! Checks that each replicated volume can decide where its group runs, and shares nothing with another volume.

use crate::findings::Findings;
use crate::read::LocatedGroup;
use crate::volumes::replica_group_name;
use model::catalogue::VolumeRole;
use model::desired::{Backing, GroupSpec, OnFail, ResourceSpec, VolumeSettings};

pub(super) fn check(groups: &[LocatedGroup], findings: &mut Findings<'_>) {
    let specs = || groups.iter().filter_map(|group| Some((group, group.spec.as_ref()?)));
    let mut earlier: Vec<(&GroupSpec, &ResourceSpec, VolumeSettings)> = Vec::new();
    for (group, spec) in specs() {
        for (located, mount) in group.resources.iter().zip(&spec.resources) {
            let Some(settings) = mount.volume_settings() else { continue };
            if earlier.len() == VolumeSettings::PORTS.len() {
                let message =
                    format!("the file has more replicated volumes than the {} ports for them", earlier.len());
                return findings.error(&located.span, message);
            }
            let name_problem = || match replica_group_name(&spec.name) {
                None => Some("the name of its group is too long to append `.volume`; shorten it".to_owned()),
                Some(name) => (specs().any(|(_, other)| other.name == name))
                    .then(|| format!("its replicas need the group name `{name}`; rename that group")),
            };
            let conflict = || {
                earlier.iter().find_map(|(group, other, theirs)| {
                    let (shared, remedy) = find_conflict((mount, &settings), (other, theirs))?;
                    Some(format!("it shares {shared} with {}/{}; {remedy}", group.name, other.name))
                })
            };
            let problem = find_problem(spec, mount, &settings).map(str::to_owned);
            if let Some(problem) = problem.or_else(name_problem).or_else(conflict) {
                findings.error(&located.span, format!("{} cannot be replicated: {problem}", located.label()));
            }
            earlier.push((spec, mount, settings));
        }
    }
}

fn find_problem(group: &GroupSpec, mount: &ResourceSpec, settings: &VolumeSettings) -> Option<&'static str> {
    let (policy, own) = (&group.policy, &mount.policy);
    let is_read_only =
        mount.parameters.get("options").is_some_and(|list| list.to_string().contains("\"ro\""));
    let problems = [
        (
            group.volume_resource(VolumeRole::Mount) != Some(mount),
            "a group has only one volume; add the directory to `other_directories` of the first",
        ),
        (policy.clones.is_some(), "its group is a clone, and only one node can mount a volume"),
        (group.possible_owners.len() > 2, "a volume has two replicas; list two nodes in `possible_owners`"),
        (
            !policy.runs_with.is_empty() || policy.reads_from.is_some(),
            "its group runs where the volume's primary is; set `runs_with` in the other group instead",
        ),
        (!mount.depends_on.is_empty(), "a volume starts first; remove its `depends_on`"),
        (
            own.optional || own.unmanaged || own.on_fail == OnFail::Ignore,
            "without it, the service would write to the local disk; remove `optional`, `unmanaged` or `on_fail`",
        ),
        (is_read_only, "its health check writes to it; remove `ro` from `options`"),
        (
            settings.source.as_ref().is_some_and(|source| !group.is_possible_owner(source)),
            "`source` is not in `possible_owners`; once the volume exists, remove `source`",
        ),
    ];
    problems.into_iter().find_map(|(applies, problem)| applies.then_some(problem))
}

type Volume<'v> = (&'v ResourceSpec, &'v VolumeSettings);

/// The thing that two volumes share, and the remedy.
fn find_conflict(
    (one, own): Volume<'_>,
    (other, theirs): Volume<'_>,
) -> Option<(&'static str, &'static str)> {
    let contains = |outer: &VolumeSettings, inner: &VolumeSettings| {
        outer.directories().any(|path| {
            inner.directories().any(|it| it.starts_with(path))
                || matches!(&inner.backing, Backing::Directory(it) if it.starts_with(path))
        })
    };
    let has_explicit_ports = [one, other].iter().all(|it| it.parameters.contains_key("port"));
    if contains(own, theirs) || contains(theirs, own) {
        Some(("a directory", "use directories that do not overlap"))
    } else if own.name == theirs.name {
        Some(("its volume name", "set `volume_name`"))
    } else if has_explicit_ports && own.port == theirs.port {
        Some(("its port", "change or remove `port`"))
    } else if matches!(own.backing, Backing::Device(_)) && own.backing == theirs.backing {
        Some(("its device", "use `backing_volume_group` for several volumes on one disk"))
    } else {
        None
    }
}
