//! Checks `volume_group` of `physical-disk`. The resource deactivates the whole volume group and reserves all its disks,
//! so every use of the volume group must be such a resource in the same group.

use crate::findings::Findings;
use crate::read::{LocatedGroup, LocatedResource};
use model::desired::{ResourceSpec, Value, logical_volume_name};

pub(super) fn check(groups: &[LocatedGroup], findings: &mut Findings<'_>) {
    let mut all: Vec<(usize, &LocatedResource, &ResourceSpec)> = Vec::new();
    for (index, group) in groups.iter().enumerate() {
        all.extend(
            group.resources.iter().filter_map(|resource| Some((index, resource, resource.spec.as_ref()?))),
        );
    }
    for &(index, resource, spec) in &all {
        let Some(name) = spec.volume_group() else { continue };
        if text(spec, "device").is_some_and(|device| logical_volume_name(name, device).is_none()) {
            let message =
                format!("`device` of {} must be /dev/{name}/VOLUME, with valid LVM names", resource.label());
            findings.error(&resource.span, message);
        }
        let conflict = all.iter().find(|(other_index, _, other)| match other.volume_group() {
            Some(other) => other == name && *other_index < index,
            None => uses_volume_group(other, name),
        });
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

/// Whether a resource names the volume group, as the agents `LVM-activate` and `LVM` do, or one of its volumes.
fn uses_volume_group(spec: &ResourceSpec, name: &str) -> bool {
    let map_prefix = format!("/dev/mapper/{}-", name.replace('-', "--"));
    let is_volume = |device: &str| {
        logical_volume_name(name, device).is_some()
            || device.strip_prefix(map_prefix.as_str()).is_some_and(|volume| !volume.starts_with('-'))
    };
    ["vgname", "volgrpname"].into_iter().any(|parameter| text(spec, parameter) == Some(name))
        || text(spec, "device").is_some_and(is_volume)
}
