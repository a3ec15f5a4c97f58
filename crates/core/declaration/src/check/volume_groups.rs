//! Checks `volume_group` of `physical-disk`. The resource deactivates the whole volume group and reserves all its disks,
//! so every use of the volume group must be such a resource in the same group.

use crate::findings::Findings;
use crate::read::{LocatedGroup, LocatedResource};
use model::desired::{ResourceSpec, Value, logical_volume_name};
use std::collections::BTreeMap;

pub(super) fn check(groups: &[LocatedGroup], findings: &mut Findings<'_>) {
    let mut all: Vec<(usize, &LocatedResource, &ResourceSpec)> = Vec::new();
    for (index, group) in groups.iter().enumerate() {
        all.extend(
            group.resources.iter().filter_map(|resource| Some((index, resource, resource.spec.as_ref()?))),
        );
    }
    // By volume group: the position in `all` of the first resource that activates it, and of the first other user.
    let (mut activators, mut users) = (BTreeMap::new(), BTreeMap::new());
    for (position, (.., spec)) in all.iter().enumerate().rev() {
        match spec.volume_group() {
            Some(name) => activators.extend([(name, position)]),
            None => users.extend(used_volume_groups(spec).map(|name| (name, position))),
        }
    }
    for &(index, resource, spec) in &all {
        let Some(name) = spec.volume_group() else { continue };
        if text(spec, "device").is_some_and(|device| logical_volume_name(name, device).is_none()) {
            let message =
                format!("`device` of {} must be /dev/{name}/VOLUME, with valid LVM names", resource.label());
            findings.error(&resource.span, message);
        }
        let earlier_activator = activators.get(name).filter(|position| all[**position].0 < index);
        let conflict =
            earlier_activator.into_iter().chain(users.get(name)).min().map(|position| &all[*position]);
        if let Some((other_index, other, _)) = conflict {
            let message = format!(
                "{} activates the volume group {name}, which {} of {} also uses; all its volumes must be \
                 `physical-disk` resources with `volume_group` in one group",
                resource.label(),
                other.label(),
                groups[*other_index].label()
            );
            findings.error(&resource.span, message);
        }
    }
}

fn text<'s>(spec: &'s ResourceSpec, parameter: &str) -> Option<&'s str> {
    match spec.parameters.get(parameter) {
        Some(Value::Text(text)) => Some(text),
        _ => None,
    }
}

/// The volume groups that a resource names, as the agents `LVM-activate` and `LVM` do, or of which it names a volume.
fn used_volume_groups(spec: &ResourceSpec) -> impl Iterator<Item = String> {
    let device = text(spec, "device").unwrap_or_default();
    let in_path = device.split('/').nth(2).filter(|name| logical_volume_name(name, device).is_some());
    // The device mapper joins the two names with a hyphen, and doubles the hyphens in them. No value contains NUL.
    let in_map = device
        .strip_prefix("/dev/mapper/")
        .and_then(|map| Some(map.replace("--", "\0").split_once('-')?.0.replace('\0', "-")));
    [text(spec, "vgname"), text(spec, "volgrpname"), in_path]
        .into_iter()
        .flatten()
        .map(str::to_owned)
        .chain(in_map)
}
